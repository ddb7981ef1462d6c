//! Generates the flag reference of docs/configuration.md from the flag table, and fails when the page is stale.

use config::{Class, Flag, GATES, Kind, Section, Successor, all_flags};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/configuration.md");
const REWRITE: &str = "REWRITE=1 cargo test --profile ci -p interop flag_reference";

fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{text}`") }
}

fn row(flag: &Flag) -> String {
    let help = flag.help.replace('*', "\\*").replace('|', "\\|");
    let description = match flag.class {
        Class::Deprecated(Successor::Flag(name)) => format!("Acts as `--{name}`."),
        Class::Deprecated(Successor::Gate(name)) => format!("Sets the feature gate `{name}`."),
        Class::Deprecated(Successor::DebugLevel) => "Acts as `--log-level=debug`.".to_owned(),
        Class::NotYet => format!("{help} Accepted, but has no effect."),
        _ if flag.kind == Kind::Gates => format!("{help} [see below](#feature-gates)."),
        Class::Honoured | Class::Retired(_) | Class::Ignored => help,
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
    lines.push("\n### Feature gates\n\n| Gate | Stage | Default |\n|---|---|---|".to_owned());
    lines.extend(
        GATES.iter().map(|gate| format!("| `{}` | {:?} | `{}` |", gate.name, gate.stage, gate.default())),
    );
    lines.join("\n") + "\n"
}

#[test]
fn the_page_matches_the_flag_table() {
    let marker = format!("<!-- The rest is generated: {REWRITE} -->\n");
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (prose, generated) = page.split_once(&marker).expect("the page has the marker");
    if std::env::var_os("REWRITE").is_some() {
        std::fs::write(PAGE, format!("{prose}{marker}{}", reference())).unwrap();
    } else {
        assert!(generated == reference(), "docs/configuration.md is stale; run `{REWRITE}`");
    }
}
