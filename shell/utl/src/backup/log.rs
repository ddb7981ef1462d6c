//! `backup log`: who changed which keys when.

mod table;

use super::scratch::Scratch;
use super::source::{IDENTITY, RETRY_FOR, Source, TIMELINE, Terminal, now_us, time_text};
use crate::print::{Field, Format, record};
use archive::{Change, Changed};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cli::{Command, Failure, Flag, Invocation, Progress, print};
use std::ops::ControlFlow;
use stdx::gostd;
use table::Tables;

pub(super) const COMMAND: Command = Command {
    name: "log",
    usage: "<URL> [--prefix P] [--since T] [--until T] [options]",
    about: "Lists the changes in a continuous backup, also those that the cluster has compacted",
    flags: &[
        Flag::switch("deletes", "only changes that deleted keys"),
        IDENTITY,
        Flag::switch("keys", "list every key of each change"),
        Flag::text("prefix", "only changes to keys with this prefix"),
        RETRY_FOR,
        Flag::text("since", "only changes from this time on, such as 2026-01-31T14:05:00Z or \"1h ago\""),
        TIMELINE,
        Flag::text("until", "only changes up to this time"),
        Flag::switch("values", "list every key of each change with its value"),
    ],
    run: Some(run),
    ..Command::EMPTY
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Counts,
    Keys,
    Values,
}

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let (flags, scratch) = (&invocation.flags, Scratch::new()?);
    let format = Format::of(flags)?;
    record(&[], format)?;
    let time = |name: &str| {
        let parsed = flags
            .is_given(name)
            .then(|| super::time::parse(&format!("--{name}"), &flags.text(name), now_us()));
        parsed.transpose().map_err(Failure::arguments)
    };
    let (since_us, until_us) = (time("since")?.unwrap_or(0), time("until")?.unwrap_or(u64::MAX));
    if since_us > until_us {
        return Err(Failure::arguments("--since is later than --until"));
    }
    let detail = match (flags.bool("values"), flags.bool("keys")) {
        (true, _) => Detail::Values,
        (_, true) => Detail::Keys,
        _ => Detail::Counts,
    };
    let (source, only_deletes) = (Source::open(invocation, 1)?, flags.bool("deletes"));
    let path = scratch.place_unnamed()?;
    let mut output =
        Output { format, detail, tables: Tables::default(), printed: 0, timeline: String::new() };
    let each = &mut |change: &Change<'_>| {
        // A clock may have gone back, so a later change can still be within the time.
        let is_wanted = !only_deletes || change.keys.iter().any(|key| key.is_deleted);
        if is_wanted && change.time_us <= until_us {
            output.add(change, source.timelines.len() > 1);
        }
        ControlFlow::Continue(())
    };
    let listed = source.recovery(&path, &mut Terminal::default()).changes(
        &source.timelines,
        (&flags.bytes("prefix"), since_us),
        each,
    );
    output.finish();
    let problems: Vec<_> = listed
        .map_err(Failure::error)?
        .iter()
        .map(|problem| format!("changes are left out: {problem}"))
        .collect();
    if problems.is_empty() { Ok(()) } else { Err(Failure::error(problems.join("\nError: "))) }
}

struct Output {
    format: Format,
    detail: Detail,
    tables: Tables,
    printed: u64,
    timeline: String,
}

impl Output {
    fn add(&mut self, change: &Change<'_>, names_timeline: bool) {
        let fields = || fields(change, self.detail);
        let text = match self.format {
            Format::Table => add_rows(&mut self.tables, change, self.detail, names_timeline),
            Format::Json => {
                let object = record(&fields(), Format::Json).unwrap_or_default();
                format!("{}{}", if self.printed == 0 { "[" } else { ",\n" }, object.trim_end())
            }
            Format::Fields => record(&fields(), Format::Fields).unwrap_or_default() + "\n",
            _ if names_timeline && self.timeline != change.timeline => {
                change.timeline.clone_into(&mut self.timeline);
                format!("timeline {}\n{}", change.timeline, lines(change, self.detail))
            }
            _ => lines(change, self.detail),
        };
        self.printed += 1;
        if !text.is_empty() {
            Progress::erase();
            print(text);
        }
    }

    fn finish(mut self) {
        match self.format {
            Format::Json => print(if self.printed == 0 { "[]\n" } else { "]\n" }),
            Format::Table => {
                Progress::erase();
                print(self.tables.draw());
            }
            _ => {}
        }
    }
}

/// Adds the row of `change`, and one for each further key that is listed. Returns the tables that are complete.
fn add_rows(tables: &mut Tables, change: &Change<'_>, detail: Detail, names_timeline: bool) -> String {
    let fields = fields(change, Detail::Counts).into_iter().skip(usize::from(!names_timeline));
    let mut row = Vec::from_iter(fields.map(|field| (field.heading, field.shown)));
    if detail == Detail::Counts {
        return tables.push(row);
    }
    let mut text = String::new();
    for key in change.keys {
        text += &tables.push([&row[..], &[("keys", key_line(key, detail))]].concat());
        row.iter_mut().filter(|(heading, _)| *heading != "revision").for_each(|(_, cell)| cell.clear());
    }
    text
}

fn counts(change: &Change<'_>) -> (usize, usize) {
    let deleted = change.keys.iter().filter(|key| key.is_deleted).count();
    (change.keys.len() - deleted, deleted)
}

/// One key of a change, with its bytes escaped.
fn key_line(Changed { pair, is_deleted, .. }: &Changed, detail: Detail) -> String {
    let shown =
        (detail == Detail::Values && !is_deleted).then(|| format!(" = {}", gostd::quote(&pair.value)));
    format!(
        "{} {}{}",
        if *is_deleted { "deleted" } else { "put" },
        gostd::quote(&pair.key),
        shown.unwrap_or_default()
    )
}

fn lines(change: &Change<'_>, detail: Detail) -> String {
    let (put, deleted) = counts(change);
    let user = match change.is_expiry {
        Some(true) => " (expired)".to_owned(),
        None => " (may have expired)".to_owned(),
        Some(false) if change.user.is_empty() => String::new(),
        Some(false) => format!(" by {}", gostd::quote(change.user.as_bytes())),
    };
    let when = if change.is_late { "before" } else { "at" };
    let mut text = format!(
        "revision {} {when} {}: {}{user}: {put} put, {deleted} deleted",
        change.revision,
        time_text(change.time_us),
        change.request
    );
    if detail == Detail::Counts {
        let more = if change.keys.len() > 1 { " ..." } else { "" };
        text += &format!(": {}{more}", gostd::quote(&change.keys[0].pair.key));
    } else {
        change.keys.iter().for_each(|key| text += &format!("\n  {}", key_line(key, detail)));
    }
    text + "\n"
}

fn fields(change: &Change<'_>, detail: Detail) -> Vec<Field> {
    let count = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
    let escaped = |field: Field, bytes: &[u8]| Field { shown: gostd::quote(bytes), ..field };
    let ((put, deleted), first) = (counts(change), &change.keys[0].pair.key);
    let late = change.is_late.to_string();
    let expired = |unknown: &str| change.is_expiry.map_or(unknown.to_owned(), |it| it.to_string());
    let mut fields = vec![
        Field::text("timeline", "Timeline", "timeline", change.timeline.into()),
        Field::number("revision", "Revision", "revision", change.revision),
        Field::text("time", "Time", "time", time_text(change.time_us)),
        Field { json: late.clone(), exact: late.clone(), ..Field::text("late", "Late", "late", late) },
        Field::text("request", "Request", "request", change.request.into()),
        escaped(Field::text("user", "User", "user", change.user.into()), change.user.as_bytes()),
        Field::number("put", "Put", "put", count(put)),
        Field::number("deleted", "Deleted", "deleted", count(deleted)),
        escaped(Field::text("firstKey", "FirstKey", "first key", STANDARD.encode(first)), first),
        Field {
            json: expired("null"),
            exact: expired("null"),
            ..Field::text("expired", "Expired", "expired", expired("unknown"))
        },
    ];
    if detail != Detail::Counts {
        let object = |key: &Changed| {
            let has_value = detail == Detail::Values && !key.is_deleted;
            let value = has_value.then(|| format!(",\"value\":\"{}\"", STANDARD.encode(&key.pair.value)));
            let (name, is_deleted) = (STANDARD.encode(&key.pair.key), key.is_deleted);
            format!("{{\"key\":\"{name}\",\"deleted\":{is_deleted}{}}}", value.unwrap_or_default())
        };
        let json = format!("[{}]", change.keys.iter().map(object).collect::<Vec<_>>().join(","));
        fields.push(Field {
            exact: json.clone(),
            json,
            ..Field::text("keys", "Keys", "keys", String::new())
        });
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::mvccpb::KeyValue;

    fn put(key: String, value_bytes: usize) -> Changed {
        let pair = KeyValue { key: key.into(), value: vec![b'v'; value_bytes].into(), ..KeyValue::default() };
        Changed { pair, is_deleted: false }
    }

    /// The table of 500 small changes around one with `keys` has all keys, and is not much longer than the plain listing.
    #[track_caller]
    fn check(keys: &[Changed], detail: Detail) {
        let (small, mut tables) = ([put("/app/sessions/small".into(), 1)], Tables::default());
        let (mut plain, mut table) = (String::new(), String::new());
        for revision in 1..=500 {
            let change = Change {
                timeline: "1",
                revision,
                time_us: 0,
                is_late: false,
                request: "txn",
                user: "",
                is_expiry: Some(false),
                keys: if revision == 250 { keys } else { &small },
            };
            plain += &lines(&change, detail);
            table += &add_rows(&mut tables, &change, detail, false);
        }
        table += &tables.draw();
        assert!(
            table.len() <= 20 * plain.len(),
            "{} bytes, and {} without a table",
            table.len(),
            plain.len()
        );
        let listed = |text: &str| text.matches("put \"").count();
        assert_eq!(listed(&table), listed(&plain));
    }

    #[test]
    fn one_large_change_does_not_widen_the_other_rows() {
        let many = Vec::from_iter((0..2000).map(|number| put(format!("/app/sessions/{number:06}"), 1)));
        let long = [put("k".repeat(100_000), 1)];
        check(&many, Detail::Keys);
        check(&long, Detail::Counts);
        check(&[&long[..], &many].concat(), Detail::Keys);
        check(&[&many[..], &[put("k".into(), 100_000)], &many].concat(), Detail::Values);
    }
}
