//! The simple tokens that clients show instead of a password, on the member that they were given to and on all others.

use crate::Auth;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// How often tokens are looked through for those that are over, in nanoseconds.
const LOOK_NS: u64 = 1_000_000_000;

/// Tokens, as the random letters that they begin with, and whom they stand for; each ends when nobody has shown it for a while.
/// Threads share it (contract C19).
///
/// Every member remembers them by the same entries, and lets them end by its own clock, whose nanoseconds come in.
#[derive(Debug)]
pub struct Tokens {
    life_ns: u64,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// With the time at which each one ends.
    tokens: BTreeMap<String, (String, u64)>,
    next_look: u64,
}

impl Tokens {
    /// None yet; each will end when it was not shown for `life_ns` nanoseconds.
    pub fn new(life_ns: u64) -> Self {
        Self { life_ns, known: Mutex::default() }
    }

    /// Remembers that `token` stands for `user`.
    pub fn add(&self, token: String, user: String, now: u64) {
        let mut known = self.known.lock();
        if now >= known.next_look {
            known.tokens.retain(|_, (_, end)| *end > now);
            known.next_look = now + LOOK_NS;
        }
        known.tokens.insert(token, (user, now.saturating_add(self.life_ns)));
    }

    /// Whom `token` stands for, if anybody; its time begins anew.
    pub fn user(&self, token: &str, now: u64) -> Option<String> {
        let mut known = self.known.lock();
        let (user, end) = known.tokens.get_mut(token).filter(|(_, end)| *end > now)?;
        *end = now.saturating_add(self.life_ns);
        Some(user.clone())
    }

    /// Forgets the tokens of a user, who is gone or has another password.
    pub fn forget(&self, user: &str) {
        self.known.lock().tokens.retain(|_, (of, _)| of != user);
    }

    /// Forgets the tokens that the changes from `before` to `after` have ended, for a member that has skipped those entries.
    ///
    /// Hashes are salted, so a user who was created again or given the same password again has another one.
    pub fn skip_changes(&self, before: &Auth, after: &Auth) {
        let is_unchanged = |user: &str| before.stored_password(user) == after.stored_password(user);
        self.known.lock().tokens.retain(|_, (user, _)| is_unchanged(user));
    }

    /// Forgets all of them.
    pub fn clear(&self) {
        self.known.lock().tokens.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use backend::Buffer;
    use proto::etcdserverpb::{AuthUserAddRequest, AuthUserChangePasswordRequest};

    #[test]
    fn a_token_lives_as_long_as_it_is_used() {
        let tokens = Tokens::new(100);
        tokens.add("a1".to_owned(), "alice".to_owned(), 0);
        tokens.add("b2".to_owned(), "bob".to_owned(), 0);
        assert_eq!(tokens.user("a1", 99).as_deref(), Some("alice"));
        assert_eq!((tokens.user("b2", 100), tokens.user("a", 0)), (None, None));
        assert_eq!(tokens.user("a1", 198).as_deref(), Some("alice"));
        tokens.add("c3".to_owned(), "carol".to_owned(), LOOK_NS);
        assert_eq!(tokens.known.lock().tokens.len(), 1, "those that are over take no memory");
    }

    #[test]
    fn tokens_end_with_their_user() {
        let tokens = Tokens::new(100);
        for (token, user) in [("a1", "alice"), ("a2", "alice"), ("b3", "bob")] {
            tokens.add(token.to_owned(), user.to_owned(), 0);
        }
        tokens.forget("alice");
        assert_eq!((tokens.user("a2", 0), tokens.user("b3", 0).as_deref()), (None, Some("bob")));
        tokens.clear();
        assert_eq!(tokens.user("b3", 0), None);
    }

    #[test]
    fn skipped_changes_end_only_the_tokens_that_they_would_have_ended() {
        let add = |auth: &mut Auth, name: &str, hash: &str| {
            let request =
                AuthUserAddRequest { name: name.into(), hashed_password: hash.into(), ..Default::default() };
            auth.add_user(&request, [0; 16], &mut Buffer::default()).unwrap();
        };
        let users = ["root", "promoted", "changed", "deleted", "recreated"];
        let (mut before, buffer, tokens) = (Auth::default(), &mut Buffer::default(), Tokens::new(100));
        for user in users {
            add(&mut before, user, "b2xk");
            tokens.add(user.to_owned(), user.to_owned(), 0);
        }
        before.grant_role("root", "root", buffer).unwrap();
        before.enable(buffer).unwrap();

        let mut after = before.clone();
        after.grant_role("promoted", "root", buffer).unwrap();
        let (name, hashed_password) = ("changed".into(), "bmV3".into());
        let change = AuthUserChangePasswordRequest { name, hashed_password, ..Default::default() };
        after.change_password(&change, [0; 16], buffer).unwrap();
        after.delete_user("deleted", buffer).unwrap();
        after.delete_user("recreated", buffer).unwrap();
        add(&mut after, "recreated", "bmV3");
        tokens.skip_changes(&before, &after);
        assert_eq!(Vec::from_iter(users.iter().filter_map(|it| tokens.user(it, 0))), ["root", "promoted"]);

        let mut disabled = after.clone();
        disabled.disable(buffer);
        tokens.skip_changes(&after, &disabled);
        assert_eq!(tokens.user("root", 0), None);
    }
}
