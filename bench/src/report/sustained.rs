//! Draws the time series of both servers, one panel per figure, with the maintenance marked.

use anyhow::{Context, ensure};

use crate::harness::figures::{SERIES, TIME};
use crate::harness::svg::{begin, line, rectangle, text};
use crate::report::chart::{COLOURS, short};
use crate::report::data::{self, Row};
use crate::scenarios::sustained::{COMPACTION_SECONDS, CURVES, FULL_SECONDS, NAME, SCHEDULE, START};

pub(crate) fn render(rows: &[Row]) -> anyhow::Result<String> {
    let panels = CURVES.map(|figure| windows(rows, figure));
    ensure!(panels.iter().all(|windows| !windows.is_empty()), "{MISSING}");
    let length = panels[0].iter().map(|(end, _)| *end).fold(0.0, f64::max);
    let x_of = |seconds: f64| LEFT + (seconds / length).min(1.0) * (RIGHT - LEFT);
    let mut svg = begin(RIGHT + 20.0, BOTTOM + 44.0);
    for (side, name) in ["oxetcd", "Go etcd"].into_iter().enumerate() {
        let x = LEFT + 100.0 * side as f64;
        rectangle(&mut svg, (x, 12.0), (20.0, 5.0), COLOURS[side]);
        text(&mut svg, (x + 26.0, 19.0), "start", name);
    }
    text(
        &mut svg,
        (RIGHT, 19.0),
        "end",
        "Lower is better. Bars: duration of an operation. Vertical lines: compactions.",
    );
    for (name, _) in SCHEDULE {
        let find = |figure: String| data::find(rows, NAME, &figure).and_then(both).context(MISSING);
        let (starts, times_ms) =
            (find(format!("{SERIES}{name}: {START}"))?, find(format!("{name}: {TIME}"))?);
        text(&mut svg, (x_of(starts[0]), 44.0), "start", name);
        for (side, (start, time_ms)) in starts.into_iter().zip(times_ms).enumerate() {
            let (x, width) = (x_of(start), (x_of(start + time_ms / 1000.0) - x_of(start)).max(2.0));
            rectangle(&mut svg, (x, TOP), (width, BOTTOM - TOP), "#f0f0f0");
            rectangle(&mut svg, (x, 50.0 + 7.0 * side as f64), (width, 5.0), COLOURS[side]);
        }
    }
    for seconds in COMPACTION_SECONDS {
        let x = x_of(f64::from(seconds) / FULL_SECONDS * length);
        line(&mut svg, &[(x, TOP), (x, BOTTOM)], "#ddd");
    }
    for (index, (figure, windows)) in CURVES.iter().zip(&panels).enumerate() {
        panel(&mut svg, TOP + PANEL * index as f64, figure, windows, x_of);
    }
    for seconds in (0..=5).map(|fifth| length * f64::from(fifth) / 5.0) {
        text(&mut svg, (x_of(seconds), BOTTOM + 18.0), "middle", &short(seconds));
    }
    text(&mut svg, (x_of(length / 2.0), BOTTOM + 36.0), "middle", "seconds");
    svg.push_str("</svg>\n");
    Ok(svg)
}

/// The end of a window in seconds, and the values of oxetcd and Go.
type Window = (f64, [f64; 2]);

fn windows(rows: &[Row], figure: &str) -> Vec<Window> {
    let suffix = format!(" s: {figure}");
    let window =
        |row: &Row| row.figure.strip_prefix(SERIES)?.strip_suffix(&suffix)?.parse().ok().zip(both(row));
    rows.iter().filter(|row| row.scenario == NAME).filter_map(window).collect()
}

fn both(row: &Row) -> Option<[f64; 2]> {
    Some([row.oxetcd, row.go?])
}

/// Latencies get a logarithmic axis from 1 ms, the other figures a linear one from 0.
fn panel(svg: &mut String, top: f64, figure: &str, windows: &[Window], x_of: impl Fn(f64) -> f64) {
    let highest = windows.iter().flat_map(|(_, values)| *values).fold(10.0, f64::max);
    let is_logarithmic = figure.ends_with(", ms");
    let ticks: Vec<f64> = if is_logarithmic {
        (0..=highest.log10().ceil() as i32).map(|power| 10f64.powi(power)).collect()
    } else {
        let unit = 10f64.powf((highest / 4.0).log10().floor());
        (0..=4).map(|step| f64::from(step) * (highest / 4.0 / unit).ceil() * unit).collect()
    };
    let scale = |value: f64| if is_logarithmic { value.max(1.0).log10() } else { value };
    let y_of = |value| top + PANEL - scale(value) / scale(ticks[ticks.len() - 1]) * (PANEL - 32.0);
    text(svg, (LEFT, top + 24.0), "start", figure);
    for &tick in &ticks {
        line(svg, &[(LEFT, y_of(tick)), (RIGHT, y_of(tick))], "#ddd");
        text(svg, (LEFT - 6.0, y_of(tick) + 4.0), "end", &short(tick));
    }
    let half_window = windows[0].0 / 2.0;
    for side in [1, 0] {
        let points: Vec<_> =
            windows.iter().map(|(end, values)| (x_of(end - half_window), y_of(values[side]))).collect();
        line(svg, &points, COLOURS[side]);
    }
}

const MISSING: &str = "the results lack the time series: measure again with --only sustained";
const LEFT: f64 = 50.0;
const RIGHT: f64 = 820.0;
const TOP: f64 = 64.0;
const PANEL: f64 = 140.0;
const BOTTOM: f64 = TOP + PANEL * CURVES.len() as f64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_series_is_drawn_and_stays_out_of_tables() {
        let row =
            |figure| Row { scenario: NAME.into(), figure, oxetcd: 10.0, go: Some(100.0), ..Row::default() };
        let mut rows = Vec::new();
        for end in [150, 300] {
            rows.extend(CURVES.map(|figure| row(format!("{SERIES}{end}.0 s: {figure}"))));
        }
        assert_eq!(data::table(&rows), data::table([]));
        assert!(render(&rows).is_err() && render(&[]).is_err());
        for (name, _) in SCHEDULE {
            rows.extend([format!("{SERIES}{name}: {START}"), format!("{name}: {TIME}")].map(row));
        }
        let svg = render(&rows).unwrap();
        for expected in ["242.5,150.0 627.5,150.0", "242.5,96.0 627.5,96.0", ">defragmentation<"] {
            assert!(svg.contains(expected), "{expected} is not in {svg}");
        }
    }
}
