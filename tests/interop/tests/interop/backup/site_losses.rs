//! Three members archive to S3 under 1,000 puts a second, and are killed. `cargo xtask site-losses` runs it at full size.

use super::fixture::{Archive, PROGRAMS, content, content_at, followed, put, revision, setting};
use client::{Client, Config};
use interop::{Cluster, MemberSlot, Programs, S3Server, metric, ours};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use serde_json::Value;
use std::cell::RefCell;
use std::time::{Duration, Instant};
use tokio::time::{interval, sleep};

const WRITERS: u32 = 50;
const PUTS_PER_SECOND: u32 = 1000;

/// Only `cargo xtask site-losses` sets a bound, as it has the machine to itself.
#[track_caller]
fn assert_within_bound(what: &str, time: Duration) {
    let bound = Duration::from_millis(setting("OXETCD_STANDBY_BOUND_MS", u64::MAX));
    assert!(time <= bound, "{what} was {time:.0?}, above the bound of {bound:?}");
}

/// When each revision was acknowledged by the primary, and when a read on the standby first showed each.
#[derive(Default)]
struct Times {
    acknowledged: Vec<(i64, Instant)>,
    shown: Vec<(i64, Instant)>,
}

impl Times {
    /// A write that the standby has not shown counts with its age at the last read, so that a stall is not left out.
    fn lags(&self) -> impl Iterator<Item = Duration> {
        self.acknowledged.iter().filter_map(|(revision, at)| {
            let first = self
                .shown
                .get(self.shown.partition_point(|(shown, _)| shown < revision))
                .or(self.shown.last())?;
            Some(first.1.saturating_duration_since(*at))
        })
    }
}

/// Writes for `duration`, and calls `end` while the writes go on.
fn load(primary: &str, standby: &str, duration: Duration, end: impl FnOnce()) -> Times {
    let times = std::rc::Rc::new(RefCell::new(Times::default()));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
    let client = |endpoints: &str| {
        Client::new(Config { endpoints: endpoints.split(',').map(Into::into).collect(), ..Config::default() })
            .expect("the endpoints are valid")
    };
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let (primary, standby) = (client(primary), client(standby));
        for writer in 0..WRITERS {
            let (primary, times) = (primary.clone(), times.clone());
            tokio::task::spawn_local(async move {
                sleep(Duration::from_secs(1) * writer / PUTS_PER_SECOND).await;
                let mut ticks = interval(Duration::from_secs(1) * WRITERS / PUTS_PER_SECOND);
                for round in 0..u32::MAX {
                    ticks.tick().await;
                    let (key, value) =
                        (format!("key/{writer}/{}", round % 20).into(), format!("{round:0256}").into());
                    if let Ok(response) = primary.put(PutRequest { key, value, ..Default::default() }).await {
                        let revision = response.header.expect("a response has a header").revision;
                        times.borrow_mut().acknowledged.push((revision, Instant::now()));
                    }
                }
            });
        }
        let began = Instant::now();
        while began.elapsed() < duration {
            let read = RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
            let header = standby.range(read).await.expect("the standby serves reads").header;
            times
                .borrow_mut()
                .shown
                .push((header.expect("a response has a header").revision, Instant::now()));
            sleep(Duration::from_millis(10)).await;
        }
        end();
    });
    times.take()
}

#[test]
fn each_site_loss_leaves_a_prefix_of_the_primarys_history() {
    let Some(programs) = Programs::find(&[PROGRAMS, &["weed"]].concat()) else { return };
    let s3 = S3Server::start();
    let (count, seconds) = (setting("OXETCD_SITE_LOSSES", 1), setting("OXETCD_SITE_LOSS_SECONDS", 3));
    let (mut lags, mut puts, mut elapsed) = (Vec::new(), 0, Duration::ZERO);
    for number in 1..=count {
        let (archive, slot) =
            (Archive::in_s3(&programs, &s3, &format!("site-{number}")), MemberSlot::new("standby"));
        let mut cluster = Cluster::with_slots("primary", 3, &["--initial-cluster-state=new"]);
        let mut variables = archive.variables();
        variables.push(("ETCD_BACKUP_MAX_LAG", "1s"));
        cluster.run_together(0..3, &ours("etcd"), &variables);
        let (_server, standby) = (archive.start_standby(&slot, &[]), slot.endpoint());
        followed(&standby, 1);

        // Each loss falls at another moment between two uploads.
        let duration = Duration::from_secs(seconds) + Duration::from_millis(number * 137 % 600);
        let times =
            load(&cluster.endpoints(), &standby, duration, || (0..3).for_each(|index| cluster.kill(index)));
        let shown = revision(&standby);
        let hash = |endpoint: &str| {
            programs
                .go_etcdctl(endpoint)
                .ok(&["endpoint", "hashkv", "--rev", &shown.to_string()])
                .replace(endpoint, "")
        };
        let (before, began) = (hash(&standby), Instant::now());
        let json = programs.etcdctl(&standby).ok(&["standby", "promote", "--force", "-w", "json"]);
        let (took, report) = (began.elapsed(), serde_json::from_str::<Value>(&json).unwrap());
        let [last, bump] = ["revision", "bump_revision"].map(|name| report[name].as_u64().unwrap());
        assert!(last >= shown && shown > 1, "promoted at {last} after it had shown {shown}");
        assert!(bump >= 1_000_000_000 && revision(&standby) == last + bump, "{report}");

        cluster.run_together(0..3, &ours("etcd"), &[]);
        let keys = |dump: String| dump.split_once('\n').expect("the revision comes first").1.to_owned();
        assert_eq!(
            keys(content(&programs, &standby)),
            keys(content_at(&programs, &cluster.endpoint(0), last))
        );
        assert_eq!(before, hash(&cluster.endpoint(0)), "the history up to {shown}");
        let lost = times.acknowledged.iter().filter(|(revision, _)| revision.cast_unsigned() > last).count();
        println!(
            "loss {number} of {count}: a prefix up to revision {last}, {lost} writes lost, promoted in {took:.0?}"
        );
        assert_within_bound("the promotion time", took);
        lags.extend(times.lags());
        (puts, elapsed) = (puts + times.acknowledged.len(), elapsed + duration);
    }
    lags.sort_unstable();
    let [p50, p99, max] = [50, 99, 100].map(|percent| lags[(lags.len() - 1) * percent / 100]);
    let rate = puts as f64 / elapsed.as_secs_f64();
    println!("{rate:.0} puts/s; lag of {} writes: p50 {p50:.0?}, p99 {p99:.0?}, max {max:.0?}", lags.len());
    assert_within_bound("the lag at p99", p99);
}

/// Writes `keys` values of 1 KB twice, and attaches each ten keys to a lease.
fn fill(endpoint: &str, keys: u64) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let client = Client::new(Config { endpoints: vec![endpoint.into()], ..Config::default() })
            .expect("the endpoint is valid");
        let writer = |client: Client, first: u64| async move {
            for lease in (first..=keys / 10).step_by(WRITERS as usize).map(u64::cast_signed) {
                client.lease_grant(LeaseGrantRequest { id: lease, ttl: 3600 }).await.expect("it grants");
                let put = |number| {
                    let (key, value) = (format!("key/{lease}/{number}").into(), vec![7; 1000].into());
                    let put = PutRequest { key, value, lease, ..Default::default() };
                    RequestOp { request: Some(Request::RequestPut(put)) }
                };
                for _ in 0..2 {
                    let txn = TxnRequest { success: (0..10).map(put).collect(), ..Default::default() };
                    client.txn(txn).await.expect("it writes");
                }
            }
        };
        let spawn = |first| tokio::task::spawn_local(writer(client.clone(), first));
        for task in (1..=u64::from(WRITERS)).map(spawn).collect::<Vec<_>>() {
            task.await.expect("no writer panics");
        }
    });
}

#[test]
fn a_large_standby_is_promoted_with_all_keys_and_leases() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, first, second) =
        (Archive::on_disk(&programs), MemberSlot::new("primary"), MemberSlot::new("standby"));
    let (keys, quota) =
        (setting("OXETCD_STANDBY_KEYS", 5000).next_multiple_of(10), "--quota-backend-bytes=8589934592");
    let (primary, standby) = (archive.start(&first, &[quota]), second.endpoint());
    let _standby = archive.start_standby(&second, &[quota]);
    fill(&first.endpoint(), keys);
    let last = revision(&first.endpoint());
    // In steps, so that a standby that falls behind is not taken for one that hangs.
    (1..=10).for_each(|step| followed(&standby, last * step / 10));
    primary.kill();

    let (megabytes, began) = (metric(&standby, "etcd_mvcc_db_total_size_in_bytes") / 1e6, Instant::now());
    programs.etcdctl(&standby).ok(&["standby", "promote", "--force"]);
    let promoted = began.elapsed();
    put(&programs, &standby, "first");
    let written = began.elapsed();
    let count =
        programs.go_etcdctl(&standby).ok(&["get", "key/", "--prefix", "--count-only", "-w", "fields"]);
    assert!(count.contains(&format!("\"Count\" : {keys}\n")), "{count}");
    let leases = programs.go_etcdctl(&standby).ok(&["lease", "list"]);
    assert_eq!(leases.lines().next(), Some(&*format!("found {} leases", keys / 10)));
    println!("{keys} keys, {megabytes:.0} MB: promoted in {promoted:.0?}, first write after {written:.0?}");
    assert_within_bound("the promotion time", promoted);
}
