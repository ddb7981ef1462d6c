//! `ls`: what a prefix holds, like the entries of a directory.

use crate::export::{REVISION, revision};
use crate::login::Prompt;
use crate::print::{Format, Object};
use crate::session::Session;
use cli::{Command, Failure, Flag, Invocation, Progress};
use extapi::usage::text::escape;
use keyset::flags::RETRY_TIMEOUT;
use keyset::{Output, Stream};
use stdx::text::size_text;

pub(crate) const COMMAND: Command = Command {
    name: "ls",
    usage: "[options] [prefix]",
    about: "Lists what a prefix holds, with counts and sizes",
    details: "Lists the keys and prefixes one level below a prefix, each with its number of keys and the size of its keys and
values. It reads all those values. History is not counted.",
    flags: &[
        Flag::uint("depth", "how many levels to show; 0 shows every key").default("1"),
        RETRY_TIMEOUT,
        REVISION,
        Flag::text("separator", "what ends a level of a key").default("/"),
    ],
    run: Some(run),
    ..Command::EMPTY
};

/// How keys are grouped into rows.
struct Levels {
    prefix_len: usize,
    separator: Vec<u8>,
    /// 0 is no limit.
    depth: u64,
}

#[derive(Default)]
struct Row {
    name: Vec<u8>,
    keys: u64,
    bytes: u64,
}

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let prefix = match invocation.args.as_slice() {
        [] => &[][..],
        [prefix] => prefix,
        _ => return Err(Failure::arguments("ls takes at most one prefix")),
    };
    let (flags, at) = (&invocation.flags, revision(&invocation.flags)?);
    let levels =
        Levels { prefix_len: prefix.len(), separator: flags.bytes("separator"), depth: flags.uint("depth") };
    let session = Session::prompting(invocation, &[Format::Simple, Format::Json], Prompt::Stderr)?;
    let connection = session.connection(prefix)?;
    let (keys, mut output) = (connection.keys(prefix, at)?, Output::stdout()?);
    if session.style.format == Format::Json {
        output.write(&format!(r#"{{"revision":{},"entries":["#, keys.revision()))?;
        let mut comma = "";
        let total = list(keys, &levels, |row| {
            let entry =
                Object::new().text("name", &escape(&row.name)).raw("keys", row.keys).raw("bytes", row.bytes);
            output.write(&format!("{}{}", std::mem::replace(&mut comma, ","), entry.finish()))
        })?;
        output.write(&format!("],\"keys\":{},\"bytes\":{}}}\n", total.keys, total.bytes))?;
    } else {
        let line = |row: &Row, name: &str| format!("{:>9} {:>8}  {name}\n", row.keys, size_text(row.bytes));
        output.write(&format!("{:>9} {:>8}  NAME\n", "KEYS", "SIZE"))?;
        let total = list(keys, &levels, |row| output.write(&line(row, &escape(&row.name))))?;
        output.write(&line(&total, "(total)"))?;
    }
    output.finish()
}

/// Passes each row to `show` once it is complete, and returns their sum.
fn list(
    keys: Stream<'_>,
    levels: &Levels,
    mut show: impl FnMut(&Row) -> Result<(), Failure>,
) -> Result<Row, Failure> {
    let (count, mut progress) = (keys.total(), Progress::new("reading keys"));
    let (mut row, mut total) = (Row::default(), Row::default());
    for kv in keys {
        let kv = kv?;
        let name = levels.name_of(&kv.key);
        if name != row.name {
            if row.keys > 0 {
                show(&row)?;
            }
            row = Row { name: name.to_vec(), ..Row::default() };
        }
        for sum in [&mut row, &mut total] {
            sum.keys += 1;
            sum.bytes += (kv.key.len() + kv.value.len()) as u64;
        }
        progress.show(total.keys, count);
    }
    drop(progress);
    if row.keys > 0 {
        show(&row)?;
    }
    Ok(total)
}

impl Levels {
    /// The start of `key` that names its row. A separator at the very start of a key ends no level.
    fn name_of<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        let mut end = self.prefix_len.max(1);
        for _ in 0..self.depth {
            let mut windows = key[end..].windows(self.separator.len());
            let Some(offset) = windows.position(|window| window == self.separator) else { return key };
            end += offset + self.separator.len();
        }
        if self.depth == 0 { key } else { &key[..end] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_named_by_the_levels_after_the_prefix() {
        for (prefix, separator, depth, key, name) in [
            ("", "/", 1, "/a/b/c", "/a/"),
            ("/", "/", 2, "/a/b/c", "/a/b/"),
            ("/a", "/", 1, "/a/b/c", "/a/"),
            ("/a/", "/", 1, "/a/b/c", "/a/b/"),
            ("/a/", "/", 2, "/a/b/c", "/a/b/c"),
            ("/a/", "/", 1, "/a/", "/a/"),
            ("", "/", 0, "/a/b/c", "/a/b/c"),
            ("", "::", 1, "a:b::c", "a:b::"),
        ] {
            let levels = Levels { prefix_len: prefix.len(), separator: separator.into(), depth };
            assert_eq!(levels.name_of(key.as_bytes()), name.as_bytes(), "{prefix} {depth} {key}");
        }
    }
}
