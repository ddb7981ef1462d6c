//! What keeps a member going unattended: `--auto-maintenance`, orphaned alarms, and the WAL's bound in bytes.

use crate::apply::requests::{boot, enable_auth, put, request};
use crate::common::{Machine, config};
use apply::Refusal;
use membership::{Change, Member};
use node::{BootConfig, Event, HistoryKept, RestoreConfig, Retention};
use proto::etcdserverpb::AlarmType::{Corrupt, Nospace};
use proto::etcdserverpb::alarm_request::AlarmAction::{self, Activate, Deactivate};
use proto::etcdserverpb::*;
use std::sync::Arc;
use std::time::Duration;
use types::MemberId;
use vfs::mem::MemDisk;
use vfs::{Disk, Job, drive};

const QUOTA: u64 = 2 << 20;
const PEER: u64 = 7;

fn maintained(auto_compaction: Option<HistoryKept>) -> Machine {
    let config =
        BootConfig { quota_bytes: QUOTA as i64, auto_compaction, auto_maintenance: true, ..config() };
    Machine::boot(MemDisk::new(), config).unwrap()
}

impl Machine {
    fn write(&mut self, bytes: usize) -> Result<(), Refusal> {
        let result = self.ask("root", request!(put: PutRequest { value: vec![1; bytes].into(), ..put("k") }));
        self.after_commit_interval();
        result.map(drop)
    }

    fn fill(&mut self) {
        assert_eq!((0..100).find_map(|_| self.write(50_000).err()), Some(Refusal::NoSpace));
    }

    /// Returns the events so far.
    fn idle(&mut self, seconds: u64) -> Vec<Event> {
        (0..seconds).for_each(|_| self.pass(1_000_000_000));
        std::iter::from_fn(|| self.member.poll_event()).collect()
    }

    fn set_alarm(&mut self, action: AlarmAction, kind: AlarmType, member_id: u64) {
        let alarm = AlarmRequest { action: action.into(), member_id, alarm: kind.into() };
        self.ask("root", request!(alarm: alarm)).unwrap();
    }

    fn alarmed(&self) -> Vec<u64> {
        self.member.applier().alarms().iter().map(|alarm| alarm.member).collect()
    }

    fn add_peer(&mut self) {
        let peer_urls = vec!["http://m7:2380".to_owned()];
        let learner = Member { id: MemberId(PEER), peer_urls, is_learner: true, ..Member::default() };
        self.change(Change::Add(learner)).unwrap();
    }

    fn size(&self) -> u64 {
        self.member.applier().file().size_bytes()
    }

    pub fn leave_free(&self, bytes: u64) {
        self.disk.set_capacity(Some(1 << 40));
        let used = (1 << 40) - self.disk.free_bytes("/".as_ref()).unwrap();
        self.disk.set_capacity(Some(used + bytes));
    }

    fn segments(&self) -> usize {
        wal::segments(&self.disk, "/data/member/wal".as_ref()).unwrap().len()
    }
}

#[test]
fn with_auto_compaction_a_full_member_recovers_also_with_auth() {
    let mut machine = maintained(Some(HistoryKept::Period(Duration::from_secs(30))));
    enable_auth("user").into_iter().for_each(|request| machine.forwarded("root", request));
    for _ in 0..3 {
        machine.fill();
        assert_eq!(machine.alarmed().len(), 1);
        machine.idle(200);
        assert!(machine.alarmed().is_empty() && machine.size() < QUOTA / 4, "{}", machine.size());
    }
}

#[test]
fn without_compaction_history_and_alarm_stay_and_one_warning_is_logged() {
    let mut machine = maintained(None);
    machine.fill();
    let last = machine.member.status().last;
    let events = machine.idle(300);
    assert_eq!(events.iter().filter(|event| matches!(event, Event::QuotaNearlyFull { .. })).count(), 1);
    assert_eq!((machine.alarmed().len(), machine.member.status().last), (1, last));
    assert!(machine.get_at("k", 2).is_some());
}

#[test]
fn an_idle_member_returns_what_a_compaction_freed_once_the_disk_has_room() {
    let mut machine = maintained(None);
    (0..20).for_each(|_| machine.write(50_000).unwrap());
    let slow_reader = machine.view.take();
    machine.compact(21);
    machine.leave_free(20_000);
    machine.idle(5);
    drop(slow_reader);
    let events = machine.idle(100);
    let warnings = events.iter().filter(|event| matches!(event, Event::AutoDefragLacksRoom { .. })).count();
    assert!((1..10).contains(&warnings) && machine.size() > 1_000_000, "{events:?}");
    machine.disk.set_capacity(None);
    machine.idle(61);
    assert!(machine.size() < 200_000, "{}", machine.size());
}

#[test]
fn a_member_disarms_only_its_own_nospace_alarm_and_none_during_corruption() {
    let mut machine = maintained(None);
    machine.add_peer();
    let own = machine.member.status().leader.unwrap().0;
    machine.set_alarm(Activate, Corrupt, own);
    [0, PEER, 123, own].into_iter().for_each(|id| machine.set_alarm(Activate, Nospace, id));
    machine.idle(30);
    assert_eq!(machine.alarmed(), [0, PEER, 123, own, own]);
    machine.set_alarm(Deactivate, Corrupt, own);
    machine.idle(30);
    assert_eq!(machine.alarmed(), [0, PEER, 123]);
}

/// With NOSPACE alarms of a peer, of ID 0 and of a made-up ID.
fn with_alarms(minor: u32) -> Machine {
    let mut machine = boot(MemDisk::new(), minor);
    machine.add_peer();
    [0, PEER, 123].into_iter().for_each(|id| machine.set_alarm(Activate, Nospace, id));
    machine
}

#[test]
fn the_nospace_alarm_of_a_removed_member_is_disarmed_but_not_during_corruption() {
    for minor in [5, 7] {
        let mut machine = with_alarms(minor);
        machine.set_alarm(Activate, Corrupt, PEER);
        machine.change(Change::Remove(MemberId(PEER))).unwrap();
        machine.idle(10);
        assert_eq!(machine.alarmed(), [0, PEER, PEER, 123]);
        machine.set_alarm(Deactivate, Corrupt, PEER);
        assert_eq!(machine.alarmed(), [0, 123]);
    }
}

#[test]
fn force_new_cluster_disarms_the_alarms_of_former_members_and_a_restart_none() {
    let machine = boot(with_alarms(7).stop(), 7);
    assert_eq!(machine.alarmed(), [0, PEER, 123]);
    let machine = Machine::boot(machine.stop(), BootConfig { forces_new_cluster: true, ..config() }).unwrap();
    assert_eq!(machine.alarmed(), [0, 123]);
}

#[test]
fn a_restored_cluster_disarms_inherited_alarms_but_not_later_ones() {
    let disk = with_alarms(7).stop();
    let config = BootConfig { data_dir: "/new".into(), ..config() };
    let restore = RestoreConfig {
        snapshot: "/data/member/snap/db".into(),
        data_dir: config.data_dir.clone(),
        wal_dir: None,
        name: config.name.clone(),
        initial_cluster: config.initial_cluster.clone(),
        token: "restored".into(),
        checks_digest: false,
        revisions_added: 0,
        segment_size_bytes: 1 << 20,
    };
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let job = Job::new(move |cx| async move { node::restore_snapshot(&cx, shared, restore, |_| {}).await });
    drive(&disk, job).unwrap();
    let mut machine = Machine::boot(disk, config.clone()).unwrap();
    assert_eq!(machine.alarmed(), [0]);
    machine.set_alarm(Activate, Nospace, 123);
    machine.idle(10);
    assert_eq!(Machine::boot(machine.stop(), config).unwrap().alarmed(), [0, 123]);
}

fn retaining(wals: usize) -> BootConfig {
    BootConfig { segment_size_bytes: 4 << 20, retention: Retention { wals, snapshots: 5 }, ..config() }
}

#[test]
fn large_entries_do_not_grow_the_wal_despite_restarts_or_an_absent_follower() {
    for has_follower in [false, true] {
        let mut machine = Machine::boot(MemDisk::new(), retaining(1)).unwrap();
        if has_follower {
            machine.add_peer();
        }
        for round in 1..=24 {
            machine.write(1 << 20).unwrap();
            machine.compact(round);
            assert!(machine.segments() <= 4, "{} in round {round}", machine.segments());
            // No run writes enough for a snapshot by itself.
            if !has_follower && round % 3 == 0 {
                machine = Machine::boot(machine.stop(), retaining(1)).unwrap();
            }
        }
    }
}

#[test]
fn boot_purges_the_segments_that_an_earlier_run_left() {
    let config = |wals| BootConfig { segment_size_bytes: 4096, snapshot_count: 2, ..retaining(wals) };
    let mut machine = Machine::boot(MemDisk::new(), config(0)).unwrap();
    (0..20).for_each(|_| machine.write(5000).unwrap());
    assert!(machine.segments() >= 20);
    let machine = Machine::boot(machine.stop(), BootConfig { snapshot_count: 1000, ..config(5) }).unwrap();
    assert_eq!(machine.segments(), 5);
}
