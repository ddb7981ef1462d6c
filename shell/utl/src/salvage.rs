//! `salvage`: keeps the data of a stopped member whose database is corrupt or missing.

use crate::print::Format;
use crate::{database, member_file};
use bolt::{Change, Mismatch};
use cli::{Command, Failure, Flag, Flags, Invocation, Progress, print};
use node::salvage::{FromWal, MemberSettings, Record, Salvage};
use os::RealDisk;
use std::path::Path;
use std::sync::Arc;
use stdx::gostd::quote;
use vfs::{Disk, Job, drive};

pub(crate) const COMMAND: Command = Command {
    name: "salvage",
    about: "Lists the keys on corrupt database pages of a stopped member, and makes the database usable again",
    flags: &[
        member_file::FLAG,
        Flag::text("data-dir", "data directory of a stopped member"),
        Flag::text("wal-dir", "WAL directory, if it is outside the data directory"),
        Flag::switch(ACCEPT, "salvage the database even if keys or values may have changed"),
        Flag::switch("from-wal", "set the database aside, and rebuild it from the WAL"),
        Flag::switch(
            ACCEPT_LOSS,
            "with --from-wal: rebuild even though the WAL may lack acknowledged writes",
        ),
        Flag::int("max-learners", "with --from-wal: the member's --max-learners").default("1"),
        Flag::int(
            "min-lease-ttl",
            "with --from-wal: 1.5 times the member's --election-timeout, rounded up to seconds",
        )
        .default("2"),
        Flag::switch("dry-run", "only report what is affected"),
    ],
    required: &["data-dir|config-file"],
    run: Some(run),
    ..Command::EMPTY
};

const ACCEPT: &str = "accept-changed-data";
const ACCEPT_LOSS: &str = "accept-data-loss";

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let (flags, disk) = (&member_file::apply(invocation)?, RealDisk::new());
    if !invocation.args.is_empty() {
        return Err(Failure::arguments("salvage takes no arguments; use --data-dir"));
    }
    if !matches!(Format::of(flags)?, Format::Simple) {
        return Err(Failure::feature("salvage supports only the output format simple"));
    }
    let data_dir = flags.path("data-dir");
    let db = data_dir.join("member/snap/db");
    let lock = database::lock_shared(&db, flags.duration("timeout"))?;
    if flags.bool("from-wal") {
        return run_from_wal(flags, &data_dir, &db);
    }
    if flags.bool(ACCEPT_LOSS) {
        return Err(Failure::arguments(format!("--{ACCEPT_LOSS} requires --from-wal")));
    }
    let examined = Salvage::examine(&disk, &data_dir, &mut phases()).map_err(|error| {
        Failure::error(format!("{error}; if the database is lost, --from-wal rebuilds it from the WAL"))
    })?;
    drop(lock);
    let Some(salvage) = examined else { return nothing_to_salvage(&db) };
    print(report(&salvage));
    let is_harmless = salvage.diagnosis.is_harmless();
    if flags.bool("dry-run") {
        return Err(Failure::error(format!("{} is corrupt; nothing was changed", db.display())));
    }
    if !is_harmless && !flags.bool(ACCEPT) {
        return Err(Failure::error(format!(
            "data may have changed, so nothing was salvaged. If the member has peers, start it, and it gets an exact copy from \
             them. Otherwise restore a backup into a new directory, or run this command again with --{ACCEPT}"
        )));
    }
    let shared: Arc<dyn Disk> = Arc::new(disk.with_owner_of(&db));
    let kept = drive(&disk, Job::new(async move |cx| salvage.run(&cx, &shared, phases()).await));
    let kept = kept.map_err(|error| Failure::error(format!("salvage failed: {error}")))?;
    let next = if is_harmless { "" } else { ", then check or rewrite the data named above" };
    print(format!("Salvaged. The original is kept as {}.\nStart the member{next}.\n", kept.display()));
    Ok(())
}

fn run_from_wal(flags: &Flags, data_dir: &Path, db: &Path) -> Result<(), Failure> {
    let (disk, member) = (RealDisk::new(), data_dir.join("member"));
    let wal_dir = Some(flags.path("wal-dir")).filter(|path| !path.as_os_str().is_empty());
    let max_learners = usize::try_from(flags.int("max-learners"))
        .map_err(|_| Failure::arguments("--max-learners must not be negative"))?;
    let settings = MemberSettings { max_learners, min_lease_ttl: flags.int("min-lease-ttl") };
    if settings.min_lease_ttl < 1 {
        return Err(Failure::arguments("--min-lease-ttl must be at least 1"));
    }
    let examined = FromWal::examine(&disk, data_dir, wal_dir.as_deref(), &mut phases());
    let Some(salvage) = examined.map_err(Failure::error)? else { return nothing_to_salvage(db) };
    let doubt = salvage.doubt.as_ref().map(|doubt| format!(": {doubt}")).unwrap_or_default();
    print(format!(
        "{}\nThe database is unusable{doubt}.\nThe WAL has entries 1 to {}. Any write that is only in the database is lost by a rebuild.\n",
        salvage.cause, salvage.last_index
    ));
    if flags.bool("dry-run") {
        return Err(Failure::error(format!("{} is unusable; nothing was changed", db.display())));
    }
    if !flags.bool(ACCEPT_LOSS) {
        return Err(Failure::error(format!(
            "writes may be lost, so nothing was changed. If the member has peers, start it, and it gets their data. Otherwise \
             restore a backup into a new directory, or run this command again with --{ACCEPT_LOSS}"
        )));
    }
    let next = if salvage.has_peers {
        "The member had peers, and must not vote among them, so do not run Go etcd on it. Start it once with --force-new-cluster, then add them again"
    } else {
        "Start the member"
    };
    // The member has created the segments, whereas its directories may belong to the volume's owner.
    let wal_dir = wal_dir.unwrap_or_else(|| member.join("wal"));
    let segment = wal::segments(&disk, &wal_dir).map_err(Failure::error)?.pop();
    let disk = segment.map_or(disk, |name| disk.with_owner_of(&wal_dir.join(name.to_string())));
    let shared: Arc<dyn Disk> = Arc::new(disk);
    let kept = drive(&disk, Job::new(async move |cx| salvage.run(&cx, &shared, settings).await));
    let kept = kept.map_err(|error| Failure::error(format!("salvage failed: {error}")))?;
    let kept: Vec<_> = kept.iter().map(|path| format!("Kept {}.\n", path.display())).collect();
    print(format!("Rebuilt the database from the WAL.\n{}{next}.\n", kept.concat()));
    member_file::explain(flags, next);
    Ok(())
}

fn nothing_to_salvage(db: &Path) -> Result<(), Failure> {
    print(format!(
        "{} passes verification; there is nothing to salvage.\nIf the member does not start, check its WAL with etcdutl verify.\n",
        db.display()
    ));
    Ok(())
}

fn phases() -> impl FnMut(&'static str, u64, u64) + Send {
    let mut progress = Progress::new("");
    move |what, done, total| progress.show_phase(what, done, total)
}

fn report(salvage: &Salvage) -> String {
    let mut lines = vec![salvage.error.to_string()];
    for (page, mismatch) in &salvage.diagnosis.mismatches {
        let bucket = mismatch.bucket.as_ref().map(|name| format!(" (bucket {})", quote(name)));
        lines.push(format!("page {page}{}: {}", bucket.unwrap_or_default(), finding(mismatch)));
        let on_page = salvage.records.iter().filter(|record| record.page == *page);
        lines.extend(on_page.map(|record| format!("    {}", name(record))));
    }
    if salvage.records_omitted > 0 {
        lines.push(format!("{} more records are not listed.", salvage.records_omitted));
    }
    let has_unknown = salvage.diagnosis.mismatches.values().any(|page| page.change == Change::Unknown);
    if has_unknown {
        lines.push(
            "Keys are listed as they read now. One that changed or vanished is not listed by its old name."
                .into(),
        );
    }
    lines.push(match (salvage.diagnosis.is_complete, salvage.diagnosis.mismatches.is_empty()) {
        (true, true) => "All pages match their checksums, so the fault was written that way.".into(),
        (true, false) => "All other pages match their checksums.".into(),
        (false, _) => "Not all changed pages could be identified: any key or value may have changed.".into(),
    });
    lines.join("\n") + "\n"
}

fn finding(mismatch: &Mismatch) -> &'static str {
    match mismatch.change {
        Change::Padding => "only unused bytes changed; its data matches the checksum",
        Change::Meta => "a meta page changed; the checksum file has an exact copy",
        Change::OneBit => {
            "one flipped bit explains the checksum; flipping it back is very likely, but not certainly, right"
        }
        _ => "its earlier content is unknown; its records may have changed",
    }
}

fn name(Record { bucket, key, revision, .. }: &Record) -> String {
    match (bucket, revision) {
        (_, Some(revision)) => format!("key {} at revision {revision}", quote(key)),
        (Some(_), None) => format!("record {}", quote(key)),
        (None, None) => format!("any record of bucket {}", quote(key)),
    }
}
