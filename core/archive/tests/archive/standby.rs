//! A standby on archives that its primary did not write alone, or that this release cannot follow.

use crate::common;
use crate::world::{Content, SECOND, World, content};
use archive::{Follower, FollowerEvent, FollowerHost, FollowerSettings, Link, Segment, SegmentName, Target};
use node::standby::{Primary, Standby, State, Status};
use node::{InlineDriver, Input, Links, Output, Submission, View};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest};
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use vfs::mem::MemDisk;

#[derive(Default)]
pub struct Host {
    pub now: u64,
    pub view: Option<Arc<View>>,
    inputs: RefCell<Vec<Input>>,
}

impl FollowerHost for Host {
    fn now(&self) -> Instant {
        Instant::from_nanos(self.now)
    }
    fn view(&self) -> Option<Arc<View>> {
        self.view.clone()
    }
    fn submit(&self, input: Input) {
        self.inputs.borrow_mut().push(input);
    }
    fn record(&self, _: FollowerEvent) {}
}

pub struct Second {
    pub disk: MemDisk,
    member: InlineDriver,
    standby: Arc<Standby>,
    follower: Follower,
    pub host: Host,
}

fn follower(world: &World, disk: &MemDisk, standby: &Arc<Standby>) -> Follower {
    let settings = FollowerSettings { snap_dir: "/data/member/snap".into(), ..FollowerSettings::default() };
    Follower::new(settings, world.store.clone(), Arc::new(disk.clone()), standby.clone())
}

impl Second {
    /// A standby that has all of the archive so far.
    pub fn of(world: &World) -> Self {
        let disk = MemDisk::new();
        let standby = Arc::new(Standby::new(1, 2, Duration::ZERO));
        let config = node::BootConfig { min_lease_ttl: 9, ..common::config() };
        let links = Links { standby: Some(standby.clone()), ..Links::default() };
        let member = InlineDriver::start(Arc::new(disk.clone()), config, links).unwrap();
        let follower = follower(world, &disk, &standby);
        let mut second = Self { disk, member, standby, follower, host: Host::default() };
        second.pass(2);
        assert_eq!(second.status().state, State::Following);
        second
    }

    pub fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.host.now += SECOND / 10;
            self.run();
            self.follower.step(&self.host);
        }
        self.run();
    }

    /// Without letting the time pass after which the backend commits.
    pub fn catch_up_at_once(&mut self) {
        for _ in 0..4 {
            self.standby.ask();
            self.follower.step(&self.host);
            self.run();
        }
        assert!(self.status().is_caught_up());
    }

    pub fn member(&self) -> &node::Node {
        &self.member
    }

    pub fn submit(&mut self, input: impl FnOnce(types::RequestId) -> Input) {
        let id = types::RequestId(self.host.view.as_ref().unwrap().commit.0 + 1);
        self.member.handle(input(id));
        self.run();
    }

    fn run(&mut self) {
        for input in self.host.inputs.take() {
            self.member.handle(input);
        }
        self.member.handle(Input::Wake);
        while let Some(output) = self.member.step(Instant::from_nanos(self.host.now)) {
            while self.member.write_backend() {}
            match output {
                Some(Output::Publish(view)) => {
                    self.host.view = Some(view.into());
                    self.standby.published(&self.member);
                }
                Some(Output::Continue) => self.member.handle(Input::Wake),
                Some(Output::End(end)) => panic!("the standby ends: {end:?}"),
                _ => {}
            }
        }
    }

    pub fn status(&self) -> Status {
        self.standby.status(Instant::from_nanos(self.host.now), 0)
    }

    pub fn revision(&self) -> i64 {
        self.host.view.as_ref().unwrap().state.store.revision()
    }

    pub fn content(&self) -> Content {
        content(&self.member().applier().file().root)
    }

    #[track_caller]
    fn assert_stopped(&self, state: State, words: &str) {
        let status = self.status();
        assert!(
            status.state == state && status.source.problem.as_ref().unwrap().contains(words),
            "{status:?}"
        );
    }
}

/// A primary, and its standby, both at the end of the archive.
pub fn pair() -> (World, Second) {
    let mut world = World::new(|_| {});
    world.write_for(6);
    world.pass(6);
    let second = Second::of(&world);
    (world, second)
}

/// Replaces the newest segment by a sound object with other content.
fn rewrite_last(world: &World, change: impl FnOnce(&mut Segment)) {
    let timeline = world.store.timelines().remove(0);
    let (mut name, mut objects): (SegmentName, _) =
        (*timeline.segments.last().unwrap(), world.store.objects.lock());
    let mut segment = Segment::decode(&objects.remove(&name.path(timeline.name)).unwrap()).unwrap();
    change(&mut segment);
    let object = segment.encode();
    (name.crc, name.to.link) =
        (crc32c::crc32c(&object), segment.entries.iter().fold(segment.from, Link::after));
    objects.insert(name.path(timeline.name), object.to_vec());
}

#[test]
fn a_standby_grants_leases_for_the_primarys_minimum() {
    let (mut world, mut second) = pair();
    world.propose(InternalRaftRequest {
        lease_grant: Some(LeaseGrantRequest { id: 1, ttl: 1 }),
        ..Default::default()
    });
    world.pass(6);
    second.pass(20);
    assert_eq!(second.content(), world.content());
}

#[test]
fn an_entry_of_a_later_release_stalls_a_standby_without_ending_it() {
    let (mut world, mut second) = pair();
    let before = world.content();
    ["unknown", "later"].into_iter().for_each(|value| world.put(value));
    world.pass(6);
    // Field 1999, which no release has.
    rewrite_last(&world, |segment| segment.entries[0].data = Some(vec![0xfa, 0x7c, 0].into()));
    second.pass(5);
    second.assert_stopped(State::Stalled, "upgrade the standby");
    assert!(second.standby.has_data() && second.content() == before);
}

#[test]
fn a_standby_whose_revision_differs_serves_nothing_until_it_has_a_newer_base() {
    let (mut world, mut second) = pair();
    world.put("v");
    world.pass(6);
    rewrite_last(&world, |segment| segment.entries[0].data = None);
    second.pass(5);
    second.assert_stopped(State::Stalled, "another revision than on the primary");
    assert!(!second.standby.has_data());

    world.store.objects.lock().retain(|name, _| !name.contains("/base/") && !name.contains("/log/"));
    world.write_for(80);
    world.pass(6);
    second.pass(10);
    assert_eq!((second.status().state, second.content()), (State::Following, world.content()));
}

#[test]
fn a_standby_stops_where_a_clone_has_written_its_timeline() {
    for has_seen_one_side in [false, true] {
        let (mut first, mut second) = pair();
        let (mut clone, common) = (World::new(|it| it.config.now_ms = 7), first.content());
        *clone.store.objects.lock() = first.store.objects.lock().clone();
        clone.boot(first.disk());
        first.write_for(6);
        clone.write_for(9);
        [&mut first, &mut clone].into_iter().for_each(|world| world.pass(6));
        second.pass(u64::from(has_seen_one_side) * 2);
        first.store.objects.lock().extend(clone.store.objects.lock().clone());
        second.pass(5);
        second.assert_stopped(State::Forked, "two clusters have written timeline");
        assert_eq!(second.content(), if has_seen_one_side { first.content() } else { common });
    }
}

#[test]
fn a_newer_timeline_that_ends_before_the_standbys_entry_is_no_fork() {
    let (mut world, mut second) = pair();
    let (name, object) =
        world.store.objects.lock().clone().into_iter().rfind(|it| it.0.ends_with(".log")).unwrap();
    world.write_for(10);
    second.pass(2);
    world.store.objects.lock().insert(name.replacen("000001-", "000002-", 1), object);
    second.pass(100);
    assert_eq!((second.status().state, second.status().source.other_revision), (State::Following, 0));
}

#[test]
fn a_restart_between_the_note_of_a_handover_and_its_upload_does_not_end_the_backup() {
    let mut world = World::new(|_| {});
    world.write_for(3);
    world.pass(6);
    world.put("last");
    let alarm = Some(apply::seal::request(AlarmAction::Activate, 1));
    world.propose(InternalRaftRequest { alarm, ..Default::default() });
    let machine = world.node.machine.get_mut();
    let id = machine.member.request_ids().next_id();
    machine.member.handle(Input::Request(id, Submission::Propose(apply::seal::handover_entry(id, 1, 2))));
    machine.reply_to(id).result.unwrap();
    world.applied();
    // A follower notes the handover at once, and leaves the upload to the leader for a while.
    world.archivers[0].is_paused = true;
    world.step(1);
    assert_eq!(world.store.names(&format!("handed_{}", world.revision())).len(), 1);
    assert_ne!(world.store.restore(Target::Latest), Ok(world.content()));
    world.restart();
    world.pass(6);
    assert_eq!(world.store.restore(Target::Latest), Ok(world.content()));
}

#[test]
fn a_promotion_finds_the_entries_that_only_an_older_timeline_of_the_primary_has() {
    let (mut world, _) = pair();
    // One member has begun a timeline of its own, and the others go on with the old one.
    let objects = world.store.objects.lock().clone();
    let newer = objects.iter().map(|(name, object)| (name.replacen("000001-", "000002-", 1), object.clone()));
    let newer = Vec::from_iter(newer);
    *world.store.objects.lock() = newer.iter().cloned().collect();
    let mut second = Second::of(&world);
    *world.store.objects.lock() = objects;
    world.write_for(20);
    world.pass(6);
    world.store.objects.lock().extend(newer);

    second.catch_up_at_once();
    assert_eq!(second.revision(), world.revision());
    second.pass(10);
    assert_eq!((second.status().state, second.content()), (State::Following, world.content()));
}

#[test]
fn a_log_that_grows_between_two_listings_is_read_before_a_newer_timeline_is_judged() {
    let (mut world, mut second) = pair();
    let before = world.store.objects.lock().clone();
    world.write_for(20);
    world.pass(6);
    // A member has begun a timeline ahead of the standby, while its peers still extended the old one.
    let last = world.store.names(".log").pop().unwrap();
    let mut after = std::mem::replace(&mut *world.store.objects.lock(), before);
    after.insert(last.replacen("000001-", "000002-", 1), after[&last].clone());
    *world.store.in_flight.lock() = after;

    second.host.now += SECOND;
    second.standby.ask();
    second.follower.step(&second.host);
    let source = second.status().source;
    assert_eq!((source.problem, source.other_revision), (None, 0));
    // A promotion must wait for the rest.
    assert!(source.checked_at < Some(Instant::from_nanos(second.host.now)));
    assert_eq!(source.listed.1, world.revision());

    second.pass(10);
    assert_eq!((second.status().state, second.content()), (State::Following, world.content()));
}

#[test]
fn a_standby_that_has_followed_the_clone_of_an_idle_primary_says_so() {
    let (mut primary, mut second) = pair();
    let mut clone = World::new(|it| (it.store, it.config.now_ms) = (primary.store.clone(), 7));
    clone.node.now.set(primary.node.now.get());
    clone.boot(primary.disk());
    clone.write_for(10);
    clone.pass(5);
    second.pass(2);
    primary.node.now.set(clone.node.now.get());
    primary.pass(70);
    second.pass(10);
    second.assert_stopped(State::Forked, "may be a clone's");
}

#[test]
fn a_drill_beside_a_running_primary_is_no_fork() {
    let (mut world, mut second) = pair();
    let mut drill = World::new(|it| (it.store, it.config.now_ms) = (world.store.clone(), 7));
    drill.write_for(10);
    second.pass(6);
    second.assert_stopped(State::Forked, "from other data");
    for _ in 0..20 {
        world.write_for(5);
        second.pass(5);
        assert_eq!(second.status().state, State::Following);
        assert!(second.status().warnings()[0].contains("another cluster"));
    }
    world.pass(6);
    second.pass(2);
    assert_eq!(second.content(), world.content());
}

#[test]
fn a_primary_that_returns_beside_its_successor_is_not_followed() {
    let (mut world, mut second) = pair();
    let before = world.content();
    second.pass(100);
    let mut successor = World::new(|it| (it.store, it.config.now_ms) = (world.store.clone(), 7));
    successor.write_for(10);
    successor.take_over();
    second.pass(6);
    for round in 0..80 {
        if round == 40 {
            second.follower = follower(&world, &second.disk, &second.standby);
        }
        [&mut world, &mut successor].into_iter().for_each(|cluster| cluster.write_for(5));
        second.pass(5);
        for text in ["has taken its place", "snapshot save", "promote --force", "start a standby"] {
            second.assert_stopped(State::Forked, text);
        }
    }
    assert_eq!(second.content(), before);
    assert!(second.status().source.other_revision > second.revision() + 100);
}

#[test]
fn a_primary_with_a_long_backup_lag_is_not_silent_between_uploads() {
    let mut world = World::new(|it| it.settings.max_lag = Duration::from_secs(600));
    world.pass(2);
    let mut second = Second::of(&world);
    second.pass(3 * 600);
    assert_eq!(second.status().primary, Primary::Archiving);
}

#[test]
fn a_stalled_standby_does_not_guess_what_the_archive_lacks() {
    let (mut world, mut second) = pair();
    world.put("v");
    world.pass(30);
    let last = world.store.names(".log").pop().unwrap();
    world.store.objects.lock().remove(&last);
    second.pass(5);
    second.assert_stopped(State::Stalled, "lacks the log");
    assert_eq!(second.status().archive_revision(), None);

    world.store.objects.lock().clear();
    second.pass(5);
    second.assert_stopped(State::Stalled, "is not at --standby-url");
    assert_eq!((second.status().primary, second.status().archive_revision()), (Primary::Unknown, None));
}
