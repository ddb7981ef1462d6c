//! The history of a deleted key with at most one retained put, packed so that it needs no allocation.

use super::generations::Found;
use types::Revision;

/// All numbers are little endian. The main revisions of the put are distances back from the tombstone's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Deleted {
    main: [u8; 6],
    sub: [u8; 4],
    /// Of the put; 0 if that is compacted.
    version: [u8; 3],
    modified_distance: [u8; 4],
    modified_sub: [u8; 2],
    created_distance: [u8; 4],
}

impl Deleted {
    /// `None` if a number is too large for it.
    pub fn new(before: Option<Found>, tombstone: Revision) -> Option<Self> {
        let (version, modified, created) = match before {
            Some(found) if found.version > 0 => (found.version, found.modified, found.created.main),
            Some(_) => return None,
            None => (0, Revision::new(tombstone.main, 0), tombstone.main),
        };
        Some(Self {
            main: pack(tombstone.main)?,
            sub: pack(tombstone.sub)?,
            version: pack(version)?,
            modified_distance: pack(tombstone.main.checked_sub(modified.main)?)?,
            modified_sub: pack(modified.sub)?,
            created_distance: pack(tombstone.main.checked_sub(created)?)?,
        })
    }

    pub fn tombstone(&self) -> Revision {
        Revision::new(unpack(self.main), unpack(self.sub))
    }

    /// The state before the deletion.
    pub fn before(&self) -> Option<Found> {
        let (main, version) = (unpack(self.main), unpack(self.version));
        (version > 0).then(|| Found {
            modified: Revision::new(main - unpack(self.modified_distance), unpack(self.modified_sub)),
            created: Revision::new(main - unpack(self.created_distance), 0),
            version,
            record_len: 0,
        })
    }
}

fn pack<const N: usize>(number: i64) -> Option<[u8; N]> {
    number.to_le_bytes().first_chunk().copied().filter(|_| number >> (8 * N) == 0)
}

fn unpack<const N: usize>(packed: [u8; N]) -> i64 {
    let mut bytes = [0; 8];
    bytes[..N].copy_from_slice(&packed);
    i64::from_le_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    #[test]
    fn what_is_packed_comes_back_whole() {
        let (mut rng, mut packed) = (Prng::new(1), 0);
        let mut any = || (rng.next_u64() >> (14 + rng.below(50))).cast_signed();
        for _ in 0..20_000 {
            let created = Revision::new(any(), 0);
            let modified = Revision::new(created.main + any(), any());
            let tombstone = Revision::new(modified.main + any(), any());
            for before in [None, Some(Found { modified, created, version: any(), record_len: 0 })] {
                let Some(deleted) = Deleted::new(before, tombstone) else { continue };
                assert_eq!((deleted.before(), deleted.tombstone()), (before, tombstone));
                packed += usize::from(before.is_some());
            }
        }
        assert!((100..10_000).contains(&packed), "{packed}");
    }
}
