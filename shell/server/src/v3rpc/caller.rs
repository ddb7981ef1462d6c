//! The credentials of an RPC.

use crate::jwt;
use crate::v3rpc::local::Local;
use admission::Account;
use grpc::Context;
use service::api::Identity;
use service::{Credentials, Login};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

/// The sender of an RPC, with the thread that serves it.
pub(crate) type Caller = service::Caller<Local>;

/// The sender of the RPC with this `context`.
pub(crate) fn caller_of(local: &Rc<Local>, context: &Context, account: Rc<Account>) -> Caller {
    let token = context.header("token").or_else(|| context.header("authorization"));
    let credentials = match token {
        Some(value) => token_of(value.as_bytes()),
        // A gateway's own certificate must not authenticate the requests that it forwards, which have this header
        // (CVE-2018-16886).
        None if context.peer.has_certificate
            && local.member().logins.settings.by_certificate
            && !context.headers.contains_key("grpcgateway-accept") =>
        {
            // As in Go etcd, a certificate without a CN is an unknown user and not anonymous. grpc-proxy relies on that.
            Credentials::Certificate(context.peer.common_name.as_deref().unwrap_or_default().into())
        }
        None => Credentials::None,
    };
    Caller {
        host: local.clone(),
        credentials,
        address: context.peer.address.map(|address| address.ip()),
        account,
        logs_in_for_streams: false,
    }
}

/// The credentials in a `token` or `authorization` header.
pub(crate) fn token_of(value: &[u8]) -> Credentials {
    let text = String::from_utf8_lossy(value);
    Credentials::Token(text.strip_prefix("Bearer ").unwrap_or(&text).into())
}

/// The JWTs that this thread has verified in the current second. Expiry is in whole seconds, so a result holds for the
/// rest of that second.
#[derive(Debug, Default)]
pub(crate) struct JwtCache {
    second: u64,
    valid: HashMap<Box<str>, Login>,
}

impl JwtCache {
    /// The login in a JWT, if the token is valid.
    pub fn login(&mut self, token: &str, tokens: &jwt::Tokens) -> Option<Login> {
        let now = since_epoch();
        if self.second != now.as_secs() {
            self.second = now.as_secs();
            self.valid.clear();
        }
        if let Some(login) = self.valid.get(token) {
            return Some(login.clone());
        }
        let jwt::Claims { user, auth_revision, password_fingerprint } = tokens.verify(token, now).ok()?;
        let login = Login { identity: Identity { user, auth_revision }, password_fingerprint };
        self.valid.insert(token.into(), login.clone());
        Some(login)
    }
}

/// The wall clock, for the expiry of JWTs.
pub(crate) fn since_epoch() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}
