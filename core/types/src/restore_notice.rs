//! The messages of `etcdutl backup restore` that a server with `--initial-restore-url` acts on. It runs that program, and gets only
//! its stderr.

/// A finding of a restore.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreNotice {
    /// The snapshot file is that of a sealed cluster.
    SealedSnapshot,
    /// The cluster was sealed at the chosen point of an archive.
    SealedPoint,
    /// The snapshot file does not end with a SHA-256.
    NoDigest,
    /// The time cannot be restored, and the rest of the message is a command for an earlier revision.
    EarlierRevision,
}

impl RestoreNotice {
    const ALL: [Self; 4] = [Self::SealedSnapshot, Self::SealedPoint, Self::NoDigest, Self::EarlierRevision];

    /// The part of the message that identifies it.
    pub const fn text(self) -> &'static str {
        match self {
            Self::SealedSnapshot => "Warning: a switchover had sealed the cluster of this snapshot",
            Self::SealedPoint => "Warning: a switchover had sealed the cluster at this point",
            Self::NoDigest => "has no SHA-256",
            Self::EarlierRevision => "is the last that certainly precedes that time",
        }
    }

    /// The finding that `message` reports.
    pub fn parse(message: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|notice| message.contains(notice.text()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_notice_is_found_in_its_message() {
        for notice in RestoreNotice::ALL {
            assert_eq!(RestoreNotice::parse(&format!("{}, so ...", notice.text())), Some(notice));
        }
        assert_eq!(RestoreNotice::parse("Warning: the cluster had a NOSPACE alarm"), None);
    }
}
