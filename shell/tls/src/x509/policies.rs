//! Certificate policies (RFC 5280, section 6.1). They can only fail a path in which a CA requires an explicit policy.
//!
//! etcd accepts any policy, so the question is only whether the RFC's policy tree is empty at the end. Its deepest level
//! answers that, and is all that is kept.

use std::collections::BTreeSet;

use x509_parser::extensions::{ParsedExtension, PolicyMapping};

use crate::certificate::Certificate;

/// The content of the OID 2.5.29.32.0.
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 0x20, 0];

type Policies<'a> = BTreeSet<&'a [u8]>;

/// What one certificate says about policies. The numbers count the certificates until a restriction begins.
#[derive(Default)]
struct Statement<'a> {
    asserted: Policies<'a>,
    mappings: &'a [PolicyMapping<'a>],
    require_explicit: Option<u32>,
    inhibit_mapping: Option<u32>,
    inhibit_any: Option<u32>,
}

impl<'a> Statement<'a> {
    fn of(certificate: &'a Certificate<'_>) -> Self {
        let mut found = Self::default();
        for extension in certificate.parsed_extensions() {
            match extension {
                ParsedExtension::CertificatePolicies(policies) => {
                    found.asserted = policies.iter().map(|policy| policy.policy_id.as_bytes()).collect();
                }
                ParsedExtension::PolicyMappings(list) => found.mappings = &list.mappings,
                ParsedExtension::PolicyConstraints(limits) => {
                    found.require_explicit = limits.require_explicit_policy;
                    found.inhibit_mapping = limits.inhibit_policy_mapping;
                }
                ParsedExtension::InhibitAnyPolicy(limit) => found.inhibit_any = Some(limit.skip_certs),
                _ => {}
            }
        }
        found
    }
}

/// Checks `path`, leaf first. The policies of the trusted certificate at its end do not count.
pub(super) fn are_valid(path: &[&Certificate<'_>]) -> bool {
    let [leaf, intermediates @ .., _] = path else { return true };
    let mut expected = Policies::from([ANY_POLICY]);
    let [mut until_explicit, mut until_no_mapping, mut until_no_any] = [u32::MAX; 3];
    let mut all_assert = true;
    for ca in intermediates.iter().rev() {
        let says = Statement::of(ca);
        let is_self_issued = ca.subject().as_raw() == ca.issuer().as_raw();
        let valid = intersect(&expected, &says.asserted, until_no_any > 0 || is_self_issued);
        all_assert &= !says.asserted.is_empty();
        let pairs = says
            .mappings
            .iter()
            .map(|it| (it.issuer_domain_policy.as_bytes(), it.subject_domain_policy.as_bytes()));
        expected = &valid - &pairs.clone().map(|(from, _)| from).collect();
        for (from, to) in pairs.filter(|_| until_no_mapping > 0 && all_assert) {
            if from == ANY_POLICY || to == ANY_POLICY {
                return false;
            }
            if valid.contains(from) || valid.contains(ANY_POLICY) {
                expected.insert(to);
            }
        }
        let count = |left: u32, limit: Option<u32>| {
            left.saturating_sub((!is_self_issued).into()).min(limit.unwrap_or(u32::MAX))
        };
        until_explicit = count(until_explicit, says.require_explicit);
        until_no_mapping = count(until_no_mapping, says.inhibit_mapping);
        until_no_any = count(until_no_any, says.inhibit_any);
    }
    let says = Statement::of(leaf);
    let needs_policy = until_explicit <= 1 || says.require_explicit == Some(0);
    !needs_policy || !intersect(&expected, &says.asserted, until_no_any > 0).is_empty()
}

/// The policies in both sets, where anyPolicy stands for all; in `asserted` only if it `may_assert_any`.
fn intersect<'a>(expected: &Policies<'a>, asserted: &Policies<'a>, may_assert_any: bool) -> Policies<'a> {
    let mut valid = if expected.contains(ANY_POLICY) { asserted.clone() } else { asserted & expected };
    valid.remove(ANY_POLICY);
    if may_assert_any && asserted.contains(ANY_POLICY) {
        valid.extend(expected);
    }
    valid
}
