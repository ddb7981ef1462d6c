//! Draws the curves of two programs over logarithmic axes.

use crate::harness::svg::{begin, line, text};

/// A curve: its name, and its points by ascending x, all above 0.
pub(crate) type Curve = (&'static str, Vec<(f64, f64)>);

/// Draws curves over logarithmic axes.
pub(crate) fn chart(title: &str, x_title: &str, curves: &[Curve]) -> String {
    let points = || curves.iter().flat_map(|(_, points)| points).copied();
    let range = |values: &mut dyn Iterator<Item = f64>| {
        values
            .fold((f64::INFINITY, f64::MIN_POSITIVE), |(low, high), value| (low.min(value), high.max(value)))
    };
    let (x_low, x_high) = range(&mut points().map(|(x, _)| x));
    let (y_low, y_high) = range(&mut points().map(|(_, y)| y));
    // Where a value lies between the ends of its axis.
    let part = |value: f64, low: f64, high: f64| (value / low).ln() / (high / low).ln().max(1e-9);
    let x_of = |x| LEFT + part(x, x_low, x_high) * (WIDTH - LEFT - RIGHT);
    let y_of = |y| HEIGHT - BOTTOM - part(y, y_low, y_high) * (HEIGHT - TOP - BOTTOM);
    let mut svg = begin(WIDTH, HEIGHT);
    text(&mut svg, (LEFT, 20.0), "start", title);
    text(&mut svg, ((WIDTH + LEFT - RIGHT) / 2.0, HEIGHT - 8.0), "middle", x_title);
    for y in ticks(y_low, y_high) {
        let at = y_of(y);
        line(&mut svg, &[(LEFT, at), (WIDTH - RIGHT, at)], "#ddd");
        text(&mut svg, (LEFT - 6.0, at + 4.0), "end", &short(y));
    }
    for x in ticks(x_low, x_high).into_iter().filter(|x| short(*x).starts_with('1')) {
        text(&mut svg, (x_of(x), HEIGHT - BOTTOM + 18.0), "middle", &short(x));
    }
    for ((name, points), colour) in curves.iter().zip(COLOURS) {
        let places: Vec<(f64, f64)> = points.iter().map(|(x, y)| (x_of(*x), y_of(*y))).collect();
        line(&mut svg, &places, colour);
        if let Some((x, y)) = places.last() {
            text(&mut svg, (x + 6.0, y + 4.0), "start", name);
        }
    }
    svg.push_str("</svg>\n");
    svg
}

/// 1, 2 and 5 of each power of ten from `low` to `high`.
fn ticks(low: f64, high: f64) -> Vec<f64> {
    let powers = low.log10().floor() as i32..=high.log10().ceil() as i32;
    let all = powers.flat_map(|power| [1.0, 2.0, 5.0].map(|digit| digit * 10f64.powi(power)));
    all.filter(|tick| (low * 0.999..=high * 1.001).contains(tick)).collect()
}

pub(crate) fn short(value: f64) -> String {
    match value {
        1e6.. => format!("{}M", value / 1e6),
        1e3.. => format!("{}k", value / 1e3),
        _ => format!("{}", (value * 1e6).round() / 1e6),
    }
}

/// Of oxetcd, Go etcd and a third curve.
pub(crate) const COLOURS: [&str; 3] = ["#1b6ca8", "#c8553d", "#6a994e"];
const WIDTH: f64 = 640.0;
const HEIGHT: f64 = 360.0;
const LEFT: f64 = 60.0;
const RIGHT: f64 = 60.0;
const TOP: f64 = 40.0;
const BOTTOM: f64 = 50.0;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn curves_go_from_corner_to_corner_of_logarithmic_axes() {
        let svg =
            chart("throughput", "clients", &[("ours", vec![(1.0, 10.0), (10.0, 100.0), (100.0, 1000.0)])]);
        assert!(svg.contains("points=\"60.0,310.0 320.0,175.0 580.0,40.0\""), "{svg}");
    }
}
