//! Runs bcrypt off the network threads, one password per CPU at a time.
//!
//! v2 clients send their password with every request, so a verified one is remembered as a keyed digest.

use aws_lc_rs::{hmac, rand::SystemRandom};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use v2api::{Passwords, Pending};

/// etcd's cost for v2 users; `--bcrypt-cost` does not apply.
const COST: u32 = 10;
/// The most requests that wait for bcrypt.
const QUEUE_MAX: usize = 1024;
/// The most remembered passwords.
const CACHE_MAX: usize = 10_000;

pub(crate) struct Bcrypt {
    queue: Semaphore,
    turn: Arc<Semaphore>,
    /// `None` if the system has no entropy; nothing is remembered then.
    key: Option<hmac::Key>,
    /// The digest of the right password, by bcrypt hash.
    verified: Mutex<HashMap<String, hmac::Tag>>,
}

impl std::fmt::Debug for Bcrypt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Bcrypt").finish_non_exhaustive()
    }
}

impl Bcrypt {
    pub fn new() -> Self {
        let key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new()).ok();
        Self {
            queue: Semaphore::new(QUEUE_MAX),
            turn: Arc::new(Semaphore::new(os::cpu_count())),
            key,
            verified: Mutex::default(),
        }
    }

    async fn turn(&self) -> Result<OwnedSemaphorePermit, String> {
        let _place =
            self.queue.try_acquire().map_err(|_| "too many password checks are pending; retry later")?;
        self.turn.clone().acquire_owned().await.map_err(|error| error.to_string())
    }
}

/// The turn lasts as long as the work, even if the client leaves, and is then returned.
async fn run<T: Send + 'static>(
    turn: OwnedSemaphorePermit,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<(T, OwnedSemaphorePermit), String> {
    unwind::spawn_blocking(move || (work(), turn)).await.map_err(|error| error.to_string())
}

impl Passwords for Bcrypt {
    fn hash(&self, password: String) -> Pending<'_, Result<String, String>> {
        Box::pin(async move {
            let mut salt = [0; 16];
            os::entropy::fill(&mut salt).map_err(|error| format!("cannot generate a salt: {error}"))?;
            let (hash, _turn) =
                run(self.turn().await?, move || auth::hash(password.as_bytes(), COST, salt)).await?;
            hash.map_err(|auth::TooLong| "bcrypt: password length exceeds 72 bytes".to_owned())
        })
    }

    fn verify(&self, password: Vec<u8>, hash: String) -> Pending<'_, Result<bool, String>> {
        Box::pin(async move {
            let digest = self.key.as_ref().map(|key| hmac::sign(key, &password));
            let is_known = || {
                self.verified
                    .lock()
                    .get(&hash)
                    .zip(digest)
                    .is_some_and(|(known, given)| known.as_ref() == given.as_ref())
            };
            if is_known() {
                return Ok(true);
            }
            let turn = self.turn().await?;
            // Another request may have verified it meanwhile.
            if is_known() {
                return Ok(true);
            }
            let stored = hash.clone();
            let (is_right, _turn) = run(turn, move || auth::is_right(&password, stored.as_bytes())).await?;
            if is_right {
                let mut verified = self.verified.lock();
                if verified.len() == CACHE_MAX {
                    verified.clear();
                }
                verified.extend(digest.map(|digest| (hash, digest)));
            }
            Ok(is_right)
        })
    }
}
