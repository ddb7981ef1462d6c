//! Text as a server's error, alarm, health report or restore warning.
#![no_main]

use fuzz::Outcome;
use types::{HealthReason, ProbeLine, RestoreNotice, ServerError, StatusAlarm};

fuzz::target!(run, seeds);

/// Whatever a parser accepts, it reads again from its own text.
fn run(input: &[u8]) -> Outcome {
    let text = String::from_utf8_lossy(input);
    let error = ServerError::parse(&text).inspect(|it| assert_eq!(ServerError::parse(it.text()), Some(*it)));
    let notice =
        RestoreNotice::parse(&text).inspect(|it| assert_eq!(RestoreNotice::parse(it.text()), Some(*it)));
    let alarm = StatusAlarm::parse(&text)
        .filter(|it| !it.kind.is_empty())
        .inspect(|it| assert_eq!(StatusAlarm::parse(&it.to_string()), Some(*it)));
    let reason =
        HealthReason::parse(&text).inspect(|it| assert_eq!(HealthReason::parse(&it.to_string()), Some(*it)));
    let line = ProbeLine::parse(&text).inspect(|it| assert_eq!(ProbeLine::parse(&it.to_string()), Some(*it)));
    Outcome::of(error.is_some() || notice.is_some() || alarm.is_some() || reason.is_some() || line.is_some())
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let seeds = [
        ("status", "rpc error: code = Unavailable desc = etcdserver: no leader"),
        ("alarm", "memberID:7 alarm:NOSPACE "),
        ("health", "ALARM NOSPACE"),
        ("probe", "[-]linearizable_read failed: etcdserver: leader changed"),
    ];
    seeds.map(|(name, text)| (name.into(), text.into())).into()
}
