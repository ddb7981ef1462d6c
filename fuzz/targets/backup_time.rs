//! Text as the value of `--to-time`.
#![no_main]

// By path, which spares the fuzz build all of `etcdutl`.
#[path = "../../shell/utl/src/backup/time.rs"]
mod time;

use fuzz::Outcome;
use jiff::Timestamp;
use jiff::tz::TimeZone;

fuzz::target!(run, seeds);

const NOW_US: u64 = 1_769_868_300_000_000;

fn run(input: &[u8]) -> Outcome {
    let text = String::from_utf8_lossy(input);
    let local = TimeZone::posix("CST6CDT,M3.2.0,M11.1.0").expect("the rule is valid");
    let Ok(time_us) = time::parse_in(&local, &text, NOW_US) else {
        assert!(
            !time::parse("--to-time", &text, NOW_US).is_err_and(|error| error.contains(char::is_control))
        );
        return Outcome::Refused;
    };
    let printed =
        Timestamp::from_microsecond(time_us.cast_signed()).expect("the time is in range").to_string();
    assert_eq!(time::parse_in(&local, &printed, NOW_US), Ok(time_us));
    // jiff's own parser takes other forms; where both take one, they agree. Leap seconds are rounded differently.
    if let Ok(theirs) = text.parse::<Timestamp>()
        && !text.contains(":60")
    {
        assert_eq!(theirs.as_microsecond().max(0).cast_unsigned(), time_us);
    }
    Outcome::of(true)
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let seeds = [
        ("rfc3339", "2026-01-31T14:05:00,123+01:00"),
        ("date", "Sat Jan 31 02:05:00 PM CST 2026"),
        ("mail", "Sat, 31 Jan 2026 14:05:00 -0530"),
        ("go", "2026-01-31 14:05:00.5 +0100 CET m=+0.1"),
        ("unix", "@1769868300.25"),
        ("span", "1 day 1h30.5m ago"),
    ];
    seeds.map(|(name, text)| (name.into(), text.into())).into()
}
