//! Targets, and archives with bad objects.

use crate::world::{SECOND, World};
use archive::{Host, Segment, Target};

#[test]
fn a_time_includes_exactly_the_writes_before_it() {
    let mut world = World::new(|it| it.settings.base_interval_ns = 4 * SECOND);
    let mut times = Vec::new();
    for step in 0..40 {
        world.put("v");
        times.push((world.node.wall_us(), world.content()));
        world.pass(u64::from(step % 4 == 0));
    }
    world.pass(5);
    for (time_us, content) in times {
        assert_eq!(world.store.restore(Target::Time(time_us)), Ok(content));
    }
    assert!(!world.store.warnings.lock().contains("restart"));
    assert!(world.store.restore(Target::Time(5)).unwrap_err().contains("does not hold the state at 5"));
}

#[test]
fn a_bad_segment_is_named_with_a_point_that_does_restore() {
    let mut world = World::new(|_| {});
    world.write_for(12);
    world.pass(5);
    let (store, names) = (&world.store, world.store.names(".log"));
    for name in &names[1..names.len() - 1] {
        let sound = store.objects.lock().remove(name).unwrap();
        let flipped = [&sound[..40], &[!sound[40]], &sound[41..]].concat();
        let other = store.objects.lock()[&names[0]].clone();
        for bad in [None, Some(flipped), Some(sound[..20].to_vec()), Some(vec![]), Some(other)] {
            let named = if bad.is_some() { name } else { &name[..name.rfind('/').unwrap() + 17] };
            store.objects.lock().extend(bad.map(|bad| (name.clone(), bad)));
            let error = store.restore(Target::Latest).unwrap_err();
            assert!(error.contains(named), "{error}");
            let point: Vec<&str> =
                error.split_once("last reachable point is ").unwrap().1.split(' ').collect();
            let revision = point[1].parse().unwrap();
            world.assert_restores([revision]);
            assert_eq!(
                store.restore(Target::Time(point[3].parse().unwrap())).unwrap(),
                world.history[&revision]
            );
            assert_eq!(store.restore(Target::Revision(revision + 1)), Err(error.clone()));
            assert_eq!(store.problems(), [error]);
        }
        store.objects.lock().insert(name.clone(), sound);
    }
}

#[test]
fn a_corrupt_base_falls_back_to_an_older_one() {
    let mut world = World::new(|it| it.settings.base_interval_ns = 5 * SECOND);
    world.write_for(12);
    world.pass(5);
    let bases = world.store.names(".db");
    assert!(bases.len() > 2);
    for (count, name) in bases.iter().rev().enumerate() {
        assert_eq!(world.store.restore(Target::Latest), Ok(world.content()));
        world.store.objects.lock().get_mut(name).unwrap()[9000] ^= 1;
        assert_eq!(world.store.problems().len(), count + 1);
    }
    let error = world.store.restore(Target::Latest).unwrap_err();
    assert!(error.contains(&bases[0]) && error.ends_with("no point is reachable"), "{error}");
}

#[test]
fn two_clusters_at_one_url_need_a_choice() {
    let mut first = World::new(|_| {});
    let mut second = World::new(|it| (it.store, it.settings.cluster.0) = (first.store.clone(), 9));
    first.write_for(5);
    second.write_for(9);
    assert!(first.store.restore(Target::Latest).unwrap_err().contains("choose one with --timeline"));
}

#[test]
fn a_later_format_is_told_from_corruption() {
    let error = Segment::decode(b"oxetcdlg\x02\0\0\0\0\0\0\0").unwrap_err();
    assert!(error.starts_with("has format version 2"), "{error}");
}

#[test]
fn a_time_among_writes_that_a_crash_left_undated_warns() {
    let mut world = World::new(|_| {});
    world.pass(1);
    world.put("v");
    let time_us = world.node.wall_us();
    world.pass(1);
    world.restart();
    world.pass(5);
    world.store.restore(Target::Time(time_us)).unwrap();
    assert!(world.store.warnings.lock().contains("changes after revision 1 were archived after a restart"));
}
