//! What the clients of a cluster will notice after its migration. Preflight cannot see the clients, so these are warnings.

use super::{ClusterFacts, short};
use std::collections::BTreeSet;
use types::Version;

/// The settings of a cluster that decide which differences its clients can meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientAccess {
    has_auth: bool,
    has_tls: bool,
}

impl ClientAccess {
    /// For a cluster whose members advertise `client_urls`.
    pub fn new<'a>(has_auth: bool, client_urls: impl IntoIterator<Item = &'a String>) -> Self {
        let is_tls = |url: &String| url.starts_with("https:") || url.starts_with("unixs:");
        Self { has_auth, has_tls: client_urls.into_iter().any(is_tls) }
    }

    /// What a release in the cluster serves, and oxetcd rejects or serves differently.
    pub fn warnings(self, cluster: &ClusterFacts) -> Vec<String> {
        let known =
            BTreeSet::from_iter(cluster.members.iter().filter_map(|member| member.release.clone().ok()));
        // A stopped member runs the release of its peers, unless those were migrated or upgraded before it.
        let has_unknown = cluster.members.iter().any(|member| member.release.is_err());
        let floor = cluster.version.map(Version::level);
        let assumed = floor.filter(|floor| has_unknown && known.iter().all(|known| known.level() > *floor));
        let (mut warnings, mut seen) = (Vec::new(), BTreeSet::new());
        // The oldest release is not enough: 3.5.28 has checks that 3.6.5 lacks.
        for &release in assumed.iter().chain(&known) {
            let differences = apply::client_differences(release, self.has_auth);
            warnings.extend(differences.filter(|(_, text)| seen.insert(*text)).map(|(backport, text)| {
                let releases = match backport {
                    _ if assumed != Some(release) => release.to_string(),
                    Some(first) => format!("before {first}"),
                    None => short(release),
                };
                format!("unlike etcd {releases}, oxetcd {text}")
            }));
        }
        let others = [
            (floor.is_some_and(|floor| floor < Version::new(3, 6, 0)), JSON_ERRORS),
            (self.has_auth, REVOKED_WATCHERS),
            (self.has_tls, WEAK_TLS),
        ];
        warnings.extend(others.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()));
        warnings
    }
}

const JSON_ERRORS: &str = "once the cluster version has risen, the JSON gateway has the HTTP statuses of etcd 3.6: 501 for a \
                           wrong method, and 499 for a cancelled request";
const REVOKED_WATCHERS: &str = "unlike Go etcd, oxetcd cancels a watch when its user loses read permission";
const WEAK_TLS: &str = "oxetcd rejects TLS clients that offer no ECDHE suite with GCM or ChaCha20, and client certificates with \
                        a SHA-1 signature or an RSA key below 2048 bits";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::preflight::MemberFacts;

    /// A release of `?` is that of a stopped member.
    fn warnings(minor: u32, releases: &[&str], has_auth: bool, url: &str) -> String {
        let member = |release: &&str| MemberFacts::new("m", release.parse().map_err(|_| String::new()));
        let (members, version) = (releases.iter().map(member).collect(), Some(Version::new(3, minor, 0)));
        let cluster = ClusterFacts { members, version, ..ClusterFacts::default() };
        ClientAccess::new(has_auth, [&url.to_owned()]).warnings(&cluster).join("\n")
    }

    #[test]
    fn the_releases_decide_whether_clients_are_locked_out() {
        for (minor, releases, unlike) in [
            (4, &["3.4.41"][..], Some("3.4.41")),
            (4, &["3.4.42"], None),
            (5, &["3.5.27"], Some("3.5.27")),
            (5, &["3.5.28"], None),
            (5, &["3.5.37", "3.6.5"], Some("3.6.5")),
            (6, &["3.7.5", "3.6.8"], Some("3.6.8")),
            (6, &["3.6.9"], None),
            (6, &["3.7.5"], None),
            (6, &["?"], Some("before 3.6.9")),
            (6, &["?", "3.7.5"], Some("before 3.6.9")),
            (6, &["?", "3.6.5"], Some("3.6.5")),
            (6, &["?", "3.6.18"], None),
            (7, &["?"], None),
        ] {
            let text = warnings(minor, releases, true, "http://m");
            let line = text.lines().find(|line| line.contains("Patroni"));
            let found = line.and_then(|line| line.strip_prefix("unlike etcd ")?.split(',').next());
            assert_eq!(found, unlike, "{releases:?}");
            assert!(!warnings(minor, releases, false, "http://m").contains("Patroni"));
        }
    }

    #[test]
    fn a_warning_needs_its_feature() {
        assert_eq!(warnings(6, &["3.6.18"], false, "http://m"), "");
        assert_eq!(warnings(7, &["3.7.5"], true, "unix://m"), REVOKED_WATCHERS);
        assert_eq!(warnings(7, &["3.7.5"], false, "https://m"), WEAK_TLS);
        assert_eq!(warnings(5, &["3.7.5"], false, "http://m"), JSON_ERRORS);
    }
}
