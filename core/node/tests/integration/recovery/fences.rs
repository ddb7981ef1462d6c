//! A fence holds for the WAL and the member list that it was written for, and for no others.

use crate::common::{Machine, config};
use crate::recovery::files::write;
use membership::Member;
use node::preflight::Grade;
use std::path::Path;
use stdx::Instant;
use types::MemberId;
use vfs::Disk;
use vfs::mem::MemDisk;

const FENCE: &str = "/data/member/fenced";

#[test]
fn boot_and_preflight_agree_on_whether_a_fence_still_holds() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    machine.put("k", "v");
    let (status, members) = (machine.member.status(), node::lost_wal::Fence::of(&machine.member).members);
    let (own, term, last) = (members[0].id, status.term.0, status.last.0);
    let (alone, stranger) =
        (members[0].to_json(), Member { id: MemberId(7), ..members[0].clone() }.to_json());
    let stopped = machine.stop();
    for (case, text, holds) in [
        ("unchanged", format!("{own}\nlost: 7 {term} 99\nwal ends: {term} {last}\n{alone}"), true),
        (
            "a crash has shortened the WAL",
            format!("{own}\ndiverged: x\nwal ends: {term} {}\n{alone}", last + 1),
            true,
        ),
        ("from 0.3.0", format!("{own}\nlost: 7 {term} 99\n{alone}"), true),
        ("without content", String::new(), true),
        ("more entries", format!("{own}\ndiverged: x\nwal ends: {term} {}\n{alone}", last - 1), false),
        ("a later term", format!("{own}\ndiverged: x\nwal ends: {} 99\n{alone}", term - 1), false),
        ("from 0.3.0, the entry is back", format!("{own}\nlost: 7 {term} {last}\n{alone}"), false),
        ("from 0.3.0, a new cluster was forced", format!("{own}\ndiverged: x\n{alone}\n{stranger}"), false),
        ("of another member", format!("7\ndiverged: x\n{stranger}"), false),
    ] {
        let disk = stopped.kill();
        write(&disk, Path::new(FENCE), text.as_bytes());
        let running = node::survey_wal(&disk, Path::new("/data"), None).unwrap().1;
        for findings in [running, node::survey(&disk, Path::new("/data"), None).unwrap().findings] {
            let is_named = findings.iter().any(|it| it.grade == Grade::Obstacle && it.text.contains("fence"));
            assert_eq!(is_named, holds, "{case}: {findings:?}");
        }
        let booted = Machine::boot(disk.clone(), config());
        assert_eq!(matches!(booted, Err(node::BootError::Fenced { .. })), holds, "{case}");
        assert_eq!((booted.is_ok(), disk.exists(Path::new(FENCE)).unwrap()), (!holds, holds), "{case}");
    }
}

#[test]
fn the_record_of_a_lost_log_holds_until_another_program_has_voted() {
    let machine = Machine::boot(MemDisk::new(), config()).unwrap();
    let (term, own) =
        (machine.member.status().term.0, node::lost_wal::Fence::of(&machine.member).own.unwrap());
    let (stopped, path) = (machine.stop(), Path::new("/data/member/recovering"));
    for (written_in, holds) in [(term, true), (term - 1, false)] {
        let disk = stopped.kill();
        write(&disk, path, format!("{own}\n{written_in}").as_bytes());
        let findings = node::survey(&disk, Path::new("/data"), None).unwrap().findings;
        assert_eq!(
            findings.iter().any(|it| it.grade == Grade::Obstacle && it.text.contains("recovering")),
            holds
        );
        let shared = std::sync::Arc::new(disk.clone());
        let mut member = node::InlineDriver::start(shared, config(), node::Links::default()).unwrap();
        member.poll(Instant::ZERO);
        assert_eq!(
            (member.status().role == raft::Role::Follower, disk.exists(path).unwrap()),
            (holds, holds)
        );
    }
}
