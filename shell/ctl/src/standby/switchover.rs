//! `standby switchover`: connects the steps of `extapi::switchover` to both sites and to the terminal.

use super::printable;
use crate::interrupt::Interrupt;
use crate::print::Format;
use crate::session::{Session, block_on, reporting_client};
use cli::{Command, Failure, Flag, Invocation, Progress, print, warning};
use client::Client;
use extapi::switchover;
use extapi::switchover::{Outcome, Report, Request, Site, Sites, Step};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io::Write;
use std::time::{Duration, Instant};

pub(super) const COMMAND: Command = Command {
    name: "switchover",
    usage: "--standby <endpoint> [options]",
    about: "Seals the primary in --endpoints and promotes its standby, without losing a write",
    details: "The primary rejects writes from the seal on. After an interruption, run the command again.\n\
              It has no time limit; with --command-timeout, or on Ctrl-C, it lifts the seal, unless that is final or the standby does not respond.",
    flags: &[
        Flag::switch(
            "abort",
            "lift the seal of an unfinished switchover, unless the primary was handed over",
        ),
        Flag::switch(
            "force",
            "with --abort, lift the seal although the standby cannot confirm that it was not promoted",
        ),
        Flag::text("standby", "the standby's endpoint; it gets the same credentials and TLS flags"),
    ],
    run: Some(run),
    ..Command::EMPTY
};

const POLL: Duration = Duration::from_millis(20);
/// These only end the wait for a member that is down. One that runs has timeouts of its own.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a request may take beyond `--command-timeout`, so that the seal can be lifted.
const GRACE: Duration = Duration::from_secs(5);

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let standby = invocation.flags.text("standby");
    if !invocation.args.is_empty() || standby.is_empty() || standby.contains(',') {
        return Err(Failure::arguments(
            "give the primary in --endpoints, and the standby's one endpoint in --standby",
        ));
    }
    if invocation.flags.bool("force") && !invocation.flags.bool("abort") {
        return Err(Failure::arguments(
            "--force is for --abort; to promote without the primary, use etcdctl standby promote",
        ));
    }
    let session = Session::without_time_limit(invocation, &[Format::Simple, Format::Json])?;
    if let Some(context) =
        session.context.as_ref().filter(|it| it.has_credentials() && !it.admits(&[&standby]))
    {
        return Err(context.rejection("standby"));
    }
    let text = block_on(async {
        let sites = Connections::new(&session, standby)?;
        if invocation.flags.bool("abort") {
            let was_sealed =
                switchover::abort(&sites, invocation.flags.bool("force")).await.map_err(failure)?;
            return Ok(describe_abort(was_sealed, session.style.format));
        }
        let outcome = switchover::run(&sites).await.map_err(failure)?;
        Ok(describe(&outcome, session.style.format))
    })??;
    print(text.into_bytes());
    Ok(())
}

/// A closed stderr must not end the command while the primary is sealed. Ctrl-C closes it in a pipeline.
fn say(line: &str) {
    let _ = writeln!(std::io::stderr(), "{}", cli::complete_commands(&stdx::gostd::redact::text(line)));
}

fn failure(mut error: switchover::Error) -> Failure {
    error.cause = printable(&error.cause);
    Failure::error(error)
}

fn describe_abort(was_sealed: bool, format: Format) -> String {
    match format {
        Format::Json => format!("{}\n", serde_json::json!({ "was_sealed": was_sealed })),
        _ if was_sealed => "The seal is lifted. The primary accepts writes again.\n".into(),
        _ => "The primary is not sealed.\n".into(),
    }
}

fn describe(Outcome { standby, was_complete, .. }: &Outcome, format: Format) -> String {
    let (cluster, revision) = (printable(&standby.cluster_id), standby.revision);
    match format {
        Format::Json => {
            format!(
                "{}\n",
                serde_json::json!({ "cluster_id": cluster, "revision": revision, "was_complete": was_complete })
            )
        }
        _ if *was_complete => format!("The switchover to cluster {cluster} was already complete.\n"),
        _ => format!(
            "Switched over to cluster {cluster} at revision {revision}. No write is missing, and watchers can resume.\n\
             The old primary stays sealed. Point the clients at the new one, and stop the old one.\n"
        ),
    }
}

struct Connections<'a> {
    session: &'a Session,
    primary: Client,
    standby: Client,
    /// Taken while it is awaited.
    interrupt: Cell<Option<Interrupt>>,
    /// When `--command-timeout` ends, if it is given.
    deadline: Option<Instant>,
    /// Why the operator wants to stop, until that has ended a wait.
    stop: Cell<Option<&'static str>>,
    /// Whether the operator has asked to stop, and whether again after that.
    is_stopping: Cell<bool>,
    is_abandoned: Cell<bool>,
    step: Cell<Option<Step>>,
    /// With the most entries that the standby has lacked in this step.
    progress: RefCell<(Progress, u64)>,
    warned: RefCell<BTreeSet<String>>,
}

impl<'a> Connections<'a> {
    fn new(session: &'a Session, standby: String) -> Result<Self, Failure> {
        let config = session.config.at(&standby);
        let credentials = config.credentials.as_ref().map(client::Credentials::for_other_cluster);
        let limit =
            session.flags.is_given("command-timeout").then(|| session.flags.duration("command-timeout"));
        let mut interrupt = Interrupt::new()?;
        // The operator's terminal may go away while the primary is sealed.
        interrupt.add_hangup_and_quit()?;
        Ok(Self {
            session,
            primary: session.new_client()?,
            standby: reporting_client(client::Config { credentials, ..config }).map_err(Failure::error)?,
            interrupt: Cell::new(Some(interrupt)),
            deadline: limit.and_then(|limit| Instant::now().checked_add(limit)),
            stop: Cell::new(None),
            is_stopping: Cell::new(false),
            is_abandoned: Cell::new(false),
            step: Cell::new(None),
            progress: RefCell::new((Progress::new("applying the archive on the standby"), 0)),
            warned: RefCell::default(),
        })
    }

    /// Runs `work`. A signal or the end of `--command-timeout` ends one wait that `is_stoppable`, so that the seal can still
    /// be lifted. A further signal ends every wait.
    async fn await_unless_stopped<T>(
        &self,
        is_stoppable: bool,
        work: impl Future<Output = T>,
    ) -> Result<T, String> {
        let mut work = std::pin::pin!(work);
        loop {
            if self.is_abandoned.get() {
                return Err("interrupted".into());
            }
            if let Some(reason) = is_stoppable.then(|| self.stop.take()).flatten() {
                return Err(reason.into());
            }
            match self.await_or_stop(&mut work).await {
                Ok(output) => return Ok(output),
                Err(_) if self.is_stopping.replace(true) => self.is_abandoned.set(true),
                Err(reason) => {
                    self.stop.set(Some(reason));
                    if !is_stoppable {
                        say("Waiting for the outcome of this step. Interrupt to exit without it.");
                    }
                }
            }
        }
    }

    async fn await_or_stop<T>(&self, work: impl Future<Output = T>) -> Result<T, &'static str> {
        let mut interrupt = self.interrupt.take().expect("it waits for one thing at a time");
        let signal = async {
            if self.is_stopping.get() { interrupt.wait_for_another().await } else { interrupt.wait().await }
        };
        let deadline = self.deadline.filter(|_| !self.is_stopping.get());
        let outcome = tokio::select! {
            output = work => Ok(output),
            () = signal => Err("interrupted"),
            () = tokio::time::sleep_until(deadline.unwrap_or_else(Instant::now).into()), if deadline.is_some() => {
                Err("--command-timeout has ended")
            }
        };
        self.interrupt.set(Some(interrupt));
        outcome
    }

    fn timeout_of_request(&self, is_read: bool) -> Duration {
        let usual = if is_read { READ_TIMEOUT } else { WRITE_TIMEOUT };
        let Some(deadline) = self.deadline else { return usual };
        let allowed = deadline.saturating_duration_since(Instant::now()).saturating_add(GRACE);
        // No site accepts writes while the primary is sealed, so a long timeout must not prolong the wait for a dead standby.
        let may_be_sealed = self.session.flags.bool("abort")
            || !matches!(self.step.get(), None | Some(Step::CheckingBackup | Step::CatchingUp));
        if is_read && may_be_sealed { allowed.min(usual) } else { allowed }
    }

    fn explain(&self, site: Site, error: &client::Error) -> String {
        match error {
            client::Error::Status { code: client::Code::Unimplemented, .. } => {
                let site = if site == Site::Primary { "primary" } else { "standby" };
                format!("a member of the {site} {UNSUPPORTED}")
            }
            _ => self.session.explain(error),
        }
    }
}

const UNSUPPORTED: &str = "runs Go etcd or oxetcd before 0.4.0 (etcdctl doctor shows which), which cannot honour a seal; upgrade it, or stop \
                           the primary and run etcdctl standby promote --final-revision, as two-sites.md describes";

impl Sites for Connections<'_> {
    async fn request(&self, site: Site, request: Request) -> Result<Report, String> {
        let client = if site == Site::Primary { &self.primary } else { &self.standby };
        let is_read = matches!(request, Request::Inspect | Request::Poll);
        let limit = self.timeout_of_request(is_read);
        let json = serde_json::to_vec(&request).map_err(|error| error.to_string())?;
        let response = tokio::time::timeout(limit, client.standby_switchover(json.into()));
        // The outcome of a change is awaited, so that the command can tell what state it leaves.
        let is_stoppable = matches!(request, Request::Probe | Request::CheckBackup)
            || is_read && !(site == Site::Primary && self.step.get().is_some());
        let response = self.await_unless_stopped(is_stoppable, response).await?;
        let json = response
            .map_err(|_| format!("no response within {limit:.0?}"))?
            .map_err(|it| self.explain(site, &it))?;
        serde_json::from_slice(&json).map_err(|error| format!("a malformed response: {error}"))
    }

    async fn pause(&self, entries: u64) -> Result<(), String> {
        {
            let (progress, most) = &mut *self.progress.borrow_mut();
            *most = entries.max(*most);
            progress.show(*most - entries, *most);
        }
        self.await_unless_stopped(true, tokio::time::sleep(POLL)).await
    }

    fn begin(&self, step: Step) {
        self.step.set(Some(step));
        *self.progress.borrow_mut() = (Progress::new("applying the archive on the standby"), 0);
        say(match step {
            Step::CheckingBackup => "Checking the standby's own backup target.",
            Step::CatchingUp => "Waiting for the standby to catch up. The primary still serves.",
            Step::Sealing => "Sealing the primary.",
            Step::AwaitingSeal => "Waiting for the standby to apply the seal.",
            Step::HandingOver => "Handing the primary over.",
            Step::Promoting => "Promoting the standby.",
            _ => "Lifting the seal.",
        });
    }

    fn warn(&self, text: &str) {
        if self.warned.borrow_mut().insert(text.to_owned()) {
            Progress::erase();
            warning(printable(text));
        }
    }
}
