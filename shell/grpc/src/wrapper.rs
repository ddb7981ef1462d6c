//! Code that runs around every handler of a server.

use crate::reply::Reply;
use crate::services::Kind;
use admission::Account;
use bytes::Bytes;
use net::{LocalFuture, Status};

/// A handler that has not been polled yet. It is dropped if its RPC is cancelled.
pub type Handling<T> = LocalFuture<Result<T, Status>>;

/// See [`crate::Services::wrap_each`].
pub trait Wrapper {
    /// A unary RPC whose `request` could be decoded.
    fn unary(&self, account: &Account, request: Bytes, handling: Handling<Reply>) -> Handling<Reply>;

    /// A streaming RPC.
    fn stream(&self, account: &Account, handling: Handling<()>) -> Handling<()>;
}

impl Kind {
    pub(crate) fn wrapped(self, wrapper: Box<dyn Wrapper>) -> Self {
        match self {
            Self::Unary(handler) => Self::Unary(Box::new(move |request, context, account| {
                let handling = handler(request.clone(), context, account.clone())?;
                Ok(wrapper.unary(&account, request, handling))
            })),
            Self::Stream(handler, life) => Self::Stream(
                Box::new(move |inbox, replies, context| {
                    let account = replies.account().clone();
                    wrapper.stream(&account, handler(inbox, replies, context))
                }),
                life,
            ),
        }
    }
}
