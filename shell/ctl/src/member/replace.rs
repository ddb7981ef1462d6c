//! `member replace`: drives [`membership::replace`] through the Cluster API.

use super::change::{Answer, JoinSettings, simple, text};
use crate::print::Format;
use crate::session::{Session, block_on};
use cli::{Command, Failure, Flag, Invocation, Kind, print, warn};
use client::{Client, Config, Survey};
use membership::replace::{Observation, Obstacle, Replacement, Step};
use prost::Message;
use proto::etcdserverpb as pb;
use std::time::{Duration, Instant};
use types::MemberId;

pub(crate) const REPLACE: Command = Command {
    name: "replace",
    usage: "<memberID or name> [options]",
    about: "Removes a member, adds a learner in its place, and promotes that once it has caught up",
    flags: &[
        Flag::switch(
            "force",
            "replace the member even if it is healthy, or if client URLs are unreachable from here",
        ),
        Flag {
            kind: Kind::List,
            ..Flag::text(
                "peer-urls",
                "comma-separated peer URLs of the new member, if they differ or the old one is removed",
            )
        },
        Flag::duration(
            "wait-timeout",
            "0s",
            "timeout of the whole replacement, which can be resumed; 0 is none",
        ),
    ],
    run: Some(replace),
    ..Command::EMPTY
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// An unchanged state is reported this often.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

fn replace(invocation: &Invocation) -> Result<(), Failure> {
    let target = invocation.text(0).filter(|target| invocation.args.len() == 1 && !target.is_empty());
    let target = target.ok_or_else(|| Failure::arguments("exactly one member ID or name is required"))?;
    let urls = invocation.flags.list("peer-urls");
    let urls: Result<Vec<_>, _> = urls
        .iter()
        .filter(|url| !url.is_empty())
        .map(|url| types::Url::parse(url).map(String::from))
        .collect();
    let urls = urls.map_err(Failure::arguments)?;
    let session = Session::new(invocation, &Format::OF_CHANGES)?;
    let client = session.client()?;
    block_on(async {
        let survey = client.survey(probe_timeout(&session)).await.map_err(|error| {
            let hint = if error.is_access_denied() {
                ""
            } else {
                "; check --endpoints, and that the other members have quorum"
            };
            Failure::error(format!("{error}{hint}"))
        })?;
        let mut driver = Driver::new(&session, &target, &urls, &survey)?;
        // The cluster forgets the name with the removal, so prefer it where it means the same.
        let by_name = Replacement::of_target(&driver.name, &urls, &survey.list.members);
        let target =
            if by_name.is_ok_and(|it| it.old == driver.replacement.old) { &driver.name } else { &*target };
        let resume = format!(
            "resume with: etcdctl member replace {} --peer-urls={}",
            cli::shell_word(target),
            cli::shell_word(&driver.replacement.peer_urls.join(","))
        );
        warn(format!("If interrupted, {resume}"));
        match invocation.flags.duration("wait-timeout") {
            Duration::ZERO => driver.run(survey).await,
            limit => tokio::time::timeout(limit, driver.run(survey))
                .await
                .unwrap_or_else(|_| Err(Failure::error(format!("--wait-timeout has expired; {resume}")))),
        }
    })?
}

fn probe_timeout(session: &Session) -> Duration {
    session.config.dial_timeout.max(Duration::from_secs(1))
}

fn next(replacement: &Replacement, survey: &Survey) -> Result<Step, Failure> {
    replacement
        .next(Observation { members: &survey.list.members, healthy: &survey.healthy() })
        .map_err(|obstacle| match obstacle {
            Obstacle::NoQuorum { .. } => Failure::error(format!(
                "{obstacle}. A survivor with --config-file needs `force-new-cluster: true` in that file instead of the flag"
            )),
            other => Failure::error(other),
        })
}

struct Driver<'a> {
    session: &'a Session,
    client: Client,
    replacement: Replacement,
    /// The name to start the new member with.
    name: String,
    /// The learner whose settings were printed.
    announced: Option<MemberId>,
    began: Instant,
    reported: (String, Instant),
}

impl<'a> Driver<'a> {
    fn new(session: &'a Session, target: &str, urls: &[String], survey: &Survey) -> Result<Self, Failure> {
        let members = &survey.list.members;
        if let Some(problem) = super::target::proxy_problem(members) {
            return Err(Failure::error(problem));
        }
        let mut replacement = Replacement::of_target(target, urls, members).map_err(Failure::error)?;
        replacement.is_forced = session.flags.bool("force");
        next(&replacement, survey)?;
        let old = members.iter().find(|member| Some(MemberId(member.id)) == replacement.old);
        let name = old.map(|old| &*old.name).filter(|name| !name.is_empty()).unwrap_or(target).to_owned();
        // `--endpoints` may name only the member that is about to be removed.
        let voters = survey
            .statuses
            .iter()
            .filter(|(_, id, status)| Some(*id) != replacement.old && !status.is_learner);
        let mut endpoints: Vec<_> = voters.map(|(endpoint, ..)| endpoint.clone()).collect();
        if endpoints.is_empty() {
            endpoints.clone_from(&session.config.endpoints);
        }
        let client = crate::session::reporting_client(Config { endpoints, ..session.config.clone() })
            .map_err(Failure::error)?;
        let began = Instant::now();
        Ok(Self {
            session,
            client,
            replacement,
            name,
            announced: None,
            began,
            reported: (String::new(), began),
        })
    }

    async fn run(&mut self, mut survey: Survey) -> Result<(), Failure> {
        loop {
            match self.perform(next(&self.replacement, &survey)?, &survey).await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) => self.retry_after(&error).await?,
            }
            survey = loop {
                match self.client.survey(probe_timeout(self.session)).await {
                    Ok(survey) => break survey,
                    Err(error) => self.retry_after(&error).await?,
                }
            };
        }
    }

    /// Returns whether the replacement is complete.
    async fn perform(&mut self, step: Step, survey: &Survey) -> client::Result<bool> {
        let pb::MemberListResponse { header, members } = &survey.list;
        match step {
            Step::Remove(id) => {
                self.client.member_remove(pb::MemberRemoveRequest { id: id.0 }).await?;
                self.tell(&simple(id.0, "removed from", *header));
            }
            Step::AddLearner => {
                let peer_ur_ls = self.replacement.peer_urls.clone();
                self.client.member_add(pb::MemberAddRequest { peer_ur_ls, is_learner: true }).await?;
            }
            Step::Start(id) => {
                if self.announced.replace(id) != Some(id) {
                    let settings =
                        JoinSettings::new(&self.name, &self.replacement.peer_urls.join(","), id.0, members);
                    self.tell(&(simple(id.0, "added as learner to", *header) + &settings.variables()));
                    warn(settings.file_keys());
                }
                self.wait(format!(
                    "Waiting for learner {id}: start it with these settings and a new data directory; keep the old one"
                ))
                .await;
            }
            Step::CatchUp(id) => self.wait(progress(id, survey)).await,
            Step::Promote(id) => {
                self.report(progress(id, survey));
                let response = self.client.promote_at_leader(survey, id).await?;
                self.finish(id, *header, response.members);
            }
            Step::Done(id) => self.finish(id, *header, members.clone()),
        }
        Ok(matches!(step, Step::Promote(_) | Step::Done(_)))
    }

    /// Prints the result in the form of `member add`.
    fn finish(&self, id: MemberId, header: Option<pb::ResponseHeader>, members: Vec<pb::Member>) {
        let member = members.iter().find(|member| member.id == id.0).cloned();
        let response = pb::MemberAddResponse { header, member, members };
        let answer = Answer { header, member: response.member.as_ref(), members: &response.members };
        print(text(&answer, self.session.style, &simple(id.0, "promoted in", header), || {
            response.encode_to_vec()
        }));
    }

    /// In a format for programs, standard output has the result alone.
    fn tell(&self, lines: &str) {
        if self.session.style.format == Format::Simple { print(lines) } else { warn(lines.trim_end()) }
    }

    /// Elections, the strict reconfiguration check and the learner limit pass with time.
    async fn retry_after(&mut self, error: &client::Error) -> Result<(), Failure> {
        if error.is_access_denied() {
            return Err(Failure::error(error));
        }
        self.wait(format!("Retrying: {error}")).await;
        Ok(())
    }

    async fn wait(&mut self, state: String) {
        self.report(state);
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    fn report(&mut self, state: String) {
        if state != self.reported.0 || self.reported.1.elapsed() >= REPORT_INTERVAL {
            warn(format!("[{}s] {state}", self.began.elapsed().as_secs()));
            self.reported = (state, Instant::now());
        }
    }
}

fn progress(learner: MemberId, survey: &Survey) -> String {
    let commit = survey.statuses.iter().map(|(.., status)| status.raft_index).max().unwrap_or_default();
    match survey.statuses.iter().find(|(_, id, _)| *id == learner) {
        Some(_) if !survey.healthy().contains(&learner) => {
            format!(
                "Learner {learner} has other data than the voters, and cannot be promoted; run etcdctl doctor"
            )
        }
        Some((.., status)) => {
            format!("Learner {learner} has applied index {} of {commit}", status.raft_applied_index)
        }
        None => format!(
            "Learner {learner} has started, and does not serve at its client URLs yet; the commit index is {commit}"
        ),
    }
}
