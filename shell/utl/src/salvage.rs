//! `salvage`: keeps the data of a stopped member whose database fails its checksums.

use crate::database;
use crate::print::Format;
use bolt::{Change, Mismatch};
use cli::{Command, Failure, Flag, Invocation, Progress, print};
use gostd::quote;
use node::salvage::{Record, Salvage};
use os::RealDisk;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;
use std::sync::Arc;
use vfs::{Disk, Job, drive};

pub(crate) const COMMAND: Command = Command {
    name: "salvage",
    about: "Lists the keys on corrupt database pages of a stopped member, and makes the database usable again",
    flags: &[
        Flag::text("data-dir", "data directory of a stopped member"),
        Flag::switch(ACCEPT, "salvage the database even if keys or values may have changed"),
        Flag::switch("dry-run", "only list the pages and keys"),
    ],
    required: &["data-dir"],
    run: Some(run),
    ..Command::EMPTY
};

const ACCEPT: &str = "accept-changed-data";

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let (flags, disk) = (&invocation.flags, RealDisk::new());
    if !invocation.args.is_empty() {
        return Err(Failure::arguments("salvage takes no arguments; use --data-dir"));
    }
    if !matches!(Format::of(flags)?, Format::Simple) {
        return Err(Failure::feature("salvage supports only the output format simple"));
    }
    let data_dir = flags.path("data-dir");
    let db = data_dir.join("member/snap/db");
    let lock = database::lock_shared(&db, flags.duration("timeout"))?;
    let examined = Salvage::examine(&disk, &data_dir, &mut phases()).map_err(Failure::error)?;
    drop(lock);
    let Some(salvage) = examined else {
        print(format!(
            "{} passes verification; there is nothing to salvage.\nIf the member does not start, check its WAL with etcdutl verify.\n",
            db.display()
        ));
        return Ok(());
    };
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
    let job = Job::new(async move |cx| {
        salvage.run(&cx, &(Arc::new(RealDisk::new()) as Arc<dyn Disk>), phases()).await
    });
    let kept = drive(&disk, job);
    give_to_owner(&db, &data_dir.join("member"));
    let kept = kept.map_err(|error| Failure::error(format!("salvage failed: {error}")))?;
    let next = if is_harmless { "" } else { ", then check or rewrite the data named above" };
    print(format!("Salvaged. The original is kept as {}.\nStart the member{next}.\n", kept.display()));
    Ok(())
}

fn phases() -> impl FnMut(&'static str, u64, u64) + Send {
    let mut progress = Progress::new("");
    move |what, done, total| progress.show_phase(what, done, total)
}

/// Run by root, the salvage would leave files that the member cannot write.
fn give_to_owner(db: &Path, member: &Path) {
    let Ok(owner) = db.metadata() else { return };
    for name in ["corrupt", "db.checksums"] {
        let _ = lchown(member.join(name), Some(owner.uid()), Some(owner.gid()));
    }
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
