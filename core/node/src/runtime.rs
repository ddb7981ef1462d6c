//! One member from the start of its process to the end, through all its boots. The server and the simulator both drive it.
//!
//! While a member runs, its supervisor decides. The runtime acts on the supervisor's ending, and owns the time between two
//! boots: the review of a fence, the install of a snapshot or a base, and the repair of a backend.

mod founder;
mod inquiry;
mod io;
mod open;
mod recover;

pub use io::{Action, Completion, End, Recovery, RepairSource, RuntimeEvent, Standing};

use crate::member::Member;
use crate::member::carry_over::CarryOver;
use crate::member::event::Event;
use crate::member::features::Features;
use crate::member::io::{Failure, Input, Output, Reply};
use crate::member::supervisor::{self, Bar, Condition, Defect, Ending};
use crate::recovery::boot::{BootConfig, BootError, BootInfo, Booted};
use crate::recovery::fence::fence_review::{FenceReview, Outcome};
use crate::recovery::repair::Repair;
use crate::recovery::wal_loss::lost_wal::Fence;
use crate::standby::Base;
use founder::Founder;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use types::{LogIndex, MemberId};
use vfs::Disk;

enum State {
    Running(Box<Member>),
    /// The member has ended, and holds its locks until the driver has stopped the writer.
    Closing(Box<Member>, Next),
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
}

struct Repairing {
    repair: Repair,
    carry_over: CarryOver,
    cause: BootError,
    inputs: Vec<Input>,
    began_at: Option<u64>,
    step_at: u64,
    /// False if the backend is intact, and the member only needs a peer's state.
    is_corrupt: bool,
}

/// One member from the start of its process to the end: running, installing a snapshot, repairing its backend, or fenced.
pub struct Runtime {
    disk: Arc<dyn Disk>,
    config: BootConfig,
    features: Features,
    info: BootInfo,
    state: State,
    actions: VecDeque<Action>,
    events: VecDeque<RuntimeEvent>,
    standing: Standing,
    condition: Condition,
    /// Set if the first boot found only a bootstrap, or a cluster of one, so that the member may have run before on another disk.
    founder: Option<Founder>,
    inquiries: BTreeMap<MemberId, inquiry::Inquiry>,
    /// The last `Input::Connections`. Like `is_stopping`, it is passed to the member again after each boot.
    connections: Vec<(MemberId, u64)>,
    is_stopping: bool,
    was_ready: bool,
    /// It has set a founder's files aside.
    has_started_over: bool,
    /// No view has been published since the backend was found corrupt.
    is_withdrawn: bool,
    wake_at: Option<u64>,
    /// A standby's next base, which is installed once the running member has ended.
    base: Option<Box<Base>>,
}

impl Runtime {
    fn new(disk: Arc<dyn Disk>, config: BootConfig, features: Features, info: BootInfo) -> Self {
        Self {
            disk,
            config,
            features,
            info,
            state: State::Ended,
            actions: VecDeque::new(),
            events: VecDeque::new(),
            standing: Standing::Starting,
            condition: Condition::Starting,
            founder: None,
            inquiries: BTreeMap::new(),
            connections: Vec::new(),
            is_stopping: false,
            was_ready: false,
            has_started_over: false,
            is_withdrawn: false,
            wake_at: None,
            base: None,
        }
    }

    /// What [`Runtime::start`] found.
    pub fn info(&self) -> &BootInfo {
        &self.info
    }

    /// The settings that it was opened with.
    pub fn features(&self) -> &Features {
        &self.features
    }

    /// The member of the current boot, until [`Runtime::recover`] closes it.
    pub fn member(&self) -> Option<&Member> {
        match &self.state {
            State::Running(member) | State::Closing(member, _) => Some(member),
            _ => None,
        }
    }

    /// Mutable access to the member of the current boot, for request IDs and metrics.
    pub fn member_mut(&mut self) -> Option<&mut Member> {
        match &mut self.state {
            State::Running(member) | State::Closing(member, _) => Some(member),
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

    /// Takes an input; see [`Member::handle`]. Without a member, requests fail with [`Failure::NoLeader`].
    pub fn handle(&mut self, input: Input) {
        match &input {
            Input::Connections(peers) => self.connections.clone_from(peers),
            Input::Stop => self.is_stopping = true,
            _ => {}
        }
        let Some(input) = self.screen(input) else { return };
        match (&mut self.state, input) {
            (State::Running(member), input) => member.handle(input),
            (State::Closing(..) | State::Ended, _) | (_, Input::Wake) => {}
            (_, Input::Stop) => self.end(End::Stopped),
            (State::Repairing(_), Input::Removed) => self.end(End::Removed),
            (
                _,
                Input::Propose { id, .. }
                | Input::ProposeChange { id, .. }
                | Input::LeaseKeys { id, .. }
                | Input::ReadIndex(id)
                | Input::Flush(id)
                | Input::Defragment(id),
            ) => self.output(Output::Replies(vec![Reply { id, result: Err(Failure::NoLeader) }])),
            (State::Repairing(repairing), input) => repairing.inputs.push(input),
            (State::Fenced(review, ..), input) => {
                let response = review.take(input);
                response.into_iter().for_each(|response| self.output(Output::Send(vec![response])));
            }
        }
    }

    /// Takes the result of work on another thread. Results for an earlier boot are dropped.
    pub fn complete(&mut self, completion: Completion) {
        if let Completion::MemberList { sender, members } = &completion {
            self.take_member_list(*sender, members.as_deref());
        }
        if let Completion::Resized { buffer, raft_cache_bytes_max } = completion {
            (self.config.limits, self.features.raft_cache_bytes_max) = (buffer, Some(raft_cache_bytes_max));
        }
        let member = match &mut self.state {
            State::Running(member) => member,
            State::Closing(member, _) if matches!(completion, Completion::WalTurn(_)) => member,
            _ => return,
        };
        match completion {
            Completion::Wal(result) => member.handle(Input::LogPerformed(result)),
            Completion::WalTurn(turn) => member.take_wal_turn(turn),
            Completion::MemberList { .. } => {}
            Completion::Withdrawn(id) => member.withdraw(id),
            Completion::Hashes(results) => member.take_hash_results(results),
            // Corruption fails the writer too, but leads to a repair instead of an exit.
            Completion::WriterFailed(reason) if member.corruption().is_none() => {
                self.actions.push_back(Action::End(End::Failed(reason)));
            }
            Completion::WriterFailed(_) | Completion::CorruptionFound => member.handle(Input::Wake),
            Completion::PrimaryEntries(entries) => {
                member.following.take_entries(entries);
                member.handle(Input::Wake);
            }
            Completion::Resized { buffer, raft_cache_bytes_max } => {
                member.limit_buffer(buffer);
                member.resize_raft_cache(raft_cache_bytes_max);
                member.handle(Input::Wake);
            }
            Completion::Base(base) => {
                (member.following.has_base, self.base) = (true, Some(base));
                member.handle(Input::Wake);
            }
        }
    }

    /// The next action; `None` if nothing is to be done before the next input. `now` is as for [`Member::poll_output`].
    pub fn poll(&mut self, now: u64) -> Option<Action> {
        if self.actions.is_empty() {
            match &mut self.state {
                State::Running(_) => {
                    self.poll_member(now);
                    if matches!(self.state, State::Closing(..)) {
                        return self.poll(now);
                    }
                }
                State::Closing(_, Next::Install) => return Some(Action::Recover(Recovery::Install)),
                State::Closing(_, Next::Base(_)) => return Some(Action::Recover(Recovery::Base)),
                State::Closing(_, Next::Repair(_) | Next::PeersState(_)) => {
                    return Some(Action::Recover(Recovery::Repair));
                }
                State::Closing(_, Next::Fence(..)) => {
                    return Some(Action::Recover(Recovery::Fence));
                }
                State::Repairing(repairing) if now >= repairing.step_at || !repairing.inputs.is_empty() => {
                    return Some(Action::Recover(Recovery::Repair));
                }
                State::Repairing(repairing) => {
                    let at = repairing.step_at;
                    self.wake_at(at);
                }
                State::Fenced(review, _, cause) => match review.outcome(now) {
                    Some(Outcome::Lift | Outcome::Recover) => return Some(Action::Recover(Recovery::Fence)),
                    Some(Outcome::Uphold) => {
                        let end = End::StillFenced(cause.clone());
                        self.end(end);
                    }
                    None => {
                        let reports = review.reports(now);
                        if !reports.is_empty() {
                            self.output(Output::Send(reports));
                        }
                        self.wake_at(
                            self.wake_at.filter(|at| *at > now).unwrap_or(now + self.config.timing.tick_ns),
                        );
                    }
                },
                State::Ended => {}
            }
        }
        self.actions.pop_front()
    }

    /// An event for the server log; call it after each [`Runtime::poll`] and [`Runtime::recover`] until it returns `None`.
    pub fn poll_event(&mut self) -> Option<RuntimeEvent> {
        // Skip the member's corruption event: the runtime reports corruption itself, including that found by a boot.
        let of_member = std::iter::from_fn(|| self.member_mut()?.poll_event())
            .find(|event| !matches!(event, Event::BackendCorrupt(_)));
        of_member.map(RuntimeEvent::Member).or_else(|| self.events.pop_front())
    }

    fn poll_member(&mut self, now: u64) {
        let State::Running(member) = &mut self.state else { return };
        let output = member.poll_output(now);
        let turn = output.is_none().then(|| member.lend_wal_turn()).flatten();
        let (request, state) = (member.take_hash_request(), member.supervisor().state());
        match (member.corruption().cloned(), &output) {
            (Some(cause), _) => self.withdraw(&cause.into()),
            (None, Some(Output::Publish(_))) => self.is_withdrawn = false,
            (None, _) => {}
        }
        self.was_ready |= matches!(output, Some(Output::Ready));
        self.follow_supervisor(state);
        self.actions.extend(request.map(Action::CompareHashes));
        match output {
            Some(Output::Publish(_)) if self.is_withdrawn => self.output(Output::Continue),
            // The supervisor's ending is more specific than these outputs.
            Some(Output::Restart | Output::Halt(_) | Output::Removed | Output::Stopped) => {
                self.act_on(state.ending().expect("the member has ended"));
            }
            Some(output) => self.output(output),
            None => self.actions.extend(turn.map(Action::Wal)),
        }
    }

    fn act_on(&mut self, ending: Ending) {
        let base = self.base.take();
        let member = self.member().expect("it is kept until it is closed");
        let (supervisor, corruption) = (member.supervisor(), member.corruption().cloned());
        let failure = supervisor.failure().to_owned();
        let next = match (ending, corruption, supervisor.defect()) {
            // Corruption may be found after the supervisor has decided, and would fail the next boot.
            (Ending::InstallSnapshot | Ending::InstallBase | Ending::Repair, Some(cause), _) => {
                Next::Repair(cause.into())
            }
            (Ending::Repair, None, Some(Defect::UnknownOutcome(index))) => Next::PeersState(*index),
            (Ending::Repair, None, _) => unreachable!("a repair has a defect"),
            (Ending::InstallSnapshot, None, _) => Next::Install,
            (Ending::InstallBase, None, _) => Next::Base(base.expect("the member was told of it")),
            (Ending::Fenced, ..) => {
                Next::Fence(supervisor.bar().expect("it is the evidence").clone(), End::Fenced(failure))
            }
            (Ending::Removed, ..) if self.is_stale_founder() => {
                Next::Fence(Bar::LostEntries(None), End::Removed)
            }
            (Ending::Removed, ..) => return self.actions.push_back(Action::End(End::Removed)),
            (Ending::Stopped, ..) => return self.actions.push_back(Action::End(End::Stopped)),
            (Ending::Failed, ..) => return self.actions.push_back(Action::End(End::Failed(failure))),
        };
        self.close(next);
    }

    /// Whether a removed member was wiped, reached no peer, and bootstrapped under an ID that an earlier rejoin had removed. A fence makes
    /// it rejoin at its next start.
    fn is_stale_founder(&self) -> bool {
        let Some(member) = self.member().filter(|_| self.features.auto_rejoin) else { return false };
        let mut listed = member.recovers_among().unwrap_or_default().iter();
        member.is_empty_founder()
            || Fence::of(member).unpublished().is_some()
            || listed.any(|listed| listed.id == member.id() && listed.client_urls.is_empty())
    }

    fn close(&mut self, next: Next) {
        let State::Running(member) = std::mem::replace(&mut self.state, State::Ended) else {
            unreachable!("only a running member closes")
        };
        self.state = State::Closing(member, next);
    }

    fn begin(&mut self, booted: Booted, is_first: bool) -> Result<(), BootError> {
        let (paths, applier) = (recover::paths(&self.config), booted.member.applier());
        if is_first {
            crate::recovery::boot::standby::check(
                &paths,
                applier.standby(),
                self.features.standby.as_deref(),
            )?;
        }
        if applier.is_standby() {
            // Remove any base that a crash left before the WAL recorded it.
            snap::remove_databases_below(&*self.disk, &paths.snap, LogIndex(u64::MAX))?;
        }
        self.events.extend(booted.drops_v2_keys().then_some(RuntimeEvent::V2StoreEmptied));
        let Booted { mut member, writer, info } = booted;
        if is_first && self.features.standby.is_none() {
            self.founder = Founder::of(&member);
        }
        member.enable(&self.features);
        member.compare_histories();
        if !self.connections.is_empty() {
            member.handle(Input::Connections(self.connections.clone()));
        }
        if self.is_stopping {
            member.handle(Input::Stop);
        }
        self.state = State::Running(Box::new(member));
        self.actions.push_back(Action::Booted(Box::new(writer), info));
        Ok(())
    }

    fn withdraw(&mut self, cause: &BootError) {
        if !std::mem::replace(&mut self.is_withdrawn, true) {
            self.events.push_back(RuntimeEvent::BackendUnusable(cause.clone()));
            self.set_standing(Standing::Repairing);
            self.show(Condition::Repairing);
        }
    }

    /// Tells the driver and the operator what the supervisor's `state` means. Clients stay connected across boots, so a
    /// member that has served goes on serving while it compares a new backend.
    fn follow_supervisor(&mut self, state: supervisor::State) {
        use supervisor::State as S;
        let (standing, condition) = match state {
            _ if self.is_withdrawn => (Standing::Repairing, Condition::Repairing),
            S::Recovering => (Standing::Starting, Condition::Recovering),
            S::Suspended | S::AwaitingAlarm => (Standing::Suspended, Condition::Suspended),
            S::Starting | S::Serving | S::Unverified if !self.was_ready => {
                (Standing::Starting, Condition::Starting)
            }
            S::Starting | S::Unverified => (Standing::Serving, Condition::Unverified),
            S::Serving => (Standing::Serving, Condition::Serving),
            S::HandingOver | S::Draining | S::Closing => (self.standing, Condition::Stopping),
            S::Quarantined(_) | S::Isolated(_) => (self.standing, Condition::Repairing),
            S::Ended(_) => return,
        };
        self.set_standing(standing);
        self.show(condition);
    }

    fn show(&mut self, condition: Condition) {
        if std::mem::replace(&mut self.condition, condition) != condition {
            self.events.push_back(RuntimeEvent::Condition(condition));
        }
    }

    fn set_standing(&mut self, standing: Standing) {
        if std::mem::replace(&mut self.standing, standing) != standing {
            self.actions.push_back(Action::Standing(standing));
        }
    }

    fn output(&mut self, output: Output) {
        self.actions.push_back(Action::Output(output));
    }

    fn wake_at(&mut self, at: u64) {
        if self.wake_at.replace(at) != Some(at) {
            self.output(Output::WakeAt(at));
        }
    }

    fn end(&mut self, end: End) {
        self.state = State::Ended;
        self.actions.push_back(Action::End(end));
    }
}
