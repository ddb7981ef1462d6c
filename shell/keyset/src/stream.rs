//! The one form in which keys are read, whatever holds them.

use cli::Failure;
use proto::mvccpb::KeyValue;

/// The keys under a prefix, in ascending order and each once. Of a KV, only the key, value and lease are sure to be set.
///
/// The first error is final: what follows it is unspecified.
pub struct Stream<'a> {
    pub(crate) total: u64,
    pub(crate) revision: i64,
    pub(crate) keys: Box<dyn Iterator<Item = Result<KeyValue, Failure>> + 'a>,
}

impl Stream<'_> {
    /// How many keys it had at its start.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// The revision that is read; 0 for an export file.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The stream with `to` in place of `from`, which all its keys begin with. That keeps their order.
    #[must_use]
    pub fn moved(self, from: &[u8], to: &[u8]) -> Self {
        if from == to {
            return self;
        }
        let (cut, to) = (from.len(), to.to_vec());
        let rename = move |kv: KeyValue| KeyValue { key: [&to, &kv.key[cut..]].concat().into(), ..kv };
        Self { keys: Box::new(self.keys.map(move |kv| kv.map(&rename))), ..self }
    }
}

impl Iterator for Stream<'_> {
    type Item = Result<KeyValue, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        self.keys.next()
    }
}
