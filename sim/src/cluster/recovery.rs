//! Drives a runtime between two boots, in the same process, as the WAL thread of the server does.

use super::{Cluster, Text};
use crate::machine::{End, Machine, recover};
use node::{Event, Output, Recovery, RepairSource, Runtime};
use stdx::Instant;

impl Cluster {
    /// The member has ended, and its runtime has blocking work to do.
    pub(super) fn begin_recovery(&mut self, place: usize) -> Result<(), Text> {
        let node = &mut self.nodes[place];
        node.recovering = node.machine.take().map(|machine| Box::new(machine.into_runtime()));
        (node.view, node.seen) = Default::default();
        // Clients stay connected.
        node.may_be_unverified = true;
        self.host(place).inspect(|host| host.begin_install());
        self.clients.node_ended(place, self.now);
        self.recover(place)
    }

    /// Polls the runtime until it has booted a member, has ended, or waits.
    pub(super) fn recover(&mut self, place: usize) -> Result<(), Text> {
        let now = self.now;
        let Some(mut runtime) = self.nodes[place].recovering.take() else { return Ok(()) };
        self.nodes[place].recovers_at.take_if(|at| *at <= now);
        while let Some(output) = runtime.poll(Instant::from_nanos(now)) {
            self.count_events(place, &mut runtime)?;
            match output {
                Output::Recover(kind) => {
                    self.summary.installs += u64::from(kind == Recovery::Install);
                    let node = &mut self.nodes[place];
                    if kind == Recovery::Repair {
                        // An injected read error counts as a bad sector. A backend that is rebuilt from the WAL begins empty.
                        (node.is_damaged, node.stopped_at.0) = (node.is_damaged || node.has_faults, 0);
                    }
                    *runtime = recover(&node.disk, *runtime, now, node.wall_ms(&self.shape, now));
                    if let Some(writer) = runtime.take_writer() {
                        self.count_events(place, &mut runtime)?;
                        let driving = self.driving();
                        let node = &mut self.nodes[place];
                        node.machine = Some(Machine::drive(&node.disk, *runtime, writer, driving, now));
                        node.recovers_at = None;
                        return self.poll(place);
                    }
                }
                Output::Standing(standing) => self.nodes[place].standing = standing,
                Output::Send(messages) => self.send_all(place, messages)?,
                Output::WakeAt(at) => self.nodes[place].recovers_at = Some(at.as_nanos()),
                Output::Replies(_) => {}
                Output::End(end) => return self.end_recovery(place, end),
                _ => return Err("a runtime without a member asks for a member's work".to_owned().into()),
            }
        }
        self.nodes[place].recovering = Some(runtime);
        Ok(())
    }

    fn count_events(&mut self, place: usize, runtime: &mut Runtime) -> Result<(), Text> {
        let mut has_installed = false;
        while let Some(event) = runtime.poll_event() {
            self.trace(|| format!("logs {event:?}"));
            let node = &mut self.nodes[place];
            let what = match event {
                Event::Repaired { source, .. } => {
                    // The repair is durable: from here on a boot must succeed, even after a power loss.
                    node.is_damaged = false;
                    match source {
                        RepairSource::Peer(_) if node.is_silent => "repairs through Raft alone",
                        RepairSource::Peer(_) => "repairs from a peer",
                        RepairSource::Wal => "repairs from the WAL",
                        _ => "repairs of padding",
                    }
                }
                Event::FounderReset(_) => {
                    node.start_over();
                    "founders that start over"
                }
                Event::FenceLifted => {
                    node.is_fenced = false;
                    "fences lifted"
                }
                Event::DatabaseKept { path, .. } => {
                    self.take_kept_database(place, &path)?;
                    continue;
                }
                Event::SnapshotBackendRecovered { .. } => {
                    has_installed = true;
                    continue;
                }
                Event::IndexFileUsed(used) if has_installed && used.skipped_bytes > 0 => {
                    "snapshots installed unread"
                }
                _ => continue,
            };
            self.count(what);
        }
        Ok(())
    }

    fn end_recovery(&mut self, place: usize, end: node::End) -> Result<(), Text> {
        let node = &mut self.nodes[place];
        match end {
            node::End::Fenced(_) | node::End::StillFenced(_) if node.is_rolled_back => {
                let is_new = !std::mem::replace(&mut node.is_fenced, true);
                node.end(node.disk.kill(), None);
                self.count(if is_new { "members fenced" } else { "fences upheld" });
                Ok(())
            }
            node::End::Failed(_) if node.has_faults && node.is_damaged => {
                self.crash(place);
                self.nodes[place].starts_at = Some(self.now);
                self.count("crashes during repair");
                Ok(())
            }
            node::End::Failed(_) if node.has_faults && node.has_lost_wal && node.joining.is_none() => {
                node.start_over();
                self.ended(place, &End::of(end))
            }
            end => self.ended(place, &End::of(end)),
        }
    }
}
