//! Authentication: a password that the client exchanges for a token, or a token that was issued elsewhere.

use crate::client::Client;
use crate::error::{Error, Result};
use crate::method::{Method, repeatable};
use crate::rpc::{BoxFuture, decoded, read_unary};
use crate::transport::framed;
use http::HeaderValue;
use parking_lot::Mutex;
use proto::etcdserverpb as pb;
use std::fmt;
use std::sync::Arc;
use tokio::time::{Instant, timeout};
use types::ServerError;

const AUTHENTICATE: Method = repeatable("/etcdserverpb.Auth/Authenticate").needing_leader(true);

/// How many tokens one RPC tries. It may need several, because each change to the auth store invalidates earlier JWTs.
const TOKENS_MAX: usize = 10;

/// A user name and password, or a token. Clones share the token, so only one of them has to log in.
#[derive(Clone)]
pub struct Credentials {
    shared: Arc<Shared>,
}

struct Shared {
    source: Source,
    newest: Mutex<Newest>,
    /// Held while logging in, so that callers who lack a token wait for the same one.
    logging_in: tokio::sync::Mutex<()>,
}

enum Source {
    Password { name: String, password: String },
    Issued,
}

#[derive(Default)]
struct Newest {
    token: Option<Token>,
    /// How many logins have completed. It numbers the tokens, so that a late rejection of an old token does not discard a newer one.
    count: u64,
}

/// The auth token that is sent with RPCs.
#[derive(Clone, Default)]
struct Token {
    /// `None` if authentication was disabled at login.
    value: Option<HeaderValue>,
    number: u64,
}

impl Credentials {
    /// Authenticates with a password. The first RPC logs in, and a later one logs in again if the server rejects the token.
    pub fn password(name: impl Into<String>, password: impl Into<String>) -> Self {
        Self::new(Source::Password { name: name.into(), password: password.into() }, None)
    }

    /// Authenticates with an existing token, such as a JWT. The client never renews it.
    ///
    /// # Errors
    /// [`Error::BadToken`] if it is not a valid HTTP header value.
    pub fn token(token: &str) -> Result<Self> {
        Ok(Self::new(Source::Issued, Some(Token { value: Some(value_of(token)?), number: 0 })))
    }

    /// Returns the same credentials without the token of an earlier login, which another cluster would not accept.
    #[must_use]
    pub fn for_other_cluster(&self) -> Self {
        match &self.shared.source {
            Source::Password { name, password } => Self::password(name, password),
            Source::Issued => self.clone(),
        }
    }

    /// The token of the last login, as credentials that never log in again. `None` before a login, or if auth was disabled.
    pub fn current_token(&self) -> Option<Self> {
        let token = self.newest().filter(|token| token.value.is_some())?;
        Some(Self::new(Source::Issued, Some(token)))
    }

    fn new(source: Source, token: Option<Token>) -> Self {
        let newest = Mutex::new(Newest { token, count: 0 });
        Self { shared: Arc::new(Shared { source, newest, logging_in: tokio::sync::Mutex::default() }) }
    }

    fn newest(&self) -> Option<Token> {
        self.shared.newest.lock().token.clone()
    }

    /// Whether an RPC that was rejected with `error` may succeed after a new login. If so, discards `token`.
    fn may_renew(&self, token: &Token, error: &Error) -> bool {
        let is_refused = error.is(ServerError::InvalidAuthToken)
            || error.is(ServerError::OldAuthRevision)
            // Authentication was enabled after the login.
            || (token.value.is_none() && error.is(ServerError::EmptyUser));
        if !is_refused || matches!(self.shared.source, Source::Issued) {
            return false;
        }
        let mut newest = self.shared.newest.lock();
        if newest.token.as_ref().is_some_and(|newest| newest.number == token.number) {
            newest.token = None;
        }
        true
    }
}

impl fmt::Debug for Credentials {
    /// Omits the password and the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.shared.source {
            Source::Password { name, .. } => write!(f, "Credentials({name:?})"),
            Source::Issued => f.write_str("Credentials(token)"),
        }
    }
}

fn value_of(token: &str) -> Result<HeaderValue> {
    let mut value: HeaderValue = token.parse().map_err(|_| Error::BadToken)?;
    value.set_sensitive(true);
    Ok(value)
}

impl Client {
    /// Logs in, unless the client already has a token or has no credentials. RPCs log in automatically; call this first to tell
    /// a failed login from a failed RPC.
    ///
    /// # Errors
    /// Those of `Authenticate`; [`Error::DeadlineExceeded`] if it takes longer than [`crate::Config::dial_timeout`].
    pub async fn log_in(&self) -> Result<()> {
        let limit = self.config.dial_timeout;
        if limit.is_zero() {
            return self.token(None).await.map(drop);
        }
        match timeout(limit, self.token(None)).await {
            Ok(outcome) => outcome.map(drop),
            Err(_) => Err(Error::DeadlineExceeded),
        }
    }

    /// Runs `attempt` with the current token, and retries with a new one if the server rejects the token. This is safe for
    /// writes too, because a request that is rejected for its token has no effect.
    pub(crate) async fn with_token<T, F>(
        &self,
        deadline: Option<Instant>,
        attempt: impl Fn(Option<HeaderValue>) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut count = 0;
        loop {
            count += 1;
            let token = self.token(deadline).await?;
            let error = match attempt(token.value.clone()).await {
                Ok(done) => return Ok(done),
                Err(error) => error,
            };
            let may_renew = match &self.config.credentials {
                Some(credentials) => credentials.may_renew(&token, &error),
                // The server took the user from the client certificate, and the auth store changed during the request.
                None => error.is(ServerError::OldAuthRevision),
            };
            if !may_renew || count == TOKENS_MAX {
                return Err(error);
            }
        }
    }

    async fn token(&self, deadline: Option<Instant>) -> Result<Token> {
        let Some(credentials) = &self.config.credentials else { return Ok(Token::default()) };
        if let Some(token) = credentials.newest() {
            return Ok(token);
        }
        self.next_token(credentials, deadline).await
    }

    fn next_token<'a>(
        &'a self,
        credentials: &'a Credentials,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Token>> {
        Box::pin(async move {
            let _logging_in = credentials.shared.logging_in.lock().await;
            if let Some(token) = credentials.newest() {
                return Ok(token);
            }
            let Source::Password { name, password } = &credentials.shared.source else {
                unreachable!("a token that was issued is never forgotten")
            };
            let request = pb::AuthenticateRequest { name: name.clone(), password: password.clone() };
            let answer = self.reach(AUTHENTICATE, framed(&request), None, deadline, read_unary).await;
            let value = match answer.and_then(decoded::<pb::AuthenticateResponse>) {
                Ok(answer) => Some(value_of(&answer.token)?),
                Err(error) if error.is(ServerError::AuthNotEnabled) => None,
                Err(error) => return Err(error),
            };
            let mut newest = credentials.shared.newest.lock();
            newest.count += 1;
            let token = Token { value, number: newest.count };
            newest.token = Some(token.clone());
            Ok(token)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Code;

    const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
    const OLD_REVISION: &str = "etcdserver: revision of auth store is old";
    const NO_USER: &str = "etcdserver: user name is empty";

    fn refusal(message: &str) -> Error {
        Error::Status { code: Code::Unauthenticated, message: message.to_owned() }
    }

    fn logged_in(value: Option<&str>) -> (Credentials, Token) {
        let token = Token { value: value.map(|value| value_of(value).unwrap()), number: 7 };
        let credentials = Credentials::password("root", "secret");
        credentials.shared.newest.lock().token = Some(token.clone());
        (credentials, token)
    }

    #[test]
    fn a_refused_token_is_forgotten_once() {
        let (credentials, token) = logged_in(Some("t.7"));
        assert!(!credentials.may_renew(&token, &refusal("etcdserver: permission denied")));
        assert!(!credentials.may_renew(&token, &refusal(NO_USER)));
        assert!(credentials.newest().is_some());
        assert!(credentials.may_renew(&token, &refusal(INVALID_TOKEN)));
        assert!(credentials.newest().is_none());
        // Another caller has logged in since.
        let next = Token { number: 8, ..token.clone() };
        credentials.shared.newest.lock().token = Some(next);
        assert!(credentials.may_renew(&token, &refusal(OLD_REVISION)));
        assert!(credentials.newest().is_some());
    }

    #[test]
    fn who_needed_no_token_logs_in_when_one_is_asked_for() {
        let (credentials, token) = logged_in(None);
        assert!(credentials.may_renew(&token, &refusal(NO_USER)));
    }

    #[test]
    fn an_issued_token_is_all_there_is() {
        let credentials = Credentials::token("a.b.c").unwrap();
        let token = credentials.newest().unwrap();
        assert!(!credentials.may_renew(&token, &refusal(INVALID_TOKEN)));
        assert!(credentials.newest().is_some());
        assert_eq!(Credentials::token("a\nb").unwrap_err(), Error::BadToken);
    }

    #[test]
    fn nothing_secret_is_shown() {
        assert_eq!(format!("{:?}", Credentials::password("root", "secret")), "Credentials(\"root\")");
        assert_eq!(format!("{:?}", Credentials::token("secret").unwrap()), "Credentials(token)");
    }
}
