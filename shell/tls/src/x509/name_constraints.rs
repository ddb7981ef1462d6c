//! Name constraints (RFC 5280, section 4.2.1.10) as Go applies them: to the DNS, IP, email and URI alternative names of
//! every certificate below the CA, and never to a subject. A domain covers its subdomains, also for emails and URIs.

use std::mem::discriminant;
use std::net::IpAddr;

use x509_parser::extensions::{GeneralName, GeneralSubtree};

use crate::certificate::Certificate;

/// Pairs of a name and a constraint in one path.
const COMPARISONS_MAX: usize = 250_000;

/// Checks `path`, leaf first; the error names the offending name.
pub(super) fn check(path: &[&Certificate<'_>]) -> Result<(), String> {
    let mut comparisons = 0;
    for (depth, ca) in path.iter().enumerate() {
        let Some(constraints) = ca.name_constraints().map_err(|error| error.to_string())? else { continue };
        let permitted = constraints.value.permitted_subtrees.as_deref().unwrap_or_default();
        let excluded = constraints.value.excluded_subtrees.as_deref().unwrap_or_default();
        for name in path[..depth].iter().flat_map(|below| below.names()).filter(|name| is_supported(name)) {
            comparisons += permitted.len() + excluded.len();
            if comparisons > COMPARISONS_MAX {
                return Err("too many names and constraints".to_owned());
            }
            check_name(name, permitted, excluded).map_err(|why| format!("{name} {why}"))?;
        }
    }
    Ok(())
}

fn check_name(
    name: &GeneralName<'_>,
    permitted: &[GeneralSubtree<'_>],
    excluded: &[GeneralSubtree<'_>],
) -> Result<(), &'static str> {
    let parsed = Name::parse(name).ok_or("cannot be matched against constraints")?;
    let is_same_kind = |subtree: &&GeneralSubtree<'_>| discriminant(&subtree.base) == discriminant(name);
    let mut permitted = permitted.iter().filter(is_same_kind).peekable();
    if permitted.peek().is_some() && !permitted.any(|subtree| parsed.is_in(&subtree.base, is_within)) {
        return Err("is not permitted by any constraint");
    }
    if excluded.iter().filter(is_same_kind).any(|subtree| parsed.is_in(&subtree.base, overlaps)) {
        return Err("is excluded by a constraint");
    }
    Ok(())
}

/// The part of an alternative name that constraints are about.
enum Name<'a> {
    Domain(&'a str),
    Mailbox(String, &'a str),
    Address(&'a [u8]),
}

impl<'a> Name<'a> {
    fn parse(name: &GeneralName<'a>) -> Option<Self> {
        match *name {
            GeneralName::DNSName(domain) => is_domain(domain).then_some(Self::Domain(domain)),
            GeneralName::RFC822Name(text) => {
                mailbox(text).map(|(local, domain)| Self::Mailbox(local, domain))
            }
            GeneralName::IPAddress(bytes) => Some(Self::Address(bytes)),
            GeneralName::URI(uri) => {
                let host = uri_host(uri)?;
                let is_name =
                    !host.is_empty() && !host.contains(['[', ':']) && host.parse::<IpAddr>().is_err();
                (is_name && is_domain(host)).then_some(Self::Domain(host))
            }
            _ => None,
        }
    }

    fn is_in(&self, constraint: &GeneralName<'_>, compare: fn(&str, &str) -> bool) -> bool {
        match (self, constraint) {
            (Self::Domain(domain), GeneralName::DNSName(base) | GeneralName::URI(base)) => {
                compare(domain, base)
            }
            (Self::Mailbox(local, domain), GeneralName::RFC822Name(base)) => match mailbox(base) {
                Some(exact) => exact.0 == *local && exact.1.eq_ignore_ascii_case(domain),
                None => compare(domain, base),
            },
            (Self::Address(address), GeneralName::IPAddress(range)) if range.len() == 2 * address.len() => {
                let (network, mask) = range.split_at(address.len());
                address
                    .iter()
                    .zip(network)
                    .zip(mask)
                    .all(|((byte, network), mask)| (byte ^ network) & mask == 0)
            }
            _ => false,
        }
    }
}

/// `base` covers itself and its subdomains, `.base` only the latter, and an empty one everything.
fn is_within(domain: &str, base: &str) -> bool {
    let split = domain.len().checked_sub(base.len()).and_then(|at| domain.split_at_checked(at));
    split.is_some_and(|(start, end)| {
        let is_at_label =
            start.is_empty() || start.ends_with('.') || base.is_empty() || base.starts_with('.');
        is_at_label && end.eq_ignore_ascii_case(base)
    })
}

/// A wildcard is also excluded if just one of the hosts that it covers is.
fn overlaps(domain: &str, base: &str) -> bool {
    let parents = domain.split_once('.').zip(base.split_once('.'));
    is_within(domain, base)
        || (domain.starts_with('*')
            && parents.is_some_and(|((_, one), (_, other))| one.eq_ignore_ascii_case(other)))
}

/// Whether names and constraints of this kind are understood.
pub(super) fn is_supported(name: &GeneralName<'_>) -> bool {
    matches!(
        name,
        GeneralName::DNSName(_)
            | GeneralName::RFC822Name(_)
            | GeneralName::URI(_)
            | GeneralName::IPAddress(_)
    )
}

/// Whether a certificate may carry this alternative name at all.
pub(super) fn is_valid_name(name: &GeneralName<'_>) -> bool {
    match name {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) => text.is_ascii(),
        GeneralName::URI(uri) => uri_host(uri).is_some_and(is_domain),
        GeneralName::IPAddress(bytes) => matches!(bytes.len(), 4 | 16),
        // The tags of the three kinds of text.
        GeneralName::Invalid(tag, _) => !matches!(tag.0, 1 | 2 | 6),
        _ => true,
    }
}

pub(super) fn is_valid_constraint(base: &GeneralName<'_>) -> bool {
    match base {
        GeneralName::RFC822Name(text) if text.contains('@') => mailbox(text).is_some(),
        GeneralName::URI(text) if text.parse::<IpAddr>().is_ok() => false,
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) | GeneralName::URI(text) => {
            *text != "." && is_domain(text.strip_prefix('.').unwrap_or(text))
        }
        GeneralName::IPAddress(range) => {
            let bits =
                range[range.len() / 2..].iter().flat_map(|byte| (0..8).map(move |bit| (byte << bit) & 0x80));
            matches!(range.len(), 8 | 32) && bits.is_sorted_by(|earlier, later| earlier >= later)
        }
        other => is_valid_name(other),
    }
}

fn is_domain(text: &str) -> bool {
    text.is_empty()
        || (text.bytes().all(|byte| byte.is_ascii_graphic()) && !text.split('.').any(str::is_empty))
}

/// The host of a URI without its port, empty if it has none; `None` if the URI is malformed.
fn uri_host(uri: &str) -> Option<&str> {
    if !uri.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()) || uri.starts_with(':') {
        return None;
    }
    let is_scheme = |text: &str| text.chars().all(|it| it.is_ascii_alphanumeric() || "+-.".contains(it));
    let rest = uri.split_once(':').filter(|(scheme, _)| is_scheme(scheme)).map_or(uri, |(_, rest)| rest);
    let Some(rest) = rest.strip_prefix("//") else { return Some("") };
    let authority = rest.split(['/', '?', '#']).next()?.rsplit('@').next()?;
    let (host, port) =
        authority.rsplit_once(':').filter(|_| !authority.ends_with(']')).unwrap_or((authority, ""));
    let is_plain = host.starts_with('[') || !host.contains(['%', '\\', '^', '`', '{', '|', '}']);
    (is_plain && port.bytes().all(|byte| byte.is_ascii_digit())).then_some(host)
}

/// The unquoted local part and the domain of an email address (RFC 2821, section 4.1.2).
fn mailbox(text: &str) -> Option<(String, &str)> {
    let quoted = text.strip_prefix('"');
    let mut rest = quoted.unwrap_or(text).chars();
    let mut local = String::new();
    let domain = loop {
        match (rest.next()?, quoted.is_some()) {
            ('\\', _) => local.push(rest.next()?),
            ('"', true) => break rest.as_str().strip_prefix('@')?,
            ('@', false) if !local.split('.').any(str::is_empty) => break rest.as_str(),
            (letter, true) if !"\0\t\n\r".contains(letter) => local.push(letter),
            (letter, false) if letter.is_ascii_graphic() && !"\"(),:;<>@[]".contains(letter) => {
                local.push(letter)
            }
            _ => return None,
        }
    };
    (text.is_ascii() && is_domain(domain)).then_some((local, domain))
}
