//! Runs the `sh` blocks of the manual's how-to pages.
//!
//! A page is one `bash -euo pipefail` script, in an empty directory and in network and PID namespaces of its own: it may
//! use fixed ports and cannot leak a process. A `text` block directly after an `sh` block is that block's whole standard
//! output, with `...` for any text within a line. A page that mentions `GO_ETCD` gets the path of Go etcd 3.6 in that variable.

use interop::{Programs, Scratch, isolated_script, ours};
use std::path::Path;

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs");
const END_OF_BLOCK: &str = "==end-of-block==";

#[derive(Debug, PartialEq)]
struct Example<'a> {
    commands: &'a str,
    output: Option<&'a str>,
}

fn examples(page: &str) -> Vec<Example<'_>> {
    let split = |text| str::split_once(text, "```").expect("the block is closed");
    let blocks = page.split("```sh\n").skip(1).map(split);
    blocks
        .map(|(commands, rest)| {
            let output = rest.trim_start().strip_prefix("```text\n").map(|text| split(text).0);
            Example { commands, output }
        })
        .collect()
}

fn line_matches(shown: &str, line: &str) -> bool {
    let Some((start, rest)) = shown.split_once("...") else { return shown == line };
    line.strip_prefix(start).is_some_and(|line| {
        (0..=line.len()).filter_map(|at| line.get(at..)).any(|end| line_matches(rest, end))
    })
}

fn output_matches(shown: &str, output: &str) -> bool {
    shown.lines().count() == output.lines().count()
        && shown.lines().zip(output.lines()).all(|(shown, line)| line_matches(shown, line.trim_end()))
}

fn read_page(name: &str) -> String {
    std::fs::read_to_string(Path::new(DOCS).join(name).with_extension("md")).expect("the page exists")
}

fn run_page(name: &str) {
    let page = read_page(name);
    let go_etcd = page.contains("GO_ETCD").then_some("etcd-3.6");
    let needed: Vec<_> = ["etcd", "etcdctl", "etcdutl"].into_iter().chain(go_etcd).collect();
    let Some(programs) = Programs::find(&needed) else { return };
    let examples = examples(&page);
    assert!(examples.iter().any(|example| example.output.is_some()), "{name}.md shows no output");

    let blocks: Vec<_> =
        examples.iter().map(|example| format!("{}printf {END_OF_BLOCK}\n", example.commands)).collect();
    let script = format!("set -euo pipefail\nip link set lo up\n{}", blocks.concat());
    let tools: Vec<_> = ["curl", "jq", "openssl"].into_iter().filter(|tool| page.contains(tool)).collect();
    let Some(mut command) = isolated_script(name, &script, &tools) else { return };
    let scratch = Scratch::new(&format!("manual-{name}"));
    command.current_dir(scratch.path()).env_clear().env("TMPDIR", scratch.path());
    command.envs(go_etcd.map(|name| ("GO_ETCD", programs.path(name))));
    command.env("PATH", format!("{}:{}", ours("").display(), std::env::var("PATH").expect("PATH is set")));
    let outcome = programs.run_command(&mut command);

    // jq exits with 0 if only its last input has no error.
    assert!(!outcome.stderr.contains("jq: error"), "{name}.md:\n{}", outcome.stderr);
    let mut rest = outcome.stdout.as_str();
    for Example { commands, output: shown } in examples {
        let Some((output, later)) = rest.split_once(END_OF_BLOCK) else {
            panic!("{name}.md: {} in\n{commands}\n{rest}\n{}", outcome.status, outcome.stderr);
        };
        if let Some(shown) = shown {
            assert!(
                output_matches(shown, output),
                "{name}.md:\n{commands}\nprints\n{output}\ninstead of\n{shown}"
            );
        }
        rest = later;
    }
}

macro_rules! pages {
    ($($page:ident),*) => {$(
        #[test]
        fn $page() {
            run_page(stringify!($page));
        }
    )*};
}

pages!(
    backup,
    clustering,
    configuration,
    contexts,
    keys,
    maintenance,
    migration,
    monitoring,
    proxies,
    recovery,
    security,
    sharing,
    sizing,
    troubleshooting,
    tutorial,
    v2
);

#[test]
fn two_sites() {
    run_page("two-sites");
}

/// The page cites a test as a link to its file, with the test's name in backticks as the text.
#[test]
fn the_tests_that_the_guarantees_cite_exist() {
    let page = read_page("guarantees");
    let links = page.split("[`").skip(1).filter_map(|rest| rest.split_once(')')?.0.split_once("`]("));
    let cited: Vec<_> = links.filter(|(_, target)| target.starts_with("../")).collect();
    assert!(!cited.is_empty(), "guarantees.md cites no test");
    for (test, file) in cited {
        let source = std::fs::read_to_string(Path::new(DOCS).join(file)).unwrap_or_default();
        assert!(source.contains(&format!("fn {test}(")), "guarantees.md: {file} has no test `{test}`");
    }
}

#[test]
fn only_an_adjacent_text_block_is_output() {
    let page = "```sh\na\n```\n\n```text\nb\n```\n```sh\nc\n```\nProse.\n```text\nd\n```\n";
    let expected =
        [Example { commands: "a\n", output: Some("b\n") }, Example { commands: "c\n", output: None }];
    assert_eq!(examples(page), expected);
}

#[test]
fn an_ellipsis_matches_within_one_line() {
    assert!(output_matches("a ... c\nd\n", "a b c c\nd\n"));
    for wrong in ["a b c\n", "a b c\nd\ne\n", "a b\nc\nd\n", "a b c e\nd\n", "a b c\ndd\n"] {
        assert!(!output_matches("a ... c\nd\n", wrong), "{wrong}");
    }
}
