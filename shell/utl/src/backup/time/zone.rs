//! The offset from UTC that a printed time has, by its number or by its zone's abbreviation.

use jiff::civil::DateTime;
use jiff::tz::{Offset, TimeZone};

/// The offset of the wall time `civil`. An abbreviation that `local` uses at that time means the local zone.
pub(super) fn offset(
    numeric: Option<Offset>,
    abbreviation: Option<&str>,
    civil: DateTime,
    local: &TimeZone,
) -> Result<Offset, String> {
    let Some(name) = abbreviation else {
        return numeric.ok_or_else(|| {
            let here = local.to_timestamp(civil).map(|time| local.to_offset(time)).unwrap_or(Offset::UTC);
            format!("has no zone; write it with a zone: add Z for UTC, or {} for this machine's", text(here))
        });
    };
    let known = meanings(name);
    if let Some(numeric) = numeric {
        return match known[..] {
            [only] if only != numeric && !local_meanings(name, civil, local).contains(&numeric) => {
                Err(format!("has the offset {}, but {name} is {}; leave one out", text(numeric), text(only)))
            }
            _ => Ok(numeric),
        };
    }
    let here = local_meanings(name, civil, local);
    match &(if here.is_empty() { known } else { here })[..] {
        [only] => Ok(*only),
        [] => Err(format!("has the unknown zone {name}; replace it with a numeric offset, such as +01:00")),
        several => {
            let offsets = Vec::from_iter(several.iter().copied().map(text)).join(" or ");
            Err(format!(
                "has the ambiguous zone {name}; replace it with its numeric offset, such as {offsets}"
            ))
        }
    }
}

fn meanings(name: &str) -> Vec<Offset> {
    let found = ABBREVIATIONS.iter().filter(|(known, _)| known.eq_ignore_ascii_case(name));
    found
        .flat_map(|(_, minutes)| *minutes)
        .filter_map(|minutes| Offset::from_seconds(minutes * 60).ok())
        .collect()
}

/// Two if the clocks were put back and the zone kept its name.
fn local_meanings(name: &str, civil: DateTime, local: &TimeZone) -> Vec<Offset> {
    let times = [local.to_ambiguous_timestamp(civil).earlier(), local.to_ambiguous_timestamp(civil).later()];
    let infos = times.into_iter().flatten().map(|time| local.to_offset_info(time));
    let mut offsets: Vec<_> = infos
        .filter(|info| info.abbreviation().eq_ignore_ascii_case(name))
        .map(|info| info.offset())
        .collect();
    offsets.dedup();
    offsets
}

fn text(offset: Offset) -> String {
    let (sign, minutes) = (if offset.seconds() < 0 { '-' } else { '+' }, offset.seconds().abs() / 60);
    format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60)
}

/// Minutes east of UTC: the abbreviations that the tz database has today, and other common meanings of them.
const ABBREVIATIONS: &[(&str, &[i32])] = &[
    ("ACDT", &[630]),
    ("ACST", &[570]),
    ("ADT", &[-180]),
    ("AEDT", &[660]),
    ("AEST", &[600]),
    ("AKDT", &[-480]),
    ("AKST", &[-540]),
    ("AST", &[-240, 180]),
    ("AWST", &[480]),
    ("BST", &[60, 360]),
    ("CAT", &[120]),
    ("CDT", &[-300, -240]),
    ("CEST", &[120]),
    ("CET", &[60]),
    ("ChST", &[600]),
    ("CST", &[-360, -300, 480]),
    ("EAT", &[180]),
    ("EDT", &[-240]),
    ("EEST", &[180]),
    ("EET", &[120]),
    ("EST", &[-300]),
    ("GMT", &[0]),
    ("HDT", &[-540]),
    ("HKT", &[480]),
    ("HST", &[-600]),
    ("IDT", &[180]),
    ("IST", &[60, 120, 330]),
    ("JST", &[540]),
    ("KST", &[540]),
    ("MDT", &[-360]),
    ("MEST", &[120]),
    ("MET", &[60]),
    ("MSK", &[180]),
    ("MST", &[-420]),
    ("NDT", &[-150]),
    ("NST", &[-210]),
    ("NZDT", &[780]),
    ("NZST", &[720]),
    ("PDT", &[-420]),
    ("PKT", &[300]),
    // Also the Philippines.
    ("PST", &[-480, 480]),
    ("SAST", &[120]),
    ("SST", &[-660, 480]),
    ("UT", &[0]),
    ("UTC", &[0]),
    ("WAT", &[60]),
    ("WEST", &[60]),
    ("WET", &[0]),
    ("WIB", &[420]),
    ("WIT", &[540]),
    ("WITA", &[480]),
    ("Z", &[0]),
];
