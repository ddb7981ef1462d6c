//! A rolling upgrade and a rollback of three members with a backup and of their standby, under load.
//!
//! `cargo xtask upgrade` names the last release in `OXETCD_PREVIOUS_BIN`. Without it, this tests a rolling restart.
#![cfg(test)]

use super::fixture::{Archive, PROGRAMS, archived, content, content_at, followed, put, to_revision};
use client::{Client, Config, WithoutLeader};
use interop::{Cluster, MemberSlot, Programs, metric, ours, wait_until};
use proto::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest};
use proto::mvccpb::KeyValue;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::spawn_local;

const WRITERS: u32 = 8;
/// Enough for each member to take a Raft snapshot between two swaps.
const PUTS_PER_SWAP: usize = 250;
const FLAGS: &[&str] = &["--initial-cluster-state=new", "--snapshot-count=200", "--backup-base-interval=3s"];

/// The revision of a put, and its key.
type Change = (i64, String);

fn change(kv: &KeyValue) -> Change {
    assert_eq!(kv.value, kv.key);
    (kv.mod_revision, String::from_utf8_lossy(&kv.key).into_owned())
}

#[derive(Default)]
struct Load {
    acknowledged: Mutex<Vec<Change>>,
    errors: Mutex<Vec<String>>,
    is_over: AtomicBool,
}

impl Load {
    fn count(&self) -> usize {
        self.acknowledged.lock().unwrap().len()
    }

    async fn write(self: Arc<Self>, client: Client, writer: u32) {
        for round in (0_u32..).take_while(|_| !self.is_over.load(Ordering::Relaxed)) {
            let key = format!("key/{writer}/{round}");
            let put = PutRequest { key: key.clone().into(), value: key.clone().into(), ..Default::default() };
            match client.put(put).await {
                Ok(response) => {
                    self.acknowledged.lock().unwrap().push((response.header.unwrap().revision, key))
                }
                Err(error) => self.errors.lock().unwrap().push(error.to_string()),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Writes and watches until the load is over, then compares both with the stored keys.
    async fn run(self: Arc<Self>, endpoints: String) {
        let endpoints = endpoints.split(',').map(Into::into).collect();
        let client = Client::new(Config { endpoints, ..Config::default() }).unwrap();
        let keys = WatchCreateRequest { key: "key/".into(), range_end: "key0".into(), ..Default::default() };
        let mut watcher = client.watch(keys, WithoutLeader::Retry).await.unwrap();
        let watching = spawn_local(async move {
            let mut changes = Vec::<Change>::new();
            while changes.last().is_none_or(|(_, key)| key != "key/last") {
                let response = watcher.next().await.expect("the watch resumes");
                changes.extend(response.events.iter().flat_map(|event| &event.kv).map(change));
            }
            changes
        });
        for writer in
            Vec::from_iter((0..WRITERS).map(|writer| spawn_local(self.clone().write(client.clone(), writer))))
        {
            writer.await.unwrap();
        }
        client
            .put(PutRequest { key: "key/last".into(), value: "key/last".into(), ..Default::default() })
            .await
            .unwrap();

        let all = RangeRequest { key: "key/".into(), range_end: "key0".into(), ..Default::default() };
        let mut stored = Vec::from_iter(client.range(all).await.unwrap().kvs.iter().map(change));
        stored.sort();
        let watched = tokio::time::timeout(Duration::from_secs(60), watching).await.unwrap().unwrap();
        assert!(watched == stored, "{} events differ from {} stored keys", watched.len(), stored.len());
        for put in self.acknowledged.lock().unwrap().iter() {
            assert!(stored.binary_search(put).is_ok(), "{put:?} was lost");
        }
    }
}

/// Ends the load, also when the test fails.
struct EndsLoad<'a>(&'a Load);

impl Drop for EndsLoad<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

fn start(name: &str, members: usize, release: &Path, variables: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::with_slots(name, members, FLAGS);
    cluster.run_together(0..members, &release.join("etcd"), variables);
    cluster
}

/// The content of a member that `release` has restored to `revision`, and serves.
fn restored(programs: &Programs, archive: &Archive<'_>, release: &Path, revision: u64) -> String {
    let slot = MemberSlot::new("restored");
    let flags = [&slot.restore_flags()[..], &[to_revision(revision), "--bump-revision=0".into()]].concat();
    let flags = Vec::from_iter(flags.iter().map(String::as_str));
    archive.run_with(&release.join("etcdutl"), "restore", &flags).expect_success();
    let _server = slot.start(&release.join("etcd"), &[]);
    content(programs, &slot.endpoint())
}

#[test]
fn promise_swapping_each_member_under_load_keeps_writes_backup_and_standby() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (current, previous) = (ours(""), std::env::var_os("OXETCD_PREVIOUS_BIN").map(PathBuf::from));
    let releases = previous.as_ref().map_or(vec![&current; 2], |previous| [previous, &current].repeat(2));
    let archive = Archive::on_disk(&programs);
    let url = format!("file://{}", archive.path().display());
    let variables = [archive.variables(), vec![("ETCD_STANDBY_URL", url.as_str())]];
    let mut sites =
        [start("primary", 3, releases[0], &variables[0]), start("standby", 1, releases[0], &variables[1])];

    for index in 0..3 {
        archived(&sites[0].endpoint(index));
    }
    let load = Arc::new(Load::default());
    let (running, endpoints, ends_load) = (load.clone(), sites[0].endpoints(), EndsLoad(&load));
    let clients = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        tokio::task::LocalSet::new().block_on(&runtime, running.run(endpoints));
    });
    wait_until("the load runs", || load.count() >= PUTS_PER_SWAP);

    // The primary goes first in both directions, so that a standby of each release follows a primary of the other.
    let mut revisions = Vec::new();
    for release in &releases[1..] {
        for (site, index) in [(0, 0), (0, 1), (0, 2), (1, 0)] {
            sites[site].stop(index);
            sites[site].run_with_variables(index, &release.join("etcd"), &variables[site]);
            let before = load.count();
            wait_until("writes continue", || load.count() >= before + PUTS_PER_SWAP);
            let revision = archived(&sites[0].endpoint(index));
            followed(&sites[1].endpoint(0), revision);
            revisions.extend((site == 0).then_some(revision));
        }
    }
    drop(ends_load);
    clients.join().expect("the clients' checks pass");
    let (errors, [primary, standby]) = (load.errors.lock().unwrap().clone(), &sites);
    println!("{} puts were acknowledged, and these failed: {errors:?}", load.count());
    assert!(errors.len() <= revisions.len() * WRITERS as usize, "only a put in flight at a swap may fail");

    let (expected, last) = (content(&programs, &primary.endpoint(0)), archived(&primary.endpoint(0)));
    (0..3).for_each(|index| assert!(content(&programs, &primary.endpoint(index)) == expected));
    assert_eq!(programs.go_etcdctl(&primary.endpoint(0)).ok(&["alarm", "list"]), "");
    archive.assert_gapless(primary, last);
    assert_eq!(metric(&primary.endpoint(0), "oxetcd_backup_problem{problem=\"not_owner\"}"), 0.0);
    for release in previous.iter().chain([&current]) {
        archive.run_with(&release.join("etcdutl"), "verify", &[]).expect_success();
        for &revision in revisions.iter().chain([&last]) {
            let original = content_at(&programs, &primary.endpoint(0), revision);
            assert!(
                restored(&programs, &archive, release, revision) == original,
                "{release:?} at {revision}"
            );
        }
    }

    programs.etcdctl(&primary.endpoints()).ok(&["standby", "switchover", "--standby", &standby.endpoints()]);
    assert!(content(&programs, &standby.endpoint(0)) == expected);
    put(&programs, &standby.endpoints(), "promoted");
}
