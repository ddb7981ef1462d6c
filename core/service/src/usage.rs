//! Who may see a member's load: the report names keys and clients.

use crate::{Caller, Host, Result};

/// Requires the root role, if auth is enabled. Needs no leader, and learners serve it too.
///
/// # Errors
/// The caller's token is invalid, it lacks the role, or the member has no view.
pub async fn permit_report(caller: &Caller<impl Host>) -> Result<()> {
    caller.permit_administration().await
}
