//! One member from the start of its process to the end, through all its boots. The server and the simulator both drive it.
//!
//! While a member runs, its supervisor decides. The runtime acts on the supervisor's ending, and owns the time between two
//! boots: the review of a fence, the install of a snapshot or a base, and the repair of a backend.

mod founder;
mod inquiry;
mod open;
mod recover;

use crate::config::{BootConfig, Links};
use crate::error::BootError;
use crate::event::Event;
use crate::io::{End, Failure, Input, Output, Recovery, Reply};
use crate::member::Node;
use crate::member::carry_over::CarryOver;
use crate::member::supervisor::{Bar, Condition, Defect, Ending, Standing};
use crate::recovery::boot::{BootInfo, Booted};
use crate::recovery::fence::fence_review::{FenceReview, Outcome};
use crate::recovery::repair::Repair;
use crate::recovery::wal_loss::lost_wal::Fence;
use crate::standby::Base;
use backend::Writer;
use founder::Founder;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use stdx::Instant;
use types::{LogIndex, MemberId};
use vfs::Disk;

enum State {
    Running(Box<Node>),
    /// The member has ended, and holds its locks until the driver has stopped the writer.
    Closing(Box<Node>, Next),
    Repairing(Box<Repairing>),
    Fenced(Box<FenceReview>, CarryOver, BootError),
    Ended,
}

/// What follows a boot.
enum Next {
    Install,
    Base(Box<Base>),
    Repair(BootError),
    /// See [`Defect::UnknownOutcome`].
    PeersState(LogIndex),
    Fence(Bar, End),
    /// Nothing: the runtime has ended.
    Exit,
}

struct Repairing {
    repair: Repair,
    carry_over: CarryOver,
    cause: BootError,
    inputs: Vec<Input>,
    began_at: Option<Instant>,
    step_at: Instant,
    /// False if the backend is intact, and the member only needs a peer's state.
    is_corrupt: bool,
}

/// One member from the start of its process to the end: running, installing a snapshot, repairing its backend, or fenced.
pub struct Runtime {
    disk: Arc<dyn Disk>,
    config: BootConfig,
    links: Links,
    info: BootInfo,
    state: State,
    /// That of the current boot, until the driver takes it.
    writer: Option<Writer>,
    outputs: VecDeque<Output>,
    events: VecDeque<Event>,
    standing: Standing,
    /// Set if the first boot found only a bootstrap, or a cluster of one, so that the member may have run before on another disk.
    founder: Option<Founder>,
    inquiries: BTreeMap<MemberId, inquiry::Inquiry>,
    /// The last `Input::Connections`. Like `is_stopping`, it is passed to the member again after each boot.
    connections: Vec<(MemberId, Instant)>,
    is_stopping: bool,
    was_ready: bool,
    /// It has set a founder's files aside.
    has_started_over: bool,
    /// No view has been published since the backend was found corrupt.
    is_withdrawn: bool,
    wake_at: Option<Instant>,
}

impl Runtime {
    fn new(disk: Arc<dyn Disk>, config: BootConfig, links: Links, info: BootInfo) -> Self {
        Self {
            disk,
            // Only the first boot can find an empty directory.
            config: BootConfig { returns_to: None, ..config },
            links,
            info,
            state: State::Ended,
            writer: None,
            outputs: VecDeque::new(),
            events: VecDeque::new(),
            standing: Standing::default(),
            founder: None,
            inquiries: BTreeMap::new(),
            connections: Vec::new(),
            is_stopping: false,
            was_ready: false,
            has_started_over: false,
            is_withdrawn: false,
            wake_at: None,
        }
    }

    /// What [`Runtime::start`] found, or the latest boot since.
    pub fn info(&self) -> &BootInfo {
        &self.info
    }

    /// The settings that it was started with.
    pub fn config(&self) -> &BootConfig {
        &self.config
    }

    /// The objects that it was started with.
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// The backend writer of a member that [`Runtime::start`] or [`Runtime::recover`] has just booted. The driver runs it, and the
    /// scrub if there is one, before it polls again.
    pub fn take_writer(&mut self) -> Option<Writer> {
        self.writer.take()
    }

    /// The member of the current boot, until [`Runtime::recover`] closes it.
    pub fn member(&self) -> Option<&Node> {
        match &self.state {
            State::Running(member) | State::Closing(member, _) => Some(member),
            _ => None,
        }
    }

    /// Mutable access to the member of the current boot, for request IDs and metrics.
    pub fn member_mut(&mut self) -> Option<&mut Node> {
        match &mut self.state {
            State::Running(member) | State::Closing(member, _) => Some(member),
            _ => None,
        }
    }

    /// Ends the runtime at once, and returns the member of the current boot.
    pub(crate) fn into_member(self) -> Option<Node> {
        match self.state {
            State::Running(member) | State::Closing(member, _) => Some(*member),
            _ => None,
        }
    }

    /// During a repair or a fence review: the error that prevents a boot, and the state that the next boot inherits.
    pub fn obstacle(&self) -> Option<(&BootError, &CarryOver)> {
        match &self.state {
            State::Repairing(repairing) => Some((&repairing.cause, &repairing.carry_over)),
            State::Fenced(_, carry_over, cause) => Some((cause, carry_over)),
            _ => None,
        }
    }

    /// The fence under review. The transport needs its members, as no view names any.
    pub fn fence(&self) -> Option<&Fence> {
        match &self.state {
            State::Fenced(review, ..) => Some(&review.fence),
            _ => None,
        }
    }

    /// The members that the transport needs although no view names them: those of a fence, or of a lost Raft log.
    pub fn unlisted_members(&self) -> Option<&[membership::Member]> {
        self.fence().map(|fence| &fence.members[..]).or_else(|| self.member()?.recovers_among())
    }

    /// Takes an input. Several inputs may be passed before the outputs are polled: they become one batch. Without a member, requests
    /// fail with [`Failure::NoLeader`].
    pub fn handle(&mut self, input: Input) {
        match &input {
            Input::Connections(peers) => self.connections.clone_from(peers),
            Input::Stop => self.is_stopping = true,
            Input::MemberList { sender, members } => {
                return self.take_member_list(*sender, members.as_deref());
            }
            Input::Resized { buffer, raft_cache_bytes_max } => {
                self.config.limits = *buffer;
                self.config.raft_cache_bytes_max = Some(*raft_cache_bytes_max);
            }
            Input::PrefixRules(rules) => self.config.prefix_rules = Some(rules.clone()),
            _ => {}
        }
        let Some(input) = self.screen(input) else { return };
        match (&mut self.state, input) {
            (State::Running(member), input) | (State::Closing(member, _), input @ Input::WalTurn(_)) => {
                member.handle(input);
            }
            (State::Closing(..) | State::Ended, _)
            | (_, Input::Wake | Input::Withdrawn(_) | Input::Resized { .. } | Input::PrefixRules(_)) => {}
            (_, input) if input.is_of_one_boot() => {}
            (_, Input::Stop) => self.end(End::Stopped),
            (State::Repairing(_), Input::Removed) => self.end(End::Removed),
            (_, Input::Request(id, _)) => {
                self.output(Output::Replies(vec![Reply { id, result: Err(Failure::NoLeader) }]));
            }
            (State::Repairing(repairing), input) => repairing.inputs.push(input),
            (State::Fenced(review, ..), input) => {
                if let Some(response) = review.take(input) {
                    self.output(Output::Send(vec![response]));
                }
            }
        }
    }

    /// The next output; `None` if nothing is to be done before the next input. `now` is on the driver's monotonic
    /// clock. Polling reads and writes no file.
    pub fn poll(&mut self, now: Instant) -> Option<Output> {
        if self.outputs.is_empty() {
            self.poll_member(now);
        }
        self.outputs.pop_front().or_else(|| self.poll_without_member(now))
    }

    /// An event for the server log; call it after each [`Runtime::poll`] and [`Runtime::recover`] until it returns `None`.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.member_mut().and_then(Node::poll_event).or_else(|| self.events.pop_front())
    }

    fn poll_member(&mut self, now: Instant) {
        let State::Running(member) = &mut self.state else { return };
        let output = member.poll_output(now).or_else(|| member.lend_wal_turn().map(Output::Wal));
        let request = member.take_hash_request();
        let state = member.supervisor().state();
        match (member.corruption().cloned(), &output) {
            (Some(cause), _) => self.withdraw(&cause.into()),
            (None, Some(Output::Publish(_))) => self.is_withdrawn = false,
            (None, _) => {}
        }
        self.was_ready |= matches!(output, Some(Output::Ready));
        if !self.is_withdrawn {
            self.set_standing(self.standing.following(state, self.was_ready));
        }
        self.outputs.extend(request.map(Output::CompareHashes));
        match (output, state.ending()) {
            (Some(Output::Publish(_)), _) if self.is_withdrawn => self.output(Output::Continue),
            (Some(output), _) => self.output(output),
            (None, Some(ending)) => self.close(ending),
            (None, None) => {}
        }
    }

    fn poll_without_member(&mut self, now: Instant) -> Option<Output> {
        let recovery = match &mut self.state {
            State::Running(_) | State::Closing(_, Next::Exit) | State::Ended => return None,
            State::Closing(_, Next::Install) => Recovery::Install,
            State::Closing(_, Next::Base(_)) => Recovery::Base,
            State::Closing(_, Next::Repair(_) | Next::PeersState(_)) => Recovery::Repair,
            State::Closing(_, Next::Fence(..)) => Recovery::Fence,
            State::Repairing(repairing) if now >= repairing.step_at || !repairing.inputs.is_empty() => {
                Recovery::Repair
            }
            State::Repairing(repairing) => {
                let at = repairing.step_at;
                self.wake_at(at);
                return self.outputs.pop_front();
            }
            State::Fenced(review, _, cause) => match review.outcome(now) {
                Some(Outcome::Lift | Outcome::Recover) => Recovery::Fence,
                Some(Outcome::Uphold) => {
                    let end = End::StillFenced(cause.clone().upheld());
                    self.end(end);
                    return self.outputs.pop_front();
                }
                None => {
                    let reports = review.reports(now);
                    if !reports.is_empty() {
                        self.output(Output::Send(reports));
                    }
                    self.wake_at(
                        self.wake_at.filter(|at| *at > now).unwrap_or(now + self.config.timing.tick_interval),
                    );
                    return self.outputs.pop_front();
                }
            },
        };
        Some(Output::Recover(recovery))
    }

    /// Decides what follows the running member, which has ended and has no more outputs.
    fn close(&mut self, ending: Ending) {
        let is_stale_founder = ending == Ending::Removed && self.is_stale_founder();
        let State::Running(mut member) = std::mem::replace(&mut self.state, State::Ended) else { return };
        member.lessor().demote();
        let base = member.following.base.take();
        let supervisor = member.supervisor();
        let mut exit = |end| {
            self.outputs.push_back(Output::End(end));
            Next::Exit
        };
        let next = match (ending, member.corruption().cloned()) {
            // Corruption may be found after the supervisor has decided, and would fail the next boot.
            (Ending::InstallSnapshot | Ending::InstallBase | Ending::Repair, Some(cause)) => {
                Next::Repair(cause.into())
            }
            (Ending::Repair, None) => match supervisor.defect().expect("it is the evidence") {
                Defect::UnknownOutcome(index) => Next::PeersState(*index),
                Defect::Corrupt(cause) => Next::Repair(cause.clone().into()),
            },
            (Ending::InstallSnapshot, None) => Next::Install,
            (Ending::InstallBase, None) => Next::Base(base.expect("it is the evidence")),
            (Ending::Fenced, _) => {
                let (bar, line) = supervisor.bar().expect("it is the evidence").clone();
                Next::Fence(bar, End::Fenced(line))
            }
            (Ending::Removed, _) if is_stale_founder => Next::Fence(Bar::LostEntries(None), End::Removed),
            (Ending::Removed, _) => exit(End::Removed),
            (Ending::Stopped, _) => exit(End::Stopped),
            (Ending::Failed, _) => {
                exit(End::Failed(supervisor.failure().expect("it is the evidence").clone()))
            }
        };
        self.state = State::Closing(member, next);
    }

    /// Whether a removed member was wiped, reached no peer, and bootstrapped under an ID that an earlier rejoin had removed. A fence makes
    /// it rejoin at its next start.
    fn is_stale_founder(&self) -> bool {
        let Some(member) = self.member().filter(|_| self.config.auto_rejoin) else { return false };
        let mut listed = member.recovers_among().unwrap_or_default().iter();
        member.is_empty_founder()
            || Fence::of(member).unpublished().is_some()
            || listed.any(|listed| listed.id == member.id() && listed.client_urls.is_empty())
    }

    fn begin(&mut self, booted: Booted, is_first: bool) -> Result<(), BootError> {
        let (paths, applier) = (recover::paths(&self.config), booted.member.applier());
        if is_first {
            crate::recovery::boot::standby::check(&paths, applier.standby(), self.links.standby.as_deref())?;
        }
        if applier.is_standby() {
            // Remove any base that a crash left before the WAL recorded it.
            wal::snap::remove_databases_below(&*self.disk, &paths.snap, LogIndex(u64::MAX))?;
        }
        if booted.drops_v2_keys() {
            self.events.push_back(Event::V2StoreEmptied);
        }
        let Booted { mut member, writer, info } = booted;
        if is_first && self.links.standby.is_none() {
            self.founder = Founder::of(&member);
        }
        if !self.connections.is_empty() {
            member.handle(Input::Connections(self.connections.clone()));
        }
        if self.is_stopping {
            member.handle(Input::Stop);
        }
        self.state = State::Running(Box::new(member));
        self.info = info;
        self.writer = Some(writer);
        Ok(())
    }

    fn withdraw(&mut self, cause: &BootError) {
        if !std::mem::replace(&mut self.is_withdrawn, true) {
            self.events.push_back(Event::BackendUnusable(cause.clone()));
            self.set_standing(Standing::of(Condition::Repairing));
        }
    }

    fn set_standing(&mut self, standing: Standing) {
        if std::mem::replace(&mut self.standing, standing) != standing {
            self.output(Output::Standing(standing));
        }
    }

    fn output(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    fn wake_at(&mut self, at: Instant) {
        if self.wake_at.replace(at) != Some(at) {
            self.output(Output::WakeAt(at));
        }
    }

    fn end(&mut self, end: End) {
        self.state = State::Ended;
        self.output(Output::End(end));
    }
}
