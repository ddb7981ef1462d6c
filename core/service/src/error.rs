//! Why a request fails, as its client sees it.

use crate::api::{ApiError, error};
use apply::auth;
use membership::StrictRefusal;
use node::Failure;
use std::borrow::Cow;
use types::{Code, ServerError};

/// The result of a request.
pub type Result<T> = std::result::Result<T, Error>;

/// A gRPC status: mostly one of [`crate::api::error`], with which it can be compared.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The status code.
    pub code: Code,
    /// The whole message.
    pub message: Cow<'static, str>,
}

impl Error {
    /// An error that is not in etcd's table.
    pub fn new(code: Code, message: impl Into<Cow<'static, str>>) -> Self {
        Self { code, message: message.into() }
    }

    /// Which of the known errors this is, whatever its code.
    pub fn server_error(&self) -> Option<ServerError> {
        ServerError::parse(&self.message)
    }

    /// A fault of this member.
    pub fn internal(cause: impl std::fmt::Display) -> Self {
        Self::new(Code::Internal, format!("etcdserver: {cause}"))
    }
}

impl PartialEq<ApiError> for Error {
    fn eq(&self, other: &ApiError) -> bool {
        self.message == other.text
    }
}

impl From<ApiError> for Error {
    fn from(error: ApiError) -> Self {
        Self::new(error.code, error.text)
    }
}

impl From<admission::Rejection> for Error {
    fn from(rejection: admission::Rejection) -> Self {
        // Clients retry neither, but only the code of a block says that waiting does not help.
        let is_blocked = rejection == admission::Rejection::Blocked;
        Self::new(
            if is_blocked { Code::PermissionDenied } else { Code::ResourceExhausted },
            rejection.to_string(),
        )
    }
}

impl From<apply::Refusal> for Error {
    fn from(refusal: apply::Refusal) -> Self {
        ApiError::from(refusal).into()
    }
}

impl From<auth::Refusal> for Error {
    fn from(refusal: auth::Refusal) -> Self {
        ApiError::from(refusal).into()
    }
}

/// For requests that change nothing. Writes have their own rule in [`crate::propose`].
impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Self::from(match failure {
            Failure::Refused(refusal) => refusal.into(),
            Failure::NoLeader => error::NO_LEADER,
            Failure::LeaderChanged => error::LEADER_CHANGED,
            Failure::TooManyRequests => error::TOO_MANY_REQUESTS,
            Failure::Stopped => error::STOPPED,
            Failure::NotLeader => error::NOT_LEADER,
            Failure::LearnerNotReady => error::LEARNER_NOT_READY,
            Failure::Unsafe(StrictRefusal::NotEnoughStarted) => error::NOT_ENOUGH_STARTED,
            Failure::Unsafe(StrictRefusal::Unhealthy | StrictRefusal::Unrecoverable) => error::UNHEALTHY,
            Failure::NotDefragmented(why, _) => return Self::new(Code::Unknown, why.to_string()),
        })
    }
}

impl From<mvcc::Error> for Error {
    fn from(error: mvcc::Error) -> Self {
        match error {
            mvcc::Error::Compacted => error::COMPACTED.into(),
            mvcc::Error::FutureRevision => error::FUTURE_REVISION.into(),
            mvcc::Error::KeyNotFound => error::KEY_NOT_FOUND.into(),
            // The restarted read took too long again.
            mvcc::Error::Outlived => error::TIMEOUT.into(),
            // Another member can serve it, and this one after its repair. The text does not say "not applied" (contract C26).
            mvcc::Error::Backend(_) | mvcc::Error::BadRecord(_) => {
                Self::new(Code::Unavailable, format!("etcdserver: this member's backend is corrupt: {error}"))
            }
            mvcc::Error::Overtaken => Self::internal(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use admission::Rejection;

    #[test]
    fn clients_recognize_the_rejections_of_admission() {
        for (rejection, expected) in [
            (Rejection::Memory, ServerError::TooManyRequests),
            (Rejection::Rate, ServerError::TooManyRequests),
            (Rejection::Blocked, ServerError::ClientBlocked),
            (Rejection::Quota, ServerError::PrefixQuota),
            (Rejection::TooLarge { share: 1, budget: 2 }, ServerError::ExceedsMemoryShare),
        ] {
            assert_eq!(Error::from(rejection).server_error(), Some(expected));
        }
    }
}
