//! Whether a CA can vouch for a certificate that it has just signed.

use super::certificate::Certificate;
use super::sign::Identity;
use cli::Failure;
use extapi::usage::text::escape;
use x509_parser::extensions::{GeneralName, GeneralSubtree};
use x509_parser::x509::X509Name;

/// Applies a member's rules to the chain, and the constraints on subjects that only other programs apply.
pub(super) fn check(ca: &Identity, certificate: &Certificate) -> Result<(), Failure> {
    let chain: Vec<_> = [certificate].into_iter().chain(ca.chain()).map(Certificate::der).collect();
    let outcome = tls::check_new_chain(&chain)
        .and_then(|()| ca.chain().try_for_each(|ca| check_subject(ca, certificate)));
    outcome.map_err(|reason| {
        Failure::error(format!(
            "the CA cannot vouch for \"{}\": {}; use names that it permits, or another CA",
            certificate.subject(),
            escape(reason.as_bytes())
        ))
    })
}

fn check_subject(ca: &Certificate, certificate: &Certificate) -> Result<(), String> {
    let (ca, subject) = (ca.x509(), components(certificate.x509().subject()));
    let Ok(Some(constraints)) = ca.name_constraints() else { return Ok(()) };
    let (permitted, excluded) =
        (bases(&constraints.value.permitted_subtrees), bases(&constraints.value.excluded_subtrees));
    let is_in = |bases: &[Vec<String>]| bases.iter().any(|base| subject.starts_with(base));
    if subject.is_empty() || ((permitted.is_empty() || is_in(&permitted)) && !is_in(&excluded)) {
        return Ok(());
    }
    Err(format!("the name constraints of \"{}\" do not permit this subject", ca.subject()))
}

fn bases(subtrees: &Option<Vec<GeneralSubtree<'_>>>) -> Vec<Vec<String>> {
    let base = |subtree: &GeneralSubtree<'_>| match &subtree.base {
        GeneralName::DirectoryName(name) => Some(components(name)),
        _ => None,
    };
    subtrees.iter().flatten().filter_map(base).collect()
}

/// The attributes in order, without regard to case and string type.
fn components(name: &X509Name<'_>) -> Vec<String> {
    let attributes = name.iter_attributes();
    attributes.map(|it| format!("{}={}", it.attr_type(), escape(it.as_slice()).to_lowercase())).collect()
}
