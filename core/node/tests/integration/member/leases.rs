//! Leases of a sole member: what is granted and what is refused, and when they end.

use crate::common::{Machine, config};
use apply::Refusal;
use apply::lease::Renewal;
use bolt::{Batch, Db};
use node::{BootConfig, Failure};
use prost::Message;
use proto::etcdserverpb::{
    InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest, LeaseGrantRequest, PutRequest,
};
use proto::leasepb::Lease;
use std::path::Path;
use std::sync::Arc;
use stdx::Instant;
use types::LeaseId;
use vfs::mem::MemDisk;
use vfs::{Disk, Job, drive};

fn check(machine: &mut Machine, id: i64, ttl: i64, expected: Result<(), Refusal>) {
    let lease_grant = Some(LeaseGrantRequest { id, ttl });
    let reply = machine.propose(InternalRaftRequest { lease_grant, ..InternalRaftRequest::default() });
    let found = reply.result.map(drop);
    assert_eq!(found, expected.map_err(Failure::Refused), "lease {id} with TTL {ttl}");
}

#[test]
fn a_lease_needs_an_id_and_a_time_to_live_that_is_not_too_long() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    check(&mut machine, 0, 10, Err(Refusal::LeaseNotFound));
    // In the order of etcd: the id first, then the time, then whether it exists.
    check(&mut machine, 0, 9_000_000_001, Err(Refusal::LeaseNotFound));
    check(&mut machine, 1, 9_000_000_001, Err(Refusal::LeaseTtlTooLarge));
    check(&mut machine, 1, 9_000_000_000, Ok(()));
    check(&mut machine, 1, 9_000_000_001, Err(Refusal::LeaseTtlTooLarge));
    check(&mut machine, 1, 10, Err(Refusal::LeaseExists));
    check(&mut machine, -1, -1, Ok(()));
}

const SECOND: u64 = 1_000_000_000;

fn grant(machine: &mut Machine, id: i64, ttl: i64) {
    check(machine, id, ttl, Ok(()));
}

fn put(machine: &mut Machine, key: &str, lease: i64) {
    let put = Some(PutRequest { key: key.to_owned().into(), lease, ..PutRequest::default() });
    machine.propose(InternalRaftRequest { put, ..InternalRaftRequest::default() }).result.unwrap();
}

fn revision(machine: &Machine) -> i64 {
    machine.view.as_ref().unwrap().state.store.revision()
}

fn left(machine: &Machine, id: i64) -> Option<i64> {
    machine
        .member
        .lessor()
        .lifetime(LeaseId(id), Instant::from_nanos(machine.now()))
        .unwrap()
        .map(|lifetime| lifetime.left)
}

#[test]
fn a_lease_ends_with_its_keys_in_one_revision_when_it_is_not_renewed() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    grant(&mut machine, 7, 5);
    ["b", "a", "c"].into_iter().for_each(|key| put(&mut machine, key, 7));
    let before = revision(&machine);
    machine.pass(4 * SECOND);
    assert_eq!(
        machine.member.lessor().renew(LeaseId(7), Instant::from_nanos(machine.now()), false),
        Renewal::Renewed { ttl: 5 }
    );
    machine.pass(5 * SECOND - 1);
    assert_eq!((revision(&machine), left(&machine, 7)), (before, Some(0)));
    machine.pass(1);
    assert_eq!((revision(&machine), left(&machine, 7)), (before + 1, None));
    assert_eq!(machine.get("a"), None);
    assert_eq!(
        machine.member.lessor().renew(LeaseId(7), Instant::from_nanos(machine.now()), false),
        Renewal::Unknown
    );
}

#[test]
fn a_start_gives_every_lease_its_time_again_and_an_election_timeout_more() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    grant(&mut machine, 7, 5);
    put(&mut machine, "k", 7);
    machine.pass(4 * SECOND);
    let mut machine = Machine::boot(machine.stop(), config()).unwrap();
    machine.pass(6 * SECOND - 1);
    assert_eq!(machine.get("k"), Some(String::new()));
    machine.pass(1);
    assert_eq!((machine.get("k"), left(&machine, 7)), (None, None));
}

#[test]
fn leases_with_checkpoints_keep_their_age_over_a_restart() {
    let checkpoint = |id, remaining_ttl| {
        let checkpoints = vec![LeaseCheckpoint { id, remaining_ttl }];
        let lease_checkpoint = Some(LeaseCheckpointRequest { checkpoints });
        InternalRaftRequest { lease_checkpoint, ..InternalRaftRequest::default() }
    };
    let with_checkpoints = BootConfig { checkpoints_leases: true, ..config() };
    let mut machine = Machine::boot(MemDisk::new(), with_checkpoints.clone()).unwrap();
    for (id, ttl) in [(1, 1000), (2, 1000), (3, 200)] {
        grant(&mut machine, id, ttl);
    }
    machine.pass(300 * SECOND);
    // A renewal takes the checkpoint back, by an entry.
    assert_eq!(
        machine.member.lessor().renew(LeaseId(2), Instant::from_nanos(machine.now()), false),
        Renewal::Checkpointed
    );
    machine.propose(checkpoint(2, 0)).result.unwrap();
    assert_eq!(
        machine.member.lessor().renew(LeaseId(2), Instant::from_nanos(machine.now()), false),
        Renewal::Renewed { ttl: 1000 }
    );
    let machine = Machine::boot(machine.stop(), with_checkpoints).unwrap();
    assert_eq!([1, 2, 3].map(|id| left(&machine, id)), [Some(701), Some(1001), None]);
    // Without the gate nothing is written, and what is there counts.
    let mut machine = Machine::boot(machine.stop(), config()).unwrap();
    machine.pass(300 * SECOND);
    let machine = Machine::boot(machine.stop(), config()).unwrap();
    assert_eq!([1, 2].map(|id| left(&machine, id)), [Some(701), Some(1001)]);
}

#[test]
fn many_leases_that_end_together_are_all_gone_at_once() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    for id in 1..=3000 {
        grant(&mut machine, id, 10);
    }
    put(&mut machine, "k", 3000);
    machine.pass(10 * SECOND);
    assert_eq!((machine.get("k"), machine.member.applier().leases().iter().count()), (None, 0));
}

#[test]
fn a_lease_that_ends_behind_all_time_does_no_harm() {
    let stopped = Machine::boot(MemDisk::new(), config()).unwrap().stop();
    let disk: Arc<dyn Disk> = Arc::new(stopped.clone());
    let job = Job::new(async move |cx| {
        let path = Path::new("/data/member/snap/db");
        let opened =
            Db::open(&cx, &disk, path, bolt::Options::default(), &mut bolt::Sequential(&mut |_, _, _| {}))
                .await;
        let lease = Lease { id: 5, ttl: i64::MAX, ..Lease::default() };
        let mut batch = Batch::new();
        batch.put(b"lease", 5_i64.to_be_bytes().to_vec().into(), lease.encode_to_vec().into());
        opened.unwrap().commit(&cx, batch).await.map(drop).unwrap();
    });
    drive(&stopped, job);
    let mut machine = Machine::boot(stopped, config()).unwrap();
    assert_eq!(
        machine.member.lessor().renew(LeaseId(5), Instant::from_nanos(machine.now()), false),
        Renewal::Renewed { ttl: i64::MAX }
    );
    machine.put("k", "v");
}

#[test]
fn a_lease_runs_out_while_writes_never_end() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    grant(&mut machine, 7, 2);
    let put = PutRequest { key: "k".into(), value: "v".into(), lease: 7, ..PutRequest::default() };
    machine.propose(InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() }).result.unwrap();
    // 20 seconds; the last ones long after its end.
    (machine.puts_left, machine.sync_ns) = (2000, 10_000_000);
    machine.put("l", "v");
    let newest = machine.put("l", "v");
    assert_eq!(machine.get_at("k", newest - 1000), None);
}
