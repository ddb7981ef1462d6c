//! etcdctl's `ETCDCTL_*` variables, for the commands that connect to a cluster as a client.

use cli::{Failure, Flags, Invocation};
use std::os::unix::ffi::OsStrExt as _;

/// The flags that default to a variable.
const SHARED_WITH_ETCDCTL: [&str; 11] = [
    "auth-jwt-token",
    "cacert",
    "cert",
    "command-timeout",
    "dial-timeout",
    "endpoints",
    "insecure-skip-tls-verify",
    "insecure-transport",
    "key",
    "password",
    "user",
];

/// The flags of `invocation`, with the variables for those that are not given.
pub(crate) fn apply(invocation: &Invocation) -> Result<Flags, Failure> {
    let mut flags = invocation.flags.clone();
    let names = invocation.command().flags.iter().map(|flag| flag.name);
    for name in names.filter(|name| SHARED_WITH_ETCDCTL.contains(name) && !invocation.flags.is_given(name)) {
        let variable = format!("ETCDCTL_{}", name.to_uppercase().replace('-', "_"));
        if let Some(value) = std::env::var_os(&variable).filter(|value| !value.is_empty()) {
            flags.set(name, &stdx::gostd::arg::escape(value.as_bytes())).map_err(|why| {
                Failure::arguments(format!("invalid {variable}: {why}; correct or unset it"))
            })?;
        }
    }
    Ok(flags)
}
