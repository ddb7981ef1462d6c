//! oxetcd's own durations and sizes: one syntax and one range for flag, environment and file.

use config::{Action, Failure, Flag, GoDuration, Kind, Section, Value};

const BACKUP: &str = "--backup-url=file:///backup";

/// The value of `name` and the lines logged, or all that the failure says.
fn start(
    name: &str,
    args: &[String],
    env: &[(String, String)],
    file: &str,
) -> Result<(Value, String), String> {
    match config::parse(args, env, &|_| Ok(file.to_owned())) {
        Ok((Action::Run(config), notices)) => {
            Ok((config.settings.get(name).value.clone(), crate::common::extra(&notices).join("\n")))
        }
        Ok(other) => panic!("{other:?}"),
        Err(Failure { stderr, notices, .. }) => Err(stderr + &crate::common::print(&notices).join("\n")),
    }
}

fn in_file(name: &str, value: &str) -> Result<(Value, String), String> {
    start(name, &["--config-file=f".to_owned()], &[], &format!("{name}: {value}"))
}

/// By flag, by variable, and in a file: plain, quoted and as JSON.
fn from_every_source(name: &str, value: &str, other_flags: &[&str]) -> Vec<Result<(Value, String), String>> {
    let variable = config::find_flag(name).unwrap().env_name().unwrap();
    let args = |flags: &[&str]| Vec::from_iter(flags.iter().chain(other_flags).map(ToString::to_string));
    let in_file = |file: String| start(name, &args(&["--config-file=f"]), &[], &file);
    vec![
        start(name, &args(&[&format!("--{name}={value}")]), &[], ""),
        start(name, &args(&[]), &[(variable, value.to_owned())], ""),
        in_file(format!("{name}: {value}")),
        in_file(format!("{name}: '{value}'")),
        in_file(format!("{{\"{name}\": \"{value}\"}}")),
    ]
}

fn everywhere(name: &str, value: &str) -> Vec<Result<Value, String>> {
    from_every_source(name, value, &[]).into_iter().map(|result| result.map(|(value, _)| value)).collect()
}

fn own(kinds: &[Kind]) -> Vec<&'static Flag> {
    config::all_flags().filter(|flag| flag.section == Section::Own && kinds.contains(&flag.kind)).collect()
}

fn duration(text: &str) -> Value {
    Value::Duration(GoDuration::parse(text).unwrap())
}

#[test]
fn a_value_means_the_same_from_every_source() {
    for (name, text, expected) in [
        ("backup-retention", "168h", duration("168h")),
        ("backup-retention", "1s", duration("1s")),
        ("backup-retention", "999999h", duration("999999h")),
        ("backup-base-interval", "500ms", duration("500ms")),
        ("backup-max-lag", "200ms", duration("200ms")),
        ("backup-max-lag", "1h30m", duration("90m")),
        ("scrub-interval", "20ms", duration("20ms")),
        ("batch-interval", "500us", duration("500us")),
        ("scrub-bytes-per-second", "0x10000", Value::Uint(65536)),
        ("memory-budget-bytes", "268_435_456", Value::Int(256 << 20)),
        ("memory-budget-bytes", "-1", Value::Int(-1)),
        ("max-leases", "-1", Value::Int(-1)),
        ("network-threads", "256", Value::Uint(256)),
        ("fast-failover", "false", Value::Bool(false)),
    ] {
        assert_eq!(everywhere(name, text), vec![Ok(expected); 5], "{name}: {text}");
    }
}

#[test]
fn every_duration_and_size_takes_zero_and_its_default_and_has_a_remedy() {
    for flag in own(&[Kind::Duration, Kind::DurationOrEmpty, Kind::Int, Kind::Uint, Kind::Uint32]) {
        for text in ["0", flag.default] {
            assert!(everywhere(flag.name, text).iter().all(Result::is_ok), "{}: {text}", flag.name);
        }
        for result in everywhere(flag.name, "plenty") {
            assert!(result.unwrap_err().contains("; write "), "{} has no entry in limits.rs", flag.name);
        }
    }
}

#[test]
fn unusable_values_are_rejected_from_every_source() {
    for (name, text, cause) in [
        ("backup-retention", "604800", "it has no unit; write a duration of at least 1s, such as 168h"),
        ("backup-retention", "1.5", "no unit"),
        ("backup-retention", "604800us", "too small"),
        ("backup-retention", "9999999999h", "too large"),
        ("backup-retention", "7d", "not a duration in the units h, m, s"),
        ("backup-base-interval", "12us", "too small"),
        ("backup-max-lag", "1ms", "too small"),
        ("backup-max-lag", "-1s", "negative"),
        ("scrub-bytes-per-second", "-1", "negative"),
        ("snapshot-bytes-per-second", "100", "too small"),
        ("memory-budget-bytes", "1GiB", "not a whole number without a unit; write a whole number of bytes"),
        ("memory-budget-bytes", "99999999999999999999", "out of range"),
        ("network-threads", "257", "too large; write 1 to 256"),
        ("network-threads", "18446744073709551615", "too large"),
    ] {
        for result in from_every_source(name, text, &[BACKUP]) {
            let error = result.expect_err(text).to_lowercase().replace('_', "-");
            assert!(error.contains(name) && error.contains(&cause.to_lowercase()), "{name}: {text}: {error}");
        }
    }
}

#[test]
fn promise_unusual_values_that_0_2_0_accepted_take_effect_with_a_warning() {
    for (name, text, other_flags) in [
        ("scrub-bytes-per-second", "512", &[][..]),
        ("scrub-interval", "-1s", &[]),
        ("scrub-interval", "60ns", &[]),
        ("batch-interval", "3m", &[]),
        ("batch-interval", "3ns", &[]),
        ("batch-interval", "-1ms", &[]),
        ("backup-retention", "-1h", &[BACKUP]),
        ("backup-base-interval", "10ms", &[BACKUP]),
        ("backup-max-lag", "2562047h", &[BACKUP]),
        // Without a backup, these have no effect.
        ("backup-retention", "1ms", &[]),
        ("backup-base-interval", "12us", &[]),
        ("backup-max-lag", "-1s", &[]),
    ] {
        for result in from_every_source(name, text, other_flags) {
            let (value, logged) = result.unwrap();
            assert_eq!(value, text.parse().map_or_else(|_| duration(text), Value::Uint));
            assert!(logged.contains(&format!("outside its usual range flag=--{name}")), "{logged}");
        }
    }
}

#[test]
fn promise_only_the_last_value_must_be_in_range() {
    let args = ["--network-threads=300", "--network-threads=4"].map(String::from);
    assert_eq!(start("network-threads", &args, &[], "").unwrap().0, Value::Uint(4));
}

#[test]
fn seconds_and_milliseconds_are_not_silently_taken_for_nanoseconds() {
    let args = ["--config-file=f", BACKUP].map(String::from);
    for flag in own(&[Kind::Duration]) {
        let default_ms = GoDuration::parse(flag.default).unwrap().0 / 1_000_000;
        for number in [1, 3600, (default_ms / 1000).max(1), default_ms, default_ms * 20] {
            let result = start(flag.name, &args, &[], &format!("{}: {number}", flag.name));
            let worked_in_0_2_0 = match flag.name {
                "scrub-interval" | "batch-interval" => true,
                "backup-base-interval" => number >= 10_000_000,
                // 0.2.0 rejected the others, or deleted the archive.
                _ => false,
            };
            assert_eq!(result.is_ok(), worked_in_0_2_0, "{result:?}");
            let said = result.map_or_else(|error| error, |(_, logged)| logged);
            assert!(said.contains("it has no unit"), "{said}");
        }
    }
}

#[test]
fn promise_nanoseconds_in_a_file_keep_working_with_a_warning() {
    for flag in own(&[Kind::Duration]) {
        let default = GoDuration::parse(flag.default).unwrap();
        let (value, logged) = in_file(flag.name, &default.0.to_string()).unwrap();
        assert_eq!(value, Value::Duration(default));
        assert!(
            logged.contains(&format!("nanoseconds key={} write-instead={default}", flag.name)),
            "{logged}"
        );
        assert!(!in_file(flag.name, "0").unwrap().1.contains("nanoseconds"));
    }
}

#[test]
fn an_empty_value_in_a_file_is_the_default_and_a_list_is_an_error() {
    for text in ["", "''", "' '", "' 168h '"] {
        assert_eq!(in_file("backup-retention", text).unwrap().0, duration("168h"), "{text}");
    }
    for text in ["[1h]", "{hours: 1}", "true"] {
        assert!(in_file("backup-retention", text).unwrap_err().contains("such as 168h"), "{text}");
    }
}

#[test]
fn a_backup_needs_a_lag_and_a_base_interval() {
    for name in ["backup-max-lag", "backup-base-interval"] {
        let error = crate::common::refusal(&format!("--backup-url=file:///b --{name}=0"), &[]);
        assert!(error.starts_with(&format!("--{name} cannot be 0 with --backup-url; write")), "{error}");
    }
}

#[test]
fn keys_of_go_stay_strict() {
    for (name, text) in [("corrupt-check-time", "1h"), ("max-wals", "'5'"), ("pre-vote", "'true'")] {
        assert!(in_file(name, text).unwrap_err().contains("cannot unmarshal string"), "{name}");
    }
    let (value, logged) = in_file("corrupt-check-time", "60").unwrap();
    assert_eq!((value, logged.contains("nanoseconds")), (duration("60ns"), false));
}

#[test]
fn repeated_lists_are_joined() {
    for name in ["backup-recipients", "client-rate-limits"] {
        let args = ["cleared", "", "a,b=1", "b=2,c"].map(|value| format!("--{name}={value}"));
        assert_eq!(start(name, &args, &[], "").unwrap().0, Value::Text("a,b=2,c".to_owned()));
    }
}

#[test]
fn the_url_of_an_archive_is_not_logged() {
    for name in ["backup-url", "initial-restore-url", "standby-url"] {
        let variable = config::find_flag(name).unwrap().env_name().unwrap();
        let (_, notices) =
            config::parse(&[], &[(variable.clone(), "s3://id:secret@bucket".into())], &|_| Ok(String::new()))
                .unwrap();
        let logged = crate::common::print(&notices).join("\n");
        assert!(logged.contains(&variable) && !logged.contains("secret"), "{logged}");
    }
}
