//! The table of the scenario overload.

use std::fmt::Write;

use crate::report::data::{self, Row};
use crate::scenarios::overload::criteria::{
    GROWTH, GROWTH_MAX, LONGEST, MISSES, NAMED, P99, RECEIVED, REJECTED, SERVED, UNFINISHED,
};
use crate::scenarios::overload::{NAME, all_loads};

/// One line for each load that `rows` have.
pub(crate) fn table(rows: &[Row]) -> anyhow::Result<String> {
    let mut text = String::from(
        "| Load | Requests in flight | Served / rejected / unfinished | Received, MiB | Growth: leader / worst, MiB \
         | Victim: p99 / max, ms | Named | Criteria |\n|---|---|--:|--:|--:|--:|---|---|\n",
    );
    for (load, about) in all_loads() {
        let find = |name: &str| data::find(rows, NAME, &format!("{load}: {name}")).map(|row| row.oxetcd);
        let cell = |names: &[&str]| {
            let values =
                names.iter().filter_map(|name| find(name)).map(|value| format!("{:.0}", value.max(0.0)));
            values.collect::<Vec<_>>().join(" / ")
        };
        let Some(misses) = find(MISSES) else { continue };
        let cells =
            [&[SERVED, REJECTED, UNFINISHED][..], &[RECEIVED], &[GROWTH, GROWTH_MAX], &[P99, LONGEST]]
                .map(cell);
        let named = if find(NAMED) == Some(1.0) { "yes" } else { "no" };
        let criteria = if misses == 0.0 { "met".to_owned() } else { format!("**{misses} missed**") };
        writeln!(text, "| `{load}` | {about} | {} | {named} | {criteria} |", cells.join(" | "))?;
    }
    if rows.iter().all(|row| row.scenario != NAME) {
        text.push_str("| not measured | | | | | | | |\n");
    }
    Ok(text)
}
