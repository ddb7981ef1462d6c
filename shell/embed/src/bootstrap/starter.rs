//! Gathers the evidence that [`node::start`] asks for, and carries out its verdicts.

use crate::bootstrap::directory::copy::Suspect;
use crate::bootstrap::directory::{fence, removal, restore};
use crate::bootstrap::founders;
use crate::bootstrap::peers::joining::{self, JoinInfo};
use crate::bootstrap::peers::others::Others;
use crate::bootstrap::peers::own_url::OwnUrl;
use crate::bootstrap::peers::waiting::WaitingServer;
use crate::bootstrap::replace::{Attempt, Rejoin, survivor};
use crate::running::assemble::assemble;
use crate::{JoinError, Options, Running, StartError};
use membership::bootstrap::{Peer, member_lists};
use node::BootConfig;
use node::start::{Awaited, Flag, Question, Reason, Start, Verdict};
use os::RealDisk;
use service::join::Rejection;
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The timeouts of the first poll, as in etcd, and of later ones, which must reach even the most distant peer.
const POLL_TIMEOUTS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(5)];
/// How long a lone founder listens to peers before it serves clients, as Go etcd does before its first election. An earlier
/// cluster dials it several times meanwhile, and it can return to that by itself only before its first write.
const LONE_FOUNDER_PAUSE: Duration = Duration::from_millis(500);

const BESIDE_BACKUP: &str = "If the data directory is only missing, mount it. To restore the backup, set --initial-restore-url to that \
    URL and --initial-restore-take-over-once to a new name; several members need --auto-rejoin too, or etcdutl backup restore \
    --take-over on each. To start afresh, give another --backup-url";

/// Why the member has not started.
pub(crate) struct NotStarted {
    pub error: StartError,
    /// Set if the table has refused the start.
    pub reason: Option<Reason>,
    /// The cluster at the `--discovery` URL has all its members.
    pub is_discovery_full: bool,
}

impl<E: Into<StartError>> From<E> for NotStarted {
    fn from(error: E) -> Self {
        Self { error: error.into(), reason: None, is_discovery_full: false }
    }
}

/// Returns once the member runs or is refused.
pub(crate) fn start(options: &Options) -> Result<Running, NotStarted> {
    let run = || {
        restore::check_finished(options)?;
        let mut starter = Starter::new(options)?;
        loop {
            let verdict = starter.start.verdict();
            if let Some(running) = starter.carry_out(verdict)? {
                if verdict == Verdict::Bootstrap && may_have_grown(&starter.options) {
                    std::thread::sleep(LONE_FOUNDER_PAUSE);
                }
                return Ok(running);
            }
        }
    };
    os::unwind::Scope::default().catch(run).map_err(StartError::Failed)?
}

struct Starter<'a> {
    options: Options,
    start: Start,
    others: Others<'a>,
    /// These three hold ports, which the member needs when it boots.
    own_url: Option<OwnUrl>,
    suspect: Option<Suspect>,
    server: Option<WaitingServer>,
    timeout: Duration,
    /// The last responses to [`Question::Statuses`], and the errors of the other peers.
    statuses: Vec<Peer>,
    failures: Vec<String>,
    /// The member's place in the cluster, once a peer has shown it.
    place: Option<JoinInfo>,
    /// Boot's last error, until it is logged.
    unreported: Option<String>,
}

impl<'a> Starter<'a> {
    fn new(options: &'a Options) -> Result<Self, StartError> {
        let recorded = node::recorded::members(&RealDisk::new(), &options.boot.data_dir);
        let mut starter = Self {
            options: options.clone(),
            start: Start::new(&flags(options)?),
            others: Others::of(options),
            own_url: OwnUrl::of(options, &recorded),
            suspect: Suspect::of(options, recorded),
            server: None,
            timeout: POLL_TIMEOUTS[0],
            statuses: Vec::new(),
            failures: Vec::new(),
            place: None,
            unreported: None,
        };
        starter.start.look(&RealDisk::new(), &options.boot);
        if starter.suspect.is_some() {
            starter.start.take_mismatch_of_urls();
        }
        if let Some(own_url) = &starter.own_url {
            starter.start.take_claim(own_url.claim);
        }
        starter.lift_obsolete_fence()?;
        Ok(starter)
    }

    /// Returns the member if it runs now. Otherwise the evidence has changed.
    fn carry_out(&mut self, verdict: Verdict) -> Result<Option<Running>, NotStarted> {
        if let Some(error) =
            self.unreported.take_if(|_| !matches!(verdict, Verdict::Ask(_) | Verdict::Refuse(_)))
        {
            tracing::warn!(error, "cannot run on this data directory; turning to the other members");
        }
        if acts_as_founder(verdict)
            && let Some(obstacle) = &self.options.obstacle_to_founding
        {
            return Err(StartError::Flags(obstacle.clone()).into());
        }
        let place = match verdict {
            Verdict::Ask(question) => return self.ask(question).map(|()| None),
            Verdict::Wait(awaited) => return Ok(self.wait(awaited).map(|()| None)?),
            Verdict::Replace => return Ok(self.replace()?),
            Verdict::Refuse(reason) => {
                return Err(NotStarted { reason: Some(reason), ..self.explain(reason).into() });
            }
            // The runtime repairs or reviews a data directory as it opens it.
            Verdict::Serve | Verdict::Repair | Verdict::Review => None,
            Verdict::Recover => Some(self.place.take().expect("a peer has shown it")),
            Verdict::Bootstrap => founders::discover(&mut self.options).map(|()| None)?,
            Verdict::FoundAlone => founders::found_alone(&mut self.options).map(|()| None)?,
            Verdict::Restore => {
                self.announce()?.set_reason("restoring a backup");
                self.options.restore.as_ref().expect("the flag is set").run(&self.options)?;
                None
            }
            Verdict::ContinueAlone => {
                node::forget_forcing(&RealDisk::new(), &self.options.boot.data_dir)
                    .map_err(node::BootError::from)?;
                (self.options.boot.forces_new_cluster, self.start) = (true, Start::new(&[Flag::Force]));
                None
            }
        };
        Ok(self.boot(place)?)
    }

    fn boot(&mut self, place: Option<JoinInfo>) -> Result<Option<Running>, StartError> {
        (self.suspect, self.server) = (None, None);
        let config = &self.options.boot;
        if config.forces_new_cluster {
            let failed = |error| StartError::Failed(format!("cannot remove member/removed: {error}"));
            removal::forget(&config.data_dir).map_err(failed)?;
        }
        let rejection = match assemble(self.options.clone(), place)? {
            Ok(running) => return Ok(Some(running)),
            Err(rejection) => rejection,
        };
        self.unreported = Some(rejection.to_string());
        self.start.take_rejection(&RealDisk::new(), config, rejection);
        Ok(None)
    }

    fn ask(&mut self, question: Question) -> Result<(), NotStarted> {
        match question {
            Question::OwnUrl => {
                let own_url = self.own_url.as_mut().expect("it has raised the question");
                if self.start.take_responder(own_url.examine(&self.options)?) {
                    self.own_url = None;
                    self.lift_obsolete_fence()?;
                }
            }
            Question::Address => {
                let suspect = self.suspect.as_mut().expect("it has raised the question");
                self.start.take_address(suspect.examine(&self.options)?);
                if suspect.is_cleared() {
                    self.suspect = None;
                    self.lift_obsolete_fence()?;
                }
            }
            Question::Lists => self.ask_for_lists()?,
            Question::Leader => self.ask_for_leader()?,
            Question::Place => {
                founders::discover(&mut self.options)?;
                self.place = Some(joining::find_place(&self.options)?);
                self.start.take_place();
            }
            Question::Statuses => self.ask_for_statuses()?,
            Question::QuorumLoss => self.start.take_quorum_loss(survivor::has_lost_quorum(&self.options)?),
            Question::Archive => self.ask_archive()?,
        }
        Ok(())
    }

    /// Returns without an answer if the target fails: that does not show that it holds no backup.
    fn ask_archive(&mut self) -> Result<(), StartError> {
        let flags = self.options.backup.as_ref().expect("the flag has raised the question");
        let backup =
            flags.open(&self.options.boot, &self.options.advertise_peer_urls).map_err(StartError::Flags)?;
        let error = match archive::has_backup(&*backup.store) {
            Ok(has_backup) => {
                self.start.take_archive(has_backup);
                return Ok(());
            }
            Err(error) => {
                format!("this member has no data, and cannot tell whether --backup-url holds it: {error}")
            }
        };
        let remedy = "fix the target, or start once without --backup-url to found a new cluster";
        if !self.options.waits_for_peers {
            return Err(StartError::Failed(format!("{error}; {remedy}")));
        }
        if self.serve_probes()?.set_reason(&error) {
            tracing::warn!(error, remedy, "waiting for the backup target");
        }
        std::thread::sleep(RETRY_INTERVAL);
        self.start.ask_again();
        Ok(())
    }

    fn serve_probes(&mut self) -> Result<&mut WaitingServer, StartError> {
        let server = self.server.take().map_or_else(|| WaitingServer::for_probes(&self.options), Ok)?;
        Ok(self.server.insert(server))
    }

    fn ask_for_lists(&mut self) -> Result<(), NotStarted> {
        let initial_cluster = if self.start.is_blank() {
            founders::discover(&mut self.options)?;
            self.options.boot.initial_cluster.clone()
        } else {
            self.options.listed.clone()
        };
        let config = BootConfig { initial_cluster, ..self.options.boot.clone() };
        let urls = self.start.urls_to_ask(&RealDisk::new(), &config, &self.options.advertise_peer_urls);
        let timeout = std::mem::replace(&mut self.timeout, POLL_TIMEOUTS[1]);
        self.start.take_lists(&joining::member_lists(&self.options, &urls, timeout)?);
        self.place = self
            .start
            .earlier_place()
            .map(|(joining, members)| JoinInfo { joining, members: members.to_vec() });
        Ok(())
    }

    fn ask_for_leader(&mut self) -> Result<(), JoinError> {
        let (disk, boot) = (RealDisk::new(), &self.options.boot);
        let identity = node::recorded::identity(&disk, &boot.data_dir, boot.wal_dir.as_deref());
        let mut others = node::recorded::members(&disk, &boot.data_dir);
        others.retain(|member| identity.is_some_and(|(_, own)| own != member.id));
        let urls = others.iter().flat_map(|member| &member.peer_urls).map(String::as_str).collect();
        // If this member led, the others need time for an election.
        let lists = joining::confirmed_lists(&self.options, urls, POLL_TIMEOUTS[1])?;
        self.start.take_confirmed_lists(identity, &self.options.advertise_peer_urls, &lists);
        Ok(())
    }

    fn ask_for_statuses(&mut self) -> Result<(), StartError> {
        self.announce()?;
        self.lift_obsolete_fence()?;
        (self.statuses, self.failures) =
            self.others.poll(std::mem::replace(&mut self.timeout, POLL_TIMEOUTS[1]))?;
        if self.others.is_empty() {
            self.start.take_solitude();
        } else {
            let urls = self.rejoin().own_urls(&self.options, &member_lists(&self.statuses).concat());
            self.start.take_statuses(&self.options.boot.name, &urls, &self.statuses);
        }
        self.announce().map(drop)
    }

    fn lift_obsolete_fence(&mut self) -> Result<(), StartError> {
        let is_identified = self.own_url.is_none() && self.suspect.is_none();
        if is_identified
            && self.start.fence().is_some()
            && fence::review(&self.options, POLL_TIMEOUTS[0])?.is_none()
        {
            self.start.look(&RealDisk::new(), &self.options.boot);
        }
        Ok(())
    }

    fn wait(&mut self, awaited: Awaited) -> Result<(), StartError> {
        match awaited {
            Awaited::OwnUrl => self.own_url.as_mut().expect("it was examined").report_wait(&self.options)?,
            Awaited::Original => self.suspect.as_mut().expect("it was examined").report_wait(),
            Awaited::Founders => {
                let members = self.start.blockers().join(", ");
                let reason = self.others.explain_wait(&members, &self.statuses);
                if self.announce()?.set_reason(&reason) {
                    tracing::warn!(
                        members,
                        reason,
                        unreachable = self.failures.join("; "),
                        "waiting for members that may have the cluster's data; a new cluster starts once all are up and empty"
                    );
                }
            }
            Awaited::ArchivedCluster => {
                const REASON: &str = "this member has no data, and --backup-url holds a backup; waiting for a peer that runs that cluster";
                if self.serve_probes()?.set_reason(REASON) {
                    tracing::warn!(
                        "if-it-was-added" = "restart it with --initial-cluster-state=existing and the current --initial-cluster",
                        "if-they-have-no-data" = BESIDE_BACKUP,
                        "{REASON}"
                    );
                }
            }
            Awaited::Quorum => {
                const REASON: &str =
                    "waiting for a quorum of the other members, to recover the unusable WAL from them";
                if self.serve_probes()?.set_reason(REASON) {
                    tracing::warn!(
                        "if-they-run" = "check that --initial-cluster lists the current members",
                        "if-it-does" = "they may not know that this member has run. Unless they have lost their data too, \
                                        move the data directory away, and restart with --initial-cluster-state=existing",
                        "if-they-are-gone" = node::lost_wal::LOST_QUORUM_REMEDY,
                        "{REASON}"
                    );
                }
            }
        }
        std::thread::sleep(if awaited == Awaited::Founders { POLL_INTERVAL } else { RETRY_INTERVAL });
        self.start.ask_again();
        Ok(())
    }

    fn replace(&mut self) -> Result<Option<Running>, StartError> {
        let fenced = self.start.fence().and_then(|fence| fence.own);
        let error = match self.rejoin().replace(&self.options, fenced, &self.statuses)? {
            Attempt::Added(place) => return self.boot(Some(place)),
            Attempt::Failed(error) => error,
        };
        if self.announce()?.set_reason(&format!("waiting to rejoin: {error}")) {
            tracing::warn!(error, "waiting to rejoin");
        }
        std::thread::sleep(RETRY_INTERVAL);
        self.start.ask_again();
        Ok(None)
    }

    /// Tells peers and probes what this member waits to do.
    fn announce(&mut self) -> Result<&mut WaitingServer, StartError> {
        let waiting = self.start.waiting();
        let server = self.server.take().map_or_else(|| WaitingServer::start(&self.options, waiting), Ok)?;
        server.set_waiting(waiting);
        Ok(self.server.insert(server))
    }

    fn rejoin(&self) -> &Rejoin {
        self.options.rejoin.as_ref().expect("the verdict needs the flag")
    }

    fn explain(&self, reason: Reason) -> StartError {
        let suspect = || self.suspect.as_ref().expect("it was examined");
        match reason {
            Reason::UrlTaken => StartError::Failed(self.own_url.as_ref().expect("it was examined").reason()),
            Reason::Copy => suspect().error_of_copy(&self.options),
            Reason::Unreachable => suspect().error_of_port(&self.options),
            Reason::Bootstrapped => {
                let (joining, _) = self.start.earlier_place().expect("a peer has shown it");
                JoinError::Rejected(Rejection::Bootstrapped(joining.member)).into()
            }
            Reason::PeersUnknown => StartError::Flags(
                "this member has no data, but its directory shows that it has had peers; to rejoin them, add them to \
                 --initial-cluster and set --initial-cluster-state=existing. To found a new cluster, move the directory \
                 away and keep it"
                    .into(),
            ),
            Reason::Restored => StartError::Failed(format!(
                "rejoining would discard a restored snapshot; {}. To keep the snapshot's data, restore the other members \
                 too, and keep their old directories. To keep the other members' data, {}",
                types::advice!(compare),
                types::advice!(move_away)
            )),
            Reason::Archived => StartError::Failed(format!(
                "this member has no data, and would start an empty cluster although --backup-url holds a backup. {BESIDE_BACKUP}"
            )),
            Reason::QuorumAlive => StartError::Flags(
                "the other members of this cluster have a quorum, so --force-new-cluster would split it; remove that flag. To \
                 keep only this member's data, and lose any later writes of the others, stop them first"
                    .into(),
            ),
            Reason::StandbyJoins => StartError::Flags(
                "a standby is a new cluster of one member; set --initial-cluster-state=new, and list only this member in \
                 --initial-cluster. Or, to join a cluster, remove --standby-url".into(),
            ),
            Reason::SeveralRestore => StartError::Flags(
                "for several members, --initial-restore-url needs --initial-cluster and --auto-rejoin".into(),
            ),
            // A program that embeds the member gets the error of the boot, which it may match on.
            Reason::Unbootable if self.start.is_unlisted() && self.options.waits_for_peers => {
                StartError::Failed(
                    "this member's WAL is unusable, and its peers do not list the member, so it was probably permanently removed. To add \
                     it again, move its data directory away and keep it, run `etcdctl member add`, and start it with the settings that \
                     the command prints. `etcdutl verify` shows what is wrong with its files".into(),
                )
            }
            _ => self.start.rejection().expect("only boot finds the other reasons").clone().into(),
        }
    }
}

/// Whether `verdict` rests on the member being a founder. Only one that is about to found a cluster asks for the archive.
fn acts_as_founder(verdict: Verdict) -> bool {
    matches!(
        verdict,
        Verdict::Bootstrap
            | Verdict::FoundAlone
            | Verdict::Restore
            | Verdict::Ask(Question::Archive)
            | Verdict::Refuse(Reason::Bootstrapped)
    )
}

/// Whether the member founds a cluster alone, at a peer URL that members on other hosts may still be dialling.
fn may_have_grown(options: &Options) -> bool {
    let is_local =
        |url: &String| ["://localhost:", "://127.0.0.1:", "://[::1]:"].iter().any(|host| url.contains(host));
    options.boot.initial_cluster.len() == 1 && !options.advertise_peer_urls.iter().all(is_local)
}

fn flags(options: &Options) -> Result<Vec<Flag>, StartError> {
    let boot = &options.boot;
    let flags = [
        boot.forces_new_cluster.then_some(Flag::Force),
        options.joins_existing.then_some(Flag::Existing),
        (boot.initial_cluster.len() <= 1 && !founders::uses_discovery(options)).then_some(Flag::Sole),
        options.standby.is_some().then_some(Flag::Standby),
        options.restore.is_some().then_some(Flag::Backup),
        options.backup.is_some().then_some(Flag::Archives),
        (!options.waits_for_peers).then_some(Flag::Embedded),
    ];
    let rejoin = options.rejoin.as_ref().filter(|_| !boot.forces_new_cluster);
    let of_rejoin = rejoin.map(|rejoin| rejoin.flags(options)).transpose()?;
    Ok(flags.into_iter().flatten().chain(of_rejoin.unwrap_or_default()).collect())
}
