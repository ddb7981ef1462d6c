//! Whether a certificate is valid for a host. Only subject alternative names count, never the common name.

use std::net::IpAddr;

use crate::certificate::Certificate;

/// Whether `certificate` is valid for `host`, a DNS name or an IP address.
pub(crate) fn covers(certificate: &Certificate<'_>, host: &str) -> bool {
    let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    match bare.parse::<IpAddr>() {
        Ok(address) => certificate.addresses().contains(&address.to_canonical()),
        Err(_) => certificate.dns_names().iter().any(|pattern| matches(pattern, host)),
    }
}

/// A wildcard is a whole first label and covers exactly one. What is no host name matches only itself.
fn matches(pattern: &str, host: &str) -> bool {
    if pattern.eq_ignore_ascii_case(host) {
        return !matches!(host, "" | ".");
    }
    let host = host.strip_suffix('.').unwrap_or(host);
    let is_match = match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, parent))) => domain.eq_ignore_ascii_case(parent),
        _ => pattern.eq_ignore_ascii_case(host),
    };
    is_match && host.split('.').all(is_label)
}

fn is_label(label: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    !label.is_empty() && !label.starts_with('-') && label.bytes().all(is_allowed)
}
