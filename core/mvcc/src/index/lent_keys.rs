//! The keys of a leaf, which the write buffer may borrow for the tombstones of a large deletion.

use super::keys::Keys;
use backend::KeyBlock;
use bytes::Bytes;
use prost::Message;
use proto::mvccpb::KeyValue;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Copy on write, without an indirection until the keys are first lent.
#[derive(Debug)]
pub(super) enum LendableKeys {
    Owned(Keys),
    Lent(Arc<Keys>),
}

const _: () = assert!(size_of::<LendableKeys>() == size_of::<Keys>());

impl LendableKeys {
    /// The keys as they are now; later changes do not reach them.
    pub fn lend(&mut self) -> Arc<Keys> {
        let lent = match self {
            Self::Owned(keys) => Arc::new(std::mem::take(keys)),
            Self::Lent(keys) => return keys.clone(),
        };
        *self = Self::Lent(lent.clone());
        lent
    }

    pub fn into_owned(self) -> Keys {
        match self {
            Self::Owned(keys) => keys,
            Self::Lent(keys) => Arc::unwrap_or_clone(keys),
        }
    }
}

impl Default for LendableKeys {
    fn default() -> Self {
        Keys::default().into()
    }
}

impl From<Keys> for LendableKeys {
    fn from(keys: Keys) -> Self {
        Self::Owned(keys)
    }
}

impl Deref for LendableKeys {
    type Target = Keys;

    fn deref(&self) -> &Keys {
        match self {
            Self::Owned(keys) => keys,
            Self::Lent(keys) => keys,
        }
    }
}

impl DerefMut for LendableKeys {
    fn deref_mut(&mut self) -> &mut Keys {
        match self {
            Self::Owned(keys) => keys,
            Self::Lent(keys) => Arc::make_mut(keys),
        }
    }
}

impl KeyBlock for Keys {
    fn tombstone(&self, position: usize) -> Bytes {
        KeyValue { key: self.get(position).into(), ..KeyValue::default() }.encode_to_vec().into()
    }

    fn memory_bytes(&self) -> usize {
        self.byte_len() + self.len() * size_of::<u32>()
    }
}

#[cfg(test)]
mod tests {
    use crate::index::Index;
    use prost::Message;
    use proto::mvccpb::KeyValue;
    use types::Revision;

    #[test]
    fn lent_keys_outlast_inserts_splits_and_compactions() {
        let (index, key) = (Index::new(), |number: i64| format!("key{number:04}").into_bytes());
        (0..500).for_each(|number| _ = index.put(&key(3 * number), Revision::new(2, number), 0));
        let lend = |number| index.tombstone_lending(&key(3 * number), Revision::new(3, number)).unwrap();
        let lent: Vec<_> = (0..500).map(lend).collect();
        (0..500).for_each(|number| _ = index.put(&key(3 * number + 1), Revision::new(4, number), 0));
        index.compact(4);
        assert_eq!((index.len(), index.live_keys()), (500, 500));
        for (number, (keys, position)) in (0..).zip(lent) {
            assert_eq!(KeyValue::decode(keys.tombstone(position)).unwrap().key, key(3 * number));
        }
    }
}
