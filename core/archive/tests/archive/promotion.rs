//! The backup of a standby that has just been promoted.

use crate::standby::{Second, pair};
use crate::world::{Fault, SECOND, World};
use archive::{Archiver, Event, Feed, Host, Target};
use node::standby::Promotion;
use node::{Input, Submission};
use proto::etcdserverpb::{DeleteRangeRequest, InternalRaftRequest, LeaseGrantRequest};
use std::cell::RefCell;
use std::sync::Arc;
use stdx::Instant;

struct Promoted(RefCell<Second>);

impl Host for Promoted {
    fn now(&self) -> Instant {
        Instant::from_nanos(self.0.borrow().host.now)
    }
    fn wall_us(&self) -> u64 {
        2_000_000_000 + self.now().as_nanos() / 1000
    }
    fn view(&self) -> Option<Arc<node::View>> {
        self.0.borrow().host.view.clone()
    }
    fn catch_up(&self) -> bool {
        true
    }
    fn flush(&self) -> bool {
        self.0.borrow_mut().submit(|id| Input::Request(id, Submission::Flush));
        true
    }
    fn raise_rollback_alarm(&self) -> bool {
        unreachable!("a promoted standby has followed no timeline")
    }
    fn commit_no_op(&self) -> bool {
        unreachable!("no other process knocks")
    }
    fn record(&self, _: Event) {}
    fn peer_progress(&self) -> Vec<archive::Progress> {
        Vec::new()
    }
}

/// Promotes it, and archives to the store of `target` before the backend has committed that.
fn promote_and_archive(mut second: Second, revisions_added: u64, target: &World) -> Second {
    let promotion = Promotion { revisions_added, ..Promotion::default() };
    second
        .submit(|id| Input::Request(id, Submission::Propose(apply::standby::promotion_entry(id, promotion))));
    let (mut settings, feed) = (target.settings.clone(), Arc::<Feed>::default());
    settings.member = second.host.view.as_ref().unwrap().leader.unwrap();
    settings.cluster = types::ClusterId(77 + second.revision().cast_unsigned());
    let disk = Arc::new(second.disk.clone());
    let host = Promoted(RefCell::new(second));
    feed.booted(host.0.borrow().member());
    feed.record(host.0.borrow().member(), host.now(), host.wall_us() * 1000);
    let mut archiver = Archiver::new(settings, target.store.clone(), disk, feed, &host);
    for _ in 0..30 {
        if let Some(chore) = archiver.step(&host) {
            archiver.chore_done(chore.run(), &host);
        }
        host.0.borrow_mut().host.now += SECOND / 5;
    }
    host.flush();
    host.0.into_inner()
}

#[test]
fn the_first_base_has_all_that_the_standby_had_applied() {
    for revisions_added in [0, 1000] {
        let (mut world, mut second) = pair();
        let lease_grant = Some(LeaseGrantRequest { id: 1, ttl: 100 });
        world.propose(InternalRaftRequest { lease_grant, ..Default::default() });
        world.pass(6);
        second.catch_up_at_once();
        let own = World::new(|_| {});
        own.store.objects.lock().clear();
        let second = promote_and_archive(second, revisions_added, &own);
        assert_eq!(own.store.problems(), [""; 0]);
        assert_eq!(own.store.restore(Target::Latest), Ok(second.content()));
    }
}

#[test]
fn a_failback_takes_the_place_of_the_sites_earlier_timeline() {
    let (_, second) = pair();
    let mut earlier = World::new(|it| (it.config.now_ms, it.node.clock_error_us) = (7, 5));
    earlier.write_for(3);
    earlier.pass(6);
    let second = promote_and_archive(second, 0, &earlier);
    assert_eq!(earlier.store.restore(Target::Latest), Ok(second.content()));
    assert_eq!(Second::of(&earlier).content(), second.content());
}

/// A world of which only the empty archive is used.
fn empty_archive() -> World {
    let world = World::new(|_| {});
    world.store.objects.lock().clear();
    world
}

#[test]
fn a_failback_knows_its_ancestors_without_a_key_in_common() {
    let (mut first, mut second) = pair();
    let delete_range = Some(DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false });
    first.propose(InternalRaftRequest { delete_range, ..Default::default() });
    first.pass(6);
    second.pass(2);
    // Each bump compacts the history. The third site's standby has never seen the first site's archive.
    for site in [empty_archive(), empty_archive()] {
        promote_and_archive(second, 1000, &site);
        second = Second::of(&site);
    }
    let second = promote_and_archive(second, 0, &first);
    assert_eq!(first.store.restore(Target::Latest), Ok(second.content()));
}

#[test]
fn a_promoted_standby_does_not_take_the_place_of_an_unrelated_cluster() {
    for shares_url in [false, true] {
        let (world, second) = pair();
        let mut unrelated = World::new(|it| {
            (it.config.now_ms, it.settings.cluster) = (7, types::ClusterId(5));
            if shares_url {
                it.store = world.store.clone();
            }
        });
        unrelated.put("unrelated");
        unrelated.pass(6);
        let second = promote_and_archive(second, 0, &unrelated);
        match unrelated.store.restore(Target::Latest) {
            // The unrelated cluster was a guest of the primary.
            newest if shares_url => assert_eq!(newest, Ok(second.content())),
            newest => assert!(newest.unwrap_err().contains("choose one with --timeline")),
        }
    }
}

#[test]
fn a_promoted_standby_takes_the_place_of_a_timeline_of_its_primary_that_it_did_not_reach() {
    let mut world = World::new(|it| (it.config.snapshot_count, it.config.retention.wals) = (5, 2));
    world.write_for(6);
    world.pass(6);
    let second = Second::of(&world);
    for fault in [Fault::Unreachable, Fault::None] {
        *world.store.fault.lock() = fault;
        world.write_for(100);
    }
    let second = promote_and_archive(second, 1000, &world);
    assert_eq!(world.store.timelines().len(), 3);
    assert_eq!(world.store.restore(Target::Latest), Ok(second.content()));
}
