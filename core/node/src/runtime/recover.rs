//! The blocking steps between two boots.

use super::{Next, Repairing, Runtime, State};
use crate::config::BootConfig;
use crate::error::BootError;
use crate::event::{Event, RepairSource};
use crate::io::{End, Input, Output};
use crate::member::carry_over::CarryOver;
use crate::recovery::boot::{open_again, renew};
use crate::recovery::database::index_file;
use crate::recovery::fence::fence_review::Outcome;
use crate::recovery::paths::Paths;
use crate::recovery::repair::{Repair, RepairEvent, RepairStep};
use crate::recovery::start::Directory;
use crate::recovery::wal_loss::loss_record::LossRecord;
use crate::recovery::wal_loss::lost_wal::{self, Fence, Finding};
use stdx::Instant;
use vfs::Cx;

pub(super) fn paths(config: &BootConfig) -> Paths {
    Paths::new(&config.data_dir, config.wal_dir.as_deref())
}

impl Runtime {
    /// Performs [`Output::Recover`]. `now` is as for [`Runtime::poll`], and `wall_ms` as
    /// [`BootConfig::now_ms`]. A failure comes out as [`End::Failed`].
    pub async fn recover(&mut self, cx: &Cx, now: Instant, wall_ms: u64) {
        self.config.now_ms = wall_ms;
        if let Err(error) = self.step(cx, now).await {
            self.end(End::Failed(error.into()));
        }
    }

    async fn step(&mut self, cx: &Cx, now: Instant) -> Result<(), BootError> {
        match std::mem::replace(&mut self.state, State::Ended) {
            State::Closing(member, Next::Install) => self.install(cx, member.into_carry_over()).await?,
            State::Closing(member, Next::Base(base)) => {
                let carry_over = member.into_carry_over();
                base.install(cx, &self.disk, &self.config).await?;
                self.boot_again(cx, carry_over).await?;
            }
            State::Closing(member, Next::Repair(cause)) => {
                self.open_repair(cx, member.into_carry_over(), cause).await?;
            }
            State::Closing(member, Next::PeersState(index)) => {
                let carry_over = member.into_carry_over();
                self.events.push_back(Event::TakesPeersState(index));
                let cause = paths(&self.config)
                    .refused(format!("only a peer's state tells how entry {index} was applied"));
                let config = BootConfig { forces_new_cluster: false, ..self.config.clone() };
                let repair = Repair::open_for(cx, self.disk.clone(), config, &cause, Some(index)).await?;
                self.begin_repair(carry_over, repair, cause, false)?;
            }
            State::Closing(member, Next::Fence(_, End::Fenced(_))) if self.starts_over(&member) => {
                self.start_over(cx, *member).await?;
            }
            State::Closing(member, Next::Fence(bar, end)) => {
                let (fence, dir) = (Fence::of(&member), &self.config.data_dir);
                let written =
                    lost_wal::fence_for(cx, &*self.disk, dir, &fence, &Finding::new(bar, member.raft()))
                        .await;
                self.events.extend(written.err().map(Event::FenceNotWritten));
                self.end(end);
            }
            State::Repairing(repairing) => self.step_repair(cx, repairing, now).await?,
            State::Fenced(mut review, carry_over, _) => {
                if review.outcome(now) != Some(Outcome::Lift) {
                    let record = LossRecord {
                        own: review.info.member,
                        term: review.term,
                        members: review.fence.members,
                    };
                    record.write(cx, &*self.disk, &paths(&self.config)).await?;
                }
                lost_wal::unfence(cx, &*self.disk, &self.config.data_dir).await?;
                self.events.push_back(Event::FenceLifted);
                self.boot_again(cx, carry_over).await?;
            }
            state @ (State::Running(_) | State::Closing(_, Next::Exit) | State::Ended) => self.state = state,
        }
        Ok(())
    }

    /// Boots from the received snapshot. That reads the old backend too, and may be the first to find either corrupt.
    async fn install(&mut self, cx: &Cx, carry_over: CarryOver) -> Result<(), BootError> {
        match open_again(cx, self.disk.clone(), self.config.clone(), &self.links, false).await {
            Ok(mut booted) => {
                booted.member.inherit(carry_over);
                self.begin(booted, false)
            }
            Err(error) if Directory::after(&error) == Directory::BackendLost => {
                self.withdraw(&error);
                self.open_repair(cx, carry_over, error).await
            }
            Err(error) => Err(error),
        }
    }

    async fn open_repair(
        &mut self,
        cx: &Cx,
        carry_over: CarryOver,
        cause: BootError,
    ) -> Result<(), BootError> {
        // Without the index file, a restart during the repair reads every page and detects the corruption again.
        index_file::forget(&*self.disk, &paths(&self.config));
        // `--force-new-cluster` counts only at the start of the process.
        let config = BootConfig { forces_new_cluster: false, ..self.config.clone() };
        let repair = Repair::open(cx, self.disk.clone(), config, &cause).await?;
        self.begin_repair(carry_over, repair, cause, true)
    }

    async fn boot_again(&mut self, cx: &Cx, carry_over: CarryOver) -> Result<(), BootError> {
        let is_first = carry_over.is_first;
        let booted = renew(cx, self.disk.clone(), self.config.clone(), &self.links, carry_over).await?;
        self.begin(booted, is_first)
    }

    pub(super) fn begin_repair(
        &mut self,
        carry_over: CarryOver,
        repair: Repair,
        cause: BootError,
        is_corrupt: bool,
    ) -> Result<(), BootError> {
        index_file::forget(&*self.disk, &paths(&self.config));
        let inputs = vec![Input::Connections(self.connections.clone())];
        self.state = State::Repairing(Box::new(Repairing {
            repair,
            carry_over,
            cause,
            inputs,
            began_at: None,
            step_at: Instant::ZERO,
            is_corrupt,
        }));
        if self.is_stopping {
            self.end(End::Stopped);
        }
        Ok(())
    }

    async fn step_repair(
        &mut self,
        cx: &Cx,
        mut repairing: Box<Repairing>,
        now: Instant,
    ) -> Result<(), BootError> {
        let began_at = *repairing.began_at.get_or_insert(now);
        if now >= repairing.step_at {
            repairing.step_at = now + self.config.timing.tick_interval;
        }
        for input in std::mem::take(&mut repairing.inputs).into_iter().chain([Input::Wake]) {
            let step = repairing.repair.step(cx, input, now).await;
            let mut own_source = RepairSource::Wal;
            while let Some(event) = repairing.repair.poll_event() {
                if matches!(event, RepairEvent::PagesRewritten { .. }) {
                    own_source = RepairSource::Checksums;
                }
                self.events.push_back(Event::Repair(event));
            }
            match step? {
                RepairStep::Send(messages) if messages.is_empty() => {}
                RepairStep::Send(messages) => self.output(Output::Send(messages)),
                RepairStep::Repaired { from } => {
                    let Repairing { repair, carry_over, is_corrupt, .. } = *repairing;
                    // It holds the WAL's lock.
                    drop(repair);
                    self.boot_again(cx, carry_over).await?;
                    let took = now - began_at;
                    let source = from.map_or(own_source, RepairSource::Peer);
                    if is_corrupt {
                        self.events.push_back(Event::Repaired { source, took });
                    }
                    return Ok(());
                }
            }
        }
        self.state = State::Repairing(repairing);
        Ok(())
    }
}
