//! Bytes as what an operator writes.
//!
//! The first byte of an input says what the rest is: a configuration file, a command line, a rules file, or a single value.
#![no_main]

use fuzz::Outcome;
use stdx::gostd::{GoDuration, arg};
use stdx::{Instant, gostd};

fuzz::target!(run, seeds);

fn run(input: &[u8]) -> Outcome {
    match input.split_first() {
        Some((0, file)) => configure(b"--config-file=f", file),
        Some((1, line)) => configure(line, b""),
        Some((3, file)) => rules(file),
        Some((_, bytes)) => value(bytes),
        None => Outcome::Refused,
    }
}

fn configure(line: &[u8], file: &[u8]) -> Outcome {
    let args: Vec<_> = line.split(|byte| *byte == 0).map(arg::escape).collect();
    let Ok((config::Action::Run(config), _)) = config::parse(&args, &[], &|_| config::decode_file(file))
    else {
        return Outcome::Refused;
    };
    assert!(config.election_ticks() >= 5);
    config.auto_compaction();
    Outcome::of(config.check_listeners().is_ok() && config.initial_members(&Default::default()).is_ok())
}

/// A file is rejected with a line, or gives rules that can count its own text as a key.
fn rules(file: &[u8]) -> Outcome {
    use admission::prefix::{Amounts, Change, Ledger};
    match config::Rules::parse(file, Some(1 << 30)) {
        Ok(rules) => {
            let ledger = std::sync::Arc::new(Ledger::new(rules.prefixes.into(), 1));
            for key in file.split(u8::is_ascii_whitespace) {
                drop(ledger.claim_roughly([(key, 9)].into_iter()));
                ledger.add([Change { key, revision: 2, amounts: Amounts::new(9, 1, 9) }]);
            }
            Outcome::of(!ledger.fullest(3).is_empty())
        }
        Err(error) => {
            assert!(error.starts_with("line ") || error.contains("UTF-16"), "{error}");
            Outcome::Refused
        }
    }
}

/// What parses is the same after it is printed and parsed again.
fn value(bytes: &[u8]) -> Outcome {
    let text = arg::escape(bytes);
    assert_eq!(arg::to_bytes(&text), bytes);
    let unquoted = gostd::unquote_prefix(&text).map_or_else(|| bytes.to_vec(), |(plain, _)| plain);
    assert_eq!(gostd::unquote_prefix(&gostd::quote(&unquoted)), Some((unquoted, "")));
    assert!(gostd::path_unescape(bytes).is_none_or(|plain| plain.len() <= bytes.len()));
    if let Ok(password) = stdx::password_file::decode(bytes) {
        assert_eq!(stdx::password_file::decode(format!("\u{feff}{password}\r\n").as_bytes()), Ok(password));
    }
    if let Ok(duration) = GoDuration::parse(&text) {
        assert_eq!(GoDuration::parse(&duration.to_string()), Ok(duration));
    }
    if let Ok(limits) = text.parse::<admission::ClientRules>() {
        let origin = admission::Origin { user: Some("bob"), common_name: Some(&text), ..Default::default() };
        let clients = admission::Clients::new(None, limits, None);
        assert_eq!(
            clients.admit(&clients.open(origin, Instant::ZERO), false, || Instant::ZERO),
            Ok(()),
            "any limit admits the first request"
        );
    }
    if let Ok(number) = gostd::parse_int(&text, 0) {
        assert_eq!(gostd::parse_int(&number.to_string(), 0), Ok(number));
    }
    Outcome::of(gostd::parse_csv_record(&text).is_ok())
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let seeds = [
        (
            "file",
            "\0%YAML 1.1\n---\nx: &a {max-wals: 0_17, y: [!!str 1, \"\\u00e9\"]}\n<<: *a\nname: >-\n  m\n",
        ),
        ("line", "\x01--name\0m\0--listen-peer-urls=unix:/a%20b,http://[::1]:1\0--feature-gates=AllAlpha=T"),
        (
            "rules",
            "\x03prefixes:\n  /a/*/: &a {bytes: 1.5GiB, history: 9%}\n  /b/: *a\nclients: {'*': {blocked: no}}\n",
        ),
        ("duration", "\x02-1h2.5ms"),
        ("number", "\x020x1_f"),
        ("rates", "\x02user:bob=4294967295, cn:*=1,[::1]=0,*=7"),
        ("list", "\x02\"a\\x00\"\"\",b"),
    ];
    seeds.map(|(name, input)| (name.into(), input.into())).into()
}
