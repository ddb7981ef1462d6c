//! Drawings: curves of two programs, and flame graphs.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::commands::profile::Stacks;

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

/// Draws callers below those whom they call; widths are values. What is too narrow to be seen is left out.
pub(crate) fn flames(stacks: &Stacks) -> String {
    let mut root = Flame::default();
    for (names, value) in stacks.iter().filter(|(_, value)| **value > 0.0) {
        root.value += value;
        let mut flame = &mut root;
        for name in names {
            flame = flame.callees.entry(name).or_default();
            flame.value += value;
        }
    }
    let depth = stacks.keys().map(Vec::len).max().unwrap_or(0).min(DEPTH_MAX);
    let height = (depth + 1) as f64 * ROW;
    let mut svg = begin(FLAMES_WIDTH, height);
    if root.value > 0.0 {
        draw(&mut svg, ("all", &root), (0.0, height - ROW), FLAMES_WIDTH / root.value, root.value, depth);
    }
    svg.push_str("</svg>\n");
    svg
}

#[derive(Default)]
struct Flame<'a> {
    value: f64,
    callees: BTreeMap<&'a str, Flame<'a>>,
}

fn draw(
    svg: &mut String,
    flame: (&str, &Flame<'_>),
    at: (f64, f64),
    scale: f64,
    all: f64,
    depth_left: usize,
) {
    let ((name, flame), (mut x, y)) = (flame, at);
    let width = flame.value * scale;
    if width < 0.5 {
        return;
    }
    let share = flame.value / all * 100.0;
    // Neighbours differ, and a function keeps its colour.
    let hue = name.bytes().fold(0_u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into())) % 50;
    let shown: String = name.chars().take((width / 6.5) as usize).collect();
    write!(
        svg,
        "<g><title>{} {share:.2}%</title><rect x=\"{x:.1}\" y=\"{y}\" width=\"{width:.1}\" height=\"{}\" \
         fill=\"hsl({hue},80%,70%)\" stroke=\"#fff\" stroke-width=\".4\"/>",
        escaped(name),
        ROW - 1.0,
    )
    .expect("a string grows");
    text(svg, (x + 2.0, y + ROW - 5.0), "start", &shown);
    svg.push_str("</g>\n");
    if depth_left > 0 {
        for (name, callee) in &flame.callees {
            draw(svg, (name, callee), (x, y - ROW), scale, all, depth_left - 1);
            x += callee.value * scale;
        }
    }
}

pub(crate) fn begin(width: f64, height: f64) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" font-family=\"sans-serif\" \
         font-size=\"12\">\n<rect width=\"100%\" height=\"100%\" fill=\"#fff\"/>\n"
    )
}

pub(crate) fn text(svg: &mut String, (x, y): (f64, f64), anchor: &str, text: &str) {
    let text = escaped(text);
    writeln!(svg, "<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{text}</text>")
        .expect("a string grows");
}

pub(crate) fn line(svg: &mut String, points: &[(f64, f64)], colour: &str) {
    let points: Vec<String> = points.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
    let points = points.join(" ");
    writeln!(svg, "<polyline points=\"{points}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"1.5\"/>")
        .expect("a string grows");
}

pub(crate) fn rectangle(svg: &mut String, (x, y): (f64, f64), (width, height): (f64, f64), colour: &str) {
    writeln!(svg, r#"<rect x="{x:.1}" y="{y:.1}" width="{width:.1}" height="{height:.1}" fill="{colour}"/>"#)
        .expect("a string grows");
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Of oxetcd, Go etcd and a third curve.
pub(crate) const COLOURS: [&str; 3] = ["#1b6ca8", "#c8553d", "#6a994e"];
const WIDTH: f64 = 640.0;
const HEIGHT: f64 = 360.0;
const LEFT: f64 = 60.0;
const RIGHT: f64 = 60.0;
const TOP: f64 = 40.0;
const BOTTOM: f64 = 50.0;
const FLAMES_WIDTH: f64 = 1400.0;
const ROW: f64 = 17.0;
const DEPTH_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flames_are_as_wide_as_what_they_call_takes() {
        let stack = |names: &str| names.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let svg = flames(&BTreeMap::from([
            (stack("main put<T>"), 3.0),
            (stack("main get"), 1.0),
            (stack("idle"), 4.0),
            (stack("gone"), -1.0),
        ]));
        for expected in ["main 50.00%", "put&lt;T&gt; 37.50%", "get 12.50%", "idle 50.00%"] {
            assert!(svg.contains(&format!("<title>{expected}</title>")), "{svg}");
        }
        assert!(!svg.contains("gone"));
    }

    #[test]
    fn curves_go_from_corner_to_corner_of_logarithmic_axes() {
        let svg =
            chart("throughput", "clients", &[("ours", vec![(1.0, 10.0), (10.0, 100.0), (100.0, 1000.0)])]);
        assert!(svg.contains("points=\"60.0,310.0 320.0,175.0 580.0,40.0\""), "{svg}");
    }
}
