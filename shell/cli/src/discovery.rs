//! Endpoints that DNS knows (`--discovery-srv`), for all programs that call members.

use dial::Service;

/// An endpoint that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// With its scheme, which says whether the service was found among those with TLS.
    pub url: String,
    /// Share of connections, and more.
    pub service: Service,
}

impl Found {
    /// Whether connections to it are encrypted.
    pub fn is_secure(&self) -> bool {
        self.url.starts_with("https://")
    }
}

/// The endpoints in the records `_etcd-client-ssl._tcp` and `_etcd-client._tcp` of `domain`; those with TLS come first. A
/// `name` that is not empty stands behind that of the service, after a hyphen.
///
/// # Errors
/// Neither has records; the words are etcd's.
pub fn look_up(domain: &str, name: &str) -> Result<Vec<Found>, String> {
    let suffix = if name.is_empty() { String::new() } else { format!("-{name}") };
    let look_up = |scheme: &str, service: &str| {
        let found = dial::blocking::services(&format!("{service}{suffix}"), domain)?;
        let endpoint = |service: Service| {
            let url = format!("{scheme}://{}:{}", service.host.trim_end_matches('.'), service.port);
            Found { url, service }
        };
        Ok::<_, String>(found.into_iter().map(endpoint).collect::<Vec<_>>())
    };
    let (secure, insecure) = (look_up("https", "etcd-client-ssl"), look_up("http", "etcd-client"));
    if let (Err(first), Err(second)) = (&secure, &insecure) {
        return Err(format!("dns lookup errors: {first} and {second}"));
    }
    Ok([secure.unwrap_or_default(), insecure.unwrap_or_default()].concat())
}
