//! `member prune`: drives [`membership::prune`] through the Cluster API.

use super::change::simple;
use crate::print::Format;
use crate::session::{Session, block_on};
use cli::{Command, Failure, Flag, Invocation, print, warn};
use client::{Client, Config};
use membership::InitialCluster;
use membership::prune::{self, Step};
use membership::replace::Observation;
use proto::etcdserverpb as pb;
use std::time::{Duration, Instant};
use types::MemberId;

pub(crate) const PRUNE: Command = Command {
    name: "prune",
    usage: "--keep <name=peerURL,...> [options]",
    about: "Removes all members but those listed, after moving the leadership to one that stays",
    flags: &[
        Flag::text("keep", "the members that stay, in the format of --initial-cluster"),
        Flag::switch(
            "if-available",
            "succeed without a change if the cluster has no quorum or cannot be reached",
        ),
        Flag::duration("wait-timeout", "1m0s", "how long to retry; the command can be run again"),
    ],
    run: Some(run),
    ..Command::EMPTY
};

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let keep = InitialCluster::parse(&invocation.flags.text("keep"))
        .map_err(|error| Failure::arguments(format!("--keep: {error}; write name=peerURL,name=peerURL")))?;
    if keep.iter().len() == 0 || !invocation.args.is_empty() {
        return Err(Failure::arguments("list the members that stay in --keep, as name=peerURL,name=peerURL"));
    }
    let session = Session::new(invocation, &[Format::Simple])?;
    let mut driver = Driver { keep, config: session.config.clone(), has_reached: false };
    let (began, mut reported) = (Instant::now(), String::new());
    loop {
        let failure = match block_on(driver.step())? {
            Ok(true) => return Ok(()),
            Ok(false) => continue,
            Err(Setback::Rpc(error)) if error.is_access_denied() => {
                return Err(Failure::error(format!(
                    "{}; auth is enabled, and this command needs root's current credentials",
                    session.explain(&error)
                )));
            }
            Err(Setback::Rpc(error)) => error.to_string(),
            Err(Setback::NoQuorum(error)) => error.to_string(),
        };
        if began.elapsed() >= session.flags.duration("wait-timeout") {
            if driver.has_reached || !session.flags.bool("if-available") {
                return Err(Failure::error(failure));
            }
            warn(format!("Warning: no member was removed, because the cluster is unavailable: {failure}"));
            return Ok(());
        }
        if failure != reported {
            warn(format!("[{}s] Retrying: {failure}", began.elapsed().as_secs()));
            reported = failure;
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
}

enum Setback {
    Rpc(client::Error),
    NoQuorum(prune::NoQuorum),
}

impl From<client::Error> for Setback {
    fn from(error: client::Error) -> Self {
        Self::Rpc(error)
    }
}

struct Driver {
    keep: InitialCluster,
    config: Config,
    /// Whether a quorum has responded at any time.
    has_reached: bool,
}

impl Driver {
    /// Returns whether only the members to keep are left.
    async fn step(&mut self) -> Result<bool, Setback> {
        let survey = Client::new(self.config.clone())?
            .survey(self.config.dial_timeout.max(Duration::from_secs(1)))
            .await?;
        self.has_reached = true;
        let leader = survey.statuses.iter().find(|(_, id, status)| status.leader == id.0);
        let seen = Observation { members: &survey.list.members, healthy: &survey.healthy() };
        let step = prune::next(&self.keep, seen, leader.map(|(_, id, _)| *id)).map_err(Setback::NoQuorum)?;
        // Only the leader moves its leadership, and it is the one member that is not being removed.
        let endpoints =
            leader.map_or_else(|| self.config.endpoints.clone(), |(endpoint, ..)| vec![endpoint.clone()]);
        let client = Client::new(Config { endpoints: endpoints.clone(), ..self.config.clone() })?;
        match step {
            Step::MoveLeader(MemberId(target_id)) => {
                client.move_leader(pb::MoveLeaderRequest { target_id }).await?;
                print(format!("Leadership transferred to {target_id:x}\n"));
            }
            Step::Remove(MemberId(id)) => {
                // The given endpoints may all be among the removed.
                self.config.endpoints.extend(endpoints);
                self.config.endpoints.dedup();
                client.member_remove(pb::MemberRemoveRequest { id }).await?;
                print(simple(id, "removed from", survey.list.header));
            }
            _ => return Ok(true),
        }
        Ok(false)
    }
}
