//! The password checks of a v2 request, which queue and are cached like v3 logins.

use net::HttpConnection;
use server::shared::{Abandoned, LoginSettings, Logins};
use std::pin::pin;
use std::time::Duration;
use v2api::{Passwords, Pending};

/// etcd's cost for v2 users; `--bcrypt-cost` does not apply.
const COST: u32 = 10;
/// How long a check may wait before a client that has closed its side counts as gone.
const HALF_CLOSE_GRACE: Duration = Duration::from_secs(2);

/// The queues and the cache of one member, or why there are none.
pub(crate) type SharedLogins = Result<Logins, String>;

pub(crate) fn new_logins() -> SharedLogins {
    Ok(Logins::new(LoginSettings { cost: COST, ..LoginSettings::default() }, random_bytes()?))
}

fn random_bytes<const N: usize>() -> Result<[u8; N], String> {
    let mut bytes = [0; N];
    os::entropy::fill(&mut bytes).map_err(|error| format!("cannot read random bytes: {error}"))?;
    Ok(bytes)
}

pub(crate) struct Bcrypt<'a> {
    pub logins: &'a SharedLogins,
    pub connection: &'a HttpConnection,
}

impl Passwords for Bcrypt<'_> {
    fn hash(&self, password: String) -> Pending<'_, Result<String, String>> {
        Box::pin(async move {
            let hash = self.logins.as_ref()?.stored_form(password, random_bytes()?).await;
            hash.map_err(|_too_long| "bcrypt: password length exceeds 72 bytes".to_owned())
        })
    }

    fn verify(&self, password: Vec<u8>, hash: String) -> Pending<'_, Result<bool, String>> {
        self.verify_user(String::new(), password, hash)
    }

    fn verify_user(
        &self,
        user: String,
        password: Vec<u8>,
        hash: String,
    ) -> Pending<'_, Result<bool, String>> {
        Box::pin(async move {
            let address = self.connection.peer.address.map(|address| address.ip());
            let mut check =
                pin!(self.logins.as_ref()?.verify(&user, address, password, hash.into(), log_failure));
            let is_right = match tokio::time::timeout(HALF_CLOSE_GRACE, &mut check).await {
                Ok(is_right) => is_right,
                Err(_) => {
                    self.connection.end_with_client();
                    check.await
                }
            };
            if !is_right {
                log_failure(&user, Abandoned::WrongPassword);
            }
            Ok(is_right)
        })
    }
}

fn log_failure(user: &str, outcome: Abandoned) {
    if outcome == Abandoned::WrongPassword {
        tracing::warn!("user-name" = user, "incorrect password");
    } else {
        tracing::warn!("user-name" = user, "client left before its password was checked");
    }
}
