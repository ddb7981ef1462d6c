//! The text that Prometheus reads, version 0.0.4.

use crate::metrics::Distribution;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Families of metrics, written in the order of their names.
#[derive(Debug, Default)]
pub struct Page {
    families: BTreeMap<&'static str, Family>,
}

/// All series of one name. One without series is left out of the page.
#[derive(Debug)]
pub struct Family {
    name: &'static str,
    kind: &'static str,
    help: &'static str,
    series: String,
}

impl Page {
    /// What only rises.
    pub fn counter(&mut self, name: &'static str, help: &'static str) -> &mut Family {
        self.family(name, "counter", help)
    }

    /// What rises and falls.
    pub fn gauge(&mut self, name: &'static str, help: &'static str) -> &mut Family {
        self.family(name, "gauge", help)
    }

    /// What is counted by size.
    pub fn histogram(&mut self, name: &'static str, help: &'static str) -> &mut Family {
        self.family(name, "histogram", help)
    }

    /// What is told by quantiles.
    pub fn summary(&mut self, name: &'static str, help: &'static str) -> &mut Family {
        self.family(name, "summary", help)
    }

    fn family(&mut self, name: &'static str, kind: &'static str, help: &'static str) -> &mut Family {
        self.families.entry(name).or_insert(Family { name, kind, help, series: String::new() })
    }

    /// The text.
    pub fn into_text(self) -> String {
        let families = self.families.into_values().filter(|family| !family.series.is_empty());
        families.fold(String::new(), |mut text, Family { name, kind, help, series }| {
            text.push_str(&format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{series}"));
            text
        })
    }
}

/// The name of a label and its value.
pub type Label<'a> = (&'static str, &'a str);

impl Family {
    /// The one series without labels.
    pub fn value(&mut self, value: impl Into<Number>) {
        self.labelled(&[], value);
    }

    /// A series; labels in the order of their names.
    pub fn labelled(&mut self, labels: &[Label<'_>], value: impl Into<Number>) {
        self.line("", labels, value.into());
    }

    /// A histogram. `unit` is what one of the unit shown is in the unit counted, as 1e9 for seconds counted in
    /// nanoseconds.
    pub fn distribution(&mut self, labels: &[Label<'_>], distribution: &Distribution, unit: f64) {
        let mut below = 0;
        for (bound, count) in distribution.bounds.iter().zip(&distribution.counts) {
            below += count;
            let mut text = String::new();
            push_number(&mut text, Number::from(*bound).0 / unit);
            self.line("_bucket", &[labels, &[("le", &text)]].concat(), below.into());
        }
        let count = Number::from(distribution.count());
        self.line("_bucket", &[labels, &[("le", "+Inf")]].concat(), count);
        self.line("_sum", labels, Number(Number::from(distribution.sum).0 / unit));
        self.line("_count", labels, count);
    }

    /// The quantiles, each with its label, and sum and count of all.
    pub fn quantiles(&mut self, quantiles: &[(&str, f64)], sum: f64, count: u64) {
        for (quantile, value) in quantiles {
            self.line("", &[("quantile", *quantile)], Number(*value));
        }
        self.line("_sum", &[], Number(sum));
        self.line("_count", &[], count.into());
    }

    fn line(&mut self, suffix: &str, labels: &[Label<'_>], value: Number) {
        self.series.push_str(self.name);
        self.series.push_str(suffix);
        for (position, (name, value)) in labels.iter().enumerate() {
            self.series.push_str(if position == 0 { "{" } else { "," });
            self.series.push_str(name);
            self.series.push_str("=\"");
            push_escaped(&mut self.series, value);
            self.series.push('"');
        }
        self.series.push_str(if labels.is_empty() { " " } else { "} " });
        push_number(&mut self.series, value.0);
        self.series.push('\n');
    }
}

/// A value as Prometheus keeps it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Number(f64);

impl From<f64> for Number {
    fn from(value: f64) -> Self {
        Self(value)
    }
}

impl From<u64> for Number {
    fn from(value: u64) -> Self {
        Self(value as f64)
    }
}

impl From<i64> for Number {
    fn from(value: i64) -> Self {
        Self(value as f64)
    }
}

impl From<usize> for Number {
    fn from(value: usize) -> Self {
        Self(value as f64)
    }
}

impl From<bool> for Number {
    fn from(value: bool) -> Self {
        Self(f64::from(u8::from(value)))
    }
}

fn push_escaped(out: &mut String, text: &str) {
    for ch in text.chars() {
        match ch {
            '\\' => out.push_str("\\\\"),
            '"' => out.push_str("\\\""),
            '\n' => out.push_str("\\n"),
            ch => out.push(ch),
        }
    }
}

/// The fewest digits that stand for `value`, as Go prints it: with an exponent from a million on and below 0.0001.
fn push_number(out: &mut String, value: f64) {
    if !value.is_finite() {
        out.push_str(match value {
            f64::INFINITY => "+Inf",
            f64::NEG_INFINITY => "-Inf",
            _ => "NaN",
        });
        return;
    }
    let scientific = format!("{value:e}");
    let (digits, exponent) = scientific.split_once('e').expect("there is an exponent");
    let exponent: i32 = exponent.parse().expect("it is a number");
    let written = if (-4..6).contains(&exponent) {
        write!(out, "{value}")
    } else {
        let sign = if exponent < 0 { '-' } else { '+' };
        write!(out, "{digits}e{sign}{:02}", exponent.abs())
    };
    written.expect("a string takes everything");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::{Histogram, doubling};

    #[test]
    fn numbers_are_printed_as_go_prints_them() {
        for (value, text) in [
            (0.0, "0"),
            (-1.0, "-1"),
            (999_999.0, "999999"),
            (1_048_576.0, "1.048576e+06"),
            (1e6, "1e+06"),
            (0.0001, "0.0001"),
            (0.000_012_5, "1.25e-05"),
            (1e100, "1e+100"),
            (8.192, "8.192"),
            (f64::INFINITY, "+Inf"),
            (f64::NAN, "NaN"),
        ] {
            let mut out = String::new();
            push_number(&mut out, value);
            assert_eq!(out, text);
        }
    }

    #[test]
    fn a_page_lists_families_by_name_and_leaves_out_empty_ones() {
        static BOUNDS: [u64; 2] = doubling(500_000_000);
        let histogram = Histogram::new(&BOUNDS);
        histogram.observe(1_000_000_000);
        histogram.observe(1_500_000_000);
        let mut page = Page::default();
        page.histogram("c_seconds", "Time.").distribution(&[("op", "x")], &(&histogram).into(), 1e9);
        page.counter("b_total", "Nothing.");
        let family = page.gauge("a", "Said.");
        family.labelled(&[("name", "\"\\\n")], true);
        page.gauge("a", "Said.").labelled(&[("name", "b"), ("stage", "")], 2_u64);
        let expected = "\
# HELP a Said.
# TYPE a gauge
a{name=\"\\\"\\\\\\n\"} 1
a{name=\"b\",stage=\"\"} 2
# HELP c_seconds Time.
# TYPE c_seconds histogram
c_seconds_bucket{op=\"x\",le=\"0.5\"} 0
c_seconds_bucket{op=\"x\",le=\"1\"} 1
c_seconds_bucket{op=\"x\",le=\"+Inf\"} 2
c_seconds_sum{op=\"x\"} 2.5
c_seconds_count{op=\"x\"} 2
";
        assert_eq!(page.into_text(), expected);
    }
}
