//! The samples of a `/metrics` page, in the Prometheus text format.

/// The samples that have one of etcd's or oxetcd's names.
#[derive(Clone, Debug, Default)]
pub(super) struct Metrics(Vec<Sample>);

#[derive(Clone, Debug)]
struct Sample {
    name: String,
    /// The text between the braces.
    labels: String,
    value: f64,
}

/// The cumulative buckets of a histogram: upper bound in seconds, and count.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Histogram(Vec<(f64, f64)>);

impl Metrics {
    /// `None` if the page is not a member's. Malformed lines are skipped.
    pub(super) fn parse(page: &str) -> Option<Self> {
        let is_wanted = |line: &&str| PREFIXES.iter().any(|prefix| line.starts_with(prefix));
        let samples = page.lines().filter(is_wanted).filter_map(Sample::parse);
        let metrics = Self(samples.take(SAMPLES_MAX).collect());
        (metrics.member_id().is_some() || metrics.active("oxetcd_member_waiting", "to").is_some())
            .then_some(metrics)
    }

    /// The sum of all series of `name`.
    pub(super) fn value(&self, name: &str) -> Option<f64> {
        self.named(name).map(|sample| sample.value).reduce(|sum, value| sum + value)
    }

    /// The value of `label` in the series of `name` that is 1.
    pub(super) fn active(&self, name: &str, label: &str) -> Option<&str> {
        self.named(name).find(|sample| sample.value == 1.0)?.label(label)
    }

    /// The `label` of every series of `name` that is 1.
    pub(super) fn all_active(&self, name: &str, label: &str) -> Vec<&str> {
        self.named(name)
            .filter(|sample| sample.value == 1.0)
            .filter_map(|sample| sample.label(label))
            .collect()
    }

    /// The series of `name` whose `label` has `value`.
    pub(super) fn labelled(&self, name: &str, label: &str, value: &str) -> Option<f64> {
        self.matching(name, &[(label, value)])
    }

    /// The series of `name` that has all these `labels`.
    pub(super) fn matching(&self, name: &str, labels: &[(&str, &str)]) -> Option<f64> {
        let has_all =
            |sample: &&Sample| labels.iter().all(|(label, value)| sample.label(label) == Some(value));
        self.named(name).find(has_all).map(|sample| sample.value)
    }

    /// The values of two labels, for each series of `name`.
    pub(super) fn pairs(&self, name: &str, [first, second]: [&str; 2]) -> Vec<(String, String)> {
        self.named(name)
            .filter_map(|it| Some((it.label(first)?.to_owned(), it.label(second)?.to_owned())))
            .collect()
    }

    /// The connected peers to which an oxetcd member cannot open a new connection.
    pub(super) fn undiallable_peers(&self) -> Vec<u64> {
        self.peers("oxetcd_peer_redial_failing")
    }

    pub(super) fn member_id(&self) -> Option<u64> {
        u64::from_str_radix(self.active("etcd_server_id", "server_id")?, 16).ok()
    }

    /// The peers with which the member has a working Raft connection.
    pub(super) fn connected_peers(&self) -> Vec<u64> {
        self.peers("etcd_network_active_peers")
    }

    /// All members, itself included. etcd 3.5 does not export them.
    pub(super) fn known_peers(&self) -> Vec<u64> {
        self.peers("etcd_network_known_peers")
    }

    /// The histogram `name`; with a `peer`, the series of that member.
    pub(super) fn histogram(&self, name: &str, peer: Option<u64>) -> Histogram {
        let (name, peer) = (format!("{name}_bucket"), peer.map(|id| format!("{id:x}")));
        let series = self.named(&name).filter(|sample| sample.label("To") == peer.as_deref());
        Histogram(
            series.filter_map(|sample| Some((sample.label("le")?.parse().ok()?, sample.value))).collect(),
        )
    }

    fn peers(&self, name: &str) -> Vec<u64> {
        let present = self.named(name).filter(|sample| sample.value >= 1.0);
        present.filter_map(|sample| u64::from_str_radix(sample.label("Remote")?, 16).ok()).collect()
    }

    fn named<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Sample> {
        self.0.iter().filter(move |sample| sample.name == name)
    }
}

impl Sample {
    fn parse(line: &str) -> Option<Self> {
        let (name, labels, rest) = match line.split_once('{') {
            Some((name, rest)) => rest.rsplit_once('}').map(|(labels, rest)| (name, labels, rest))?,
            None => line.split_once(' ').map(|(name, rest)| (name, "", rest))?,
        };
        let value = rest.split_whitespace().next()?.parse().ok().filter(|value: &f64| value.is_finite())?;
        Some(Self { name: name.to_owned(), labels: labels.to_owned(), value })
    }

    /// The labels that are read here have neither commas nor escapes.
    fn label(&self, name: &str) -> Option<&str> {
        self.labels
            .split(',')
            .find_map(|pair| pair.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
    }
}

impl Histogram {
    pub(super) fn count(&self) -> f64 {
        self.0.last().map_or(0.0, |(_, count)| *count)
    }

    /// The observations that certainly exceed `seconds`.
    pub(super) fn count_above(&self, seconds: f64) -> f64 {
        let bucket = self.0.iter().find(|(bound, _)| *bound >= seconds * 0.999);
        bucket.map_or(0.0, |(_, count)| self.count() - count)
    }

    /// The highest bucket bound that at least half of the observations exceed; 0 if there is none.
    pub(super) fn median_exceeds(&self) -> f64 {
        let exceeded = self.0.iter().filter(|(_, count)| self.count() > 0.0 && *count <= self.count() / 2.0);
        exceeded.map(|(bound, _)| *bound).fold(0.0, f64::max)
    }

    /// The observations that were added since `earlier`; none if the member has restarted.
    pub(super) fn since(&self, earlier: &Self) -> Self {
        let added = self.0.iter().zip(&earlier.0).map(|((bound, now), (_, then))| (*bound, now - then));
        let added = Self(added.collect());
        if added.0.iter().any(|(_, count)| *count < 0.0) { Self::default() } else { added }
    }
}

const PREFIXES: [&str; 3] = ["etcd_", "oxetcd_", "process_"];
/// A member has about a thousand.
const SAMPLES_MAX: usize = 20_000;

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "etcd_server_id{server_id=\"1a\"} 1\n";

    #[test]
    fn values_and_labels_are_read_and_malformed_lines_skipped() {
        let page = format!(
            "{ID}# HELP etcd_a x\netcd_a 2.5e+03 1700000\netcd_b{{r=\"x\"}} 0\netcd_b{{r=\"y\"}} 1\netcd_c{{ 1\netcd_d NaN\netcd_e\n\
             etcd_network_active_peers{{Local=\"1a\",Remote=\"b\"}} 1\netcd_network_active_peers{{Local=\"1a\",Remote=\"c\"}} 0"
        );
        let metrics = Metrics::parse(&page).unwrap();
        assert_eq!((metrics.member_id(), metrics.connected_peers()), (Some(26), vec![11]));
        assert_eq!((metrics.value("etcd_a"), metrics.active("etcd_b", "r")), (Some(2500.0), Some("y")));
        assert_eq!(["etcd_c", "etcd_d", "etcd_e"].map(|name| metrics.value(name)), [None; 3]);
    }

    #[test]
    fn the_page_of_another_program_is_rejected() {
        assert!(Metrics::parse("process_open_fds 3\n<html>").is_none());
    }

    #[test]
    fn a_histogram_gives_its_median_and_its_growth() {
        let histogram = |counts: [u32; 3]| {
            let line = |(le, count)| format!("etcd_h_bucket{{le=\"{le}\"}} {count}\n");
            let lines: String = ["0.032", "0.064", "+Inf"].into_iter().zip(counts).map(line).collect();
            Metrics::parse(&format!("{ID}{lines}")).unwrap().histogram("etcd_h", None)
        };
        let (earlier, later) = (histogram([90, 90, 90]), histogram([91, 98, 100]));
        assert_eq!((later.median_exceeds(), later.count_above(0.064)), (0.0, 2.0));
        assert_eq!((later.since(&earlier).median_exceeds(), later.since(&earlier).count()), (0.032, 10.0));
        assert_eq!(earlier.since(&later).count(), 0.0);
    }
}
