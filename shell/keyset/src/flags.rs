//! The flags that the commands on a prefix share.

use crate::Leases;
use cli::{Failure, Flag, Flags};

/// For [`crate::Report`].
pub const DRY_RUN: Flag = Flag::switch("dry-run", "report what would be done, and write nothing");
/// For [`crate::Report`].
pub const LIST_ALL: Flag = Flag::switch("list-all", "list every key, not only the first 20 of each outcome");
/// For [`crate::Connection`].
pub const RETRY_TIMEOUT: Flag =
    Flag::duration("retry-timeout", "1m", "how long to retry while the cluster is unavailable");
/// The values of `--leases`.
pub const LEASES: &[&str] = &["drop", "keep", "skip"];

/// The value of `--prefix`, the empty prefix for `--all-keys`, or `None` if neither is given.
///
/// # Errors
/// Both are given.
pub fn prefix(flags: &Flags) -> Result<Option<Vec<u8>>, Failure> {
    if flags.is_given("prefix") || flags.bool("all-keys") {
        required_prefix(flags).map(Some)
    } else {
        Ok(None)
    }
}

/// The value of `--prefix`, or the empty prefix for `--all-keys`.
///
/// # Errors
/// Both or neither are given.
pub fn required_prefix(flags: &Flags) -> Result<Vec<u8>, Failure> {
    if flags.is_given("prefix") == flags.bool("all-keys") {
        return Err(Failure::arguments("give either --prefix or --all-keys"));
    }
    Ok(flags.bytes("prefix"))
}

/// The value of `--dest-prefix`, which replaces `prefix`; without the flag, `prefix`.
///
/// # Errors
/// It lacks the final slash of `prefix`, so that it would also select its neighbours: `/team` selects `/team-b/`.
pub fn dest_prefix(flags: &Flags, prefix: &[u8]) -> Result<Vec<u8>, Failure> {
    if !flags.is_given("dest-prefix") {
        return Ok(prefix.to_vec());
    }
    let destination = flags.bytes("dest-prefix");
    if prefix.ends_with(b"/") && destination.last().is_some_and(u8::is_ascii_alphanumeric) {
        return Err(Failure::arguments(
            "the prefix ends with a slash, and --dest-prefix does not; add the slash",
        ));
    }
    Ok(destination)
}

/// The value of `--leases`, if it is given.
///
/// # Errors
/// It is not one of [`LEASES`].
pub fn leases(flags: &Flags) -> Result<Option<Leases>, Failure> {
    match flags.text("leases").as_str() {
        _ if !flags.is_given("leases") => Ok(None),
        "drop" => Ok(Some(Leases::Drop)),
        "keep" => Ok(Some(Leases::Keep)),
        "skip" => Ok(Some(Leases::Skip)),
        _ => Err(Failure::arguments("--leases must be keep, drop or skip")),
    }
}
