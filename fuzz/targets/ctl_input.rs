//! Bytes as the lines of `etcdctl txn`, and as the file of `etcdctl context create --from`.
#![no_main]

// By path, which spares the fuzz build all of `etcdctl`.
#[path = "../../shell/ctl/src/txn/compare.rs"]
mod compare;
#[path = "../../shell/ctl/src/context/env_file.rs"]
mod env_file;
#[path = "../../shell/ctl/src/txn/sections.rs"]
#[expect(dead_code, reason = "only etcdctl names the sections")]
mod sections;
#[path = "../../shell/ctl/src/txn/words.rs"]
mod words;

use fuzz::Outcome;
use sections::Line;
use stdx::gostd::arg::{escape, to_lossy};

fuzz::target!(run, seeds);

fn run(input: &[u8]) -> Outcome {
    let text = escape(input);
    for (name, value) in env_file::parse(&text).unwrap_or_default() {
        let line = format!("export ETCDCTL_KEY={}", cli::shell_word(&value));
        assert_eq!(env_file::parse(&line), Ok(vec![("ETCDCTL_KEY".to_owned(), value)]), "{name}");
    }
    let is_valid = |line: &str| {
        assert_eq!(Line::of(&format!("\u{feff}{line}\r\n")), Line::of(line));
        match Line::of(line) {
            Line::Item(item) => {
                let is_comparison = compare::parse(&to_lossy(item)).is_ok() && !compare::has_rest(item);
                (words::split(item).is_some() && words::likely_mistake(item).is_none()) || is_comparison
            }
            Line::Empty | Line::Comment | Line::Heading(_) => true,
        }
    };
    Outcome::of(text.split('\n').all(is_valid))
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let seeds = [
        ("txn", "# compares:\nmod(\"a\") > \"0\"\n\n# success requests (put):\nput \"a\\x00\" 'b c'\r\n"),
        ("variables", "# prod\nexport ETCDCTL_KEY='/a $b'\nETCDCTL_USER=\"a b\"\n"),
    ];
    seeds.map(|(name, text)| (name.into(), text.into())).into()
}
