//! The simple tokens that clients show instead of a password, on the member that they were given to and on all others.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use stdx::Instant;

/// How often tokens are looked through for those that are over.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Tokens, as the random letters that they begin with, and whom they stand for; each ends when nobody has shown it for a while.
/// Threads share it (contract C19).
///
/// Every member remembers them by the same entries, and lets them end by its own clock.
#[derive(Debug)]
pub struct Tokens {
    ttl: Duration,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// With the time at which each one ends.
    tokens: BTreeMap<String, (String, Instant)>,
    next_look: Instant,
}

impl Tokens {
    /// None yet; each will end when it was not shown for `ttl`.
    pub fn new(ttl: Duration) -> Self {
        Self { ttl, known: Mutex::default() }
    }

    /// Remembers that `token` stands for `user`.
    pub fn add(&self, token: String, user: String, now: Instant) {
        let mut known = self.known.lock();
        if now >= known.next_look {
            known.tokens.retain(|_, (_, end)| *end > now);
            known.next_look = now + SWEEP_INTERVAL;
        }
        known.tokens.insert(token, (user, now + self.ttl));
    }

    /// Whom `token` stands for, if anybody; its time begins anew.
    pub fn user(&self, token: &str, now: Instant) -> Option<String> {
        let mut known = self.known.lock();
        let (user, end) = known.tokens.get_mut(token).filter(|(_, end)| *end > now)?;
        *end = now + self.ttl;
        Some(user.clone())
    }

    /// Forgets the tokens of a user, who is gone or has another password.
    pub fn forget(&self, user: &str) {
        self.known.lock().tokens.retain(|_, (of, _)| of != user);
    }

    /// Forgets all of them.
    pub fn clear(&self) {
        self.known.lock().tokens.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_lives_as_long_as_it_is_used() {
        let tokens = Tokens::new(Duration::from_nanos(100));
        tokens.add("a1".to_owned(), "alice".to_owned(), Instant::ZERO);
        tokens.add("b2".to_owned(), "bob".to_owned(), Instant::ZERO);
        assert_eq!(tokens.user("a1", Instant::from_nanos(99)).as_deref(), Some("alice"));
        assert_eq!(
            (tokens.user("b2", Instant::from_nanos(100)), tokens.user("a", Instant::ZERO)),
            (None, None)
        );
        assert_eq!(tokens.user("a1", Instant::from_nanos(198)).as_deref(), Some("alice"));
        tokens.add("c3".to_owned(), "carol".to_owned(), Instant::ZERO + SWEEP_INTERVAL);
        assert_eq!(tokens.known.lock().tokens.len(), 1, "those that are over take no memory");
    }

    #[test]
    fn tokens_end_with_their_user() {
        let tokens = Tokens::new(Duration::from_nanos(100));
        for (token, user) in [("a1", "alice"), ("a2", "alice"), ("b3", "bob")] {
            tokens.add(token.to_owned(), user.to_owned(), Instant::ZERO);
        }
        tokens.forget("alice");
        assert_eq!(
            (tokens.user("a2", Instant::ZERO), tokens.user("b3", Instant::ZERO).as_deref()),
            (None, Some("bob"))
        );
        tokens.clear();
        assert_eq!(tokens.user("b3", Instant::ZERO), None);
    }
}
