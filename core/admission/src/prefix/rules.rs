//! The prefixes that have quotas, and the keys that are exempt from them.

use super::patterns::Patterns;
use super::{Amounts, UNLIMITED};

/// kube-apiserver puts this key before each compaction, whatever its `--etcd-prefix`.
pub const KUBERNETES_COMPACTION_KEY: &[u8] = b"compact_rev_key";
/// kube-apiserver's default `--etcd-prefix`.
const KUBERNETES_PREFIX: &str = "/registry/";
/// Where it keeps leases, below that prefix: those of nodes and controllers, and its own two kinds.
const KUBERNETES_LEASES: [&str; 3] = ["leases/", "masterleases/", "peerserverleases/"];
const PATTERN_BYTES_MAX: usize = 1024;

/// What a rule says about the prefixes that it matches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PrefixRule {
    /// `None` leaves a limit to a less specific rule for the same prefix.
    pub limits: Amounts<Option<i64>>,
    /// The prefix is the `--etcd-prefix` of a kube-apiserver, whose leases are exempt.
    pub is_kubernetes: bool,
}

/// All rules for prefixes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrefixRules {
    rules: Vec<(String, PrefixRule)>,
    patterns: Patterns,
    exempt: Patterns,
}

impl Default for PrefixRules {
    fn default() -> Self {
        let mut rules =
            Self { rules: Vec::new(), patterns: Patterns::default(), exempt: Patterns::default() };
        rules.exempt_leases(KUBERNETES_PREFIX);
        rules
    }
}

impl PrefixRules {
    /// Adds the rule for a prefix or pattern that has none. A pattern must be added before the longer ones that begin with it.
    ///
    /// # Errors
    /// What is wrong with it, and the remedy.
    pub fn add(&mut self, pattern: &str, rule: PrefixRule) -> Result<(), &'static str> {
        check(pattern)?;
        if rule.is_kubernetes && !pattern.ends_with('/') {
            return Err("the prefix of a Kubernetes cluster ends with /; add one");
        }
        if rule.limits != Amounts::default() && self.is_exempt(pattern.as_bytes()) {
            return Err(
                "no quota applies to the leases and the compaction key of Kubernetes; remove the limits",
            );
        }
        if rule.is_kubernetes {
            self.exempt_leases(pattern);
        }
        self.patterns.insert(pattern.as_bytes(), self.rules.len());
        self.rules.push((pattern.to_owned(), rule));
        Ok(())
    }

    fn exempt_leases(&mut self, prefix: &str) {
        for leases in KUBERNETES_LEASES {
            self.exempt.insert(format!("{prefix}{leases}").as_bytes(), 0);
        }
    }

    /// The rules, in the order in which they were added.
    pub fn list(&self) -> &[(String, PrefixRule)] {
        &self.rules
    }

    /// The number of rules.
    pub fn len(&self) -> usize {
        self.rules.len()
    }

    /// Whether there is no rule.
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Whether only the limits differ, so that the usage counted for one holds for the other.
    pub fn has_same_patterns(&self, other: &Self) -> bool {
        self.patterns == other.patterns
    }

    /// Whether a put of `key` passes every quota. Its record counts all the same.
    pub fn is_exempt(&self, key: &[u8]) -> bool {
        let mut is_exempt = key == KUBERNETES_COMPACTION_KEY;
        self.exempt.visit(key, &mut |_, _| is_exempt = true);
        is_exempt
    }

    /// Whether any rule is about `key`.
    pub fn covers(&self, key: &[u8]) -> bool {
        let mut is_covered = false;
        self.patterns.visit(key, &mut |_, _| is_covered = true);
        is_covered
    }

    /// Replaces the content of `found` with the length of each prefix of `key` that has a rule, and the number of its most specific rule.
    pub fn find(&self, key: &[u8], found: &mut Vec<(usize, usize)>) {
        found.clear();
        self.patterns.visit(key, &mut |len, number| {
            if found.iter().all(|(known, _)| *known != len) {
                found.push((len, number));
            }
        });
    }

    /// The prefix of the rule with this `number`, unless it is a pattern.
    pub(super) fn literal(&self, number: usize) -> Option<&[u8]> {
        Some(self.rules[number].0.as_bytes()).filter(|text| !text.contains(&b'*'))
    }

    /// Each limit of `prefix` comes from the most specific rule that sets it.
    pub(super) fn limits_of(&self, prefix: &[u8]) -> Amounts {
        let mut limits = Amounts::<Option<i64>>::default();
        // So that no report shows leases as over a quota that does not apply to them.
        let is_exempt = prefix != KUBERNETES_COMPACTION_KEY && self.is_exempt(prefix);
        self.patterns.visit(prefix, &mut |len, number| {
            if len == prefix.len() && !is_exempt {
                limits = Amounts::from_fn(|it| limits[it].or(self.rules[number].1.limits[it]));
            }
        });
        Amounts::from_fn(|it| limits[it].unwrap_or(UNLIMITED))
    }
}

/// Rejects what would match no key that its author meant.
fn check(pattern: &str) -> Result<(), &'static str> {
    let is_separator = |it: char| it.is_ascii_punctuation() && it != '*';
    if pattern.len() > PATTERN_BYTES_MAX {
        Err("a prefix has at most 1024 bytes")
    } else if pattern.ends_with('*') {
        Err(
            "remove the last * for one quota on all keys with this prefix, or add a / after it for a quota on each",
        )
    } else if pattern.split('*').skip(1).any(|rest| !rest.starts_with(is_separator)) {
        Err("a * stands for one level, and needs a separator such as / after it")
    } else if [",/", ";/", " /", "|/"].iter().any(|it| pattern.contains(it)) {
        Err("this looks like several prefixes; give each its own line")
    } else if pattern.starts_with(['\u{2018}', '\u{201c}', '\u{201e}']) {
        Err("use straight quotes, or none")
    } else if pattern.trim() != pattern || pattern.contains(stdx::text::is_invisible) {
        Err("it has an invisible character, or a space at one end; remove that")
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limited(bytes: Option<i64>, keys: Option<i64>) -> PrefixRule {
        PrefixRule { limits: Amounts::new(bytes, keys, None), is_kubernetes: false }
    }

    #[test]
    fn each_limit_comes_from_the_most_specific_rule_for_that_prefix() {
        let mut rules = PrefixRules::default();
        rules.add("/*/*/", limited(Some(1), Some(1))).unwrap();
        rules.add("/a/", limited(Some(2), None)).unwrap();
        rules.add("/a/*/", limited(None, Some(3))).unwrap();
        rules.add("/a/big/", limited(Some(UNLIMITED), None)).unwrap();
        assert_eq!(rules.limits_of(b"/a/"), Amounts::new(2, UNLIMITED, UNLIMITED));
        assert_eq!(rules.limits_of(b"/a/b/"), Amounts::new(1, 3, UNLIMITED));
        assert_eq!(rules.limits_of(b"/a/big/"), Amounts::new(UNLIMITED, 3, UNLIMITED));
        let mut found = Vec::new();
        rules.find(b"/a/big/key", &mut found);
        assert_eq!(found, [(3, 1), (7, 3)]);
    }

    #[test]
    fn only_the_leases_of_a_kubernetes_prefix_are_exempt() {
        let mut rules = PrefixRules::default();
        rules.add("/k8s/*/", PrefixRule { is_kubernetes: true, ..PrefixRule::default() }).unwrap();
        for key in ["compact_rev_key", "/registry/leases/a/b", "/registry/masterleases/ip", "/k8s/a/leases/b"]
        {
            assert!(rules.is_exempt(key.as_bytes()), "{key}");
        }
        for key in ["compact_rev_key2", "/team/leases/a", "/registry/pods/leases/a", "/k8s/leases/b"] {
            assert!(!rules.is_exempt(key.as_bytes()), "{key}");
        }
        rules.add("/registry/*/", limited(Some(1), None)).unwrap();
        assert_eq!(rules.limits_of(b"/registry/leases/"), Amounts::new(UNLIMITED, UNLIMITED, UNLIMITED));
        assert!(rules.add("/k8s/a/leases/", limited(Some(1), None)).is_err());
    }
}
