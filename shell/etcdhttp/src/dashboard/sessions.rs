//! The logins of the dashboard's page.
//!
//! A token of etcd works on every member and for every RPC, and nothing ends a single one. So the member keeps the token, and
//! gives the page a name for it that a logout ends.

use parking_lot::Mutex;
use std::collections::VecDeque;

/// Beyond so many, a login ends the session that was used longest ago.
const SESSIONS_MAX: usize = 1024;

/// Each session's name and token, the most recently used last.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<VecDeque<(String, String)>>);

impl Sessions {
    /// `name` must be random.
    pub fn begin(&self, name: String, token: String) {
        let mut sessions = self.0.lock();
        if sessions.len() >= SESSIONS_MAX {
            sessions.pop_front();
        }
        sessions.push_back((name, token));
    }

    pub fn token(&self, name: &str) -> Option<String> {
        let mut sessions = self.0.lock();
        let position = sessions.iter().position(|(it, _)| it == name)?;
        let (name, token) = sessions.remove(position)?;
        sessions.push_back((name, token.clone()));
        Some(token)
    }

    pub fn end(&self, name: &str) {
        self.0.lock().retain(|(it, _)| it != name);
    }
}

/// Without the tokens.
impl std::fmt::Debug for Sessions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sessions").finish_non_exhaustive()
    }
}
