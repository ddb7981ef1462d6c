//! The field `result`. It says `failed`, `denied` or `cancelled` only if the request had no effect beyond what its lines show.

use crate::audit::methods::Class;
use std::borrow::Cow;
use types::{Code, ServerError};

/// What the client was told.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum End {
    /// Nothing: it has left, its deadline has passed, or the member is stopping.
    #[default]
    Cancelled,
    Ok,
    /// A gRPC status. Lock and Election replace the code, so only the message identifies one of etcd's errors.
    Error(u8, Cow<'static, str>),
    /// An HTTP status, and whether it is a denial.
    Http(u16, bool),
}

/// Who has sent a request, as far as the member has checked.
#[derive(Debug, Default)]
pub(crate) struct User {
    pub name: String,
    /// The auth store has no such user, as for an arbitrary certificate CN.
    pub is_unknown: bool,
}

/// What a request has done.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    Nothing,
    /// Its last proposal has no receipt.
    Proposed,
    Applied,
}

const DENIALS: [ServerError; 6] = [
    ServerError::PermissionDenied,
    ServerError::ClientBlocked,
    ServerError::InvalidAuthToken,
    ServerError::OldAuthRevision,
    ServerError::AuthenticationFailed,
    ServerError::PasswordNotWanted,
];

impl End {
    pub fn is(&self, errors: &[ServerError]) -> bool {
        let Self::Error(_, message) = self else { return false };
        ServerError::parse(message).is_some_and(|error| errors.contains(&error))
    }

    pub fn is_ok(&self) -> bool {
        matches!(self, Self::Ok | Self::Http(..300, _))
    }

    /// Whether the client has ended the request itself.
    pub fn is_by_client(&self) -> bool {
        matches!(self, Self::Error(code, _) if *code == Code::Cancelled as u8) || *self == Self::Cancelled
    }

    pub fn lacks_credentials(&self) -> bool {
        self.is(&[ServerError::EmptyUser])
    }

    pub fn is_denial(&self, user: &User) -> bool {
        // These two errors are about the sender, unless that is a user who manages others.
        let lacks_user = user.is_unknown && self.is(&[ServerError::EmptyUser, ServerError::UserNotFound]);
        lacks_user || self.is(&DENIALS) || matches!(self, Self::Http(_, true))
    }

    /// Whether a change may take effect in spite of this end (contract C26).
    pub fn is_open(&self) -> bool {
        const OPEN: [Code; 4] = [Code::Cancelled, Code::DeadlineExceeded, Code::Internal, Code::Unavailable];
        match self {
            Self::Cancelled | Self::Http(500.., _) => true,
            Self::Ok | Self::Http(..) => false,
            Self::Error(..) if self.is(&[ServerError::NoLeader, ServerError::Unhealthy]) => false,
            Self::Error(code, message) => {
                OPEN.iter().any(|open| *open as u8 == *code)
                    || ServerError::parse(message).is_some_and(ServerError::is_timeout)
            }
        }
    }

    pub fn result(&self, class: Class, user: &User, progress: Progress) -> &'static str {
        let may_take_effect = match class {
            Class::Read | Class::Watch | Class::Snapshot | Class::Login => false,
            Class::Write | Class::Queue => progress == Progress::Proposed,
            Class::Administration => true,
        };
        if self.is_ok() {
            "ok"
        } else if matches!(class, Class::Write | Class::Administration) && progress == Progress::Applied {
            "applied"
        } else if self.is_denial(user) {
            "denied"
        } else if may_take_effect && self.is_open() {
            "unknown"
        } else if *self == Self::Cancelled {
            "cancelled"
        } else {
            "failed"
        }
    }
}
