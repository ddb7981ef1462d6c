//! The backend file brought up to date, and made anew, on request.

use crate::common::{Machine, compaction, config};
use backend::{Bucket, META_CONSISTENT_INDEX, Task};
use node::{Failure, Input, Output, Submission};
use stdx::Instant;
use vfs::Disk;
use vfs::mem::MemDisk;

/// The last entry in the file that the newest view shows.
fn index_in_file(machine: &Machine) -> u64 {
    let root = &machine.view.as_ref().unwrap().state.store.data().file().root;
    let meta = root.bucket(Bucket::Meta.name().as_bytes()).unwrap();
    let index = meta.get(META_CONSISTENT_INDEX).unwrap();
    index.map_or(0, |index| u64::from_be_bytes(index[..].try_into().unwrap()))
}

#[test]
fn a_flush_is_answered_when_the_view_shows_a_file_with_all_that_was_applied() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    machine.put("k", "v");
    let applied = machine.member.applier().applied().0.0;
    assert!(index_in_file(&machine) < applied);
    for _ in 0..2 {
        let id = machine.member.request_ids().next_id();
        machine.member.handle(Input::Request(id, Submission::Flush));
        assert_eq!(machine.reply_to(id).result.unwrap().revision, 2);
        assert_eq!(index_in_file(&machine), applied);
    }
}

#[test]
fn a_defragmentation_is_behind_the_compactions_that_were_accepted_before() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    let mut revision = 0;
    for number in 0..5000 {
        revision = machine.put(&format!("k{number}"), "v");
    }
    let id = machine.member.request_ids().next_id();
    machine.member.handle(Input::Request(id, Submission::Propose(compaction(id, revision))));
    let (mut continues, mut tasks) = (0, Vec::new());
    while let Some(output) = machine.member.poll(Instant::ZERO) {
        match output {
            Output::Backend(task) => tasks.push(task),
            Output::Continue => {
                continues += 1;
                // The first part of the index is done.
                let id = machine.member.request_ids().next_id();
                machine.member.handle(if continues == 1 {
                    Input::Request(id, Submission::Defragment)
                } else {
                    Input::Wake
                });
            }
            output => drop(machine.member.perform(output, Instant::ZERO)),
        }
    }
    assert!(continues > 1, "{continues}");
    assert!(matches!(tasks[..], [Task::Commit(_), Task::Compact(_), Task::Defragment(_)]), "{tasks:?}");
}

#[test]
fn who_asks_while_the_file_is_made_anew_has_it_made_anew_again() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    for _ in 0..100 {
        machine.put("k", "v");
    }
    let ids = [(); 3].map(|()| machine.member.request_ids().next_id());
    ids.iter().for_each(|id| machine.member.handle(Input::Request(*id, Submission::Defragment)));
    ids.iter().for_each(|id| assert!(machine.reply_to(*id).result.is_ok()));
    assert_eq!(machine.get("k"), Some("v".to_owned()));
    assert_eq!(machine.disk.list("/data/member/snap".as_ref()).unwrap(), ["db"]);
}

#[test]
fn a_member_that_stops_takes_no_such_request() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    let ids = [(); 2].map(|()| machine.member.request_ids().next_id());
    machine.member.handle(Input::Stop);
    machine.member.handle(Input::Request(ids[0], Submission::Flush));
    machine.member.handle(Input::Request(ids[1], Submission::Defragment));
    for id in ids {
        assert_eq!(machine.reply_to(id).result.unwrap_err(), Failure::Stopped);
    }
}
