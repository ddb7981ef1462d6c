//! Members lose their WAL under load and replace themselves as `--auto-rejoin` does, with crashes at every step.

use super::faults::Family;
use super::rot::Counts;
use super::sim_node::SimNode;
use super::{Cluster, Preset, SECOND_NS, Text, faults};
use crate::machine::{Driving, Machine, Pace};
use crate::shape::DATA_DIR;
use membership::bootstrap::{Peer, Status};
use membership::replace::{Observation, Replacement, Step, awaits_first_start};
use membership::{Change, Member};
use node::Joining;
use node::lost_wal::{self, Fence};
use node::start::{Directory, Flag, Question, Start, Verdict};
use proto::etcdserverpb as pb;
use std::path::Path;
use stdx::prng::Prng;
use vfs::mem::{Damage, MemDisk};
use vfs::{Disk, Job, OpenMode};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Loss {
    Wiped,
    WalMissing,
    WalCorrupt,
    WalRolledBack,
}

/// The losses that a member can see by itself.
pub(super) const LOSSES: [Loss; 4] = [Loss::Wiped, Loss::WalMissing, Loss::WalCorrupt, Loss::WalRolledBack];

impl Loss {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Wiped => "wiped directories",
            Self::WalMissing => "missing WALs",
            Self::WalCorrupt => "corrupt WALs",
            Self::WalRolledBack => "old copies of WALs",
        }
    }
}

/// Runs the cluster of `seed`.
///
/// # Errors
/// The first broken invariant.
pub fn run(seed: u64) -> Result<Counts, String> {
    super::run_preset(Preset::With(Family::Rejoin), seed)
}

fn text(error: impl ToString) -> Text {
    Text(error.to_string())
}

/// What `loss` leaves of `disk`, of which `earlier` is an old copy.
pub(super) fn inflict(loss: Loss, disk: MemDisk, earlier: MemDisk) -> vfs::Result<MemDisk> {
    let wal = Path::new(DATA_DIR).join("member/wal");
    let segments =
        |disk: &MemDisk| disk.files().into_iter().map(|(path, _)| path).filter(|path| path.starts_with(&wal));
    match loss {
        Loss::Wiped => return Ok(MemDisk::new()),
        Loss::WalMissing => disk.remove_dir_all(&wal)?,
        Loss::WalCorrupt => {
            for path in segments(&disk) {
                // In the metadata record.
                disk.open(&path, OpenMode::ReadWrite)?.write_at(44, b"rot")?;
            }
        }
        Loss::WalRolledBack => {
            segments(&disk).try_for_each(|path| disk.remove_file(&path))?;
            for path in segments(&earlier) {
                disk.open(&path, OpenMode::Create { mode: 0o600 })?.write_at(0, &earlier.content(&path)?)?;
            }
        }
    }
    disk.settle();
    Ok(disk.kill())
}

impl Cluster {
    pub(super) fn peer_urls_of(&self, place: usize) -> Vec<String> {
        vec![format!("http://{}:2380", self.nodes[place].name)]
    }

    fn known_members(&self, place: usize) -> Vec<Member> {
        self.nodes[place].member().iter().flat_map(|it| it.applier().cluster().members()).cloned().collect()
    }

    /// What a linearizable MemberList would return; `None` without a leader that has applied all that is committed.
    pub(super) fn list_members(&self) -> Option<Vec<pb::Member>> {
        let is_current = |leader: &usize| self.nodes[*leader].seen.applied.0 == self.checker.last_committed();
        let listed = |it: Member| pb::Member {
            id: it.id.0,
            name: it.name,
            peer_ur_ls: it.peer_urls,
            client_ur_ls: it.client_urls,
            is_learner: it.is_learner,
        };
        Some(self.known_members(self.leader().filter(is_current)?).into_iter().map(listed).collect())
    }

    /// Takes a member's WAL, and checks that it cannot run under its ID any more.
    pub(super) fn begin_rejoin(&mut self, place: usize) -> Result<(), Text> {
        if self.nodes.len() > 9 || self.nodes[place].is_impaired() || !self.may_impair(place, false) {
            return Ok(());
        }
        let Some(earlier) = self.nodes[place].old_copy.take() else { return Ok(()) };
        let disk = self.lose_wal(place, self.nodes[place].disk.kill(), earlier);
        self.retire(place, disk)
    }

    /// Reverts a follower's volume. Only a leader that stays can find that, so no other fault comes meanwhile.
    pub(super) fn roll_back_follower(&mut self) -> Result<(), Text> {
        let copies: Vec<_> = self.nodes.iter().map(|node| node.disk.kill()).collect();
        self.plan.has_false_alarms = false;
        self.clients.hurry(self.now);
        let copied = self.nodes.iter().flat_map(|node| &node.machine).map(Machine::last_index).max();
        self.expect(10 * SECOND_NS, "a calm cluster commits nothing", |it| {
            it.nodes.iter().all(|node| Some(node.seen.applied) > copied)
        })?;
        self.clients.slow_down(self.now);
        // The acknowledgements arrive.
        self.run_for(SECOND_NS / 4)?;
        let place = (self.leader().ok_or(text("no leader"))? + 1) % self.nodes.len();
        self.count("old copies of directories");
        let node = &mut self.nodes[place];
        node.end(copies[place].kill(), Some(self.now));
        node.is_rolled_back = true;
        let began_at = self.now;
        let is_over = |it: &Self| {
            let node = &it.nodes[place];
            node.is_fenced || node.restarted_at > began_at
        };
        self.expect(2 * SECOND_NS, "the rollback is not found", is_over)?;
        if !self.nodes[place].is_fenced {
            // A snapshot came before the heartbeat that would have shown the rollback. The member must now have all that it has promised.
            self.nodes[place].is_rolled_back = false;
            self.count("rollbacks undone by a snapshot");
            return Ok(());
        }
        let disk = self.nodes[place].disk.crash(Damage::LoseAll, &mut self.rng);
        self.retire(place, disk)
    }

    fn retire(&mut self, place: usize, disk: MemDisk) -> Result<(), Text> {
        self.nodes[place].end(disk, None);
        (self.nodes[place].has_lost_log, self.nodes[place].returns_to) = (true, None);
        self.clients.node_ended(place, self.now);
        self.rejoining.push((place, false));
        self.check_barred(place)
    }

    /// Lets each member that replaces itself take a step, unless the operator has removed its successor.
    pub(super) fn tend_rejoins(&mut self) -> Result<(), Text> {
        for number in (0..self.rejoining.len()).rev() {
            let (place, has_wal) = self.rejoining[number];
            let next =
                if has_wal && self.nodes[place].is_gone { None } else { self.rejoin_step(place, has_wal)? };
            self.rejoining.splice(number..=number, next);
        }
        Ok(())
    }

    /// Either its directory or its peers must keep the member from starting.
    fn check_barred(&self, place: usize) -> Result<(), Text> {
        let driving = Driving { pace: Pace::steady(), rng: Prng::new(1) };
        let is_new = awaits_first_start(&self.peer_urls_of(place), &[self.listed().cloned().collect()]);
        match Machine::boot(&self.nodes[place].disk.kill(), self.shape.config(1), driving) {
            Err(error) if matches!(Directory::after(&error), Directory::WalLost | Directory::Fenced) => {
                Ok(())
            }
            Err(error) => Err(text(error)),
            Ok((_, info)) if !info.is_restart && is_new != Some(true) => Ok(()),
            Ok(_) => Err(text("a member starts under its old ID")),
        }
    }

    /// Takes one step, remembering nothing of earlier ones or their outcome. Returns the member's place until it is done.
    fn rejoin_step(&mut self, place: usize, has_wal: bool) -> Result<Option<(usize, bool)>, Text> {
        let unchanged = Ok(Some((place, has_wal)));
        let Some((leader, ref members)) = self.leader().zip(self.list_members()) else { return unchanged };
        let has_leader = |node: &&SimNode| node.view.as_ref().is_some_and(|view| view.leader.is_some());
        let healthy: &Vec<_> = &self.nodes.iter().filter(has_leader).map(|node| node.id).collect();
        let (node, peer_urls) = (&self.nodes[place], self.peer_urls_of(place));
        let replacement = if has_wal {
            Replacement { old: None, peer_urls: peer_urls.clone(), is_forced: false }
        } else {
            let peers = [Peer::new("", &[], Status::Running(self.known_members(leader)))];
            // A wiped member with `--initial-cluster-state new` is the likeliest to bootstrap by mistake.
            let (mut start, config) = (Start::new(&[Flag::Rejoin]), node.config(&self.shape));
            start.look(&node.disk, &config);
            if start.verdict() == Verdict::Serve {
                // The leader that has fenced it would uphold the fence.
                let upheld = |runtime: node::Runtime| Some(runtime.obstacle()?.0.clone().upheld());
                let rejection = crate::machine::open(
                    &node.disk.kill(),
                    node::BootConfig { returns_to: node.returns_to.clone(), ..config.clone() },
                    node.links.clone(),
                )
                .map_or_else(Some, upheld);
                start.take_rejection(&node.disk, &config, rejection.ok_or(text("it boots"))?);
            }
            assert_eq!(start.verdict(), Verdict::Ask(Question::Statuses), "{start:?}");
            start.take_statuses(&node.name, &peer_urls, &peers);
            if start.verdict() != Verdict::Replace {
                return Err(text("a member that has lost its WAL does not replace itself"));
            }
            Replacement::of_self(&peer_urls, start.fence().and_then(|fence| fence.own), members)
        };
        let learners: Vec<_> = self.listed().filter(|it| it.is_learner).map(|it| it.id).collect();
        let change = match replacement.next_of_self(Observation { members, healthy }) {
            Ok(Step::Remove(id)) => Change::Remove(id),
            // The operator makes room.
            Ok(Step::AddLearner) if learners.len() > 1 => {
                Change::Promote(crate::shape::pick(&mut self.rng, &learners))
            }
            Ok(Step::AddLearner) => {
                let id = membership::member_id(&peer_urls, "", Some(self.now / SECOND_NS));
                Change::Add(Member { id, peer_urls, is_learner: true, ..Member::default() })
            }
            Ok(Step::Start(member)) if !has_wal => {
                return self.start_learner(place, Joining { cluster: self.cluster_id(), member }).map(Some);
            }
            Ok(Step::Promote(id)) => Change::Promote(id),
            Ok(Step::Done(id)) if has_wal && id == self.nodes[place].id => {
                self.count("completed rejoins");
                return Ok(None);
            }
            Ok(Step::Done(id)) => return Err(text(format!("a rejoin ends with member {id}"))),
            Ok(Step::Start(_) | Step::CatchUp(_)) | Err(_) => return unchanged,
        };
        self.request_change(leader, change)?;
        unchanged
    }

    /// Sets the old files aside and starts the learner in a new place, unless the power fails first.
    fn start_learner(&mut self, place: usize, joining: Joining) -> Result<(usize, bool), Text> {
        let node = &mut self.nodes[place];
        let disk = node.disk.clone();
        disk.crash_after(disk.op_count() + 1 + self.rng.below(50));
        let job = Job::new(async move |cx| lost_wal::set_aside(&cx, &disk, Path::new(DATA_DIR), None).await);
        let is_complete = vfs::drive(&node.disk, job).is_ok();
        node.disk = node.disk.crash(faults::damage(&mut self.rng), &mut self.rng);
        if !is_complete {
            self.count("power losses while files are set aside");
            return self.check_barred(place).map(|()| (place, false));
        }
        node.is_gone = true;
        let mut learner = self.newcomer(&self.nodes[place].name, joining);
        learner.disk = self.nodes[place].disk.kill();
        self.nodes.push(learner);
        self.start(self.nodes.len() - 1)?;
        Ok((self.nodes.len() - 1, true))
    }

    /// A replaced member is wiped again while no peer responds, and bootstraps under its first ID, which was removed. It must
    /// leave a fence, so that its next start rejoins.
    pub(super) fn bootstrap_stale_founder(&mut self) -> Result<(), Text> {
        let founders = &self.nodes[..self.plan.members as usize];
        let is_stale = |node: &SimNode| {
            node.is_gone && !node.is_up() && node.joining.is_none() && node.flags.auto_rejoin
        };
        let place = founders.iter().position(is_stale).filter(|_| founders.iter().any(|node| !node.is_gone));
        let Some(place) = place else { return Ok(()) };
        let node = &mut self.nodes[place];
        (node.disk, node.is_gone, node.is_fenced, node.has_lost_wal) = Default::default();
        (node.promised, node.durable, node.stopped_at) = Default::default();
        self.start(place)?;
        self.expect(10 * SECOND_NS, "a stale founder keeps running", |it| it.nodes[place].is_gone)?;
        let disk = self.nodes[place].disk.crash(Damage::LoseAll, &mut self.rng);
        Fence::read(&disk, Path::new(DATA_DIR))
            .map_err(text)?
            .ok_or(text("a stale founder leaves no fence"))?;
        self.count("stale founders fenced");
        Ok(())
    }
}

#[cfg(test)]
mod tests;
