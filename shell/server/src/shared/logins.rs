//! Login settings, and bcrypt hashing and verification of passwords with bounded CPU use.

use apply::auth;
use aws_lc_rs::hmac;
use bytes::Bytes;
use parking_lot::Mutex;
use service::Error;
use service::api::error;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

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
    checks: Arc<Checks>,
}

/// The kinds of `--auth-token`.
#[derive(Clone, Debug)]
pub enum TokenKind {
    /// Random tokens, which every member keeps in memory.
    Simple,
    /// JWTs, which every member can verify by itself.
    Jwt(Arc<crate::jwt::Tokens>),
    /// Logins fail; client certificates work.
    None,
}

#[derive(Debug)]
struct Checks {
    /// The number of CPUs, and of permits in each semaphore.
    cpus: usize,
    /// Allows one bcrypt computation per CPU. More would finish no sooner, and would delay other requests.
    turn: Arc<Semaphore>,
    /// Logins queue by address before they queue for `turn`, so that a client that guesses passwords cannot lock others
    /// out. The queues need no limit: a waiting RPC is charged to its client's memory.
    waiting: Waiting,
    /// The queue of new passwords.
    turn_of_new: Semaphore,
    /// The last successful login of each user. A repeated one skips bcrypt.
    right: Mutex<HashMap<String, Verified>>,
    /// The random HMAC key, which makes the cached digests useless outside this process.
    key: hmac::Key,
}

#[derive(Debug)]
struct Verified {
    /// The HMAC of the stored hash and the password, so a password change invalidates it.
    digest: hmac::Tag,
    stored: Bytes,
    /// Another password was tried, and no bcrypt run has paid for that yet. A client learns from the speed of the response
    /// whether its password is the cached one, so it could otherwise guess as fast as it can send.
    is_contested: bool,
}

impl Checks {
    /// Compares with the cache without a turn, which is allowed for one wrong password per bcrypt run.
    fn is_known_at_once(&self, user: &str, digest: &hmac::Tag) -> bool {
        let mut right = self.right.lock();
        let Some(verified) = right.get_mut(user) else { return false };
        verified.is_contested |= verified.digest.as_ref() != digest.as_ref();
        !verified.is_contested
    }

    /// What the cache tells of a login that is abandoned before its turn. Only the server log learns this, not the client.
    fn without_bcrypt(
        &self,
        user: &str,
        digest: &hmac::Tag,
        password: &[u8],
        stored: &[u8],
    ) -> Option<Abandoned> {
        match self.right.lock().get(user).filter(|verified| verified.stored == stored) {
            Some(verified) if verified.digest.as_ref() == digest.as_ref() => None,
            // bcrypt ignores the end of a longer one.
            Some(_) if password.len() < auth::LENGTH_MAX => Some(Abandoned::WrongPassword),
            _ => Some(Abandoned::Unchecked),
        }
    }

    /// Checks a password, and runs bcrypt unless it is cached. The caller has a turn.
    fn verify(&self, user: &str, digest: hmac::Tag, password: &[u8], stored: &[u8]) -> bool {
        if self.right.lock().get(user).is_some_and(|verified| verified.digest.as_ref() == digest.as_ref()) {
            return true;
        }
        let is_right = auth::is_right(password, stored);
        let mut right = self.right.lock();
        if is_right {
            if right.len() >= VERIFIED_MAX {
                right.clear();
            }
            right.insert(
                user.to_owned(),
                Verified { digest, stored: Bytes::copy_from_slice(stored), is_contested: false },
            );
        } else if let Some(verified) = right.get_mut(user) {
            verified.is_contested = false;
        }
        is_right
    }
}

/// Bounds the entries of deleted users.
const VERIFIED_MAX: usize = 100_000;

/// What is known of a login whose client has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Abandoned {
    /// It was still waiting for a CPU.
    Unchecked,
    /// Its password is wrong.
    WrongPassword,
}

/// Reports a login that is dropped before its caller has the result.
struct Attempt<F: Fn(&str, Abandoned)> {
    user: String,
    unreported: Option<Abandoned>,
    report: F,
}

impl<F: Fn(&str, Abandoned)> Attempt<F> {
    fn finish(&mut self) {
        self.unreported = None;
    }
}

impl<F: Fn(&str, Abandoned)> Drop for Attempt<F> {
    fn drop(&mut self) {
        if let Some(outcome) = self.unreported {
            (self.report)(&self.user, outcome);
        }
    }
}

impl Logins {
    /// Without any login yet; `key` must be drawn at random for each process.
    pub fn new(settings: LoginSettings, key: [u8; 32]) -> Self {
        Self::with_cpus(settings, key, os::cpu_count())
    }

    fn with_cpus(settings: LoginSettings, key: [u8; 32], cpus: usize) -> Self {
        let checks = Checks {
            cpus,
            turn: Arc::new(Semaphore::new(cpus)),
            waiting: Mutex::default(),
            turn_of_new: Semaphore::new(cpus),
            right: Mutex::default(),
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
        };
        Self { settings, checks: Arc::new(checks) }
    }

    /// Whether a verified certificate names a user.
    pub fn are_by_certificate(&self) -> bool {
        self.settings.by_certificate
    }

    /// Whether `password`, sent from the address `of`, matches the `stored` hash of `user`. Runs bcrypt on another
    /// thread, unless the user's last successful login had the same password and hash. If the future is dropped, `report`
    /// gets the user, unless the password turns out to be right.
    pub async fn verify(
        &self,
        user: &str,
        of: Option<IpAddr>,
        password: Vec<u8>,
        stored: Bytes,
        report: impl Fn(&str, Abandoned) + Send + 'static,
    ) -> bool {
        let mut digest = hmac::Context::with_key(&self.checks.key);
        for part in [&(stored.len() as u64).to_be_bytes(), &stored[..], &password[..]] {
            digest.update(part);
        }
        let digest = digest.sign();
        if self.checks.is_known_at_once(user, &digest) {
            return true;
        }
        let unreported = self.checks.without_bcrypt(user, &digest, &password, &stored);
        let mut attempt = Attempt { user: user.to_owned(), unreported, report };
        let place = QueueSlot::take(&self.checks, of);
        let _turn_of_address = place.turn.acquire().await.expect("it is never closed");
        // Identical logins that queued behind a successful one do not wait for other addresses again.
        if self.checks.is_known_at_once(user, &digest) {
            attempt.finish();
            return true;
        }
        let turn = self.checks.turn.clone().acquire_owned().await.expect("it is never closed");
        let checks = self.checks.clone();
        let check = move || {
            let is_right = checks.verify(&attempt.user, digest, &password, &stored);
            attempt.unreported = (!is_right).then_some(Abandoned::WrongPassword);
            (is_right, attempt)
        };
        let (is_right, mut attempt) = aside(turn, check).await;
        attempt.finish();
        is_right
    }

    /// The bcrypt hash of a new password; `salt` must be random.
    ///
    /// # Errors
    /// `PASSWORD_TOO_LONG` above 72 bytes.
    pub async fn stored_form(&self, password: String, salt: [u8; 16]) -> Result<String, Error> {
        let cost = self.settings.cost;
        // New passwords queue like one more address, so that a bulk import does not hold up logins.
        let _turn_of_new = self.checks.turn_of_new.acquire().await.expect("it is never closed");
        let turn = self.checks.turn.clone().acquire_owned().await.expect("it is never closed");
        let hashed = aside(turn, move || auth::hash(password.as_bytes(), cost, salt)).await;
        hashed.map_err(|auth::TooLong| error::PASSWORD_TOO_LONG.into())
    }
}

/// Runs bcrypt on a blocking thread. The work keeps its permit even if the RPC is cancelled: otherwise a client could
/// start any number of threads by cancelling its logins.
async fn aside<T: Send + 'static>(
    turn: OwnedSemaphorePermit,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let work = move || {
        let _turn = turn;
        work()
    };
    os::unwind::spawn_blocking(work).await.expect("checking a password does not panic")
}

/// The queue of each address that has a login in progress.
type Waiting = Mutex<HashMap<Option<IpAddr>, Queue>>;

#[derive(Debug)]
struct Queue {
    turn: Arc<Semaphore>,
    logins: usize,
}

/// A login's entry in `Waiting`, released on drop.
struct QueueSlot<'a> {
    waiting: &'a Waiting,
    address: Option<IpAddr>,
    turn: Arc<Semaphore>,
}

impl<'a> QueueSlot<'a> {
    fn take(checks: &'a Checks, address: Option<IpAddr>) -> Self {
        let empty = || Queue { turn: Arc::new(Semaphore::new(checks.cpus)), logins: 0 };
        let mut queues = checks.waiting.lock();
        let queue = queues.entry(address).or_insert_with(empty);
        queue.logins += 1;
        let turn = queue.turn.clone();
        drop(queues);
        Self { waiting: &checks.waiting, address, turn }
    }
}

impl Drop for QueueSlot<'_> {
    fn drop(&mut self) {
        let mut queues = self.waiting.lock();
        let queue = queues.get_mut(&self.address).expect("a queue lasts as long as its logins");
        queue.logins -= 1;
        if queue.logins == 0 {
            queues.remove(&self.address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use futures_util::future::join_all;

    fn logins() -> Logins {
        Logins::with_cpus(LoginSettings { cost: auth::COST_MIN, ..LoginSettings::default() }, [7; 32], 1)
    }

    #[tokio::test]
    async fn a_password_that_was_right_counts_until_another_one_is_stored() {
        let logins = logins();
        let [old, new] = ["old", "new"].map(|password| logins.stored_form(password.to_owned(), [1; 16]));
        let [old, new] = [Bytes::from(old.await.unwrap()), Bytes::from(new.await.unwrap())];
        let is_right = async |password: &str, stored: &Bytes| {
            logins.verify("alice", None, password.into(), stored.clone(), |_, _| {}).await
        };
        assert!(is_right("old", &old).await && !is_right("new", &old).await);
        // No permit is free now: a repeated login needs none.
        let turn = logins.checks.turn.acquire().await.unwrap();
        assert!(is_right("old", &old).await);
        drop(turn);
        assert!(!is_right("old", &new).await && is_right("new", &new).await);
    }

    #[tokio::test]
    async fn the_cache_tells_a_guesser_nothing_without_a_turn() {
        let logins = logins();
        let stored = Bytes::from(logins.stored_form("right".to_owned(), [1; 16]).await.unwrap());
        let log_in =
            |user, password: &str| logins.verify(user, None, password.into(), stored.clone(), |_, _| {});
        assert!(log_in("alice", "right").await && log_in("bob", "right").await);
        let turn = logins.checks.turn.acquire().await.unwrap();
        assert!(log_in("alice", "wrong").now_or_never().is_none());
        assert!(log_in("alice", "right").now_or_never().is_none(), "the second guess waits like a wrong one");
        assert!(log_in("bob", "right").now_or_never().is_some());
        drop(turn);
        assert!(log_in("alice", "right").await);
    }

    #[tokio::test]
    async fn logins_whose_clients_leave_are_reported_unless_they_are_right() {
        let logins = Logins::with_cpus(LoginSettings::default(), [7; 32], 1);
        let stored = Bytes::from(logins.stored_form("right".to_owned(), [1; 16]).await.unwrap());
        // The result if it is there at once, and the reports.
        let abandon = |password: &str| {
            let (sender, reports) = std::sync::mpsc::channel();
            let report = move |_: &str, outcome| sender.send(outcome).unwrap();
            let result = logins.verify("alice", None, password.into(), stored.clone(), report).now_or_never();
            (result, Vec::from_iter(reports))
        };
        let turn = logins.checks.turn.acquire().await.unwrap();
        assert_eq!(abandon("wrong"), (None, vec![Abandoned::Unchecked]));
        drop(turn);
        let (result, reports) = abandon("wrong");
        assert_eq!(reports, Vec::from_iter(result.is_none().then_some(Abandoned::WrongPassword)));
        assert_eq!(abandon("right").1, []);
        assert_eq!(abandon("right"), (Some(true), Vec::new()), "the abandoned check has filled the cache");
        let _turn = logins.checks.turn.acquire().await.unwrap();
        assert_eq!(abandon("wrong"), (None, vec![Abandoned::WrongPassword]));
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
    async fn many_users_behind_one_address_all_log_in() {
        let logins = logins();
        let mut users = Vec::new();
        for name in (0..150).map(|number| format!("user{number}")) {
            users.push((Bytes::from(logins.stored_form(name.clone(), [1; 16]).await.unwrap()), name));
        }
        let all = users.iter().map(|(stored, name)| {
            logins.verify(name, None, name.clone().into_bytes(), stored.clone(), |_, _| {})
        });
        assert!(join_all(all).await.into_iter().all(|is_right| is_right));
    }

    #[tokio::test]
    async fn a_login_overtakes_the_guesses_of_another_address() {
        let logins = logins();
        let stored = Bytes::from(logins.stored_form("right".to_owned(), [1; 16]).await.unwrap());
        let enqueue = |host: u8, password: &str| {
            let address = Some(IpAddr::from([10, 0, 0, host]));
            let mut login =
                Box::pin(logins.verify("alice", address, password.into(), stored.clone(), |_, _| {}));
            assert!((&mut login).now_or_never().is_none());
            login
        };
        let turn = logins.checks.turn.acquire().await.unwrap();
        let mut guesses: Vec<_> = (0..20).map(|_| enqueue(1, "wrong")).collect();
        let login = enqueue(2, "right");
        drop(turn);
        assert!(!guesses.remove(0).await);
        // The other guesses are never polled again, so one that is ahead of the login blocks it forever.
        let login = tokio::time::timeout(std::time::Duration::from_secs(60), login);
        assert!(login.await.expect("only one guess is ahead of the login"));
    }

    #[tokio::test]
    async fn one_address_gets_every_cpu_and_cancelled_logins_leave_the_queue() {
        let logins = Logins::with_cpus(LoginSettings::default(), [7; 32], 4);
        let turns = logins.checks.turn.acquire_many(4).await.unwrap();
        let mut all =
            join_all((0..9).map(|_| logins.verify("alice", None, Vec::new(), Bytes::new(), |_, _| {})));
        assert!((&mut all).now_or_never().is_none());
        drop(turns);
        assert_eq!(logins.checks.turn.available_permits(), 0);
        drop(all);
        assert_eq!(logins.checks.turn.available_permits(), 4);
        assert!(logins.checks.waiting.lock().is_empty());
    }

    #[tokio::test]
    async fn wrong_passwords_wait_for_a_cpu() {
        let logins = logins();
        let stored = Bytes::from(logins.stored_form("right".to_owned(), [1; 16]).await.unwrap());
        let turn = logins.checks.turn.acquire().await.unwrap();
        let mut guess = Box::pin(logins.verify("alice", None, "wrong".into(), stored, |_, _| {}));
        assert!((&mut guess).now_or_never().is_none());
        drop(turn);
        assert!(logins.checks.turn.try_acquire().is_err(), "the guess has the permit");
        assert!(!guess.await);
        assert!(logins.checks.waiting.lock().is_empty());
    }
}
