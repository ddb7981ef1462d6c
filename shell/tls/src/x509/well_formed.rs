//! What Go rejects while it parses a certificate. `x509-parser` is lenient: it skips what it cannot decode, which would
//! drop the restriction that a malformed extension was meant to impose.

use std::collections::BTreeSet;

use rustls::CertificateError;
use x509_parser::asn1_rs::{Any, FromDer as _, Oid, Tag};
use x509_parser::extensions::{GeneralName, NameConstraints, ParsedExtension, X509Extension};
use x509_parser::oid_registry as oid;
use x509_parser::prelude::{X509Certificate, X509Version};

use super::name_constraints::{is_supported, is_valid_constraint, is_valid_name};
use super::rejected;
use crate::der::{FIELD_0, OCTET_STRING, OID, Reader, SEQUENCE};

/// The extensions that path validation evaluates.
const EVALUATED: &[Oid<'static>] = &[
    oid::OID_X509_EXT_BASIC_CONSTRAINTS,
    oid::OID_X509_EXT_KEY_USAGE,
    oid::OID_X509_EXT_EXTENDED_KEY_USAGE,
    oid::OID_X509_EXT_SUBJECT_ALT_NAME,
    oid::OID_X509_EXT_NAME_CONSTRAINTS,
    oid::OID_X509_EXT_CERTIFICATE_POLICIES,
    oid::OID_X509_EXT_POLICY_MAPPINGS,
    oid::OID_X509_EXT_POLICY_CONSTRAINTS,
    oid::OID_X509_EXT_INHIBIT_ANY_POLICY,
];

const NEVER_CRITICAL: &[Oid<'static>] = &[
    oid::OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER,
    oid::OID_X509_EXT_SUBJECT_KEY_IDENTIFIER,
    oid::OID_PKIX_AUTHORITY_INFO_ACCESS,
];

pub(crate) fn check(certificate: &X509Certificate<'_>) -> Result<(), CertificateError> {
    let version = certificate.version();
    if version.0 > X509Version::V3.0 || (version != X509Version::V3 && !certificate.extensions().is_empty()) {
        return Err(rejected("invalid version"));
    }
    if certificate.raw_serial().first().is_none_or(|byte| byte & 0x80 != 0) {
        return Err(rejected("negative serial number"));
    }
    if certificate.signature_algorithm != certificate.tbs_certificate.signature {
        return Err(rejected("inner and outer signature algorithm identifiers don't match"));
    }
    let mut attributes =
        certificate.subject().iter_attributes().chain(certificate.issuer().iter_attributes());
    if attributes.any(|attribute| text_of(attribute.attr_value()).is_none()) {
        return Err(rejected("invalid RDNSequence: invalid attribute value"));
    }
    let mut seen = BTreeSet::new();
    for extension in certificate.extensions() {
        if !seen.insert(extension.oid.as_bytes()) || !is_valid(extension) {
            return Err(rejected(format!("malformed or duplicate extension with OID {}", extension.oid)));
        }
    }
    Ok(())
}

fn is_valid(extension: &X509Extension<'_>) -> bool {
    match extension.parsed_extension() {
        _ if read_informational(extension).is_none() => false,
        _ if NEVER_CRITICAL.contains(&extension.oid) => !extension.critical,
        ParsedExtension::ParseError { .. } => !EVALUATED.contains(&extension.oid),
        ParsedExtension::SubjectAlternativeName(names) => names.general_names.iter().all(is_valid_name),
        ParsedExtension::NameConstraints(constraints) => {
            let count = bases(constraints).count();
            count > 0
                && encoded_subtrees(extension.value) == Some(count)
                && bases(constraints).all(is_valid_constraint)
        }
        ParsedExtension::CertificatePolicies(policies) => {
            let distinct: BTreeSet<_> = policies.iter().map(|policy| policy.policy_id.as_bytes()).collect();
            distinct.len() == policies.len()
        }
        _ => true,
    }
}

/// Reads as much of a key identifier, an authority information access or CRL distribution points as Go does.
fn read_informational(extension: &X509Extension<'_>) -> Option<()> {
    const KEY_IDENTIFIER: u8 = 0x80;
    const URI: u8 = 0x86;
    let mut value = Reader(extension.value);
    if extension.oid == oid::OID_X509_EXT_SUBJECT_KEY_IDENTIFIER {
        value.take(OCTET_STRING)?;
    } else if extension.oid == oid::OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER {
        value.take(SEQUENCE)?.optional(KEY_IDENTIFIER)?;
    } else if extension.oid == oid::OID_PKIX_AUTHORITY_INFO_ACCESS {
        for mut access in value.take(SEQUENCE)?.sequences()? {
            access.take(OID).filter(|method| is_valid_oid(method.0))?;
            access.optional(URI)?;
        }
    } else if extension.oid == oid::OID_X509_EXT_CRL_DISTRIBUTION_POINTS {
        for mut point in value.take(SEQUENCE)?.sequences()?.into_iter().filter(|point| point.is_at(FIELD_0)) {
            let mut names = point.take(FIELD_0)?.take(FIELD_0)?;
            while names.is_at(URI) {
                names.take(URI)?;
            }
        }
    }
    Some(())
}

/// Whether every arc is complete, minimally encoded and below 2^31.
fn is_valid_oid(contents: &[u8]) -> bool {
    let mut arcs = contents.split_inclusive(|byte| *byte < 0x80);
    contents.last().is_some_and(|byte| *byte < 0x80)
        && arcs.all(|arc| arc[0] != 0x80 && (arc.len(), arc[0]) < (5, 0x88))
}

pub(super) fn has_unhandled_critical_extension(certificate: &X509Certificate<'_>) -> bool {
    let is_handled = |extension: &X509Extension<'_>| match extension.parsed_extension() {
        ParsedExtension::SubjectAlternativeName(names) => names.general_names.iter().any(is_supported),
        ParsedExtension::NameConstraints(constraints) => bases(constraints).all(is_supported),
        _ if extension.oid == oid::OID_X509_EXT_CRL_DISTRIBUTION_POINTS => true,
        _ => EVALUATED.contains(&extension.oid),
    };
    certificate.extensions().iter().any(|extension| extension.critical && !is_handled(extension))
}

fn bases<'a>(constraints: &'a NameConstraints<'a>) -> impl Iterator<Item = &'a GeneralName<'a>> {
    let lists = constraints.permitted_subtrees.iter().chain(&constraints.excluded_subtrees);
    lists.flatten().map(|subtree| &subtree.base)
}

/// How many subtrees a name constraints extension holds: `x509-parser` drops a whole list if one of them is malformed.
fn encoded_subtrees(value: &[u8]) -> Option<usize> {
    let [lists] = elements(value)?[..] else { return None };
    elements(lists)?.into_iter().map(|list| Some(elements(list)?.len())).sum()
}

/// The contents of consecutive DER elements.
fn elements(mut der: &[u8]) -> Option<Vec<&[u8]>> {
    let mut contents = Vec::new();
    while !der.is_empty() {
        let (rest, element) = Any::from_der(der).ok()?;
        contents.push(element.data);
        der = rest;
    }
    Some(contents)
}

/// The text of an attribute of a distinguished name, if it is a valid string of a type that Go knows.
pub(crate) fn text_of(value: &Any<'_>) -> Option<String> {
    let bytes = value.data;
    let latin1 = |is_allowed: fn(&u8) -> bool| {
        bytes.iter().all(is_allowed).then(|| bytes.iter().copied().map(char::from).collect())
    };
    match value.tag() {
        Tag::Utf8String => String::from_utf8(bytes.to_vec()).ok(),
        Tag::T61String => latin1(|_| true),
        Tag::Ia5String => latin1(u8::is_ascii),
        Tag::NumericString => latin1(|byte| byte.is_ascii_digit() || *byte == b' '),
        Tag::PrintableString => {
            latin1(|byte| byte.is_ascii_alphanumeric() || b" &'()*+,-./:=?".contains(byte))
        }
        Tag::BmpString => {
            let (units, []) = bytes.strip_suffix(&[0, 0]).unwrap_or(bytes).as_chunks::<2>() else {
                return None;
            };
            units.iter().map(|unit| char::from_u32(u16::from_be_bytes(*unit).into())).collect()
        }
        _ => None,
    }
}
