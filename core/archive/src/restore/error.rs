//! Why a recovery failed.

use crate::store::StoreError;

/// The kind of a failure, for callers that react to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The archive does not have the point.
    NotHeld,
    /// The time is later than the archive is known to be complete.
    NotYetHeld {
        /// Up to when it is, in Unix microseconds.
        complete_us: u64,
        /// When a running member has written the next heartbeat at the latest.
        next_us: u64,
    },
    /// Several histories have the point.
    SeveralHistories,
    /// The archive does not date the changes around the time exactly.
    UncertainTime,
    /// An object is corrupt or missing.
    Corrupt,
    /// An object expired during the work.
    Expired,
    /// The store failed. That says nothing about the archive.
    Store,
    /// An object is encrypted, and no identity fits.
    Key,
    /// The local disk failed.
    Local,
}

/// A failure, with a sentence for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}{}", .additions.iter().map(|it| format!("; {it}")).collect::<String>())]
pub struct Error {
    cause: Cause,
    text: String,
    /// Consequences and remedies, which callers have added.
    additions: Vec<String>,
    earlier: Option<Box<(String, i64)>>,
}

impl Error {
    pub(crate) fn new(cause: Cause, text: String) -> Self {
        Self { cause, text, additions: Vec::new(), earlier: None }
    }

    pub(crate) fn corrupt(text: String) -> Self {
        Self::new(Cause::Corrupt, text)
    }

    pub(crate) fn local(error: impl std::fmt::Display) -> Self {
        Self::new(Cause::Local, format!("cannot write the temporary database: {error}"))
    }

    #[must_use]
    pub(crate) fn and(mut self, more: &str) -> Self {
        self.additions.push(more.to_owned());
        self
    }

    /// Whether this is `other`, perhaps with further additions.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        self.text == other.text && self.additions.starts_with(&other.additions)
    }

    #[must_use]
    pub(crate) fn with_earlier(self, timeline: String, revision: i64) -> Self {
        Self { earlier: Some(Box::new((timeline, revision))), ..self }
    }

    /// For a time that cannot be restored: the last revision that certainly precedes it, with its timeline as `--timeline` takes it.
    pub fn earlier(&self) -> Option<(&str, i64)> {
        self.earlier.as_deref().map(|(timeline, revision)| (timeline.as_str(), *revision))
    }

    /// Its kind.
    pub fn cause(&self) -> Cause {
        self.cause
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        let advice = if error.is_transient() {
            "; this is an outage of the target, not a fault of the archive: try again"
        } else {
            ""
        };
        Self::new(Cause::Store, format!("{error}{advice}"))
    }
}
