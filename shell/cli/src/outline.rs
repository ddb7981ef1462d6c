//! Names the right program for a command that was given to another one.
//!
//! An outline is a text with one line for each listed command of a program: its words, a tab, and the flags that it adds.
//! It is made at compile time, because a reference to the table itself would link each program into the others.

use super::command::{Command, Flag, HELP, Program};
use super::find::find;
use super::flags::Flags;
use super::output::note;

/// The outline of a [`Program`], as a constant `&str`.
#[macro_export]
macro_rules! outline {
    ($program:expr) => {{
        const SIZE: usize = $crate::outline::write(&$program, &mut []);
        const BYTES: [u8; SIZE] = {
            let mut bytes = [0; SIZE];
            $crate::outline::write(&$program, &mut bytes);
            bytes
        };
        match ::std::str::from_utf8(&BYTES) {
            Ok(text) => text,
            Err(_) => panic!("an outline consists of strings"),
        }
    }};
}

/// For [`outline!`]: writes as much of the outline as fits, and returns its whole size.
pub const fn write(program: &Program, bytes: &mut [u8]) -> usize {
    let mut writer = Writer { bytes, size: 0 };
    writer.command(&Path { command: program.root, parent: None });
    writer.size
}

/// Prints a note if `program` lacks the command in `args`, or a flag for it, and a program in `others` has that.
pub fn redirect(program: &Program, args: Vec<Vec<u8>>, others: &[&str]) {
    if let Some(hint) = hint(program, args, others) {
        note(hint);
    }
}

/// Prints a note if `words` begin with a command of a program in `others`.
pub fn redirect_words(words: &[&str], others: &[&str]) {
    if let Some(hint) = command_hint(words, 0, others) {
        note(hint);
    }
}

fn hint(program: &Program, args: Vec<Vec<u8>>, others: &[&str]) -> Option<String> {
    let mut found = find(program.root, args);
    if matches!(found.path[..], [_, command] if command.name == HELP) {
        found = find(program.root, found.args);
    }
    let args: Vec<_> = found.args.iter().map(|arg| String::from_utf8_lossy(arg)).collect();
    let args = args.iter().map(|arg| &**arg);
    let mut words: Vec<_> = found.path[1..].iter().map(|command| command.name).collect();
    if found.path.last()?.run.is_none() {
        let (unknown, known_count) = (found.unknown?, words.len());
        words.extend(args.skip_while(|arg| *arg != unknown));
        return command_hint(&words, known_count, others);
    }
    let mut flags = Flags::of(&found.path);
    flags.parse(found.args.clone()).err()?;
    let mut names = args.filter_map(|arg| arg.strip_prefix("--")?.split('=').next());
    let unknown = names.find(|name| flags.by_name(name).is_none())?;
    let has_flag = |outline: &&str| {
        let mut levels = (0..=words.len()).filter_map(|count| flags_of(outline, &words[..count]));
        flags_of(outline, &words).is_some() && levels.any(|flags| flags.split(' ').any(|it| it == unknown))
    };
    let other = others.iter().copied().find(has_flag)?;
    Some(format!("--{unknown} is a flag of `{} {}`", program_of(other), words.join(" ")))
}

/// Names the longest command at the start of `words`, if it has more than `known_count` of them.
fn command_hint(words: &[&str], known_count: usize, others: &[&str]) -> Option<String> {
    (known_count + 1..=words.len().min(DEPTH_MAX)).rev().find_map(|count| {
        let owners = others.iter().filter(|outline| flags_of(outline, &words[..count]).is_some());
        let command = words[..count].join(" ");
        let lines: Vec<_> = owners.map(|outline| format!("`{} {command}`", program_of(outline))).collect();
        (!lines.is_empty())
            .then(|| format!("this command belongs to another program; run {}", lines.join(" or ")))
    })
}

/// `None` if the outline lacks the command.
fn flags_of<'a>(outline: &'a str, words: &[&str]) -> Option<&'a str> {
    let mut lines = outline.lines().filter_map(|line| line.split_once('\t'));
    lines
        .find(|(command, _)| command.split(' ').skip(1).eq(words.iter().copied()))
        .map(|(_, flags)| flags.trim_end())
}

fn program_of(outline: &str) -> &str {
    outline.split('\t').next().unwrap_or_default()
}

/// A command and those above it. A `const fn` has no vectors, and no `for` loops.
struct Path<'a> {
    command: &'a Command,
    parent: Option<&'a Path<'a>>,
}

struct Writer<'a> {
    bytes: &'a mut [u8],
    size: usize,
}

impl Writer<'_> {
    const fn command(&mut self, path: &Path<'_>) {
        self.words(path);
        self.push("\t");
        self.flags(path.command.flags);
        self.flags(path.command.shared_flags);
        self.push("\n");
        let mut below = path.command.commands;
        while let [command, rest @ ..] = below {
            // `help` neither runs nor has commands.
            if !command.is_hidden && (command.run.is_some() || !command.commands.is_empty()) {
                self.command(&Path { command, parent: Some(path) });
            }
            below = rest;
        }
    }

    const fn words(&mut self, path: &Path<'_>) {
        if let Some(parent) = path.parent {
            self.words(parent);
            self.push(" ");
        }
        self.push(path.command.name);
    }

    const fn flags(&mut self, mut flags: &[Flag]) {
        while let [flag, rest @ ..] = flags {
            self.push(flag.name);
            self.push(" ");
            flags = rest;
        }
    }

    const fn push(&mut self, text: &str) {
        if self.size + text.len() <= self.bytes.len() {
            let (_, free) = self.bytes.split_at_mut(self.size);
            free.split_at_mut(text.len()).0.copy_from_slice(text.as_bytes());
        }
        self.size += text.len();
    }
}

/// No command has more words.
const DEPTH_MAX: usize = 4;
