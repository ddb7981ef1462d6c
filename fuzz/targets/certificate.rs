//! Bytes as a certificate from a TLS handshake, through parsing and every rule of path validation.
#![no_main]

use fuzz::Outcome;
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, GeneralSubtree, IsCa, KeyPair, NameConstraints, SanType,
};

fuzz::target!(run, seeds);

fn run(der: &[u8]) -> Outcome {
    Outcome::of(tls::fuzz_certificate(der))
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let mut params =
        CertificateParams::new(["*.test".to_owned(), "10.0.0.1".to_owned()]).expect("valid names");
    params.subject_alt_names.extend([
        SanType::Rfc822Name("\"a\"@b.test".try_into().expect("ASCII")),
        SanType::URI("spiffe://u@b.test:1/a".try_into().expect("ASCII")),
    ]);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![
            GeneralSubtree::DnsName("test".into()),
            GeneralSubtree::Rfc822Name("a@b.test".into()),
            GeneralSubtree::IpAddress(CidrSubnet::from_v4_prefix([10, 0, 0, 0], 8)),
        ],
        excluded_subtrees: vec![GeneralSubtree::DnsName(".other".into())],
    });
    let certificate = params.self_signed(&KeyPair::generate().expect("a key can be made"));
    vec![("constrained".into(), certificate.expect("it can be signed").der().to_vec())]
}
