//! What older releases took and this one still answers for.

use cli::{Rejection, Resolved};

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
