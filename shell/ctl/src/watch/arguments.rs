//! What to watch, and which command to run: from arguments, flags and environment.

use crate::get::prefix_range;
use bytes::Bytes;
use cli::format::quote;
use cli::{Failure, Flags, Invocation};
use proto::etcdserverpb as pb;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

/// The key to watch when no argument names one.
pub(crate) const KEY_VARIABLE: &str = "ETCDCTL_WATCH_KEY";
/// The end of the range that begins with that key.
pub(crate) const RANGE_END_VARIABLE: &str = "ETCDCTL_WATCH_RANGE_END";

const BAD_NUMBER: &str = "bad number of arguments";

/// The arguments of a `watch`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Arguments {
    /// The key, and the end of the range if there is one.
    pub keys: Vec<Vec<u8>>,
    /// What to run after each event; empty for nothing.
    pub command: Vec<Vec<u8>>,
}

/// What the variables say to watch; empty if they say nothing.
pub(super) fn from_environment() -> Result<Vec<Vec<u8>>, Failure> {
    let read = |name| std::env::var_os(name).unwrap_or_default();
    keys_of_variables(read(KEY_VARIABLE), read(RANGE_END_VARIABLE))
}

fn keys_of_variables(key: OsString, range_end: OsString) -> Result<Vec<Vec<u8>>, Failure> {
    let keys = [key, range_end].map(OsString::into_vec);
    if let [key, range_end] = &keys
        && key.is_empty()
        && !range_end.is_empty()
    {
        let message = format!("{KEY_VARIABLE} is empty but got {RANGE_END_VARIABLE}={}", quote(range_end));
        return Err(Failure::arguments(message));
    }
    Ok(keys.into_iter().filter(|key| !key.is_empty()).collect())
}

/// Parts the arguments; `variables` are what the environment says to watch.
pub(super) fn split(invocation: &Invocation, variables: &[Vec<u8>]) -> Result<Arguments, Failure> {
    let (keys, command) = match invocation.dashes_at {
        Some(position) => invocation.args.split_at(position),
        None => (invocation.args.as_slice(), &[][..]),
    };
    let has_dashes = invocation.dashes_at.is_some();
    if has_dashes && command.is_empty() {
        return Err(Failure::arguments(format!("{BAD_NUMBER} (found separator --, but no commands)")));
    }
    if !keys.is_empty() && !variables.is_empty() {
        return Err(Failure::arguments(format!("{BAD_NUMBER} (found conflicting environment key)")));
    }
    let keys = if keys.is_empty() { variables } else { keys };
    if keys.is_empty() && !has_dashes {
        return Err(Failure::arguments(BAD_NUMBER));
    }
    if keys.len() > 2 {
        let count = keys.len() - 1;
        cli::advise(format!(
            "ignored the {count} arguments after the key of `watch`; it takes one key or range, and a command only after --"
        ));
    }
    Ok(Arguments { keys: keys.to_vec(), command: command.to_vec() })
}

/// The request that keys and flags describe, or what is wrong with them.
pub(super) fn request(keys: Vec<Vec<u8>>, flags: &Flags) -> Result<pb::WatchCreateRequest, &'static str> {
    let is_prefix = flags.bool("prefix");
    let (key, range_end) = match <[Vec<u8>; 2]>::try_from(keys) {
        Ok(_) if is_prefix => return Err("`range_end` and `--prefix` are mutually exclusive"),
        Ok([key, range_end]) => (key.into(), range_end.into()),
        // A third key means that the second one counts no more: so the original has it.
        Err(keys) => match keys.into_iter().next() {
            Some(key) if is_prefix => prefix_range(key),
            Some(key) => (key.into(), Bytes::new()),
            None => return Err(BAD_NUMBER),
        },
    };
    Ok(pb::WatchCreateRequest {
        key,
        range_end,
        start_revision: flags.int("rev"),
        prev_kv: flags.bool("prev-kv"),
        progress_notify: flags.bool("progress-notify"),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::PROGRAM;
    use cli::{Resolved, resolve};

    fn bytes(words: &[&str]) -> Vec<Vec<u8>> {
        words.iter().map(|word| word.as_bytes().to_vec()).collect()
    }

    fn invocation(line: &str) -> Invocation {
        match resolve(&PROGRAM, bytes(&line.split(' ').collect::<Vec<_>>())) {
            Resolved::Run { invocation, .. } => invocation,
            other => panic!("{line} gives {other:?}"),
        }
    }

    fn check(line: &str, variables: &[&str], expected: Result<(&[&str], &[&str]), &str>) {
        let found = split(&invocation(line), &bytes(variables)).map_err(|failure| failure.message);
        let expected = expected
            .map(|(keys, command)| Arguments { keys: bytes(keys), command: bytes(command) })
            .map_err(str::to_owned);
        assert_eq!(found, expected, "{line} with {variables:?}");
    }

    #[test]
    fn arguments_are_parted_as_in_the_reference() {
        check("watch a", &[], Ok((&["a"], &[])));
        check("watch a --rev 1 b --prev-kv", &[], Ok((&["a", "b"], &[])));
        check("watch a --rev 1 -- echo --rev a", &[], Ok((&["a"], &["echo", "--rev", "a"])));
        check("watch -- echo", &["k", "l"], Ok((&["k", "l"], &["echo"])));
        check("watch", &["k"], Ok((&["k"], &[])));
        check("watch -- echo", &[], Ok((&[], &["echo"])));
        check("watch", &[], Err("bad number of arguments"));
        check("watch a --", &[], Err("bad number of arguments (found separator --, but no commands)"));
        check("watch a", &["k"], Err("bad number of arguments (found conflicting environment key)"));
    }

    #[test]
    fn keys_and_flags_make_a_request() {
        let range = |line: &str| {
            let invocation = invocation(line);
            request(invocation.args, &invocation.flags).map(|request| (request.key, request.range_end))
        };
        assert_eq!(range("watch a --prefix"), Ok(("a".into(), "b".into())));
        assert_eq!(range("watch a c"), Ok(("a".into(), "c".into())));
        assert_eq!(range("watch a c d"), Ok(("a".into(), "".into())));
        assert!(range("watch a c --prefix").is_err());
    }

    #[test]
    fn an_end_needs_a_key() {
        let failure = keys_of_variables("".into(), "wz".into()).unwrap_err();
        assert_eq!(failure.message, "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=\"wz\"");
        assert_eq!(keys_of_variables("a".into(), "".into()), Ok(bytes(&["a"])));
    }
}
