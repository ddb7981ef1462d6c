//! Authentication of a request: from a token or a client certificate to a user.

use crate::api::{Identity, error};
use crate::wait::{timeout, unless};
use crate::{Detail, Event, Host, Result, TokenKind};
use apply::auth::Auth;
use node::View;
use std::rc::Rc;
use std::time::Duration;

/// The first pause while a member waits for the login of a token. It doubles, since a client can invent tokens.
const TOKEN_POLL: Duration = Duration::from_millis(5);

/// How long a member waits for the login of a token before it asks the leader whether that login can exist.
const TOKEN_DOUBT_DELAY: Duration = Duration::from_millis(200);

/// What a request says about its sender.
#[derive(Clone, Debug)]
pub enum Credentials {
    /// Nothing.
    None,
    /// A simple token or a JWT.
    Token(Rc<str>),
    /// The CN of a verified client certificate.
    Certificate(Rc<str>),
}

/// A user, and the password with which it has logged in.
#[derive(Clone, Debug, Default)]
pub struct Login {
    /// Empty for an anonymous client.
    pub identity: Identity,
    /// See [`Auth::password_fingerprint`]. `None` without a password, and in a JWT that Go etcd or another program has signed.
    pub password_fingerprint: Option<u64>,
}

impl Login {
    /// Whether a JWT still stands for its user. Reads and writes of keys need the current auth revision anyway. Other requests
    /// take an older one, as in etcd, unless the password may have changed since.
    fn is_current(&self, auth: &Auth) -> bool {
        let Identity { user, auth_revision } = &self.identity;
        *auth_revision >= auth.revision()
            || self.password_fingerprint.is_some_and(|it| auth.password_fingerprint(user) == Some(it))
    }
}

impl Credentials {
    /// The user of a token that is known to be valid, without waiting: for accounting, not for authorization.
    pub fn known_user(&self, host: &impl Host) -> Option<String> {
        let Self::Token(token) = self else { return None };
        host.published().filter(|view| view.state.auth.is_enabled())?;
        match host.settings().tokens {
            TokenKind::None => None,
            TokenKind::Simple => host.token_user(token.split_once('.')?.0),
            TokenKind::Jwt => host.verify_jwt(token).map(|login| login.identity.user),
        }
    }

    /// The caller's user as of `view`; empty without credentials, or while auth is disabled.
    pub(crate) async fn identity(&self, host: &impl Host, view: &View) -> Result<Identity> {
        let auth = &view.state.auth;
        if !auth.is_enabled() {
            return Ok(Identity::default());
        }
        let current = |user: String| Identity { user, auth_revision: auth.revision() };
        let found = match (self, host.settings().tokens) {
            (Self::None, _) => Some(Identity::default()),
            (Self::Certificate(name), _) => Some(current(name.to_string())),
            (Self::Token(_), TokenKind::None) => None,
            (Self::Token(token), TokenKind::Simple) => user_of(host, token).await.map(current),
            // A JWT names the auth revision of its login: after any change the client logs in again, as in etcd.
            (Self::Token(token), TokenKind::Jwt) => match host.verify_jwt(token) {
                Some(login) if !login.is_current(auth) => {
                    host.describe(Detail::User(&login.identity.user, auth));
                    return Err(error::OLD_AUTH_REVISION.into());
                }
                login => login.map(|login| login.identity),
            },
        };
        if let Some(identity) = &found {
            host.describe(Detail::User(&identity.user, auth));
        }
        found.ok_or_else(|| {
            host.record(Event::InvalidToken);
            if let Self::Token(token) = self {
                host.describe(Detail::InvalidToken(token));
            }
            error::INVALID_AUTH_TOKEN.into()
        })
    }
}

/// The user of a simple token. It ends with the index of its login or of the entry before; a lagging member waits.
async fn user_of(host: &impl Host, token: &str) -> Option<String> {
    let (prefix, index) = token.split_once('.')?;
    let index = Some(index).filter(|index| index.bytes().all(|digit| digit.is_ascii_digit()))?;
    let index = index.parse::<u64>().ok()?;
    if let Some(user) = host.token_user(prefix) {
        return Some(user);
    }
    // Boxed, so that every request does not reserve room for this rare wait.
    let waiting = Box::pin(unless(await_login(host, prefix, index), await_all_logins(host)));
    Box::pin(timeout(host, host.settings().request_timeout, waiting))
        .await?
        .unwrap_or_else(|| host.token_user(prefix))
}

/// Completes once every login that a client can know of is applied. A token from before a switchover or a restore names an index
/// that may never come, and its client logs in again only if it gets the error before its deadline.
async fn await_all_logins(host: &impl Host) {
    host.sleep(TOKEN_DOUBT_DELAY).await;
    if crate::read::linearizable_view(host).await.is_err() {
        std::future::pending::<()>().await;
    }
}

async fn await_login(host: &impl Host, prefix: &str, index: u64) -> Option<String> {
    let mut pause = TOKEN_POLL;
    loop {
        let is_applied = host.published().is_some_and(|view| view.state.applied.0 > index);
        let user = host.token_user(prefix);
        if user.is_some() || is_applied {
            return user;
        }
        host.sleep(pause).await;
        pause *= 2;
    }
}
