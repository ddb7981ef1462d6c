//! Judges the records, and lays out the matrix.

use super::record::{Outcome, Record, Verb};
use super::subject::Kind;
use std::collections::BTreeMap;

const NOT_CAUGHT_UP: &str = "the watch did not catch up";
const NOT_RENEWED: &str = "no renewal arrived after the fault";

/// A key as the cluster has it in the end.
pub(super) struct Stored {
    pub version: i64,
    pub mod_revision: i64,
}

/// Everything that is known about one subject after one fault.
pub(super) struct Evidence {
    pub kind: Kind,
    pub record: Record,
    /// The keys with its prefix.
    pub stored: BTreeMap<String, Stored>,
    /// The revision of a key with its prefix that was written after the fault.
    pub marker_revision: i64,
    /// [`Record::renewals`] after the fault.
    pub renewals_before: usize,
    pub is_lease_alive: bool,
    /// How many more puts, and how many more reads, may fail than with Go.
    pub tolerances: [usize; 2],
}

impl Evidence {
    fn successes(&self, verb: Verb) -> usize {
        self.record.count(verb, &Outcome::Succeeded)
    }

    fn data_violation(&self) -> Option<String> {
        if let Some((key, stored)) = self.stored.iter().find(|(_, stored)| stored.version != 1) {
            return Some(format!("the put of {key} was applied {} times", stored.version));
        }
        if let Some(key) = self.record.acknowledged_keys().find(|key| !self.stored.contains_key(key)) {
            return Some(format!("the acknowledged put of {key} is lost"));
        }
        let stale = self.record.count(Verb::Read, &Outcome::Missing);
        (stale > 0).then(|| format!("{stale} reads missed an acknowledged put"))
    }

    fn watch_violation(&self) -> Option<String> {
        let events = &self.record.events;
        if let Some(error) = &self.record.watch_error {
            return Some(format!("the watch ended with {error}"));
        }
        if let Some(pair) = events.windows(2).find(|pair| pair[0] >= pair[1]) {
            return Some(format!("the watch delivered revision {} after {}", pair[1], pair[0]));
        }
        if events.last().is_none_or(|last| *last < self.marker_revision) {
            return Some(NOT_CAUGHT_UP.to_owned());
        }
        let mut revisions = self.stored.values().map(|stored| stored.mod_revision);
        let skipped =
            revisions.find(|revision| *revision <= self.marker_revision && !events.contains(revision));
        skipped.map(|revision| format!("the watch skipped revision {revision}"))
    }

    fn lease_violation(&self) -> Option<String> {
        let violation = if self.record.has_keep_alive_ended {
            "the keep-alive ended"
        } else if !self.is_lease_alive {
            "the lease expired"
        } else if self.record.renewals == self.renewals_before {
            NOT_RENEWED
        } else {
            return None;
        };
        Some(violation.to_owned())
    }

    /// The violations of what must hold whatever Go does: in the data, the watch and the lease.
    fn violations(&self) -> [Option<String>; 3] {
        [self.data_violation(), self.watch_violation(), self.lease_violation()]
    }

    /// Each error of its requests, with how often it occurred.
    fn errors(&self) -> BTreeMap<&str, usize> {
        let mut errors = BTreeMap::new();
        for (_, outcome) in &self.record.requests {
            if let Outcome::Failed(error) = outcome {
                *errors.entry(error.as_str()).or_default() += 1;
            }
        }
        errors
    }
}

/// Why oxetcd fails under one fault. `subjects` is in the order of [`Kind::ALL`].
pub(super) fn failures(subjects: &[Evidence]) -> Vec<String> {
    let mut failures = Vec::new();
    for [go, oxetcd] in subjects.as_chunks().0 {
        let mut fail = |subject: &Evidence, text| failures.push(format!("{}: {text}", subject.kind.name()));
        oxetcd.violations().into_iter().flatten().for_each(|violation| fail(oxetcd, violation));
        if go.successes(Verb::Put) + go.successes(Verb::Read) == 0 {
            fail(go, format!("no request succeeded, so there is nothing to compare with: {:?}", go.errors()));
        }
        for (verb, noun) in [(Verb::Put, "puts"), (Verb::Read, "reads")] {
            let (expected, actual) = (go.successes(verb), oxetcd.successes(verb));
            if actual + oxetcd.tolerances[verb as usize] < expected {
                fail(
                    oxetcd,
                    format!("{actual} {noun} succeeded, and {expected} with Go: {:?}", oxetcd.errors()),
                );
            }
        }
    }
    failures
}

/// A row for each fault and subject, followed by Go's violations, which fail nothing.
pub(super) fn table(faults: &[(&str, Vec<Evidence>)]) -> String {
    let row = |[fault, subject, puts, reads, tolerance, data, watch, lease]: [&str; 8]| {
        format!("{fault:<17}{subject:<14}{puts:>8}{reads:>9}{tolerance:>11}  {data:<7}{watch:<7}{lease}\n")
    };
    let mut table = row(["fault", "subject", "puts", "reads", "tolerance", "data", "watch", "lease"]);
    let mut notes = Vec::new();
    for (fault, subjects) in faults {
        for subject in subjects {
            let [puts, reads] = [Verb::Put, Verb::Read].map(|verb| {
                let sent = subject.record.requests.iter().filter(|request| request.0 == verb).count();
                format!("{}/{sent}", subject.successes(verb))
            });
            let (name, violations) = (subject.kind.name(), subject.violations());
            let [data, watch, lease] = violations.each_ref().map(|violation| match violation.as_deref() {
                None => "ok",
                // Go's streams are not waited for long enough to tell.
                Some(NOT_CAUGHT_UP | NOT_RENEWED) if !subject.kind.is_oxetcd() => "late",
                Some(_) => "FAILS",
            });
            let mut tolerance = format!("{}, {}", subject.tolerances[0], subject.tolerances[1]);
            if !subject.kind.is_oxetcd() {
                tolerance.clear();
                let is_certain = |text: &&String| ![NOT_CAUGHT_UP, NOT_RENEWED].contains(&text.as_str());
                notes.extend(
                    violations
                        .iter()
                        .flatten()
                        .filter(is_certain)
                        .map(|text| format!("{fault}: {name}: {text}\n")),
                );
            }
            table += &row([fault, name, &puts, &reads, &tolerance, data, watch, lease]);
        }
    }
    table + "late: not seen during the short wait for Go's streams\n" + &notes.concat()
}

#[test]
fn each_violation_is_a_failure() {
    let check = |spoil: fn(&mut Evidence), expected: &[&str]| {
        let mut subjects = [Kind::GoClient, Kind::OxetcdClient].map(|kind| {
            let mut record = Record::default();
            record.requests = vec![(Verb::Put, Outcome::Succeeded); 2];
            (record.events, record.renewals) = (vec![2, 3], 2);
            let stored = [("0".to_owned(), 2), ("1".to_owned(), 3)];
            let stored = stored.map(|(key, mod_revision)| (key, Stored { version: 1, mod_revision })).into();
            Evidence {
                kind,
                record,
                stored,
                marker_revision: 3,
                renewals_before: 1,
                is_lease_alive: true,
                tolerances: [1, 0],
            }
        });
        spoil(&mut subjects[1]);
        let expected: Vec<_> = expected.iter().map(|text| format!("oxetcd-client: {text}")).collect();
        assert_eq!(failures(&subjects), expected);
    };
    check(|it| it.record.requests.truncate(1), &[]);
    check(|it| it.record.requests.clear(), &["0 puts succeeded, and 2 with Go: {}"]);
    check(|it| it.stored.get_mut("0").unwrap().version = 2, &["the put of 0 was applied 2 times"]);
    check(|it| it.stored.retain(|key, _| key != "0"), &["the acknowledged put of 0 is lost"]);
    check(
        |it| it.record.requests.push((Verb::Read, Outcome::Missing)),
        &["1 reads missed an acknowledged put"],
    );
    check(|it| it.record.watch_error = Some("EOF".to_owned()), &["the watch ended with EOF"]);
    check(|it| it.record.events = vec![2, 2, 3], &["the watch delivered revision 2 after 2"]);
    check(|it| it.record.events = vec![3], &["the watch skipped revision 2"]);
    check(|it| it.record.events = vec![2], &["the watch did not catch up"]);
    check(|it| it.record.has_keep_alive_ended = true, &["the keep-alive ended"]);
    check(|it| it.is_lease_alive = false, &["the lease expired"]);
    check(|it| it.record.renewals = 1, &["no renewal arrived after the fault"]);
}
