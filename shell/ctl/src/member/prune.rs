//! `member prune`: drives [`membership::prune`] through the Cluster API.

mod check;

use super::change::simple;
use super::target::{label, labels, proxy_problem};
use crate::print::Format;
use crate::session::{Session, block_on, reporting_client};
use cli::format::quote;
use cli::{Command, Failure, Flag, Flags, Invocation, Kind, print, warn};
use client::Config;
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
        Flag::switch(
            "check",
            "change nothing, and fail unless the members are exactly those of --keep, all healthy voters",
        ),
        Flag::switch("dry-run", "print the steps, and change nothing"),
        Flag {
            kind: Kind::List,
            ..Flag::text(
                "keep",
                "the members that stay, as names or in the format of --initial-cluster; may be repeated",
            )
        },
        Flag::switch(
            "if-available",
            "succeed without a change if the cluster has no quorum or cannot be reached",
        ),
        Flag::duration("wait-timeout", "1m0s", "how long to retry; the command can be run again"),
    ],
    // A shared flag has a variable. The Helm chart sets that, because an older etcdctl would reject the flag.
    shared_flags: &[Flag::switch("allow-missing", "accept entries of --keep that match no member")],
    run: Some(run),
    ..Command::EMPTY
};

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let keep =
        InitialCluster::parse_selection(&invocation.flags.list("keep").join(",")).map_err(|error| {
            Failure::arguments(format!("--keep: {error}; write each member as name or name=peerURL"))
        })?;
    if keep.iter().len() == 0 || !invocation.args.is_empty() {
        return Err(Failure::arguments("list the members that stay in --keep, as name or name=peerURL"));
    }
    let session = Session::new(invocation, &[Format::Simple])?;
    if invocation.flags.bool("check") {
        let others = ["dry-run", "if-available", "allow-missing"];
        if let Some(other) = others.into_iter().find(|name| invocation.flags.bool(name)) {
            return Err(Failure::arguments(format!("give either --check or --{other}")));
        }
        return check::run(&session, &keep);
    }
    let mut driver =
        Driver { keep, config: session.config.clone(), flags: &session.flags, has_reached: false };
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
            Err(Setback::Usage(message)) => return Err(Failure::error(message)),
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
    /// A mistake in the command line, which no retry corrects.
    Usage(String),
}

impl From<client::Error> for Setback {
    fn from(error: client::Error) -> Self {
        Self::Rpc(error)
    }
}

struct Driver<'a> {
    keep: InitialCluster,
    config: Config,
    flags: &'a Flags,
    /// Whether a quorum has responded at any time.
    has_reached: bool,
}

impl Driver<'_> {
    /// Returns whether only the members to keep are left.
    async fn step(&mut self) -> Result<bool, Setback> {
        let survey = reporting_client(self.config.clone())?
            .survey(self.config.dial_timeout.max(Duration::from_secs(1)))
            .await?;
        if let Some(problem) = proxy_problem(&survey.list.members) {
            return Err(Setback::Usage(problem.to_owned()));
        }
        self.has_reached = true;
        let leader = survey.statuses.iter().find(|(_, id, status)| status.leader == id.0);
        let seen = Observation { members: &survey.list.members, healthy: &survey.healthy() };
        let steps = prune::plan(&self.keep, seen, leader.map(|(_, id, _)| *id));
        self.check_names(seen.members, steps.as_ref().is_ok_and(Vec::is_empty))?;
        let steps = steps.map_err(Setback::NoQuorum)?;
        if self.flags.bool("dry-run") {
            print(preview(&steps, seen.members));
            return Ok(true);
        }
        let Some(&step) = steps.first() else { return Ok(true) };
        // Only the leader moves its leadership, and it is the one member that is not being removed.
        let endpoints =
            leader.map_or_else(|| self.config.endpoints.clone(), |(endpoint, ..)| vec![endpoint.clone()]);
        let client = reporting_client(Config { endpoints: endpoints.clone(), ..self.config.clone() })?;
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

    /// Rejects entries of `--keep` that match no member.
    fn check_names(&self, members: &[pb::Member], is_done: bool) -> Result<(), Setback> {
        let unmatched = prune::unmatched(&self.keep, members);
        if unmatched.is_empty() || self.flags.bool("allow-missing") {
            return Ok(());
        }
        let names: Vec<_> = unmatched.iter().map(|name| quote(name.as_bytes())).collect();
        let problem = format!("no member has the name or a peer URL of {} in --keep", names.join(", "));
        // A hook with `--if-available` also runs when the cluster grows, and then lists members that are yet to join.
        if is_done && self.flags.bool("if-available") {
            cli::warning(problem);
            return Ok(());
        }
        let members = labels(members);
        Err(Setback::Usage(format!(
            "{problem}; the members are {members}. Correct the list, or pass --allow-missing"
        )))
    }
}

/// The output of `--dry-run`.
fn preview(steps: &[Step], members: &[pb::Member]) -> String {
    let line = |step: &Step| {
        let (action, id) = match step {
            Step::MoveLeader(id) => ("transfer leadership to", id),
            Step::Remove(id) => ("remove member", id),
            _ => return None,
        };
        Some(format!("Would {action} {}\n", label(members.iter().find(|member| member.id == id.0)?)))
    };
    if steps.is_empty() {
        "Would remove no member\n".to_owned()
    } else {
        steps.iter().filter_map(line).collect()
    }
}
