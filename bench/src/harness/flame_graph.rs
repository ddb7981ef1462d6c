//! Draws the stacks of a profile as a flame graph.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::harness::svg::{begin, escaped, text};

/// Values by the names of callers, the outermost first.
pub(crate) type Stacks = BTreeMap<Vec<String>, f64>;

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
}
