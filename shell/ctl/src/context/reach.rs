//! Which endpoints are known to be a context's cluster, and so get its credentials.

use super::FLAG;
use super::settings::Settings;
use super::store::Name;
use cli::{Failure, Flags};

/// The context of a command.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    name: Name,
    /// Empty if DNS has the endpoints.
    own: Vec<Place>,
    has_tls: bool,
    has_credentials: bool,
    /// The command verifies servers with the CA of the context.
    has_own_ca: bool,
    /// The command uses TLS where an endpoint has no scheme.
    has_tls_by_default: bool,
}

/// An endpoint in one spelling.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Place {
    has_tls: bool,
    address: String,
}

impl Context {
    /// `flags` are those of the command, filled with `settings`.
    pub(super) fn new(name: Name, settings: &Settings, flags: &Flags) -> Self {
        let stored = |flag: &str| settings.0.get(flag).cloned().unwrap_or_default();
        let asks_for_tls = |value: &dyn Fn(&str) -> String| {
            !value("cacert").is_empty()
                || !value("cert").is_empty()
                || value("insecure-transport") == "false"
                || (!value("discovery-srv").is_empty() && value("insecure-discovery") == "false")
        };
        let endpoints = stored("endpoints");
        let endpoints: Vec<_> = endpoints.split(',').filter(|_| stored("discovery-srv").is_empty()).collect();
        let own = places(&endpoints, asks_for_tls(&stored));
        Self {
            name,
            has_tls: if own.is_empty() { asks_for_tls(&stored) } else { own.iter().all(|it| it.has_tls) },
            own,
            has_credentials: !stored("user").is_empty() || !stored("cert").is_empty(),
            has_own_ca: settings.0.get("cacert") == Some(&flags.shown("cacert"))
                && !flags.bool("insecure-skip-tls-verify"),
            has_tls_by_default: asks_for_tls(&|flag: &str| flags.shown(flag)),
        }
    }

    pub(crate) fn name(&self) -> &str {
        self.name.as_str()
    }

    /// Whether the context has a user or a client certificate.
    pub(crate) fn has_credentials(&self) -> bool {
        self.has_credentials
    }

    /// Whether the context reaches its cluster only over TLS.
    pub(crate) fn has_tls(&self) -> bool {
        self.has_tls
    }

    /// Whether each of `endpoints` is one of the context, or has to show a certificate from the context's CA.
    pub(crate) fn admits(&self, endpoints: &[impl AsRef<str>]) -> bool {
        let is_known = |place: &Place| self.own.contains(place) || (place.has_tls && self.has_own_ca);
        places(endpoints, self.has_tls_by_default).iter().all(is_known)
    }

    /// Whether `endpoints` have TLS if the context does.
    pub(crate) fn keeps_tls(&self, endpoints: &[&str]) -> bool {
        !self.has_tls || places(endpoints, self.has_tls_by_default).iter().all(|place| place.has_tls)
    }

    /// The error for a `flag` whose endpoints the context does not admit.
    pub(crate) fn rejection(&self, flag: &str) -> Failure {
        Failure::arguments(format!(
            "--{flag} may be another cluster than context {}, whose credentials go only to its own endpoints, and to \
             servers that its CA verifies; omit --{FLAG}, and give the endpoints and credentials as flags",
            self.name
        ))
    }
}

fn places(endpoints: &[impl AsRef<str>], mut has_tls_by_default: bool) -> Vec<Place> {
    let mut places = Vec::new();
    for endpoint in endpoints.iter().map(|it| it.as_ref().trim()).filter(|it| !it.is_empty()) {
        let (scheme, rest) = endpoint.split_once(':').unwrap_or_default();
        let host = rest.trim_matches('/');
        let (has_tls, address) = match &*scheme.to_ascii_lowercase() {
            "http" if rest.starts_with("//") => (false, host),
            "https" if rest.starts_with("//") => (true, host),
            "unixs" => (true, endpoint),
            _ => (has_tls_by_default, endpoint),
        };
        // As in the client, `https://a:1,b:1` has TLS to both.
        has_tls_by_default |= has_tls && places.is_empty();
        places.push(Place { has_tls, address: address.to_owned() });
    }
    places
}
