//! `--root-password-file`: a member turns auth on before it serves its first client.

use crate::{Caller, Credentials, Host, Result, auth, read};
use proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserChangePasswordRequest,
    AuthUserGrantRoleRequest,
};
use std::rc::Rc;
use std::time::Duration;

const ROOT: &str = "root";
const ATTEMPTS_MAX: u32 = 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// What the member has found or done. Auth is enabled in each case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It has enabled auth.
    Enabled,
    /// Auth was enabled, and root has this password.
    Confirmed,
    /// Auth was enabled, and root has another password, which stays.
    OtherPassword,
}

/// Enables auth with `password` for root, unless it is enabled. Several members may do so at once, and crash at any step.
///
/// # Errors
/// That of the last attempt.
pub async fn ensure(host: &Rc<impl Host>, password: &str) -> Result<Outcome> {
    let caller = Caller::new(host, Credentials::None);
    for _ in 1..ATTEMPTS_MAX {
        // A request fails when another member has enabled auth meanwhile, and during an election.
        if let Ok(outcome) = attempt(&caller, password).await {
            return Ok(outcome);
        }
        host.sleep(RETRY_INTERVAL).await;
    }
    attempt(&caller, password).await
}

async fn attempt(caller: &Caller<impl Host>, password: &str) -> Result<Outcome> {
    let store = read::linearizable_view(caller.host()).await?.state.auth.clone();
    let (name, password) = (ROOT.to_owned(), password.to_owned());
    if store.is_enabled() {
        let is_equal = match store.stored_password(ROOT).cloned() {
            Ok(stored) => caller.verify_password(ROOT, None, password, stored).await?,
            Err(_) => false,
        };
        return Ok(if is_equal { Outcome::Confirmed } else { Outcome::OtherPassword });
    }
    let user = AuthUserAddRequest { name: name.clone(), password: password.clone(), ..Default::default() };
    if auth::user_add(caller, user).await.is_err() {
        let request = AuthUserChangePasswordRequest { name: name.clone(), password, ..Default::default() };
        auth::user_change_password(caller, request).await?;
    }
    // As `etcdctl auth enable` does. The grant works without the role.
    let _may_exist = auth::role_add(caller, AuthRoleAddRequest { name: name.clone() }).await;
    auth::user_grant_role(caller, AuthUserGrantRoleRequest { user: name.clone(), role: name }).await?;
    auth::enable(caller, AuthEnableRequest {}).await.map(|_| Outcome::Enabled)
}
