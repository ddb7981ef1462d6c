//! Three members that archive to S3 switch over under 1,000 puts a second. `cargo xtask switchovers` runs it at full size.
#![cfg(test)]

use super::fixture::{Archive, PROGRAMS, followed, setting};
use client::{Client, Config, WithoutLeader};
use interop::{Cluster, Link, MemberSlot, Programs, S3Server, ours};
use proto::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest};
use proto::mvccpb::KeyValue;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::process::Command;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::{interval, sleep, timeout};

const WRITERS: u32 = 50;
const PUTS_PER_SECOND: u32 = 1000;
const DISTANT: Link = Link { latency: Duration::from_millis(450), bits_per_second: 20_000_000 };
/// Ends a hang.
const TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Site {
    Primary,
    Standby,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Response {
    Acknowledged {
        revision: i64,
    },
    /// By a sealed primary, or by a standby before its promotion.
    Rejected,
    /// Another error, such as a timeout, so the put may have taken effect.
    Unknown,
}

#[derive(Debug)]
struct Put {
    key: String,
    site: Site,
    began: Instant,
    ended: Instant,
    response: Response,
}

/// What the clients share.
struct Load {
    primary: Client,
    standby: Client,
    puts: RefCell<Vec<Put>>,
    is_over: Cell<bool>,
}

/// A key and the revision of its only put.
type Change = (String, i64);

fn change(kv: &KeyValue) -> Change {
    (String::from_utf8_lossy(&kv.key).into_owned(), kv.mod_revision)
}

impl Load {
    /// Each attempt has a key of its own. A writer moves to the other site when it is rejected.
    async fn write(self: Rc<Self>, writer: u32) {
        sleep(Duration::from_secs(1) * writer / PUTS_PER_SECOND).await;
        let (mut ticks, mut site) =
            (interval(Duration::from_secs(1) * WRITERS / PUTS_PER_SECOND), Site::Primary);
        for round in (0_u32..).take_while(|_| !self.is_over.get()) {
            ticks.tick().await;
            let (client, rejection, other) = match site {
                Site::Primary => (&self.primary, "is sealed", Site::Standby),
                Site::Standby => (&self.standby, "is a standby", Site::Primary),
            };
            let (key, began) = (format!("key/{writer}/{round}"), Instant::now());
            let put =
                PutRequest { key: key.clone().into(), value: value_of(&key).into(), ..Default::default() };
            let response = match client.put(put).await {
                Ok(response) => Response::Acknowledged { revision: response.header.unwrap().revision },
                Err(error) if error.to_string().contains(rejection) => Response::Rejected,
                Err(_) => Response::Unknown,
            };
            self.puts.borrow_mut().push(Put { key, site, began, ended: Instant::now(), response });
            // The first writer always alternates, so that both sites are tried before and after the switchover.
            if response == Response::Rejected || writer == 0 {
                site = other;
            }
        }
    }

    /// Watches the primary until it rejects a put.
    async fn watch_primary(self: Rc<Self>) -> Vec<Change> {
        let mut watcher = self.primary.watch(watch_after(&[]), WithoutLeader::Retry).await.unwrap();
        let is_sealed = |put: &Put| put.site == Site::Primary && put.response == Response::Rejected;
        let (mut changes, mut checked) = (Vec::new(), 0);
        while !self.puts.borrow()[checked..].iter().any(is_sealed) {
            checked = self.puts.borrow().len();
            match timeout(Duration::from_millis(50), watcher.next()).await {
                Ok(Ok(response)) => {
                    changes.extend(response.events.iter().flat_map(|event| &event.kv).map(change))
                }
                Ok(Err(error)) if error.to_string().contains("is sealed") => break,
                Ok(Err(error)) => panic!("the watch on the primary failed: {error}"),
                Err(_) => {}
            }
        }
        changes
    }

    /// Resumes the watch that has seen `changes` on the standby, until it has seen `revision`.
    async fn resume_watch(&self, changes: &mut Vec<Change>, revision: i64) {
        let mut watcher = self.standby.watch(watch_after(changes), WithoutLeader::Retry).await.unwrap();
        while changes.last().is_none_or(|(_, seen)| *seen < revision) {
            let response = watcher.next().await.expect("the watch resumes on the standby");
            changes.extend(response.events.iter().flat_map(|event| &event.kv).map(change));
        }
    }
}

/// 256 bytes that hardly compress.
fn value_of(key: &str) -> Vec<u8> {
    let next = |hash: &u64| Some(stdx::fnv::fnv1a_64(&hash.to_le_bytes()));
    std::iter::successors(Some(stdx::fnv::fnv1a_64(key.as_bytes())), next)
        .take(32)
        .flat_map(u64::to_le_bytes)
        .collect()
}

fn watch_after(changes: &[Change]) -> WatchCreateRequest {
    let start_revision = changes.last().map_or(1, |(_, revision)| revision + 1);
    WatchCreateRequest { key: "key/".into(), range_end: "key0".into(), start_revision, ..Default::default() }
}

/// What the clients saw of one switchover.
struct Observations {
    puts: Vec<Put>,
    watched: Vec<Change>,
    /// On the promoted standby, in the order of their revisions.
    stored: Vec<KeyValue>,
    command_time: Duration,
}

/// Writes for `duration`, switches over, and writes for `duration` again.
async fn switch_under_load(primary: &str, standby: &str, duration: Duration) -> Observations {
    let client = |endpoints: &str| {
        let endpoints = endpoints.split(',').map(Into::into).collect();
        Client::new(Config { endpoints, call_timeout: Some(Duration::from_secs(60)), ..Config::default() })
            .unwrap()
    };
    let (puts, is_over) = Default::default();
    let load = Rc::new(Load { primary: client(primary), standby: client(standby), puts, is_over });
    let watching = spawn_local(load.clone().watch_primary());
    let writers: Vec<_> = (0..WRITERS).map(|writer| spawn_local(load.clone().write(writer))).collect();
    sleep(duration).await;

    let (mut command, began) = (Command::new(ours("etcdctl")), Instant::now());
    command.args(["--endpoints", primary, "standby", "switchover", "--standby", standby]);
    let output = spawn_blocking(move || command.output()).await.unwrap().unwrap();
    assert!(output.status.success(), "{output:?}");
    let command_time = began.elapsed();
    sleep(duration).await;
    load.is_over.set(true);
    for writer in writers {
        writer.await.unwrap();
    }

    let all = RangeRequest { key: "key/".into(), range_end: "key0".into(), ..Default::default() };
    let mut stored = load.standby.range(all).await.expect("the promoted standby serves reads").kvs;
    stored.sort_by_key(|kv| kv.mod_revision);
    let mut watched = watching.await.unwrap();
    assert!(!watched.is_empty(), "the watch began on the primary");
    load.resume_watch(&mut watched, stored.last().expect("keys were written").mod_revision).await;
    Observations { puts: load.puts.take(), watched, stored, command_time }
}

impl Observations {
    fn acknowledged(&self, site: Site) -> impl Iterator<Item = &Put> {
        self.puts
            .iter()
            .filter(move |put| put.site == site && matches!(put.response, Response::Acknowledged { .. }))
    }

    fn assert_standby_has_what_was_acknowledged(&self) {
        let revisions: BTreeMap<_, _> = self.stored.iter().map(change).collect();
        for put in &self.puts {
            let stored = revisions.get(&put.key).copied();
            match put.response {
                Response::Acknowledged { revision } => assert_eq!(stored, Some(revision), "{put:?}"),
                Response::Rejected => assert_eq!(stored, None, "{put:?}"),
                Response::Unknown => {}
            }
        }
        for kv in &self.stored {
            assert!(kv.value == value_of(&change(kv).0), "{kv:?}");
        }
    }

    fn assert_watch_missed_nothing(&self) {
        let wrong =
            self.stored.iter().map(change).zip(&self.watched).find(|(stored, watched)| stored != *watched);
        assert_eq!((wrong, self.watched.len()), (None, self.stored.len()));
    }

    /// When the standby first acknowledged a put.
    fn takeover(&self) -> Instant {
        self.acknowledged(Site::Standby).map(|put| put.ended).min().expect("the standby accepts writes")
    }

    fn assert_sites_never_both_accepted_writes(&self) {
        let takeover = self.takeover();
        let late: Vec<_> =
            self.puts.iter().filter(|put| put.site == Site::Primary && put.began > takeover).collect();
        assert!(!late.is_empty(), "the primary was tried after the takeover");
        assert!(late.iter().all(|put| put.response == Response::Rejected), "{late:?}");
    }

    /// From the primary's last acknowledgement to the standby's first.
    fn pause(&self) -> Duration {
        let last =
            self.acknowledged(Site::Primary).map(|put| put.ended).max().expect("the primary accepted writes");
        self.takeover().saturating_duration_since(last)
    }

    fn summary(&self) -> String {
        let [before, after] = [Site::Primary, Site::Standby].map(|site| self.acknowledged(site).count());
        let unknown = self.puts.iter().filter(|put| put.response == Response::Unknown).count();
        let elapsed = self.puts[self.puts.len() - 1].ended - self.puts[0].began;
        format!(
            "writes paused for {:.2?}, and the command took {:.1?}; {:.0} puts/s, {before} acknowledged by the primary, \
             {after} by the standby, {unknown} with an unknown result",
            self.pause(),
            self.command_time,
            self.puts.len() as f64 / elapsed.as_secs_f64(),
        )
    }
}

#[test]
fn each_switchover_keeps_every_acknowledged_write() {
    let Some(programs) = Programs::find(&[PROGRAMS, &["weed"]].concat()) else { return };
    let s3 = S3Server::start();
    let (count, seconds) = (setting("OXETCD_SWITCHOVERS", 1), setting("OXETCD_SWITCHOVER_SECONDS", 1));
    let mut longest_nearby = Duration::ZERO;
    for number in 1..=count {
        let link = (number % 3 == 0).then_some(DISTANT);
        s3.relay().set_link(link);
        let (archive, slot) =
            (Archive::in_s3(&programs, &s3, &format!("site-{number}")), MemberSlot::new("standby"));
        let mut cluster = Cluster::with_slots("primary", 3, &["--initial-cluster-state=new"]);
        let mut variables = archive.variables();
        variables.retain(|(name, _)| *name != "ETCD_BACKUP_MAX_LAG");
        cluster.run_together(0..3, &ours("etcd"), &variables);
        let (_server, standby) = (archive.start_standby(&slot, &[]), slot.endpoint());
        followed(&standby, 1);

        // Each switchover begins at another moment between two uploads.
        let duration = Duration::from_secs(seconds) + Duration::from_millis((number - 1) * 737 % 3000);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let switchover =
            async { timeout(TIMEOUT, switch_under_load(&cluster.endpoints(), &standby, duration)).await };
        let observations = tokio::task::LocalSet::new().block_on(&runtime, switchover);
        // Dropping the runtime would wait for an etcdctl that hangs.
        runtime.shutdown_background();
        let observations = observations.expect("the switchover ends");

        observations.assert_standby_has_what_was_acknowledged();
        observations.assert_sites_never_both_accepted_writes();
        observations.assert_watch_missed_nothing();
        let bucket = if link.is_some() { "distant" } else { "nearby" };
        println!("switchover {number} of {count}, {bucket} bucket: {}", observations.summary());
        if link.is_none() {
            longest_nearby = longest_nearby.max(observations.pause());
        }
    }
    // Only `cargo xtask switchovers` sets a bound, as it has the machine to itself.
    let bound = Duration::from_millis(setting("OXETCD_PAUSE_BOUND_MS", u64::MAX));
    assert!(longest_nearby <= bound, "writes paused for {longest_nearby:.2?}, above the bound of {bound:?}");
}
