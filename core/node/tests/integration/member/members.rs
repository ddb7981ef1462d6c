//! Changes of the membership that a member without others answers.

use crate::common::{Machine, config};
use apply::Refusal;
use membership::{Change, Member, StrictRefusal};
use node::{BootConfig, Failure, Input, Submission};
use stdx::prng::Prng;
use types::{MemberId, RequestId};
use vfs::mem::{Damage, MemDisk};

fn member(id: u64, is_learner: bool) -> Member {
    let peer_urls = vec![format!("http://m{id}:2380")];
    Member { id: MemberId(id), peer_urls, is_learner, ..Member::default() }
}

fn own(machine: &Machine) -> MemberId {
    machine.member.status().leader.unwrap()
}

fn is_member(machine: &Machine, id: u64) -> bool {
    machine.view.as_ref().unwrap().state.cluster.member(MemberId(id)).is_some()
}

#[test]
fn learners_are_added_updated_and_removed_and_outlive_a_restart() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    assert_eq!(machine.change(Change::Add(member(7, true))), Ok(()));
    assert!(is_member(&machine, 7));
    let refused = |refusal| Err(Failure::Refused(refusal));
    assert_eq!(machine.change(Change::Add(member(8, true))), refused(Refusal::TooManyLearners));
    machine.put("k", "with a learner");
    for from_log in [true, false] {
        let disk =
            if from_log { machine.disk.crash(Damage::LoseAll, &mut Prng::new(1)) } else { machine.stop() };
        machine = Machine::boot(disk, config()).unwrap();
        assert!(is_member(&machine, 7));
        assert!(!machine.view.as_ref().unwrap().serves_linearizable, "the learner may be ahead");
        assert_eq!(machine.get("k"), Some("with a learner".into()));
        machine.put("k", "with a learner");
        machine.after_commit_interval();
    }
    let peer_urls = vec!["anything".to_owned()];
    assert_eq!(machine.change(Change::Update { id: MemberId(7), peer_urls }), Ok(()));
    assert_eq!(machine.change(Change::Promote(MemberId(7))), Err(Failure::LearnerNotReady));
    assert_eq!(machine.change(Change::Remove(MemberId(7))), Ok(()));
    assert_eq!(machine.change(Change::Remove(MemberId(7))), refused(Refusal::MemberNotFound));
    assert!(!is_member(&machine, 7));
    machine.put("k", "alone again");
    assert!(machine.view.as_ref().unwrap().serves_linearizable);
}

#[test]
fn what_is_wrong_with_a_change_is_told() {
    for checks_reconfiguration in [true, false] {
        let mut machine =
            Machine::boot(MemDisk::new(), BootConfig { checks_reconfiguration, ..config() }).unwrap();
        let own = own(&machine);
        let twin = Member { peer_urls: vec!["http://localhost:2380".into()], ..member(7, false) };
        assert_eq!(machine.change(Change::Add(twin)), Err(Failure::Refused(Refusal::PeerUrlsExist)));
        let not_enough = Err(Failure::Unsafe(StrictRefusal::NotEnoughStarted));
        assert_eq!(machine.change(Change::Remove(own)), not_enough, "the last voter stays");
        assert_eq!(machine.change(Change::Promote(own)), Err(Failure::Refused(Refusal::NotALearner)));
        let unknown = Change::Promote(MemberId(99));
        assert_eq!(machine.change(unknown), Err(Failure::Refused(Refusal::MemberNotFound)));
        machine.put("k", "still serving");
    }
}

#[test]
fn a_change_of_member_0_is_refused_and_the_next_one_made() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    let (id, peer_urls) = (MemberId(0), vec!["http://m0:2380".to_owned()]);
    for change in [Change::Remove(id), Change::Update { id, peer_urls }, Change::Promote(id)] {
        assert_eq!(machine.change(change), Err(Failure::Refused(Refusal::MemberNotFound)));
    }
    assert_eq!(machine.change(Change::Add(member(7, true))), Ok(()));
}

#[test]
fn changes_that_come_together_are_all_answered() {
    let mut machine = Machine::boot(MemDisk::new(), BootConfig { max_learners: 100, ..config() }).unwrap();
    let ids: Vec<RequestId> = (10..60)
        .map(|id| {
            let request = machine.member.request_ids().next_id();
            let change = Box::new(Change::Add(member(id, true)));
            machine.member.handle(Input::Request(request, Submission::ProposeChange(change)));
            request
        })
        .collect();
    machine.run();
    for id in ids {
        assert!(machine.take_reply(id).unwrap().result.is_ok());
    }
    assert!((10..60).all(|id| is_member(&machine, id)));
}

#[test]
fn a_forced_cluster_drops_a_learner_that_was_added_after_a_rejection() {
    let config = || BootConfig { max_learners: 1, ..config() };
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    machine.after_commit_interval();
    // The changes stay in the WAL alone.
    machine.is_writer_stalled = true;
    machine.change(Change::Add(member(1, true))).unwrap();
    machine.change(Change::Add(member(2, true))).unwrap_err();
    machine.change(Change::Remove(MemberId(1))).unwrap();
    machine.change(Change::Add(Member { id: MemberId(3), ..member(2, true) })).unwrap();
    let disk = machine.disk.crash(Damage::LoseAll, &mut Prng::new(1));
    let machine = Machine::boot(disk, BootConfig { forces_new_cluster: true, ..config() }).unwrap();
    assert!((1..=3).all(|id| !is_member(&machine, id)));
}
