//! Where an archive is kept.

use bytes::Bytes;
use std::time::Duration;

/// A failure of the store. The text names cause and remedy, and holds no credentials.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// No object has this name.
    #[error("{0} does not exist")]
    NotFound(String),
    /// The store is overloaded, or a request timed out or broke off. A later attempt will probably succeed.
    #[error("{0}")]
    Unavailable(String),
    /// No connection could be made: an outage, or a wrong address.
    #[error("{0}")]
    Unreachable(String),
    /// Anything else; a later attempt may succeed, but usually only after the operator has acted.
    #[error("{0}")]
    Failed(String),
}

impl StoreError {
    /// Whether it is likely to pass by itself.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Unreachable(_))
    }
}

/// The result of a store operation.
pub type StoreResult<T> = Result<T, StoreError>;

/// Immutable objects with names such as `a/b/c`, relative to the archive's URL. Every method that returns a result blocks.
pub trait Store: Send + Sync {
    /// The distinct first components of all names, in any order. Empty directories may be among them.
    fn directories(&self) -> StoreResult<Vec<String>>;

    /// Calls `each` with the full name and size of every object below `directory`, at any depth, whose name sorts after
    /// `after`. The order is unspecified. A missing directory is empty.
    fn list(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()>;

    /// As [`Store::list`], with the time at which each object was written in place of its size, in Unix microseconds.
    ///
    /// The time is by the store's clock, and some stores round it to a second.
    fn list_times(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()>;

    /// Stores the `size` bytes of `pieces` atomically and durably; an error among them leaves no object. A name determines
    /// its content, so an object that exists already is a success.
    fn create(
        &self,
        name: &str,
        size: u64,
        pieces: &mut dyn Iterator<Item = StoreResult<Bytes>>,
    ) -> StoreResult<()>;

    /// As [`Store::create`], for `pieces` of at most `size_max` bytes in all. The default holds them in memory.
    fn create_at_most(
        &self,
        name: &str,
        size_max: u64,
        pieces: &mut dyn Iterator<Item = StoreResult<Bytes>>,
    ) -> StoreResult<()> {
        let pieces = pieces.collect::<StoreResult<Vec<_>>>()?;
        let size = pieces.iter().map(|piece| piece.len() as u64).sum();
        if size > size_max {
            return Err(StoreError::Failed(format!("the content of {name} exceeds {size_max} bytes")));
        }
        self.create(name, size, &mut pieces.into_iter().map(Ok))
    }

    /// Passes an object to `each` piece by piece, until that fails.
    fn read(&self, name: &str, each: &mut dyn FnMut(&[u8]) -> StoreResult<()>) -> StoreResult<()>;

    /// Reads small objects, given with their listed sizes, concurrently where that helps. A longer object is an error.
    fn read_many(&self, objects: &[(String, u64)]) -> Vec<StoreResult<Bytes>> {
        let read = |(name, size): &(String, u64)| {
            let mut content = Vec::new();
            self.read(name, &mut |piece| {
                if (content.len() + piece.len()) as u64 > *size {
                    return Err(StoreError::Failed(format!("{name} is longer than listed")));
                }
                content.extend_from_slice(piece);
                Ok(())
            })?;
            Ok(content.into())
        };
        objects.iter().map(read).collect()
    }

    /// Deletes objects. One that is missing is no error.
    fn delete(&self, names: &[String]) -> StoreResult<()>;

    /// Whether the target has stopped making progress, for a caller that has waited `waited` for another thread's calls.
    /// It does not block, and is to be polled several times a second. The default is for a store that cannot stall.
    fn is_stalled(&self, _waited: Duration) -> bool {
        false
    }
}
