//! What older releases took and this one still answers for.

use cli::{Failure, Invocation, Rejection, Resolved};

/// The variable that once chose between the second and the third API.
pub(crate) const API_VARIABLE: &str = "ETCDCTL_API";

/// Commands of the second API, and what to use for them.
const V2_COMMANDS: [(&str, &str); 11] = [
    ("backup", "etcdutl backup"),
    ("cluster-health", "etcdctl endpoint health --cluster"),
    ("exec-watch", "etcdctl watch KEY -- COMMAND"),
    ("mk", "etcdctl txn"),
    ("mkdir", "etcdctl put (there are no directories)"),
    ("rm", "etcdctl del"),
    ("rmdir", "etcdctl del --prefix"),
    ("set", "etcdctl put"),
    ("setdir", "etcdctl put (there are no directories)"),
    ("update", "etcdctl put"),
    ("updatedir", "etcdctl put (there are no directories)"),
];

/// Adds to the rejection of a command of the v2 API what to use instead.
pub(crate) fn with_hint(mut rejection: Rejection) -> Resolved {
    let unknown = rejection.unknown_command.as_deref();
    if let Some((command, instead)) = V2_COMMANDS.iter().find(|(command, _)| unknown == Some(command)) {
        rejection.text += &format!(
            "\"{command}\" is a command of the v2 API, which this etcdctl does not speak; see `{instead}`.\n"
        );
    }
    rejection.into()
}

/// Rejects a command that a script for the v2 API may mean: it would take v3 keys, users and roles for its own.
pub(crate) fn check_api(value: &str, invocation: &Invocation) -> Result<(), Failure> {
    let is_shared = |name: &str| ["auth", "get", "ls", "role", "user", "watch"].contains(&name);
    if value == "2" && invocation.path.get(1).is_some_and(|command| is_shared(command.name)) {
        return Err(Failure::error(format!(
            "this etcdctl does not speak the v2 API; to use the v3 API, unset {API_VARIABLE}"
        )));
    }
    Ok(())
}

/// A remark about the value of [`API_VARIABLE`], if it deserves one: 3 is what old scripts set, and true.
pub(crate) fn api_note(value: &str) -> Option<String> {
    match value {
        "" | "3" => None,
        "2" => Some(format!(
            "Note: {API_VARIABLE}=2 has no effect: the v2 API is not supported by this etcdctl; using the v3 API"
        )),
        other => Some(format!("Note: {API_VARIABLE}={other} has no effect: using the v3 API")),
    }
}
