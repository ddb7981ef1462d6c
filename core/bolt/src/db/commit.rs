//! Commits a transaction: its pages, an fsync, its meta page, and another fsync (contract C1).

use super::{Db, parent_of};
use crate::append::{Appended, Appendix};
use crate::batch::{Batch, BucketBatch};
use crate::checksums::records::{Salt, WrittenLeaves};
use crate::checksums::{Checksums, NOT_LIVE, checksum};
use crate::error::{Error, Result};
use crate::format::{FIRST_DATA_PAGE, FRESH_PAGES, Meta, PageId, TxId};
use crate::meta_digest::meta_page;
use crate::output::{Output, Run};
use crate::root::{BucketRoot, Root, State};
use crate::update::{descriptors, update_bucket, update_root_tree};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use vfs::{Cx, File};

/// A commit that is ready to be written.
struct Plan {
    meta: Meta,
    buckets: BTreeMap<Bytes, BucketRoot>,
    runs: Vec<Run>,
    checksums: Option<Checksums>,
}

/// Whether a commit has to survive a crash.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Durability {
    Fsync,
    None,
}

impl Db {
    /// Makes the state of a file that already existed durable, and its name: an earlier process may have left its last commit only in
    /// the page cache, without an fsync or after one that failed.
    /// Later calls do nothing. The first commit calls it before it reuses any pages.
    ///
    /// # Errors
    /// [`Error::Disk`], and [`Error::Unusable`] from then on.
    pub async fn settle(&mut self, cx: &Cx) -> Result<()> {
        let file = self.root.state().file.clone();
        if self.is_broken {
            return Err(Error::Unusable { path: file.path().to_owned() });
        }
        if self.must_settle {
            self.is_broken = true;
            self.rewrite_unconfirmed(&*file)?;
            cx.sync_data(&file).await?;
            cx.sync_dir(parent_of(file.path())).await?;
            self.must_settle = false;
            self.is_broken = false;
        }
        Ok(())
    }

    /// Rewrites the live pages whose fsync may have failed (see [`vfs::rewrite`]). A commit writes its meta page only after a successful
    /// fsync of its other pages, the freelist included. That leaves the newest meta page, and the pages of a file without a commit.
    fn rewrite_unconfirmed(&self, file: &dyn File) -> vfs::Result<()> {
        let page_size = u64::from(self.root.page_size());
        if self.root.high_water().0 <= FRESH_PAGES {
            vfs::rewrite(file, 0..FRESH_PAGES * page_size)?;
        }
        // From memory, because the kernel may have evicted the page since it was read.
        file.write_at(self.metas.newest_slot().0 * page_size, &self.metas.pages[self.metas.newest])
    }

    /// Commits `batch` as one transaction and returns the new state, durable. Writes nothing if there is no change.
    ///
    /// It writes the pages, fsyncs, writes the meta page, and fsyncs again (contract C1). No page of the old state is overwritten, and the
    /// meta page refers only to durable pages, so a crash leaves either the old state or the new one.
    ///
    /// # Errors
    /// [`Error::PairSize`] and [`Error::NoSuchBucket`] for what the batch asks for: nothing happened then. After any
    /// other error every later commit is rejected with [`Error::Unusable`]; the same holds if the future is dropped.
    pub async fn commit(&mut self, cx: &Cx, batch: Batch) -> Result<Root> {
        self.commit_with(cx, batch, None, Durability::Fsync).await
    }

    /// As [`Db::commit`], with its errors, but without an fsync: for a temporary file that is discarded after a crash. The next
    /// [`Db::commit`] that changes anything makes all of the file durable.
    pub async fn commit_unsynced(&mut self, cx: &Cx, batch: Batch) -> Result<Root> {
        self.commit_with(cx, batch, None, Durability::None).await
    }

    /// Like [`Db::commit`], and also appends any number of `pairs` to `bucket` in bounded memory. `batch` must put a key above all stored
    /// keys of that bucket, and the keys of `pairs` must ascend from there.
    ///
    /// # Errors
    /// As [`Db::commit`], but the file is also unusable after an error about `pairs`.
    ///
    /// # Panics
    /// If `batch` does not change `bucket`, or the keys of `pairs` do not ascend.
    pub async fn commit_appending(
        &mut self,
        cx: &Cx,
        batch: Batch,
        bucket: &[u8],
        pairs: &mut (dyn Iterator<Item = (Bytes, Bytes)> + Send),
    ) -> Result<Root> {
        self.commit_with(cx, batch, Some(Appendix { bucket, pairs }), Durability::Fsync).await
    }

    async fn commit_with(
        &mut self,
        cx: &Cx,
        batch: Batch,
        appendix: Option<Appendix<'_>>,
        durability: Durability,
    ) -> Result<Root> {
        self.root.ensure_sound()?;
        let file = self.root.state().file.clone();
        if self.is_broken {
            return Err(Error::Unusable { path: file.path().to_owned() });
        }
        let buckets = self.effective(batch)?;
        assert!(
            appendix.as_ref().is_none_or(|it| buckets.contains_key(it.bucket)),
            "appended pairs follow a put"
        );
        if buckets.is_empty() {
            return Ok(self.root());
        }
        self.settle(cx).await?;
        self.is_broken = true;
        let Plan { meta, buckets, runs, checksums } = self.plan(buckets, appendix)?;
        let page_size = u64::from(meta.page_size);
        self.grow(&*file, &meta)?;
        for run in &runs {
            file.write_at(run.first.0 * page_size, &run.bytes)?;
        }
        drop(runs);
        match durability {
            Durability::Fsync => cx.sync_data(&file).await?,
            Durability::None => file.write_back_paced()?,
        }
        self.write_meta(cx, meta, buckets, checksums, durability).await?;
        self.update_checksum_file();
        Ok(self.root())
    }

    /// Writes the digest of `table`, the checksums of the newest state, by an empty commit, unless the meta page has it.
    pub(super) async fn commit_digest(&mut self, cx: &Cx, table: &Checksums) -> Result<()> {
        let base = self.root.state().clone();
        let with_digest = meta_page(&base.meta, self.metas.newest_slot(), Some(table.digest()));
        if self.metas.pages[self.metas.newest] != with_digest {
            let meta = Meta { txid: next_txid(base.meta.txid, self.metas.newest_slot()), ..base.meta };
            self.is_broken = true;
            self.write_meta(cx, meta, base.buckets.clone(), Some(table.clone()), Durability::Fsync).await?;
        }
        Ok(())
    }

    /// Completes a commit by writing its meta page. The caller has written the other pages, and fsynced them if `durability` requires it.
    async fn write_meta(
        &mut self,
        cx: &Cx,
        meta: Meta,
        buckets: BTreeMap<Bytes, BucketRoot>,
        checksums: Option<Checksums>,
        durability: Durability,
    ) -> Result<()> {
        let base = self.root.state();
        let file = base.file.clone();
        let slot = other_slot(self.metas.newest_slot());
        let page = meta_page(&meta, slot, checksums.as_ref().map(Checksums::digest));
        base.pages.meta_checksums.set(slot, None);
        file.write_at(slot.0 * u64::from(meta.page_size), &page)?;
        if durability == Durability::Fsync {
            cx.sync_data(&file).await?;
        }
        base.pages.meta_checksums.set(slot, Some(checksum(&page)));

        let pages = base.pages.grown_to(meta.high_water, checksums, &*file)?;
        let root = Root::new(State { pages, file, meta, buckets });
        let previous = std::mem::replace(&mut self.root, root);
        self.older.push((previous.txid(), previous.into_state()));
        self.metas.newest = slot.0 as usize;
        self.metas.pages[self.metas.newest] = page;
        self.is_broken = false;
        Ok(())
    }

    /// The changes of `batch`, without buckets that it leaves as they are.
    fn effective(&self, batch: Batch) -> Result<BTreeMap<Bytes, BucketBatch>> {
        let mut buckets = batch.into_sorted();
        let existing = &self.root.state().buckets;
        for (name, bucket) in &buckets {
            bucket.check_sizes(name)?;
            let bucket_name = || String::from_utf8_lossy(name).into_owned();
            if bucket.create && (name.is_empty() || name.len() > crate::MAX_KEY_LEN) {
                return Err(Error::PairSize { bucket: bucket_name(), key_len: name.len(), value_len: 0 });
            }
            if !bucket.create && !bucket.changes().is_empty() && !existing.contains_key(name) {
                return Err(Error::NoSuchBucket { bucket: bucket_name() });
            }
        }
        buckets.retain(|name, bucket| {
            !bucket.changes().is_empty() || (bucket.create && !existing.contains_key(name))
        });
        Ok(buckets)
    }

    /// Builds the pages of a commit in memory. Only the leaves of `appendix` are written to the file at once.
    fn plan(
        &mut self,
        changed: BTreeMap<Bytes, BucketBatch>,
        mut appendix: Option<Appendix<'_>>,
    ) -> Result<Plan> {
        let base = self.root.state().clone();
        let pins = self.pins();
        let txid = next_txid(base.meta.txid, self.metas.newest_slot());
        self.space
            .begin(&pins)
            .map_err(|page| base.pages.corrupt(page, "referenced twice, detected when freed"))?;
        if let Some((first, count)) = self.stored_freelist.take() {
            self.space.free(txid, first, count);
        }
        let mut output = Output {
            page_size: base.meta.page_size as usize,
            txid,
            space: &mut self.space,
            fill_percent: Batch::FILL_PERCENT_DEFAULT,
            runs: Vec::new(),
            salt: None,
            leaves: WrittenLeaves::default(),
        };
        let mut updated = BTreeMap::new();
        let mut written = Vec::new();
        for (name, batch) in changed {
            let bucket = base.buckets.get(&name).cloned().unwrap_or_default();
            output.fill_percent = batch.fill_percent;
            output.salt = base.pages.checksums.is_some().then(|| Salt::of_bucket(&name));
            let mut appended = match appendix.take_if(|it| it.bucket == name) {
                Some(mut appendix) => appendix.write(&*base.file, &mut output)?,
                None => Appended::default(),
            };
            written.append(&mut appended.checksums);
            let root = update_bucket(&base.pages, &bucket, &batch, &appended.elements(), &mut output)?;
            updated.insert(name, root);
        }
        output.fill_percent = Batch::FILL_PERCENT_DEFAULT;
        output.salt = None;
        let root = update_root_tree(&base.pages, base.meta.root, &descriptors(updated.iter()), &mut output)?;
        let Output { mut runs, leaves, .. } = output;
        runs.sort_by_key(|run| run.first);

        let mut buckets = base.buckets.clone();
        buckets.append(&mut updated);
        let meta = Meta { root, freelist: None, high_water: self.space.high_water(), txid, ..base.meta };
        let mut checksums = base.pages.checksums.clone();
        if let Some(table) = &mut checksums {
            for id in self.space.freed_by(txid) {
                table.set(id, NOT_LIVE);
            }
            table.records.update(self.space.freed_by(txid), leaves);
            for (id, sum) in written {
                table.set(id, sum);
            }
            for run in &runs {
                for (id, page) in (run.first.0..).zip(run.bytes.chunks(meta.page_size as usize)) {
                    table.set(PageId(id), checksum(page));
                }
            }
        }
        Ok(Plan { meta, buckets, runs, checksums })
    }

    /// How many committed states were pinned at the last commit, the newest included.
    pub fn pinned_states(&self) -> usize {
        self.older.len().max(1)
    }

    /// The IDs of the transactions that readers pin, and of the newest one, in ascending order.
    fn pins(&mut self) -> Vec<TxId> {
        // `Arc::get_mut` succeeds only if no reader is left, and orders their last reads before the reuse of the pages.
        self.older.retain_mut(|(_, state)| Arc::get_mut(state).is_none());
        self.older.iter().map(|(txid, _)| *txid).chain([self.root.txid()]).collect()
    }

    /// Extends the file to hold the pages of `meta` plus some spare room, as bbolt does.
    fn grow(&mut self, file: &dyn File, meta: &Meta) -> Result<()> {
        let page_size = u64::from(meta.page_size);
        let needed = (meta.high_water.0 + 1) * page_size;
        if meta.high_water > self.root.high_water() && needed > self.file_bytes {
            self.file_bytes = needed + GROWTH_BYTES;
            file.set_len(self.file_bytes)?;
        }
        Ok(())
    }
}

/// The transaction after `txid`, whose meta lies at page `slot`.
///
/// A transaction's meta page is page `txid % 2`. A snapshot file has its newest meta at page 0 regardless, so one ID may be skipped: a
/// commit must never overwrite the meta page that it builds on.
fn next_txid(txid: TxId, slot: PageId) -> TxId {
    let next = txid.0 + 1;
    TxId(if next % 2 == slot.0 { next + 1 } else { next })
}

fn other_slot(slot: PageId) -> PageId {
    PageId(FIRST_DATA_PAGE.0 - 1 - slot.0)
}

/// How far the file is grown beyond what is needed.
const GROWTH_BYTES: u64 = 16 << 20;
