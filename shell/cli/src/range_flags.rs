//! The flags and arguments that select keys, for `etcdctl` and `etcdutl snapshot get`.

use crate::responses::{Format, Style};
use crate::{Failure, Flags, Invocation};
use bytes::Bytes;
use client::prefix_end;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};

/// The flags of `get` that need no server, between the caller's own. `Flag` must be in scope.
#[doc(hidden)]
#[macro_export]
macro_rules! flags_of_get {
    ([$($before:expr),* $(,)?], [$($after:expr),* $(,)?] $(,)?) => {
        &[
            $($before,)*
            Flag::switch("count-only", "print only the number of keys"),
            Flag::switch("from-key", "select all keys from this key on, in byte order"),
            Flag::switch("keys-only", "print keys without values"),
            Flag::int("limit", "maximum number of keys to return (0: unlimited)"),
            Flag::int("max-create-rev", "only keys created at or before this revision"),
            Flag::int("max-mod-rev", "only keys modified at or before this revision"),
            Flag::int("min-create-rev", "only keys created at or after this revision"),
            Flag::int("min-mod-rev", "only keys modified at or after this revision"),
            Flag::text("order", "sort order: ASCEND or DESCEND").one_of(&["ASCEND", "DESCEND"]),
            Flag::switch("prefix", "select all keys with this prefix"),
            Flag::switch("print-value-only", "print values without keys (simple output format only)"),
            Flag::int("rev", "read at this revision (0: the latest)"),
            Flag::text("sort-by", "sort by CREATE, KEY, MODIFY, VALUE or VERSION")
                .one_of(&["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"]),
            $($after,)*
        ]
    };
}

/// The request that flags and arguments describe. `is_serializable` reads the caller's own flag for that.
pub fn request(
    invocation: &Invocation,
    is_serializable: fn(&Flags) -> Result<bool, Failure>,
) -> Result<pb::RangeRequest, Failure> {
    let flags = &invocation.flags;
    if invocation.args.is_empty() {
        return Err(Failure::arguments(
            "get command needs one argument as key and an optional argument as range_end",
        ));
    }
    check_prefix_or_from_key(flags)?;
    if flags.bool("keys-only") && flags.bool("count-only") {
        return Err(Failure::arguments(
            "`--keys-only` and `--count-only` cannot be set at the same time, choose one",
        ));
    }
    let serializable = is_serializable(flags)?;
    let (key, range_end) = range(invocation)?;
    let (sort_target, sort_order) = sorting(flags)?;
    let positive = |name: &str| flags.int(name).max(0);
    let between = |min_name: &str, max_name: &str, shown: &str| {
        let (min, max) = (flags.int(min_name), flags.int(max_name));
        if max > 0 && min > max {
            return Err(Failure::feature(format!("getMin{shown}(={min}) > getMax{shown}(={max})")));
        }
        Ok((positive(min_name), positive(max_name)))
    };
    let (min_create_revision, max_create_revision) =
        between("min-create-rev", "max-create-rev", "CreateRev")?;
    let (min_mod_revision, max_mod_revision) = between("min-mod-rev", "max-mod-rev", "ModRev")?;
    Ok(pb::RangeRequest {
        key,
        range_end,
        limit: flags.int("limit"),
        revision: positive("rev"),
        sort_order: sort_order.into(),
        sort_target: sort_target.into(),
        serializable,
        keys_only: flags.bool("keys-only"),
        count_only: flags.bool("count-only"),
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    })
}

/// `style` with `--print-value-only`, if its format suits the flags.
pub fn style(flags: &Flags, style: Style) -> Result<Style, Failure> {
    let is_value_only = flags.bool("print-value-only");
    if flags.bool("count-only") && style.format != Format::Fields {
        return Err(Failure::arguments("--count-only is only for `--write-out=fields`"));
    }
    if is_value_only && style.format != Format::Simple {
        return Err(Failure::arguments("print-value-only is only for `--write-out=simple`"));
    }
    Ok(Style { is_value_only, ..style })
}

/// Rejects contradictory flags.
pub fn check_prefix_or_from_key(flags: &Flags) -> Result<(), Failure> {
    if flags.bool("prefix") && flags.bool("from-key") {
        return Err(Failure::arguments(
            "`--prefix` and `--from-key` cannot be set at the same time, choose one",
        ));
    }
    Ok(())
}

/// The first key and the end of the range, from the arguments and `--prefix` or `--from-key`.
pub fn range(invocation: &Invocation) -> Result<(Bytes, Bytes), Failure> {
    let flags = &invocation.flags;
    let (is_prefix, is_from_key) = (flags.bool("prefix"), flags.bool("from-key"));
    let key = invocation.args.first().cloned().unwrap_or_default();
    match invocation.args.get(1) {
        Some(_) if is_prefix || is_from_key => Err(Failure::arguments(
            "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
        )),
        Some(end) => Ok((key.into(), end.clone().into())),
        None if !is_prefix && !is_from_key => Ok((key.into(), Bytes::new())),
        None if is_prefix => Ok(prefix_range(key)),
        None if key.is_empty() => Ok((FIRST_KEY, OPEN_END)),
        None => Ok((key.into(), OPEN_END)),
    }
}

/// The first key and the end of all keys that begin with `prefix`; an empty one means all keys.
pub fn prefix_range(prefix: Vec<u8>) -> (Bytes, Bytes) {
    if prefix.is_empty() {
        return (FIRST_KEY, OPEN_END);
    }
    let end = prefix_end(&prefix);
    (prefix.into(), end)
}

/// The lowest key that a request can name, and the end that stands for none: the API's convention.
pub const FIRST_KEY: Bytes = Bytes::from_static(b"\0");
/// See [`FIRST_KEY`].
pub const OPEN_END: Bytes = Bytes::from_static(b"\0");

fn sorting(flags: &Flags) -> Result<(SortTarget, SortOrder), Failure> {
    let order = flags.text("order");
    let order = match order.to_uppercase().as_str() {
        "ASCEND" => SortOrder::Ascend,
        "DESCEND" => SortOrder::Descend,
        "" => SortOrder::None,
        _ => return Err(Failure::feature(format!("bad sort order {order}"))),
    };
    let target = flags.text("sort-by");
    let target = match target.to_uppercase().as_str() {
        "CREATE" => SortTarget::Create,
        "KEY" | "" => SortTarget::Key,
        "MODIFY" => SortTarget::Mod,
        "VALUE" => SortTarget::Value,
        "VERSION" => SortTarget::Version,
        _ => return Err(Failure::feature(format!("bad sort target {target}"))),
    };
    // Ascending keys are the natural order: asking for it would make the server fetch everything to sort it.
    let is_natural = target == SortTarget::Key && order == SortOrder::Ascend;
    Ok((target, if is_natural { SortOrder::None } else { order }))
}
