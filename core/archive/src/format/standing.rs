//! Whether a cluster owns an archive (decision 34). Each timeline notes it, and each member keeps its own.

use std::cmp::Ordering;
use std::fmt;

/// The relation of a cluster to an archive. The *epoch* counts the archive's owners from 1.
///
/// Of two that describe one cluster, the greater holds: a later epoch, or within an epoch the knowledge that it is not the owner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Standing {
    /// Nothing shows yet whether it is the owner.
    #[default]
    Unsure,
    /// It is the owner of this epoch.
    Owner(u32),
    /// It is not the owner of this epoch, or of any before.
    Guest(u32),
}

impl Standing {
    pub fn epoch(self) -> u32 {
        match self {
            Self::Unsure => 0,
            Self::Owner(epoch) | Self::Guest(epoch) => epoch,
        }
    }

    pub fn is_owner(self) -> bool {
        matches!(self, Self::Owner(_))
    }

    pub fn is_guest(self) -> bool {
        matches!(self, Self::Guest(_))
    }

    /// `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        match text.split_once('_') {
            Some(("owner", epoch)) => epoch.parse().ok().map(Self::Owner),
            Some(("guest", epoch)) => epoch.parse().ok().map(Self::Guest),
            _ => (text == "unsure").then_some(Self::Unsure),
        }
    }
}

impl Ord for Standing {
    fn cmp(&self, other: &Self) -> Ordering {
        let key = |it: &Self| (it.epoch(), it.is_guest(), it.is_owner());
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for Standing {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unsure => f.write_str("unsure"),
            Self::Owner(epoch) => write!(f, "owner_{epoch}"),
            Self::Guest(epoch) => write!(f, "guest_{epoch}"),
        }
    }
}
