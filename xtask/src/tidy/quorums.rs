//! Only `types::Voters` decides what a quorum is. Tests and the simulator count for themselves, as oracles.
//!
//! The rule reads single lines, so it finds the usual spellings and not every possible one.

const HOME: &str = "core/types/src/voters.rs";

/// Rejected on any line.
const COUNTING: &[&str] = &[
    "fn quorum(",
    "count() / 2",
    "count() * 2",
    "voters().count()",
    "voters.len() == 1",
    "voters.len() == 2",
];
/// Rejected on a line that also has one of [`SUBJECTS`].
const HALVING: &[&str] = &[" / 2", " * 2", " 2 * ", " >> 1", ".div_ceil(2)"];
const SUBJECTS: &[&str] =
    &["voter", "members.", "members()", "members /", "> members", "peers.", "quorum", "majority", " / 2 + 1"];

pub(super) fn check(path: &str, text: &str, breaches: &mut Vec<String>) {
    let is_product = (path.starts_with("core/") || path.starts_with("shell/")) && path.contains("/src/");
    let is_test = path.ends_with("_test.rs") || path.ends_with("/tests.rs") || path.contains("/tests/");
    if !is_product || is_test || path == HOME {
        return;
    }
    for (number, line) in text.lines().take_while(|line| *line != "mod tests {").enumerate() {
        if !line.trim_start().starts_with("//") && counts_a_quorum(line) {
            breaches.push(format!(
                "{path}:{}: counts voters or a quorum; ask `types::Voters`, which knows who may vote",
                number + 1
            ));
        }
    }
}

fn counts_a_quorum(line: &str) -> bool {
    let has_any = |texts: &[&str]| texts.iter().any(|text| has(line, text));
    has_any(COUNTING) || has_any(HALVING) && has_any(SUBJECTS)
}

/// Whether `line` has `text`, and no number at its end goes on, as in `/ 20` or `/ 2.0`.
fn has(line: &str, text: &str) -> bool {
    let ends_in_number = text.ends_with(|last: char| last.is_ascii_digit());
    let goes_on = |rest: &str| rest.starts_with(|next: char| next.is_ascii_digit() || "._".contains(next));
    line.split(text).skip(1).any(|rest| !(ends_in_number && goes_on(rest)))
}

#[cfg(test)]
mod tests {
    fn breaches(path: &str, text: &str) -> usize {
        let mut breaches = Vec::new();
        super::check(path, text, &mut breaches);
        breaches.len()
    }

    #[test]
    fn quorum_arithmetic_is_told_from_other_halves() {
        for (line, expected) in [
            ("let needed = count / 2 + 1;", 1),
            ("group.len() > self.voters.len() / 2", 1),
            ("if 2 * up > members.len() {", 1),
            ("agreeing * 2 > voter_count", 1),
            ("cluster.voters().count() == 1", 1),
            ("peer.report_at = now + tick_ns / 2;", 0),
            ("let median = self.count() / 2.0;", 0),
            ("let bytes = members.len() * 256;", 0),
            ("// voters / 2 + 1", 0),
            ("mod tests {\nvoters / 2 + 1", 0),
        ] {
            assert_eq!(breaches("core/node/src/a.rs", line), expected, "{line}");
        }
    }

    #[test]
    fn oracles_may_count() {
        let paths = ["shell/ctl/src/a.rs", super::HOME, "sim/src/a.rs", "core/raft/tests/a.rs"];
        assert_eq!(paths.map(|path| breaches(path, "voters / 2 + 1")), [1, 0, 0, 0]);
    }
}
