//! A member that begins anew in the same process.

use crate::common::{Machine, config};
use node::renew;
use std::sync::Arc;
use stdx::Instant;
use types::Version;
use vfs::mem::MemDisk;
use vfs::{Disk, Job, drive};

#[test]
fn what_was_asked_of_the_start_is_not_asked_again_and_nobody_has_to_log_in() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    machine.member.tokens().add("a1".to_owned(), "alice".to_owned(), Instant::ZERO);
    let drawn = machine.member.request_ids().next_id();
    machine.after_commit_interval();
    let Machine { disk, member, .. } = machine;
    let member = member.into_member();
    let v2 = member.applier().v2_shared().clone();
    let carry_over = member.into_carry_over();

    let mut demanding = config();
    // The clock was set back, the cluster is at another level than wished, and it is not to be forced anew.
    demanding.now_ms -= 3_600_000;
    (demanding.hold, demanding.forces_new_cluster) = (Some(Version::new(3, 5, 0)), true);
    let started = Machine::boot(disk.kill(), demanding.clone());
    assert!(started.is_err_and(|error| error.to_string().contains("cannot be held")));
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let job = Job::new(move |cx| async move {
        renew(&cx, shared, demanding, &node::Links::default(), carry_over).await
    });
    let mut booted = drive(&disk, job).unwrap();
    assert!(Arc::ptr_eq(&v2, booted.member.applier().v2_shared()), "v2 watchers go on");
    assert!(booted.member.request_ids().next_id() > drawn);
    assert_eq!(booted.member.tokens().user("a1", Instant::from_nanos(1)).as_deref(), Some("alice"));
}
