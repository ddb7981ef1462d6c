//! Downloading the database of a member.

use crate::client::Client;
use crate::error::{Error, Result};
use crate::stream::Answers;
use aws_lc_rs::digest::{Context, SHA256};
use proto::etcdserverpb as pb;
use std::time::Duration;
use tokio::time::timeout;

const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";

/// The length of a digest.
const DIGEST_BYTES: usize = 32;
/// The database's size is a multiple of this, so the remainder shows whether a digest follows it.
const SECTOR_BYTES: u64 = 512;

/// A snapshot download: the database file in parts, followed by its SHA-256 digest.
pub struct Snapshot {
    answers: Answers<pb::SnapshotResponse>,
    check: Check,
    stall_max: Duration,
}

impl Client {
    /// Asks a member for a snapshot of its database.
    pub async fn snapshot(&self) -> Result<Snapshot> {
        self.snapshot_unless_stalled(Duration::MAX).await
    }

    /// As [`Client::snapshot`], but waits at most `stall_max` for the stream to open, and as long for each part.
    ///
    /// # Errors
    /// Here and in [`Snapshot::next`], [`Error::DeadlineExceeded`] after such a wait.
    pub async fn snapshot_unless_stalled(&self, stall_max: Duration) -> Result<Snapshot> {
        let opened = timeout(stall_max, self.download(SNAPSHOT, pb::SnapshotRequest {})).await;
        Ok(Snapshot {
            answers: opened.map_err(|_| Error::DeadlineExceeded)??,
            check: Check::new(),
            stall_max,
        })
    }
}

impl Snapshot {
    /// Returns the next response, whose `blob` is the next part. Returns `None` after the last, once the digest is verified.
    ///
    /// # Errors
    /// Those of the RPC, [`Error::SnapshotWithoutDigest`] and [`Error::SnapshotDamaged`]. Discard the parts received so far.
    pub async fn next(&mut self) -> Result<Option<pb::SnapshotResponse>> {
        let part =
            timeout(self.stall_max, self.answers.receive()).await.map_err(|_| Error::DeadlineExceeded)??;
        match &part {
            Some(part) => self.check.take(&part.blob),
            None => self.check.finish()?,
        }
        Ok(part)
    }

    /// The number of bytes received so far, including the digest.
    pub fn received_bytes(&self) -> u64 {
        self.check.length
    }
}

/// Hashes a stream except for its last 32 bytes, which must equal the hash.
struct Check {
    hasher: Context,
    /// The last bytes, at most as many as a digest has.
    end: Vec<u8>,
    length: u64,
}

impl Check {
    fn new() -> Self {
        Self { hasher: Context::new(&SHA256), end: Vec::new(), length: 0 }
    }

    fn take(&mut self, part: &[u8]) {
        self.length += part.len() as u64;
        let (body, end) = part.split_at(part.len().saturating_sub(DIGEST_BYTES));
        let excess = (self.end.len() + part.len()).saturating_sub(DIGEST_BYTES).min(self.end.len());
        self.hasher.update(&self.end[..excess]);
        self.hasher.update(body);
        self.end.drain(..excess);
        self.end.extend_from_slice(end);
    }

    fn finish(&self) -> Result<()> {
        if self.length % SECTOR_BYTES != DIGEST_BYTES as u64 {
            return Err(Error::SnapshotWithoutDigest(self.length));
        }
        if self.hasher.clone().finish().as_ref() != self.end {
            return Err(Error::SnapshotDamaged(self.length));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::digest::digest;

    /// The outcome for `file` when it comes in parts of these lengths, the rest in one.
    fn check(file: &[u8], lengths: &[usize]) -> Result<()> {
        let mut check = Check::new();
        let mut rest = file;
        for length in lengths {
            let (part, after) = rest.split_at(*length);
            check.take(part);
            rest = after;
        }
        check.take(rest);
        check.finish()
    }

    #[test]
    fn the_digest_is_found_however_the_file_is_parted() {
        let database: Vec<u8> = (0..1024_u32).map(|number| number.to_le_bytes()[0]).collect();
        let mut file = [&database[..], digest(&SHA256, &database).as_ref()].concat();
        let splits: [&[usize]; 6] =
            [&[], &[1024], &[1000, 20, 10], &[1023, 2, 1, 0, 3], &[1040], &[1, 31, 1, 900, 100]];
        for lengths in splits {
            assert_eq!(check(&file, lengths), Ok(()), "{lengths:?}");
        }
        assert_eq!(check(&database, &[]), Err(Error::SnapshotWithoutDigest(1024)));
        file[7] ^= 1;
        assert_eq!(check(&file, &[500]), Err(Error::SnapshotDamaged(1056)));
    }
}
