//! Generates the manual's references, and fails when one is stale: docs/configuration.md from the flag table,
//! docs/etcdctl.md and docs/etcdutl.md from the programs' help.

use config::{Class, Flag, GATES, Kind, Section, Successor, all_flags, find_flag};
use interop::Programs;

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs");
const REWRITE: &str = "REWRITE=1 cargo xtask interop flag_reference";
const IGNORED: &str = "Ignored: has no effect in oxetcd, and logs a warning.";

fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{text}`") }
}

/// Whether the server warns that changing the feature gate has no effect.
fn is_ignored_gate(name: &str) -> bool {
    let gate = GATES.iter().find(|gate| gate.name == name).expect("the gate exists");
    let argument = format!("--feature-gates={name}={}", !gate.default());
    let parsed = config::parse(&[argument], &[], &|_| Err("no file is read".to_owned()));
    let is_group = name.starts_with("All");
    !is_group
        && parsed.is_ok_and(|(_, notices)| {
            notices.iter().any(|notice| notice.message.starts_with("feature gate has no effect"))
        })
}

fn is_ignored_flag(name: &str) -> bool {
    find_flag(name).is_some_and(|flag| flag.class == Class::NotYet)
}

fn row(flag: &Flag) -> String {
    let help = flag.help.replace('*', "\\*").replace('|', "\\|");
    let description = match flag.class {
        Class::NotYet => IGNORED.to_owned(),
        Class::Deprecated(Successor::Flag(name)) if is_ignored_flag(name) => {
            format!("Ignored, like `--{name}`.")
        }
        Class::Deprecated(Successor::Gate(name)) if is_ignored_gate(name) => {
            format!("Ignored, like the feature gate `{name}`.")
        }
        Class::Deprecated(Successor::Flag(name)) => format!("Acts as `--{name}`."),
        Class::Deprecated(Successor::Gate(name)) => format!("Sets the feature gate `{name}`."),
        Class::Deprecated(Successor::DebugLevel) => "Acts as `--log-level=debug`.".to_owned(),
        _ if flag.kind == Kind::Gates => format!("{help} [see below](#feature-gates)."),
        Class::Honoured | Class::Retired | Class::Ignored => help,
    };
    let key = match flag.file_key {
        None => " No file key.".to_owned(),
        Some(key) if key != flag.name => format!(" File key: `{key}`."),
        Some(_) => String::new(),
    };
    format!(
        "| `--{}` | {} | {description}{key} |",
        flag.name,
        code(flag.shown_default.unwrap_or(flag.default))
    )
}

fn reference() -> String {
    let flags = |section| all_flags().filter(move |flag| flag.section == section);
    let mut lines = Vec::new();
    for section in Section::LISTED {
        lines.push(format!("\n### {}\n\n| Flag | Default | Description |\n|---|---|---|", section.title()));
        lines.extend(flags(section).map(row));
    }
    let ignored: Vec<_> = flags(Section::Hidden).map(|flag| format!("`--{}`", flag.name)).collect();
    lines.push(format!("\nSilently ignored, as in Go etcd: {}.", ignored.join(", ")));
    lines.push("\n### Feature gates\n\n| Gate | Stage | Default | In oxetcd |\n|---|---|---|---|".to_owned());
    lines.extend(GATES.iter().map(|gate| {
        let effect = if is_ignored_gate(gate.name) { "Ignored; changing it logs a warning" } else { "Works" };
        format!("| `{}` | {:?} | `{}` | {effect} |", gate.name, gate.stage, gate.default())
    }));
    lines.join("\n") + "\n"
}

/// The name and summary of each subcommand that a help text lists, except those that only print help.
fn subcommands(help: &str) -> impl Iterator<Item = (&str, &str)> {
    let lists = help.split("\n\n").filter_map(|paragraph| {
        let (heading, list) = paragraph.split_once('\n')?;
        (heading == "Available Commands:" || heading.ends_with(" commands")).then_some(list)
    });
    lists
        .flat_map(str::lines)
        .filter_map(|line| line.strip_prefix("  ")?.split_once(' '))
        .map(|(name, summary)| (name, summary.trim_start()))
        .filter(|(name, _)| !["help", "options"].contains(name))
}

/// A help text without what every command repeats: the global flags, `--help` and the pointers to more help.
fn own_help(help: &str) -> String {
    let is_repeated = |line: &str| line.starts_with("Use \"") || line.trim_start().starts_with("-h, --help ");
    let paragraphs = help.split("\n\n").map(|paragraph| {
        paragraph.lines().filter(|line| !is_repeated(line)).map(str::trim_end).collect::<Vec<_>>().join("\n")
    });
    let own =
        paragraphs.filter(|text| !text.is_empty() && text != "Flags:" && !text.starts_with("Global Flags:"));
    own.collect::<Vec<_>>().join("\n\n")
}

/// The index and the sections of a program's page.
#[derive(Default)]
struct Commands {
    index: Vec<String>,
    sections: Vec<String>,
}

impl Commands {
    /// Adds the subcommands of `parent`, depth first. One that only groups others gets no entry.
    fn add(&mut self, programs: &Programs, parent: &[&str], parent_help: &str) {
        for (name, summary) in subcommands(parent_help) {
            let path = [parent, &[name]].concat();
            let help = programs.run(path[0], &[&path[1..], &["--help"]].concat()).expect_success();
            let is_group = help.contains(&format!("Usage:\n  {} [command]\n", path.join(" ")));
            if !is_group {
                let (title, anchor) = (path[1..].join(" "), path[1..].join("-"));
                self.index.push(format!("| [`{title}`](#{anchor}) | {} |", summary.replace('|', "\\|")));
                let help = own_help(&help);
                let lead = if help.starts_with("Usage:") { format!("{summary}\n\n") } else { String::new() };
                self.sections.push(format!("### {title}\n\n```text\n{lead}{help}\n```\n"));
            }
            self.add(programs, &path, &help);
        }
    }
}

/// `global_flags` is the argument that makes the program list its global flags.
fn check_commands(program: &str, global_flags: &str) {
    let Some(programs) = Programs::find(&[program]) else { return };
    let mut commands = Commands::default();
    commands.add(&programs, &[program], &programs.run(program, &["--help"]).expect_success());
    assert!(!commands.index.is_empty(), "the help of {program} lists no command");
    let help = own_help(&programs.run(program, &[global_flags]).expect_success());
    let flags: Vec<_> = help.lines().filter(|line| line.trim_start().starts_with('-')).collect();
    let generated = format!(
        "\n| Command | Summary |\n|---|---|\n{}\n\n## Global flags\n\n```text\n{}\n```\n\n## Commands\n\n{}",
        commands.index.join("\n"),
        flags.join("\n"),
        commands.sections.join("\n")
    );
    check_page(program, &generated);
}

/// Compares what follows the marker in `docs/{name}.md` with `generated`, or replaces it if `REWRITE` is set.
fn check_page(name: &str, generated: &str) {
    let path = format!("{DOCS}/{name}.md");
    let marker = format!("<!-- The rest is generated: {REWRITE} -->\n");
    let page = std::fs::read_to_string(&path).expect("the page exists");
    let (prose, found) = page.split_once(&marker).expect("the page has the marker");
    if std::env::var_os("REWRITE").is_some() {
        std::fs::write(&path, format!("{prose}{marker}{generated}")).expect("the page is writable");
    } else {
        assert!(found == generated, "docs/{name}.md is stale; run `{REWRITE}`");
    }
}

#[test]
fn the_page_matches_the_flag_table() {
    check_page("configuration", &reference());
}

#[test]
fn the_etcdctl_page_matches_its_help() {
    check_commands("etcdctl", "options");
}

#[test]
fn the_etcdutl_page_matches_its_help() {
    check_commands("etcdutl", "--help");
}
