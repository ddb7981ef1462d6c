//! Only a takeover or a promotion moves an archive, and whatever cannot be told apart is left to the operator.

use crate::standby::{Second, pair};
use crate::world::{Fault, World};
use archive::{Event, Problem, Role, Takeover, Target, Ticket};
use node::standby::State;
use std::time::Duration;
use vfs::mem::MemDisk;

/// A cluster on a copy of the volumes of `original`.
fn clone_of(original: &World, adjust: impl FnOnce(&mut World)) -> World {
    let mut clone = World::new(|it| {
        (it.store, it.settings) = (original.store.clone(), original.settings.clone());
        it.config.now_ms = 7;
        adjust(it);
    });
    clone.node.now.set(original.node.now.get());
    clone.boot(original.disk());
    clone
}

fn roles(world: &World) -> Vec<Role> {
    archive::roles(&*world.store).unwrap().into_iter().map(|(_, role)| role).collect()
}

fn is_owner(world: &World) -> [bool; 3] {
    [0, 1, 2].map(|member| !world.status(member).is_not_owner)
}

#[track_caller]
fn assert_asks(world: &World) {
    assert!(world.store.restore(Target::Latest).unwrap_err().contains("choose one with --timeline"));
}

#[test]
fn the_clone_of_an_idle_original_is_a_guest_and_feeds_no_standby() {
    let (mut original, mut second) = pair();
    let mut clone = clone_of(&original, |it| it.node.keeps_alarms = true);
    for _ in 0..20 {
        clone.write_for(1);
        original.pass(1);
        second.pass(1);
        assert_eq!(second.content(), original.content());
    }
    assert_eq!((is_owner(&original), is_owner(&clone)), ([true; 3], [false; 3]));
    assert_eq!(clone.status(0).problem, Some(Problem::NotOwner));
    assert_eq!((roles(&clone), second.status().state), (vec![Role::Owner, Role::Guest], State::Following));
    assert_eq!(clone.store.restore(Target::Latest), Ok(original.content()));
    assert!(clone.store.restore(Target::Revision(clone.revision())).unwrap_err().contains("does not hold"));
    assert_eq!(Second::of(&original).content(), original.content());

    clone.restart();
    clone.write_for(10);
    assert_eq!((is_owner(&clone), roles(&clone).len()), ([false; 3], 2));
}

#[test]
fn a_copy_on_another_host_is_a_guest_while_the_original_is_down() {
    for (hosts, expected) in [(1, vec![Role::Owner]), (2, vec![Role::Owner, Role::Guest])] {
        let mut original = World::new(|it| it.settings.hosts = 1);
        original.write_for(5);
        original.pass(6);
        let mut copy = clone_of(&original, |it| it.settings.hosts = hosts);
        copy.write_for(10);
        assert_eq!(roles(&copy), expected);
        if hosts == 2 {
            assert_asks(&copy);
            copy.take_over();
            assert_eq!(is_owner(&copy), [true; 3]);
            assert_eq!(roles(&copy), [Role::FormerOwner, Role::FormerOwner, Role::Owner]);
        }
        copy.pass(6);
        assert_eq!(copy.store.restore(Target::Latest), Ok(copy.content()));
    }
}

#[test]
fn a_guest_expires_nothing_of_the_owner() {
    for fault in [Fault::None, Fault::Full] {
        let mut original =
            World::new(|it| (it.settings.hosts, it.settings.base_interval) = (1, Duration::from_secs(10)));
        original.write_for(60);
        let objects = original.store.names("");
        let mut copy = clone_of(&original, |it| {
            (it.settings.hosts, it.settings.retention) = (2, Duration::from_secs(5))
        });
        *copy.store.fault.lock() = fault;
        copy.write_for(200);
        let left = copy.store.names("");
        assert!(objects.iter().all(|name| left.contains(name)));
    }
}

#[test]
fn a_guest_that_outlives_the_owner_makes_a_restore_ask() {
    let (mut original, _) = pair();
    let mut clone = clone_of(&original, |_| {});
    for _ in 0..20 {
        clone.write_for(1);
        original.pass(1);
    }
    clone.write_for(60);
    assert_eq!(clone.store.restore(Target::Latest), Ok(original.content()));
    clone.write_for(100);
    assert_asks(&clone);
}

#[test]
fn a_takeover_settles_a_dispute_and_stops_the_other_clusters_standby() {
    let (mut original, mut second) = pair();
    // The original does not see the knock.
    let mut clone = clone_of(&original, |_| {});
    clone.write_for(10);
    let mut run = |original: &mut World, clone: &mut World| {
        for _ in 0..70 {
            original.write_for(1);
            clone.write_for(1);
            second.pass(1);
        }
        [original, clone].into_iter().for_each(|world| world.pass(6));
        (second.revision(), second.status())
    };
    let (revision, status) = run(&mut original, &mut clone);
    assert_eq!((is_owner(&original), is_owner(&clone)[0]), ([false; 3], false));
    assert!(roles(&clone) == [Role::Disputed; 2] && status.source.is_disputed);
    assert_asks(&clone);

    original.take_over();
    let (later, status) = run(&mut original, &mut clone);
    assert_eq!((later, status.state, is_owner(&original)), (revision, State::Forked, [true; 3]));
    assert!(status.source.is_disputed, "a promotion must ask");
    assert_eq!(roles(&clone), [Role::FormerOwner, Role::FormerOwner, Role::Owner]);
    assert_eq!(clone.store.restore(Target::Latest), Ok(original.content()));
}

#[test]
fn a_standby_follows_its_primary_through_a_takeover() {
    let mut world = World::new(|it| it.settings.hosts = 1);
    world.write_for(6);
    world.pass(6);
    let mut second = Second::of(&world);
    world.settings.hosts = 2;
    world.restart();
    world.write_for(10);
    second.pass(10);
    assert_eq!(second.status().state, State::Forked);
    world.take_over();
    second.pass(70);
    assert_eq!((second.status().state, second.content()), (State::Following, world.content()));
}

/// As on a store without conditional writes.
#[test]
fn two_clusters_that_claim_an_empty_archive_at_once_dispute_it() {
    let [mut one, mut other] = [1, 2].map(|id| World::new(|it| it.settings.cluster.0 = id));
    [&mut one, &mut other].into_iter().for_each(|world| world.write_for(5));
    let theirs = other.store.objects.lock().clone();
    one.store.objects.lock().extend(theirs);
    assert_asks(&one);
    one.write_for(70);
    assert!(!is_owner(&one)[0]);
}

#[test]
fn a_new_member_learns_from_its_peers_that_the_cluster_owns_the_archive() {
    let mut world = World::new(|it| (it.config.snapshot_count, it.config.retention.wals) = (5, 2));
    world.write_for(10);
    *world.store.fault.lock() = Fault::Unreachable;
    world.forget_archive(&["member"]);
    world.write_for(100);
    world.compact();
    world.archivers.truncate(1);
    world.node.feeds.truncate(1);
    *world.store.fault.lock() = Fault::None;
    world.write_for(10);
    assert_eq!(roles(&world), [Role::Owner; 2]);
    assert!(!world.node.events.borrow().iter().any(|it| matches!(it, Event::NotOwner(..))));
}

#[test]
fn a_cluster_of_an_earlier_release_owns_its_archive_unless_that_was_ambiguous() {
    for has_rival in [false, true] {
        let mut world = World::new(|_| {});
        world.write_for(5);
        if has_rival {
            world.boot(MemDisk::new());
            world.write_for(5);
        }
        world.store.objects.lock().retain(|name, _| !name.contains("/owner_") && !name.contains("/guest_"));
        world.remove_files(&["member", "other-1", "other-2"], &["backup-claim"]);
        world.write_for(10);
        assert_eq!(
            (is_owner(&world), world.store.names("/owner_1").len()),
            ([!has_rival; 3], usize::from(!has_rival))
        );
        if has_rival {
            assert_asks(&world);
            world.take_over();
        }
        world.pass(6);
        assert_eq!(world.store.restore(Target::Latest), Ok(world.content()));
    }
}

#[test]
fn the_name_of_a_takeover_works_once() {
    let world = World::new(|_| {});
    let is_used = |name| Ticket::new(name).is_used(&*world.store).unwrap();
    Ticket::new("monday").use_up(&*world.store).unwrap();
    assert_eq!([is_used("monday"), is_used("tuesday")], [true, false]);
}

#[test]
fn a_member_that_archives_uses_up_the_name_in_its_flags() {
    let mut world = World::new(|it| it.settings.ticket = Some(Ticket::new("monday")));
    world.write_for(3);
    assert!(Ticket::new("monday").is_used(&*world.store).unwrap());
}

#[test]
fn a_withdrawn_offer_is_not_accepted_later() {
    let (mut original, _) = pair();
    let mut clone = clone_of(&original, |_| {});
    for _ in 0..20 {
        clone.write_for(1);
        original.pass(1);
    }
    let (store, takeover) = (clone.store.clone(), Takeover::of(&*clone.store).unwrap());
    let guest = archive::roles(&*store).unwrap()[1].0;
    takeover.grant(&*store, guest).unwrap();
    assert!(!takeover.withdraw(&*store, guest).unwrap());
    clone.write_for(70);
    assert_eq!(roles(&clone), [Role::Owner, Role::Guest]);
}
