//! Lookups in a mapped file that changes under them return the right result or an error.

use crate::format::{ELEMENT_LEN, PAGE_HEADER_LEN, PageId};
use crate::page::{Kind, Pages};
use crate::root::State;
use crate::{Batch, Db, Error, Options, Result, Root, Sequential};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use stdx::prng::Prng;
use vfs::mem::MemDisk;
use vfs::{Disk, Job, Page, View, drive};

const PAGE: usize = 512;
/// Both have the same keys, and other values.
const BUCKETS: [&[u8]; 2] = [b"key", b"twin"];

/// Values by bucket and key; `None` for a key that must be missing.
type Model = BTreeMap<&'static [u8], BTreeMap<[u8; 2], Option<Vec<u8>>>>;

/// Unlike a view of a [`MemDisk`], it lets [`crate::Bucket::get_each`] interleave its lookups.
struct Mapping(Vec<u8>);

impl View for Mapping {
    fn page(&self, offset: u64, len: usize) -> Option<Page<'_>> {
        self.0.get(offset as usize..)?.get(..len).map(Page::Mapped)
    }
}

/// Opens the file and commits `batches`.
fn commit(disk: &MemDisk, batches: Vec<Batch>) -> Root {
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let job = Job::new(|cx| async move {
        let options = Options { page_size: PAGE as u32, ..Options::default() };
        let (path, sums, loader) = (Path::new("/db"), Path::new("/sums"), &mut Sequential(&mut |_, _, _| {}));
        let mut db = Db::open(&cx, &shared, path, options.with_checksums(sums), loader).await.unwrap();
        for batch in batches {
            db.commit(&cx, batch).await.unwrap();
        }
        db.root()
    });
    drive(disk, job)
}

/// One state twice, as its commits left it and as opening finds it. It has overflow pages, and older values in free pages.
fn filled(keys: u16, commits: usize) -> ([Root; 2], Model) {
    let (mut rng, mut model) = (Prng::new(1), Model::new());
    let mut batch = |is_first: bool| {
        let mut batch = Batch::new();
        for (name, key) in BUCKETS.into_iter().flat_map(|name| (0..keys).map(move |key| (name, key))) {
            if !is_first && !rng.chance(1, 8) {
                continue;
            }
            let len = if key % 16 == 5 { 700 } else { rng.below(60) };
            let value = rng.chance(4, 5).then(|| (0..len).map(|_| rng.below(256) as u8).collect::<Vec<_>>());
            let key = key.to_be_bytes();
            batch.ensure_bucket(name);
            match &value {
                Some(value) => batch.put(name, key.to_vec().into(), value.clone().into()),
                None => batch.delete(name, key.to_vec().into()),
            }
            model.entry(name).or_default().insert(key, value);
        }
        batch
    };
    let disk = MemDisk::new();
    let committed = commit(&disk, (0..commits).map(|number| batch(number == 0)).collect());
    ([committed, commit(&disk, Vec::new())], model)
}

/// `root` over a copy of its file that `change` has altered.
fn altered(root: &Root, change: impl FnOnce(&mut [u8])) -> Root {
    let State { pages, file, meta, buckets } = &**root.state();
    let mut bytes = pages.view.page(0, root.size_bytes() as usize).unwrap().to_vec();
    change(&mut bytes);
    let pages = Pages { view: Arc::new(Mapping(bytes)), corruption: Arc::default(), ..pages.clone() };
    Root::new(State { pages, file: file.clone(), meta: *meta, buckets: buckets.clone() })
}

/// Looks up the keys of `model`, together or one by one, until the first error. Panics on a wrong result.
fn look_up(root: &Root, model: &Model, is_together: bool, case: &dyn std::fmt::Debug) -> Result<()> {
    for (name, values) in model {
        let (bucket, keys) = (root.bucket(name).unwrap(), values.keys().collect::<Vec<_>>());
        let check = |number: usize, value: Option<&[u8]>| {
            assert_eq!(value, values[keys[number]].as_deref(), "{case:?}, key {:?}", keys[number]);
        };
        if is_together {
            bucket.get_each(&keys, check)?;
        } else {
            for (number, key) in keys.iter().enumerate() {
                check(number, bucket.get(*key)?.as_deref());
            }
        }
    }
    Ok(())
}

/// Without the missing keys, whose lookups verify whole pages and would find the corruption for the others.
fn present(model: &Model) -> Model {
    let mut model = model.clone();
    model.values_mut().for_each(|values| values.retain(|_, value| value.is_some()));
    model
}

/// Returns how many of the two kinds of lookup report the change.
fn findings(root: &Root, model: &Model, case: &dyn std::fmt::Debug, change: impl Fn(&mut [u8])) -> usize {
    let is_found = |is_together: &bool| {
        let root = altered(root, &change);
        let error = look_up(&root, model, *is_together, case).err();
        assert!(matches!(error, None | Some(Error::Corrupt { .. })), "{case:?}: {error:?}");
        assert_eq!(error.as_ref(), root.corruption(), "{case:?}");
        error.is_some()
    };
    [false, true].into_iter().filter(is_found).count()
}

#[test]
fn no_flip_changes_the_result_of_a_lookup() {
    let (roots, model) = filled(24, 2);
    let value_bytes: usize = model.values().flat_map(BTreeMap::values).flatten().map(Vec::len).sum();
    for (root, model) in roots.iter().zip([present(&model), model]) {
        let flip = |at: usize| findings(root, &model, &at, |bytes| bytes[at] ^= 1 << (at % 7));
        let found: usize = (0..root.size_bytes() as usize).map(flip).sum();
        assert!(found > 2 * value_bytes, "{found} findings");
    }
}

#[test]
fn a_branch_that_leads_to_a_free_page_or_another_bucket_changes_no_result() {
    let ([root, _], model) = filled(40, 3);
    let (model, pages) = (present(&model), &root.state().pages);
    let branch = pages.node(root.bucket(BUCKETS[0]).unwrap().root_id().unwrap()).unwrap();
    assert_eq!(branch.kind(), Kind::Branch);
    for index in 0..branch.count() {
        let at = branch.id().0 as usize * PAGE + PAGE_HEADER_LEN + index * ELEMENT_LEN + 8;
        for target in (0..root.high_water().0).filter(|id| PageId(*id) != branch.child(index).unwrap()) {
            let redirect = |bytes: &mut [u8]| bytes[at..at + 8].copy_from_slice(&target.to_le_bytes());
            let found = findings(&root, &model, &(index, target), redirect);
            // An older copy of the branch may lead on to the right leaf.
            let is_branch = pages.node(PageId(target)).is_ok_and(|page| page.kind() == Kind::Branch);
            assert!(found == 2 || is_branch, "child {index} at page {target}");
        }
    }
}

/// A lookup that falls back to page checksums is correct too, but a list then takes several times as long.
#[test]
fn a_lookup_that_finds_its_key_reads_no_page_whole() {
    let (roots, model) = filled(2000, 12);
    for root in roots {
        assert!(root.high_water().0 > 600, "several blocks of checksums");
        let table = root.state().pages.checksums.as_ref().unwrap();
        let break_pages = |bytes: &mut [u8]| {
            let mut id = 2;
            while id < root.high_water().0 {
                let page = table.is_live(PageId(id)).then(|| root.state().pages.node(PageId(id)).unwrap());
                id += page.as_ref().map_or(1, |page| page.page_count());
                if page.is_some_and(|page| page.bytes().ends_with(&[0; 8])) {
                    bytes[id as usize * PAGE - 1] = 1;
                }
            }
        };
        assert_eq!(findings(&root, &present(&model), &"padding", break_pages), 0);
        assert_eq!(findings(&root, &model, &"padding and missing keys", break_pages), 2);
    }
}
