//! Whether a member calls from where its certificate says.

use std::net::IpAddr;

use crate::certificate::Certificate;

/// Checks that `address` belongs to `certificate`: it is one of its addresses, or one of its names leads there, or the
/// address has such a name. A certificate without addresses and names is valid everywhere.
///
/// # Errors
/// In etcd's words.
pub(crate) async fn check(certificate: &Certificate<'_>, address: IpAddr) -> Result<(), String> {
    let (addresses, names) = (certificate.addresses(), certificate.dns_names());
    let address = address.to_canonical();
    if (addresses.is_empty() && names.is_empty()) || addresses.contains(&address) {
        return Ok(());
    }
    if names.is_empty() {
        let addresses: Vec<_> = addresses.iter().map(IpAddr::to_string).collect();
        return Err(format!("x509: certificate is valid for {}, not {address}", addresses.join(", ")));
    }
    let hosts: Vec<_> = names.iter().filter(|name| !name.starts_with("*.")).cloned().collect();
    let is_covered = |host: &str| names.iter().any(|name| covers(name, host));
    let cause = match dial::Resolver::system().confirms(address, &hosts, is_covered).await {
        Ok(true) => return Ok(()),
        Ok(false) => String::new(),
        Err(error) => format!(" ({error})"),
    };
    Err(format!("tls: \"{address}\" does not match any of DNSNames {names:?}{cause}"))
}

/// Whether the name in a certificate, which may begin with `*.`, covers `host`.
fn covers(name: &str, host: &str) -> bool {
    let (name, host) = (name.to_ascii_lowercase(), host.trim_end_matches('.').to_ascii_lowercase());
    match name.strip_prefix('*') {
        Some(suffix) if suffix.starts_with('.') => host.ends_with(suffix),
        _ => name == host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_covers_itself_and_a_wildcard_everything_below() {
        assert!(covers("a.example", "A.example."));
        assert!(covers("*.example", "b.a.example"));
        assert!(!covers("*.example", "example"));
        assert!(!covers("*example", "aexample"));
        assert!(!covers("a.example", "b.a.example"));
    }
}
