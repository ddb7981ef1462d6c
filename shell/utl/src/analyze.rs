//! `analyze`: what takes the space in a database or snapshot, by key prefix.

mod output;
mod tally;

use crate::database;
use crate::print::Format;
use backend::{Bucket, META_FINISHED_COMPACT, META_SCHEDULED_COMPACT};
use bolt::Root;
use cli::{Arguments, Command, Failure, Flag, Invocation, Progress, print};
use extapi::usage::text::escape;
use mvcc::RecordHead;
use os::RealDisk;
use std::path::Path;
use std::time::Duration;
use tally::{Counts, Grouping, Tally};
use types::Revision;

pub(crate) const COMMAND: Command = Command {
    name: "analyze",
    usage: "<database, snapshot or data directory>",
    about: "Shows keys, revisions and bytes by key prefix",
    flags: &[
        Flag::uint("depth", "number of key components in a prefix, after --prefix").default("2"),
        Flag::uint("limit", "number of prefixes to list (0: all)").default("20"),
        Flag::text("prefix", "count only the keys with this prefix"),
    ],
    arguments: Arguments::Exactly(1),
    has_target_argument: true,
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &invocation.flags;
    let show = match Format::of(flags)? {
        Format::Simple => output::simple,
        Format::Table => output::table,
        Format::Json => output::json,
        _ => return Err(Failure::feature("analyze supports the output formats simple, table and json")),
    };
    let count =
        |name| Some(usize::try_from(flags.uint(name)).unwrap_or(usize::MAX)).filter(|count| *count > 0);
    let depth = count("depth").ok_or_else(|| Failure::arguments("--depth must be at least 1"))?;
    let grouping = Grouping { prefix: flags.bytes("prefix"), depth };
    let path = invocation.file(0).unwrap_or_default();
    let path = if path.is_dir() { path.join("member/snap/db") } else { path };
    let root = open(&path, flags.duration("timeout"))?;
    let analysis = Analysis::read(&root, &grouping, count("limit").unwrap_or(usize::MAX));
    print(show(&analysis.map_err(explain)?));
    Ok(())
}

fn open(path: &Path, lock_timeout: Duration) -> Result<Root, Failure> {
    let shown = path.display();
    let kind =
        path.metadata().map_err(|error| Failure::error(format!("stat {shown}: {}", os::words(&error))))?;
    if !kind.is_file() {
        return Err(Failure::error(format!("{shown} is not a regular file; save the snapshot to one first")));
    }
    let _lock = database::lock_shared(path, lock_timeout).map_err(|Failure { message, .. }| {
        Failure::error(format!("{message}; stop the member, or analyze a file from etcdctl snapshot save"))
    })?;
    let root = Root::open_read_only(&RealDisk::new(), path).map_err(explain)?;
    let root = database::verified(root, path).map_err(explain)?;
    if root.bucket(Bucket::Key.name().as_bytes()).is_none() {
        return Err(Failure::error(format!(
            "{shown} is a bbolt file without etcd's bucket \"key\"; {EXPECTED}"
        )));
    }
    Ok(root)
}

fn explain(error: bolt::Error) -> Failure {
    Failure::error(match error {
        bolt::Error::NotBolt { .. } | bolt::Error::Unsupported { .. } => {
            format!("not an etcd database: {error}; {EXPECTED}")
        }
        bolt::Error::Corrupt { .. } => {
            format!("truncated or corrupt: {error}; analyze another snapshot, or another member's database")
        }
        _ => error.to_string(),
    })
}

const EXPECTED: &str = "expected member/snap/db, or a file from etcdctl snapshot save";

/// What a file holds.
#[derive(Debug)]
struct Analysis {
    size_bytes: u64,
    in_use_bytes: u64,
    revision: i64,
    /// 0 if it was never compacted.
    compact_revision: i64,
    /// Escaped, largest first.
    prefixes: Vec<(String, Counts)>,
    /// How many prefixes are beyond the limit, and their sum.
    others: (usize, Counts),
    total: Counts,
    /// All but `key`.
    buckets: Vec<BucketSize>,
}

#[derive(Debug)]
struct BucketSize {
    /// Escaped.
    name: String,
    entries: u64,
    bytes: u64,
}

impl Analysis {
    fn read(root: &Root, grouping: &Grouping, limit: usize) -> bolt::Result<Self> {
        let used_pages = Progress::during("checking pages", || root.check())?.used_pages;
        let in_use_bytes = used_pages * u64::from(root.page_size());
        let (mut tally, mut buckets, mut revision) = (Tally::new(grouping), Vec::new(), 1);
        let (mut progress, mut read_bytes) = (Progress::new("reading"), 0);
        for name in root.bucket_names() {
            let is_key_bucket = name == Bucket::Key.name().as_bytes();
            let mut size = BucketSize { name: escape(name), entries: 0, bytes: 0 };
            let mut cursor = root.bucket(name).expect("a name from the list of names").cursor(b"");
            while let Some((key, value)) = cursor.next()? {
                size.entries += 1;
                size.bytes += (key.len() + value.len()) as u64;
                progress.show(read_bytes + size.bytes, in_use_bytes);
                if is_key_bucket {
                    let record = parse(root, key, value)?;
                    revision = record.revision.main;
                    tally.add(&record);
                }
            }
            read_bytes += size.bytes;
            buckets.extend((!is_key_bucket).then_some(size));
        }
        let compact_revision =
            compaction(root, META_SCHEDULED_COMPACT)?.max(compaction(root, META_FINISHED_COMPACT)?);
        let groups = tally.finish();
        let (listed, others) = groups.split_at(limit.min(groups.len()));
        let named = |group: &tally::Group| Ok((name_of(root, grouping, group)?, group.counts));
        Ok(Self {
            size_bytes: root.size_bytes(),
            in_use_bytes,
            revision: revision.max(compact_revision),
            compact_revision,
            prefixes: listed.iter().map(named).collect::<bolt::Result<_>>()?,
            others: (others.len(), others.iter().map(|group| group.counts).sum()),
            total: groups.iter().map(|group| group.counts).sum(),
            buckets,
        })
    }
}

fn parse<'a>(root: &Root, key: &[u8], value: &'a [u8]) -> bolt::Result<tally::Record<'a>> {
    let (Some((revision, is_tombstone)), Some(head)) = (Revision::from_key(key), RecordHead::parse(value))
    else {
        return Err(root.report_bad_record(Bucket::Key.name().as_bytes(), key, "a revision is malformed"));
    };
    Ok(tally::Record { revision, is_tombstone, key: head.key, bytes: value.len() as u64 })
}

/// The escaped prefix of a group, read again from its first record.
fn name_of(root: &Root, grouping: &Grouping, group: &tally::Group) -> bolt::Result<String> {
    let bucket = root.bucket(Bucket::Key.name().as_bytes()).expect("the group was found in it");
    let mut cursor = bucket.cursor(&group.first.to_key());
    let (key, value) = cursor.next()?.unwrap_or_default();
    Ok(escape(grouping.prefix_of(parse(root, key, value)?.key).unwrap_or_default()))
}

/// The revision under `name` in the bucket `meta`; 0 if there is none.
fn compaction(root: &Root, name: &[u8]) -> bolt::Result<i64> {
    let meta = Bucket::Meta.name().as_bytes();
    let Some(value) = root.bucket(meta).map(|bucket| bucket.get(name)).transpose()?.flatten() else {
        return Ok(0);
    };
    let revision = Revision::from_key(&value).map(|(revision, _)| revision.main);
    revision.ok_or_else(|| root.report_bad_record(meta, name, "the compacted revision is malformed"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample::{Compaction, sample};

    #[test]
    fn a_deleted_key_has_only_history() {
        let grouping = Grouping { prefix: Vec::new(), depth: 2 };
        let analysis = Analysis::read(&sample(Compaction::Finished), &grouping, 1).unwrap();
        assert_eq!(
            output::simple(&analysis),
            "\
revision 5, compacted at 3
12 kB in use of 20 kB

KEYS  LIVE SIZE  REVISIONS  TOTAL SIZE  PREFIX
   0        0 B          2        21 B  foo
   1       12 B          1        12 B  (1 more)
   1       12 B          3        33 B  (total)

ENTRIES  SIZE  BUCKET
      3  90 B  meta
"
        );
    }
}
