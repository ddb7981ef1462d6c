//! Login settings, and bcrypt hashing and verification of passwords with bounded CPU use.

use api::error;
use aws_lc_rs::hmac;
use bytes::Bytes;
use parking_lot::Mutex;
use service::Error;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The most password checks that may be queued: a few seconds of one CPU at the default bcrypt cost.
const WAITING_MAX: usize = 128;
/// The most queued checks from one address, so that a client that guesses passwords cannot lock others out.
const WAITING_OF_ONE_MAX: usize = 64;

/// How clients authenticate.
#[derive(Clone, Debug)]
pub struct LoginSettings {
    /// Whether a verified certificate names a user (`--client-cert-auth`).
    pub by_certificate: bool,
    /// The kind of token that a login returns (`--auth-token`).
    pub tokens: TokenKind,
    /// The bcrypt cost for new passwords (`--bcrypt-cost`).
    pub cost: u32,
}

impl Default for LoginSettings {
    /// etcd's defaults.
    fn default() -> Self {
        Self { by_certificate: false, tokens: TokenKind::Simple, cost: 10 }
    }
}

/// Settings and state of logins.
#[derive(Debug)]
pub struct Logins {
    /// The flags.
    pub settings: LoginSettings,
    checks: Checks,
}

/// The kinds of `--auth-token`.
#[derive(Clone, Debug)]
pub enum TokenKind {
    /// Random tokens, which every member keeps in memory.
    Simple,
    /// JWTs, which every member can verify by itself.
    Jwt(Arc<jwt::Tokens>),
    /// Logins fail; client certificates work.
    None,
}

#[derive(Debug)]
struct Checks {
    /// Allows one bcrypt verification at a time, which leaves the other CPUs to other requests.
    turn: Arc<Semaphore>,
    /// Allows the hashing of one new password at a time.
    turn_of_new: Arc<Semaphore>,
    /// Logins that wait.
    waiting: Waiting,
    /// For each user, the HMAC of the stored hash and the password of the last successful login. A repeated login skips
    /// bcrypt. A password change invalidates the entry, because it changes the stored hash.
    right: Mutex<HashMap<String, hmac::Tag>>,
    /// The random HMAC key, which makes the cached digests useless outside this process.
    key: hmac::Key,
}

impl Logins {
    /// Without any login yet; `key` must be drawn at random for each process.
    pub fn new(settings: LoginSettings, key: [u8; 32]) -> Self {
        let checks = Checks {
            turn: Arc::new(Semaphore::new(1)),
            turn_of_new: Arc::new(Semaphore::new(1)),
            waiting: Mutex::default(),
            right: Mutex::default(),
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
        };
        Self { settings, checks }
    }

    /// Whether a verified certificate names a user.
    pub fn are_by_certificate(&self) -> bool {
        self.settings.by_certificate
    }

    /// Whether `password`, sent from the address `of`, matches the `stored` hash of `user`. Runs bcrypt on another
    /// thread, unless the user's last successful login had the same password and hash.
    ///
    /// # Errors
    /// `too many requests` if too many checks are queued.
    pub async fn is_right(
        &self,
        user: &str,
        of: Option<IpAddr>,
        password: String,
        stored: Bytes,
    ) -> Result<bool, Error> {
        let mut digest = hmac::Context::with_key(&self.checks.key);
        for part in [&(stored.len() as u64).to_be_bytes(), &stored[..], password.as_bytes()] {
            digest.update(part);
        }
        let digest = digest.sign();
        if self.has_seen(user, &digest) {
            return Ok(true);
        }
        let _place = Place::take(&self.checks.waiting, (of, digest.as_ref().to_vec()))?;
        let turn = self.checks.turn.clone().acquire_owned().await.expect("it is never closed");
        // A concurrent login may have verified the same password during the wait.
        if self.has_seen(user, &digest) {
            return Ok(true);
        }
        let is_right = aside(turn, move || auth::is_right(password.as_bytes(), &stored)).await;
        if is_right {
            self.checks.right.lock().insert(user.to_owned(), digest);
        }
        Ok(is_right)
    }

    fn has_seen(&self, user: &str, digest: &hmac::Tag) -> bool {
        self.checks.right.lock().get(user).is_some_and(|right| right.as_ref() == digest.as_ref())
    }

    /// The bcrypt hash of a new password; `salt` must be random.
    ///
    /// # Errors
    /// `PASSWORD_TOO_LONG` above 72 bytes.
    pub async fn stored_form(&self, password: String, salt: [u8; 16]) -> Result<String, Error> {
        let cost = self.settings.cost;
        let turn = self.checks.turn_of_new.clone().acquire_owned().await.expect("it is never closed");
        let hashed = aside(turn, move || auth::hash(password.as_bytes(), cost, salt)).await;
        hashed.map_err(|auth::TooLong| error::PASSWORD_TOO_LONG.into())
    }
}

/// Runs bcrypt on a blocking thread. The work keeps its permit even if the RPC is cancelled: otherwise a client could
/// occupy every CPU by starting and cancelling logins.
async fn aside<T: Send + 'static>(
    turn: OwnedSemaphorePermit,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let work = move || {
        let _turn = turn;
        work()
    };
    unwind::spawn_blocking(work).await.expect("checking a password does not panic")
}

/// The number of waiting logins by address and digest. Identical logins count as one toward the limits.
type Waiting = Mutex<HashMap<(Option<IpAddr>, Vec<u8>), usize>>;

/// A login's entry in `Waiting`, released on drop.
struct Place<'a> {
    waiting: &'a Waiting,
    login: (Option<IpAddr>, Vec<u8>),
}

impl<'a> Place<'a> {
    fn take(waiting: &'a Waiting, login: (Option<IpAddr>, Vec<u8>)) -> Result<Self, Error> {
        let mut known = waiting.lock();
        let of_one = known.keys().filter(|(of, _)| *of == login.0).count();
        if !known.contains_key(&login) && (known.len() >= WAITING_MAX || of_one >= WAITING_OF_ONE_MAX) {
            return Err(error::TOO_MANY_REQUESTS.into());
        }
        *known.entry(login.clone()).or_default() += 1;
        drop(known);
        Ok(Self { waiting, login })
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut known = self.waiting.lock();
        if let Some(count) = known.get_mut(&self.login) {
            *count -= 1;
            if *count == 0 {
                known.remove(&self.login);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    fn logins() -> Logins {
        Logins::new(LoginSettings { cost: auth::COST_MIN, ..LoginSettings::default() }, [7; 32])
    }

    #[tokio::test]
    async fn a_password_that_was_right_counts_until_another_one_is_stored() {
        let logins = logins();
        let [old, new] = ["old", "new"].map(|password| logins.stored_form(password.to_owned(), [1; 16]));
        let [old, new] = [Bytes::from(old.await.unwrap()), Bytes::from(new.await.unwrap())];
        let is_right = async |password: &str, stored: &Bytes| {
            logins.is_right("alice", None, password.to_owned(), stored.clone()).await.unwrap()
        };
        assert!(is_right("old", &old).await && !is_right("new", &old).await);
        // No permit is free now: a repeated login needs none.
        let turn = logins.checks.turn.acquire().await.unwrap();
        assert!(is_right("old", &old).await);
        drop(turn);
        assert!(!is_right("old", &new).await && is_right("new", &new).await);
    }

    #[tokio::test]
    async fn a_check_keeps_its_turn_when_the_caller_leaves() {
        let logins = logins();
        let turn = async || logins.checks.turn.clone().acquire_owned().await.unwrap();
        let (go_on, waits) = std::sync::mpsc::channel::<()>();
        let (begins, begun) = tokio::sync::oneshot::channel();
        let work = move || {
            let _ = begins.send(());
            waits.recv().is_err()
        };
        tokio::select! {
            _ = async { aside(turn().await, work).await } => panic!("it waits"),
            started = begun => started.unwrap(),
        }
        let is_free = logins.checks.turn.try_acquire().is_ok();
        drop(go_on);
        assert!(!is_free);
        assert!(aside(turn().await, || true).await);
    }

    #[tokio::test]
    async fn wrong_passwords_wait_for_a_cpu() {
        let logins = logins();
        let stored = Bytes::from(logins.stored_form("right".to_owned(), [1; 16]).await.unwrap());
        let turn = logins.checks.turn.acquire().await.unwrap();
        let mut guess = Box::pin(logins.is_right("alice", None, "wrong".to_owned(), stored));
        assert!((&mut guess).now_or_never().is_none());
        drop(turn);
        assert!(logins.checks.turn.try_acquire().is_err(), "the guess has the permit");
        assert!(!guess.await.unwrap());
        assert!(logins.checks.waiting.lock().is_empty());
    }
}
