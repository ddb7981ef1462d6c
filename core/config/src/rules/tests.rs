use super::*;
use admission::prefix::{Amounts, UNLIMITED};

fn parse(text: &str) -> Result<Rules, String> {
    Rules::parse(text.as_bytes(), Some(2000))
}

const CLEAN: &str = "\
prefixes:
  /a/: {bytes: 1.5KiB, keys: 1e+06, history: 10%}
  /k8s/*/:
    kubernetes: true
  010:
clients:
  user:a: {requests-per-second: 5, bytes-per-second: 2 MB}
  '*': {blocked: yes, requests-per-second: unlimited}
";

#[test]
fn a_file_gives_its_rules_however_it_was_saved() {
    let mut expected = Rules::default();
    let limits = Amounts::new(Some(1536), Some(1_000_000), Some(200));
    expected.prefixes.add("/a/", PrefixRule { limits, is_kubernetes: false }).unwrap();
    expected.prefixes.add("/k8s/*/", PrefixRule { is_kubernetes: true, ..PrefixRule::default() }).unwrap();
    expected.prefixes.add("010", PrefixRule::default()).unwrap();
    let rule = ClientRule { has_metrics: true, ..ClientRule::default() };
    let limited = ClientRule { requests_per_second: Some(5), bytes_per_second: Some(2_000_000), ..rule };
    expected.clients.add("user:a", limited).unwrap();
    let blocked = ClientRule { requests_per_second: Some(UNLIMITED), is_blocked: Some(true), ..rule };
    expected.clients.add("*", blocked).unwrap();
    for text in [CLEAN, CLEAN.trim_end(), &CLEAN.replace('\n', " \r\n"), &format!("\u{feff}---\n{CLEAN}\n\n")]
    {
        assert_eq!(parse(text).as_ref(), Ok(&expected), "{text:?}");
    }
    let utf16: Vec<u8> = format!("\u{feff}{CLEAN}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(Rules::parse(&utf16, Some(2000)), Ok(expected));
    for empty in ["", "# none yet\n", "{}", "prefixes:\nclients: {}\n"] {
        assert_eq!(parse(empty), Ok(Rules::default()), "{empty:?}");
    }
}

#[test]
fn a_mistake_is_named_with_its_line_and_remedy() {
    for (text, line, remedy) in [
        ("prefixes:\n/a/: {bytes: 1}", 2, "indent it"),
        ("prefixes:\n  - /a/", 1, "without a `-`"),
        ("prefixes:\n  /a/:\n  bytes: 5MB", 3, "one `PREFIX"),
        ("prefixes:\n  /a/:\n    byte: 5MB", 3, "has the settings"),
        ("prefixes:\n  /a/: {bytes:5MB}", 2, "a space after"),
        ("prefixes:\n  /a/: {keys: 10,000}", 2, "without a comma"),
        ("prefixes:\n\t/a/: {}", 2, "not with a tab"),
        ("prefixes:\n  cn:a: {blocked: true}", 2, "under `clients:`"),
        ("prefixes:\n  /a/:\n    keys: 10.000", 3, "whole number"),
        ("prefixes:\n  /a/:\n    bytes:", 3, "write a size"),
        ("prefixes:\n  /a/: {bytes: -1}", 2, "write a size"),
        ("prefixes:\n  /a/: {bytes: 0.5}", 2, "write a size"),
        ("prefixes:\n  /a/: {bytes: 5 megs}", 2, "write a size"),
        ("prefixes:\n  /a/: {bytes: 101%}", 2, "0% to 100%"),
        ("prefixes:\n  /a/: {}\n  /b/: {}\n  /a/: {}", 4, "already on line 2"),
        ("prefixes:\n  /a/*: {}", 2, "remove the last *"),
        ("prefixes:\n  /a/**/: {}", 2, "needs a separator"),
        ("prefixes:\n  /a/, /b/: {}", 2, "several prefixes"),
        ("prefixes:\n  /a/;/b/: {}", 2, "several prefixes"),
        ("prefixes:\n  \u{201c}/a/\u{201d}: {}", 2, "straight quotes"),
        ("prefixes:\n\u{a0}\u{a0}/a/: {}", 2, "indent it"),
        ("prefixes:\n  /registry/leases/: {keys: 1}", 2, "remove the limits"),
        ("clients:\n  bob: {}", 2, "CLIENT is"),
        ("clients:\n  user:a, user:b: {}", 2, "several clients"),
        ("clients:\n  user:team-*: {}", 2, "only stands alone"),
        ("clients:\n  user:a: {}\n  USER:a: {}", 2, "once"),
        ("clients:\n  *: {}", 2, "in quotes"),
        ("clients:\n  user:a: blocked", 2, "one `CLIENT"),
        ("clients:\n  user:a: {requests-per-second: 0}", 2, "blocked: true"),
        ("clients:\n  user:a: {bytes-per-second: 1%}", 2, "write a size"),
        ("clients: {}\n---\nprefixes: {}", 2, "second document"),
        ("user:a=5", 1, "the sections"),
    ] {
        let error = parse(text).expect_err(text);
        assert!(error.starts_with(&format!("line {line}: ")) && error.contains(remedy), "{text:?}: {error}");
    }
    assert!(Rules::parse(b"prefixes: {/a/: {bytes: 5%}}", None).unwrap_err().contains("no quota"));
}
