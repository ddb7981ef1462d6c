//! Records of members that older releases of etcd have left wrong in the database.

use crate::common::{Machine, config};
use backend::{Bucket, META_CONF_STATE};
use bolt::{Batch, Db, Options};
use membership::{Change, Member};
use node::BootConfig;
use std::path::Path;
use std::sync::Arc;
use stdx::Instant;
use types::{MemberId, Version};
use vfs::mem::MemDisk;
use vfs::{Disk, Job, drive};
use wal::snap;

const DATABASE: &str = "/data/member/snap/db";

fn held(level: u32, snapshot_count: u64) -> BootConfig {
    BootConfig {
        hold: Some(Version::new(3, level, 0)),
        checks_reconfiguration: false,
        snapshot_count,
        ..config()
    }
}

fn member(id: u64, is_learner: bool) -> Member {
    let peer_urls = vec![format!("http://m{id}:2380")];
    Member { id: MemberId(id), peer_urls, is_learner, ..Member::default() }
}

fn write(disk: &MemDisk, batch: Batch) {
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let job = Job::new(async move |cx| {
        let mut ignore = |_: &[u8], _: &[u8], _: &[u8]| {};
        let mut db = Db::open(
            &cx,
            &shared,
            Path::new(DATABASE),
            Options::default(),
            &mut bolt::Sequential(&mut ignore),
        )
        .await
        .unwrap();
        db.commit(&cx, batch).await.map(drop)
    });
    drive(disk, job).unwrap();
}

/// Every record of a member and every mark of one that is gone.
fn records(disk: &MemDisk) -> Vec<(String, String)> {
    let root = bolt::Root::open_read_only(disk, Path::new(DATABASE)).unwrap();
    let mut records = Vec::new();
    for bucket in [Bucket::Members, Bucket::MembersRemoved] {
        let pairs = root.bucket(bucket.name().as_bytes()).unwrap();
        let mut cursor = pairs.cursor(b"");
        while let Some((key, value)) = cursor.next().unwrap() {
            let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
            records.push((text(key), text(value)));
        }
    }
    records
}

/// Starts a member on a directory of 3.`level` whose record of member 9 is `wrong`; returns who leads then.
fn start_with_wrong_record(
    level: u32,
    snapshot_count: u64,
    is_learner: bool,
    wrong: &Member,
) -> Option<MemberId> {
    let config = move || held(level, snapshot_count);
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    let own = machine.member.status().leader.unwrap();
    let twin = Member { peer_urls: vec!["http://localhost:2380".into()], ..member(11, false) };
    machine.change(Change::Add(twin)).unwrap_err();
    assert_eq!(machine.change(Change::Add(member(9, is_learner))), Ok(()));
    machine.after_commit_interval();
    let disk = machine.disk.kill();
    let right = records(&disk);

    let members = Bucket::Members.name().as_bytes();
    let mut batch = Batch::new();
    batch.put(members, "9".into(), wrong.to_json().into());
    if level == 5 {
        batch.put(members, "a".into(), member(10, false).to_json().into());
    }
    // As 3.4 leaves it, and for a moment each start of etcd.
    let before = format!("{{\"voters\":[{}],\"auto_leave\":false}}", own.0);
    batch.put(Bucket::Meta.name().as_bytes(), META_CONF_STATE.into(), before.into());
    write(&disk, batch);
    if !wrong.is_learner {
        forget_learners(&disk);
    }
    let facts = node::survey(&disk, Path::new("/data"), None).unwrap().facts;
    assert_eq!(facts.members.iter().map(|member| member.is_learner).collect::<Vec<_>>(), [is_learner, false]);

    let mut member =
        node::InlineDriver::start(Arc::new(disk.clone()), config(), node::Links::default()).unwrap();
    let info = member.runtime().info();
    assert_eq!(info.corrected_members, if level == 5 { &["9", "a"][..] } else { &["9"] });
    while member.step(Instant::ZERO).is_some() {}
    let leader = member.status().leader;
    drop(member);
    assert_eq!(records(&disk.kill()), right);
    leader
}

/// Makes voters of the learners that the newest snapshot file describes, but not of those in its configuration.
fn forget_learners(disk: &MemDisk) {
    let directory = Path::new(DATABASE).parent().unwrap();
    let names = disk.list(directory).unwrap();
    let Some(newest) = names.iter().filter(|name| name.ends_with(".snap")).max() else { return };
    let mut snapshot = snap::load(disk, &directory.join(newest)).unwrap();
    let text = String::from_utf8(snapshot.data.unwrap().to_vec()).unwrap();
    snapshot.data = Some(text.replace(r#",\"isLearner\":true"#, "").into());
    let shared = disk.clone();
    let job = Job::new(async move |cx| snap::save(&cx, &shared, directory, &snapshot).await);
    drive(disk, job).unwrap();
}

/// Up to 3.5.19 whoever was promoted stays a learner in the database, and whoever moves stays where it was. A member that
/// believed it would lead alone.
#[test]
fn whoever_votes_has_a_vote_whatever_its_record_says() {
    for snapshot_count in [10_000, 1] {
        let stale = Member { peer_urls: vec!["http://before:2380".into()], ..member(9, true) };
        assert_eq!(start_with_wrong_record(5, snapshot_count, false, &stale), None);
        assert_eq!(start_with_wrong_record(6, snapshot_count, false, &member(9, true)), None);
    }
}

/// Up to 3.5.30 a learner that moves has the record of a voter. A member that believed it would never lead.
#[test]
fn learners_have_no_vote_whatever_their_records_say() {
    for snapshot_count in [10_000, 1] {
        assert!(start_with_wrong_record(5, snapshot_count, true, &member(9, false)).is_some());
    }
}
