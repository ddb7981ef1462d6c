//! Members lose their WAL under load and replace themselves as `--auto-rejoin` does, with crashes at every step.

use super::features::Drawn;
use super::rot::Counts;
use super::sim_node::SimNode;
use super::{Cluster, Plan, SECOND_NS, Text, faults};
use crate::crash::guarded;
use crate::machine::{Driving, Machine, Pace};
use crate::shape::DATA_DIR;
use membership::bootstrap::{Peer, Status};
use membership::replace::{Observation, Replacement, Step, awaits_first_start};
use membership::{Change, Member};
use node::lost_wal::{self, Fence};
use node::start::{Flag, Question, Start, Unbootable, Verdict};
use node::{Input, Joining};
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
    AllRolledBack,
}

const LOSSES: [Loss; 5] =
    [Loss::Wiped, Loss::WalMissing, Loss::WalCorrupt, Loss::WalRolledBack, Loss::AllRolledBack];

impl Loss {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Wiped => "wiped directories",
            Self::WalMissing => "missing WALs",
            Self::WalCorrupt => "corrupt WALs",
            Self::WalRolledBack => "old copies of WALs",
            Self::AllRolledBack => "old copies of directories",
        }
    }
}

/// Runs the cluster of `seed`.
///
/// # Errors
/// The first broken invariant.
pub fn run(seed: u64) -> Result<Counts, String> {
    let (mut rng, mut features) = (Prng::new(seed), Drawn::draw(seed));
    features.auto_rejoin = true;
    let plan = Plan {
        members: 3 + seed % 2 * 2,
        clients: 1,
        has_false_alarms: false,
        features,
        ..Plan::draw(&mut rng)
    };
    let mut cluster = Cluster::with_plan(seed, rng, plan, None);
    let outcome = guarded(|| cluster.run_rejoins((seed % LOSSES.len() as u64) as usize));
    outcome.map_err(|Text(what)| format!("rejoin seed {seed}, at {} ms: {what}", cluster.now / 1_000_000))?;
    Ok(cluster.counts)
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
        Loss::AllRolledBack => return Ok(earlier),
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
        self.nodes[place]
            .machine
            .iter()
            .flat_map(|machine| machine.member().applier().cluster().members())
            .cloned()
            .collect()
    }

    /// Takes a member's WAL, and checks that it cannot run under its ID any more.
    fn lose_wal(&mut self, place: usize, loss: Loss, earlier: MemDisk) -> Result<(), Text> {
        self.count(loss.name());
        self.crash(place);
        let node = &mut self.nodes[place];
        node.end(inflict(loss, node.disk.kill(), earlier).map_err(text)?, None);
        if loss == Loss::AllRolledBack {
            node.is_rolled_back = true;
            self.start(place)?;
            self.run_until(self.now + 2 * SECOND_NS)?;
            let node = &mut self.nodes[place];
            if !node.is_fenced {
                return Err(text("the rollback is not found"));
            }
            node.end(node.disk.crash(Damage::LoseAll, &mut self.rng), None);
            self.clients.node_ended(place, self.now);
        }
        self.check_barred(place)
    }

    /// Either its directory or its peers must keep the member from starting.
    fn check_barred(&self, place: usize) -> Result<(), Text> {
        let driving = Driving { pace: Pace::steady(), planted: None, rng: Prng::new(1) };
        let lists: Vec<_> = (0..self.nodes.len()).map(|peer| self.known_members(peer)).collect();
        match Machine::boot(&self.nodes[place].disk.kill(), self.shape.config(1), driving) {
            Err(error) if error.is_lost_wal() => Ok(()),
            Err(error) => Err(text(error)),
            Ok((_, info))
                if !info.is_restart
                    && awaits_first_start(&self.peer_urls_of(place), &lists) != Some(true) =>
            {
                Ok(())
            }
            Ok(_) => Err(text("a member starts under its old ID")),
        }
    }

    /// Takes one step, remembering nothing of earlier ones or their outcome. Returns the member's place until it is done.
    fn rejoin_step(&mut self, place: usize, has_wal: bool) -> Result<Option<(usize, bool)>, Text> {
        let unchanged = Ok(Some((place, has_wal)));
        let is_current = |leader: &usize| self.nodes[*leader].seen.applied.0 == self.checker.last_committed();
        let Some(leader) = self.leader().filter(is_current) else { return unchanged };
        let listed = |it: Member| pb::Member {
            id: it.id.0,
            name: it.name,
            peer_ur_ls: it.peer_urls,
            client_ur_ls: it.client_urls,
            is_learner: it.is_learner,
        };
        let members: &Vec<_> = &self.known_members(leader).into_iter().map(listed).collect();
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
                let upheld = |runtime: node::Runtime| Some(Unbootable::upheld(runtime.obstacle()?.0.clone()));
                let rejection =
                    crate::machine::open(&node.disk.kill(), config.clone(), node.features.clone())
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
        let change = match replacement.next_of_self(Observation { members, healthy }) {
            Ok(Step::Remove(id)) => Change::Remove(id),
            Ok(Step::AddLearner) => {
                let id = membership::member_id(&peer_urls, "", Some(self.now / SECOND_NS));
                Change::Add(Member { id, peer_urls, is_learner: true, ..Member::default() })
            }
            Ok(Step::Start(member)) if !has_wal => {
                return self.start_learner(place, Joining { cluster: self.cluster_id(), member }).map(Some);
            }
            Ok(Step::Promote(id)) => Change::Promote(id),
            Ok(Step::Done(_)) => return Ok(None),
            Ok(Step::Start(_) | Step::CatchUp(_)) | Err(_) => return unchanged,
        };
        let id = self.nodes[leader].machine.as_mut().expect("a leader runs").request_id();
        self.tell(leader, Input::ProposeChange { id, change: Box::new(change) })?;
        unchanged
    }

    /// Sets the old files aside and starts the learner in a new place, unless the power fails first.
    fn start_learner(&mut self, place: usize, joining: Joining) -> Result<(usize, bool), Text> {
        let node = &mut self.nodes[place];
        let disk = node.disk.clone();
        disk.crash_after(disk.op_count() + 1 + self.rng.below(50));
        let job =
            Job::new(
                move |cx| async move { lost_wal::set_aside(&cx, &disk, Path::new(DATA_DIR), None).await },
            );
        let is_complete = vfs::drive(&node.disk, job).is_ok();
        node.disk = node.disk.crash(faults::damage(&mut self.rng), &mut self.rng);
        if !is_complete {
            self.count("power losses while files are set aside");
            return self.check_barred(place).map(|()| (place, false));
        }
        let mut learner = SimNode::new(&node.name, &[], Some(joining)).with_plan(&self.plan);
        (learner.disk, node.is_gone) = (node.disk.kill(), true);
        self.nodes.push(learner);
        self.start(self.nodes.len() - 1)?;
        Ok((self.nodes.len() - 1, true))
    }

    /// The largest minority loses its WALs at once.
    fn run_rejoins(&mut self, first_loss: usize) -> Result<(), Text> {
        let voters = self.nodes.len();
        self.heal();
        self.run_until(3 * SECOND_NS)?;
        let earlier: Vec<_> = self.nodes.iter().map(|node| node.disk.kill()).collect();
        self.run_until(4 * SECOND_NS)?;
        let leader = self.leader().ok_or(text("no leader"))?;
        let mut pending = Vec::new();
        for number in (0..voters / 2).rev() {
            let loss = LOSSES[(first_loss + number) % LOSSES.len()];
            // Only a leader that stays can find a rollback.
            let hits_leader = number == 0 && loss != Loss::AllRolledBack && self.rng.chance(1, 2);
            let place = if hits_leader { leader } else { (leader + 1 + number) % voters };
            self.lose_wal(place, loss, earlier[place].kill())?;
            pending.push((place, false));
        }
        let retired: Vec<_> = pending.iter().map(|(place, _)| self.nodes[*place].id).collect();
        let founder = pending[0].0;
        self.plan.lost = 20;
        for round in 0..600 {
            let Some((place, has_wal)) = pending.pop() else { break };
            pending.splice(..0, self.rejoin_step(place, has_wal)?);
            // Often while the change is in flight.
            let soon = self.now + self.rng.below(SECOND_NS / 200);
            self.run_until(soon)?;
            let any = usize::try_from(self.rng.below(self.nodes.len() as u64)).map_err(text)?;
            if round < 60 && self.nodes[any].machine.is_some() && self.rng.chance(1, 6) {
                self.crash(any);
            }
            self.run_until(self.now + SECOND_NS / 5)?;
        }
        self.heal();
        self.clients.have_stopped = true;
        self.holders.stop();
        self.run_until(self.now + 8 * SECOND_NS)?;
        let is_quiet = |cluster: &Self| !cluster.has_leases() && cluster.is_converged();
        self.run_until_done(
            self.now + super::leases::ALL_GONE_NS + self.plan.features.hash_rounds_ns(),
            is_quiet,
        )
        .map_err(|text| self.explain(text, "no convergence"))?;
        let members = self.known_members(self.leader().ok_or(text("no leader"))?);
        if members.len() != voters
            || members.iter().any(|member| member.is_learner || retired.contains(&member.id))
        {
            return Err(text(format!("the rejoin ends with {members:?}")));
        }
        self.verify()?;
        self.bootstrap_stale_founder(founder)
    }

    /// A replaced member is wiped again while no peer responds, and bootstraps under its first ID, which was removed. It must
    /// leave a fence, so that its next start rejoins.
    fn bootstrap_stale_founder(&mut self, place: usize) -> Result<(), Text> {
        let node = &mut self.nodes[place];
        (node.disk, node.is_gone, node.is_fenced) = (MemDisk::new(), false, false);
        self.start(place)?;
        self.run_until_done(self.now + 10 * SECOND_NS, |cluster| cluster.nodes[place].is_gone)
            .map_err(|text| self.explain(text, "a stale founder keeps running"))?;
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
