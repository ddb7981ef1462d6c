//! The summaries in a member's index file: what boot needs of each record of the `key` bucket, without the value (contract C22).

use crate::member::durability::reclaiming_disk::INDEX_FILE_NAME;
use bolt::{IndexPolicy, IndexWriter};
use mvcc::RecordHead;
use prost::encoding::{decode_varint, encode_varint};
use std::path::Path;
use std::sync::Arc;
use vfs::Disk;

pub(crate) fn writer(disk: Arc<dyn Disk>, snap_dir: &Path, policy: IndexPolicy) -> IndexWriter {
    let bucket = backend::Bucket::Key.name().as_bytes();
    IndexWriter::new(disk, &snap_dir.with_file_name(INDEX_FILE_NAME), bucket, summarize, policy)
}

pub(super) fn summarize(_revision: &[u8], value: &[u8], out: &mut Vec<u8>) -> bool {
    let Some(RecordHead { key, create_revision, version, lease }) = RecordHead::parse(value) else {
        return false;
    };
    encode_varint(value.len() as u64, out);
    [create_revision, version, lease]
        .into_iter()
        .for_each(|number| encode_varint(number.cast_unsigned(), out));
    out.extend(key);
    true
}

/// The head of a record, and the length of its encoding.
pub(crate) fn parse_summary(mut summary: &[u8]) -> Option<(RecordHead<'_>, usize)> {
    let mut number = || decode_varint(&mut summary).ok().map(u64::cast_signed);
    let (len, create_revision, version, lease) = (number()?, number()?, number()?, number()?);
    Some((RecordHead { key: summary, create_revision, version, lease }, len.try_into().ok()?))
}
