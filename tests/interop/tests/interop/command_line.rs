//! Our `etcdctl` and `etcdutl` beside the reference: the same words give the same output.

use interop::{MemberSlot, Outcome, Programs, Scratch, ours, words};
use std::path::Path;

/// Command lines of `etcdctl`; the file says how they are written and what is not compared.
const CTL: &str = include_str!("../../../../shell/ctl/tests/commands.txt");

/// Command lines of `etcdutl`, with `$DB` for a database file; otherwise as in the other list.
const UTL: &str = include_str!("../../../../shell/utl/tests/commands.txt");

/// One line of a list.
struct Line<'a> {
    text: &'a str,
    words: Vec<String>,
    input: String,
}

/// The lines of a list, with `variable` replaced by `value`.
fn lines<'a>(list: &'a str, variable: &str, value: &str) -> Vec<Line<'a>> {
    let is_command = |line: &&str| !line.is_empty() && !line.starts_with('#');
    let parse = |text: &'a str| {
        let (command, input) = text.split_once(" <<< ").unwrap_or((text, ""));
        let words = words(command).into_iter().map(|word| word.replace(variable, value)).collect();
        Line { text, words, input: unescape(input) }
    };
    list.lines().filter(is_command).map(parse).collect()
}

/// Text with `\n` for a line break and `\\` for a backslash.
pub(crate) fn unescape(text: &str) -> String {
    text.replace("\\\\", "\0").replace("\\n", "\n").replace('\0', "\\")
}

/// What is compared of an outcome.
fn comparable(outcome: &Outcome) -> String {
    let stderr = without_log(&outcome.stderr);
    let (stdout, stderr) = (without_descriptions(&outcome.stdout), without_descriptions(&stderr));
    without_revisions(&format!("exit {}\n--- stdout\n{stdout}\n--- stderr\n{stderr}", outcome.code()))
}

/// The beginnings of lines that only oxetcd prints; `accidents.rs` and `adoption.rs` test them.
const REMARKS: [&str; 3] =
    ["Warning: ignored ", "Note: no member is named", "Warning: the cluster uses the revisions after "];

/// What a program says on standard error, without Go's log and oxetcd's [`REMARKS`].
pub(crate) fn without_log(stderr: &str) -> String {
    let is_no_log = |line: &&str| {
        !line.starts_with("{\"level\":") && !["\tinfo\t", "\twarn\t"].iter().any(|level| line.contains(level))
    };
    let is_no_remark = |line: &&str| !REMARKS.iter().any(|remark| line.starts_with(remark));
    let stderr: String = stderr.split_inclusive('\n').filter(is_no_log).filter(is_no_remark).collect();
    without_repeated_error(&stderr)
}

/// Without a last line that says what the first one said: the reference's etcdutl tells an error twice.
fn without_repeated_error(text: &str) -> String {
    let mut lines: Vec<&str> = text.lines().collect();
    if lines.len() > 1 && lines.first() == lines.last() {
        lines.pop();
    }
    lines.join("\n")
}

/// Usage texts without what describes commands and flags, and without the commands and flags that only oxetcd has.
fn without_descriptions(text: &str) -> String {
    if !["Usage:", "USAGE:"].iter().any(|word| text.contains(word)) {
        return text.to_owned();
    }
    let mut kept = String::new();
    let mut describes = false;
    let is_snapshot_get =
        |line: &&str| text.contains("etcdutl snapshot [command]") && line.starts_with("  get ");
    for line in text.lines().filter(|line| !is_snapshot_get(line)).filter(|line| {
        ![
            "analyze ",
            "backup ",
            "cert ",
            "check-rules ",
            "context ",
            "diff ",
            "doctor ",
            "export ",
            "import ",
            "init ",
            "ls ",
            "preflight ",
            "salvage ",
            "standby ",
            "top ",
            "verify ",
            "--config-file ",
            "--stop-on-loss ",
        ]
        .iter()
        .any(|own| line.trim_start().starts_with(own))
    }) {
        // A section of prose ends at the next heading.
        let is_heading = !line.is_empty() && !line.starts_with([' ', '\t']);
        if is_heading {
            describes = line == "DESCRIPTION:" || line == "NAME:";
        }
        // What a group of commands is about comes first.
        let is_about = kept.is_empty() && is_heading && !line.starts_with("Error:") && !line.ends_with(':');
        let name = line.trim_start().split("  ").next().unwrap_or_default();
        let name = name.split('\t').next().unwrap_or_default();
        // The longest names of a list have but one blank behind them.
        let is_entry = line.starts_with(' ') && !name.starts_with(['-', 'e']);
        let name = if is_entry { name.split(' ').next().unwrap_or_default() } else { name };
        if (is_heading || !describes) && !is_about && !name.is_empty() {
            kept.push_str(name.trim_end());
            kept.push('\n');
        }
    }
    kept
}

/// Numbers behind a word that ends in `revision` become `#`.
fn without_revisions(text: &str) -> String {
    let mut kept = String::new();
    let mut rest = text;
    while let Some(position) =
        ["evision\":", "evision\" : "].iter().filter_map(|name| Some(rest.find(name)? + name.len())).min()
    {
        kept.push_str(&rest[..position]);
        rest = rest[position..].trim_start_matches(|letter: char| letter.is_ascii_digit());
        kept.push('#');
    }
    kept + rest
}

/// Panics with all lines on which the outcomes differ.
fn compare(
    list: &[Line<'_>],
    mut theirs: impl FnMut(&Line<'_>) -> String,
    mut own: impl FnMut(&Line<'_>) -> String,
) {
    let mut differences = String::new();
    let mut count = 0;
    for line in list {
        let (theirs, own) = (theirs(line), own(line));
        if theirs != own {
            count += 1;
            differences.push_str(&format!("==== {}\n-- ours: {own}\n-- reference: {theirs}\n", line.text));
        }
    }
    assert!(count == 0, "{count} of {} command lines differ:\n{differences}", list.len());
}

#[test]
fn etcdctl_prints_what_the_reference_prints() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdctl-3.7", "probe"]) else { return };
    let slot = MemberSlot::new("etcdctl");
    let server = slot.start(&ours("etcd"), &[]);
    let endpoint = slot.endpoint();
    let restock = || programs.probe(&["restock", "--endpoint", &endpoint]);
    let run = |program: &str, line: &Line<'_>| {
        restock();
        let words: Vec<&str> = line.words.iter().map(String::as_str).collect();
        let outcome = programs.run_with_input(program, &words, &line.input);
        format!("{}\n--- store\n{}", comparable(&outcome), restock())
    };
    let list = lines(CTL, "$E", &endpoint);
    compare(&list, |line| run("etcdctl-3.7", line), |line| run("etcdctl", line));
    server.stop();
}

#[test]
fn etcdutl_prints_what_the_reference_prints() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcdutl-3.7", "probe"]) else { return };
    let slot = MemberSlot::new("etcdutl");
    let server = slot.start(&ours("etcd"), &[]);
    programs.probe(&["fill", "--endpoint", &slot.endpoint(), "--seed", "5", "--compact"]);
    server.stop();
    // Each program works on a copy of the same name: a path is part of what is printed.
    let copy = Scratch::new("etcdutl-copy");
    let (directory, new) = (copy.path().join("data"), copy.path().join("new"));
    let file = directory.join("member/snap/db");
    let list = UTL.replace("$DIR", text(&directory)).replace("$NEW", text(&new));
    let list = lines(&list, "$DB", text(&file));
    let run = |program: &str, line: &Line<'_>| {
        for path in [directory.clone(), new.clone(), new.with_extension("wal")] {
            let _missing = std::fs::remove_dir_all(path);
        }
        lay_out(&slot.data(), &directory);
        let words: Vec<&str> = line.words.iter().map(String::as_str).collect();
        let outcome = programs.run_with_input(program, &words, &line.input);
        let mut files = vec![file.clone()];
        if outcome.status.success() {
            // Go's leaves the beginnings of what it could not end.
            files.push(new.join("member/snap/db"));
        }
        let left = files.iter().filter(|file| file.exists()).map(|file| content(&programs, file));
        format!("{}\n--- left\n{}", comparable(&outcome), left.collect::<Vec<_>>().join("\n"))
    };
    compare(&list, |line| run("etcdutl-3.7", line), |line| run("etcdutl", line));
}

/// A data directory with a copy of the database; the log, which no command changes, is large and shared.
fn lay_out(data: &Path, directory: &Path) {
    std::fs::create_dir_all(directory.join("member/snap")).expect("a directory can be made");
    std::fs::copy(data.join("member/snap/db"), directory.join("member/snap/db"))
        .expect("the database file can be copied");
    std::os::unix::fs::symlink(data.join("member/wal"), directory.join("member/wal"))
        .expect("a link can be made");
}

fn text(path: &Path) -> &str {
    path.to_str().expect("the path is text")
}

/// What Go's tool finds in a database file, but for its size.
fn content(programs: &Programs, file: &Path) -> String {
    let status =
        programs.run("etcdutl-3.7", &["snapshot", "status", text(file), "-w", "json"]).expect_success();
    status.split("\"totalSize\"").next().unwrap_or_default().to_owned()
}
