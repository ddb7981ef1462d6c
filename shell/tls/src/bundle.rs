//! Finds the CAs that make a bundle admit more than the issuing CA's certificates.

use crate::Validity;

/// The names in `trusted` of the CAs above a CA that has issued one of `leaves`. Each admits the certificates of all
/// its other intermediates. A CA that has issued one of `leaves` itself is left out. `cas` link the names; no signature is checked.
pub fn cas_above_issuer<'a>(trusted: &'a [String], leaves: &[&Validity], cas: &[&Validity]) -> Vec<&'a str> {
    let is_issuer = |name: &String| leaves.iter().any(|leaf| leaf.issuer == *name);
    let mut reached: Vec<_> = leaves.iter().map(|leaf| &leaf.issuer).collect();
    while let Some(ca) =
        cas.iter().find(|ca| reached.contains(&&ca.subject) && !reached.contains(&&ca.issuer))
    {
        reached.push(&ca.issuer);
    }
    trusted.iter().filter(|name| reached.contains(name) && !is_issuer(name)).map(String::as_str).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_cas_above_an_issuer_count() {
        let certificate = |subject: &str, issuer: &str| {
            let mut it = Validity::default();
            (it.subject, it.issuer) = (subject.into(), issuer.into());
            it
        };
        let links = [("root", "root"), ("root", "mid"), ("mid", "root"), ("etcd", "mid"), ("own", "own")];
        let cas = links.map(|(subject, issuer)| certificate(subject, issuer));
        for (trusted, issuers, expected) in [
            ("etcd", "etcd", ""),
            ("root", "etcd", "root"),
            ("etcd own", "etcd", ""),
            ("root own etcd", "etcd", "root"),
            ("etcd mid root", "etcd", "mid root"),
            ("etcd root", "etcd root", ""),
        ] {
            let trusted = Vec::from_iter(trusted.split(' ').map(String::from));
            let leaves = Vec::from_iter(issuers.split(' ').map(|issuer| certificate("m1", issuer)));
            let found = cas_above_issuer(&trusted, &Vec::from_iter(&leaves), &cas.each_ref());
            assert_eq!(found.join(" "), expected, "{trusted:?} {issuers}");
        }
    }
}
