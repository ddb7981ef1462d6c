//! Makes keys and signs certificates.

use super::certificate::{Certificate, key_id_of};
use super::lifetime::Lifetime;
use super::vouch;
use aws_lc_rs::signature::Ed25519KeyPair;
use cli::Failure;
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, PublicKeyData as _, RsaKeySize, SigningKey as _,
};
use time::OffsetDateTime;
use x509_parser::asn1_rs::{Any, FromDer as _};
use x509_parser::extensions::ParsedExtension;
use x509_parser::oid_registry::OID_SIG_ED25519;
use x509_parser::public_key::PublicKey;

/// A certificate with its private key.
pub(super) struct Identity {
    pub certificate: Certificate,
    pub key: KeyPair,
    /// The CAs above it, as far as its file has them, the nearest first.
    pub above: Vec<Certificate>,
}

/// Whom a new certificate is for. Only `User` gets a CN, because etcd takes any CN for an RBAC user.
#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    User(&'a str),
    /// A client that logs in with a password, or a proxy. With `hosts`, the certificate is a server's too.
    WithoutCn {
        name: &'a str,
        hosts: &'a [String],
    },
    Member {
        name: &'a str,
        hosts: &'a [String],
    },
    /// It has no SAN, so that a peer port accepts it from any address.
    Probe,
}

impl Identity {
    /// A self-signed CA that outlives certificates of `days`. Its name is unique, because TLS clients choose their
    /// certificate by the name of its CA.
    pub(super) fn new_ca(role: &str, days: i64) -> Result<Self, Failure> {
        let mut params =
            valid_for(Lifetime::Days(CA_DAYS_MIN.max(2 * days)).starting_now(OffsetDateTime::UNIX_EPOCH))?;
        params.distinguished_name.push(DnType::CommonName, format!("etcd {role} CA {}", random_id()?));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Self::self_signed(&params)
    }

    fn self_signed(params: &CertificateParams) -> Result<Self, Failure> {
        let key = new_key()?;
        let der = params.self_signed(&key).map_err(failed)?.der().to_vec();
        Ok(Self { certificate: Certificate::from_der(der).ok_or_else(malformed)?, key, above: Vec::new() })
    }

    /// Its certificate, then those above.
    pub(super) fn chain(&self) -> impl Iterator<Item = &Certificate> {
        [&self.certificate].into_iter().chain(&self.above)
    }

    /// When the first certificate of its chain expires.
    pub(super) fn expiry(&self) -> OffsetDateTime {
        self.above.iter().map(Certificate::not_after).fold(self.certificate.not_after(), Ord::min)
    }

    /// The key and the certificate, for one file.
    pub(super) fn pem(&self) -> String {
        self.key.serialize_pem() + &self.certificate.pem()
    }

    pub(super) fn issue(&self, subject: Subject<'_>, days: i64) -> Result<Self, Failure> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // Members dial each other, and Go's JSON gateway dials its own member with the server certificate.
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if let Subject::WithoutCn { .. } = subject {
            params.distinguished_name.push(DnType::OrganizationName, USERS_ORGANIZATION);
        }
        match subject {
            Subject::User(name) => params.distinguished_name.push(DnType::CommonName, name),
            Subject::Probe => params.distinguished_name.push(DnType::OrganizationalUnitName, "etcdutl"),
            Subject::Member { name, hosts } | Subject::WithoutCn { name, hosts } => {
                params.distinguished_name.push(DnType::OrganizationalUnitName, name);
                if !hosts.is_empty() {
                    params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
                }
                params.subject_alt_names = CertificateParams::new(hosts).map_err(failed)?.subject_alt_names;
            }
        }
        let Self { certificate: model, key, above } = Self::self_signed(&params)?;
        Ok(Self { certificate: self.sign_like(&model, None, Lifetime::Days(days))?, key, above })
    }

    /// Signs a certificate with the subject and extensions of `model`, for its key or for `new_key`, if this CA can
    /// vouch for it.
    pub(super) fn sign_like(
        &self,
        model: &Certificate,
        new_key: Option<&KeyPair>,
        lifetime: Lifetime,
    ) -> Result<Certificate, Failure> {
        let (old, ca) = (model.x509(), self.certificate.x509());
        let public_key =
            new_key.map_or_else(|| old.public_key().raw.to_vec(), KeyPair::subject_public_key_info);
        let mut params = valid_for(lifetime.under(self)?)?;
        params.custom_extensions = self.kept_extensions(model)?;
        let key_id = element(OCTET_STRING, &key_id_of(&public_key));
        params.custom_extensions.push(CustomExtension::from_oid_content(SUBJECT_KEY_ID, key_id));
        if let Some(id) = self.certificate.key_id() {
            params.use_authority_key_identifier_extension = true;
            params.key_identifier_method = KeyIdMethod::PreSpecified(id);
        }

        // Names must match byte for byte, but rcgen cannot express repeated or multi-valued attributes. So it encodes a
        // draft, which gets the names and the public key and is signed again.
        let draft = params.self_signed(&self.key).map_err(failed)?;
        let [body, algorithm, _] = fields(draft.der())?;
        let [version, serial, _, _, validity, _, _, extensions] = fields(body)?;
        let (issuer, subject) = (ca.subject().as_raw(), old.subject().as_raw());
        let body = [version, serial, algorithm, issuer, validity, subject, &public_key, extensions];
        let certificate = Certificate::from_der(self.sign(&body, algorithm)?).ok_or_else(malformed)?;
        vouch::check(self, &certificate)?;
        Ok(certificate)
    }

    /// A certificate or CRL in DER, from the encoded fields of its body and the encoded algorithm of this key.
    pub(super) fn sign(&self, body: &[&[u8]], algorithm: &[u8]) -> Result<Vec<u8>, Failure> {
        let body = element(SEQUENCE, &body.concat());
        let signature = element(BIT_STRING, &[vec![0], self.key.sign(&body).map_err(failed)?].concat());
        Ok(element(SEQUENCE, &[&body, algorithm, &signature].concat()))
    }

    fn kept_extensions(&self, model: &Certificate) -> Result<Vec<CustomExtension>, Failure> {
        let is_new_ca = !model.is_issued_by(&self.certificate);
        let mut kept = Vec::new();
        for extension in model.x509().extensions() {
            match extension.parsed_extension() {
                ParsedExtension::AuthorityKeyIdentifier(_) | ParsedExtension::SubjectKeyIdentifier(_) => {
                    continue;
                }
                ParsedExtension::AuthorityInfoAccess(_) | ParsedExtension::CRLDistributionPoints(_)
                    if is_new_ca =>
                {
                    continue;
                }
                _ => {}
            }
            let oid: Vec<u64> = extension.oid.iter().ok_or_else(malformed)?.collect();
            // rcgen panics on others.
            if !matches!(oid[..], [0..=2, 0..40, ..]) {
                return Err(malformed());
            }
            let mut copy = CustomExtension::from_oid_content(&oid, extension.value.to_vec());
            copy.set_criticality(extension.critical);
            kept.push(copy);
        }
        Ok(kept)
    }
}

fn new_key() -> Result<KeyPair, Failure> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)
}

/// A key of the same type as that of `old`, because `--cipher-suites` or a client may allow no other.
pub(super) fn new_key_like(old: &Certificate) -> Result<KeyPair, Failure> {
    let (old, rsa) = (old.x509(), |size| KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, size));
    let key = match old.public_key().parsed() {
        Ok(PublicKey::RSA(key)) if key.key_size() > 3072 => rsa(RsaKeySize::_4096),
        Ok(PublicKey::RSA(key)) if key.key_size() > 2048 => rsa(RsaKeySize::_3072),
        Ok(PublicKey::RSA(_)) => rsa(RsaKeySize::_2048),
        Ok(PublicKey::EC(key)) if key.key_size() > 384 => {
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P521_SHA512)
        }
        Ok(PublicKey::EC(key)) if key.key_size() > 256 => {
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384)
        }
        _ if old.public_key().algorithm.algorithm == OID_SIG_ED25519 => {
            // rcgen would write version 2 of PKCS #8, which OpenSSL 3.0 cannot read.
            let der = Ed25519KeyPair::generate().and_then(|key| key.to_pkcs8v1()).map_err(failed)?;
            KeyPair::try_from(der.as_ref())
        }
        _ => return new_key(),
    };
    key.map_err(failed)
}

pub(super) fn random_id() -> Result<String, Failure> {
    Ok(format!("{:016x}", os::entropy::next_u64().map_err(failed)?))
}

fn valid_for((start, end): (OffsetDateTime, OffsetDateTime)) -> Result<CertificateParams, Failure> {
    // rcgen would derive it from the key, which a renewal keeps.
    let mut serial = vec![0; 16];
    os::entropy::fill(&mut serial).map_err(failed)?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.serial_number = Some(serial.into());
    (params.not_before, params.not_after) = (start, end);
    Ok(params)
}

/// The encoded elements of a DER sequence.
pub(super) fn fields<const N: usize>(sequence: &[u8]) -> Result<[&[u8]; N], Failure> {
    let mut rest = Any::from_der(sequence).map_err(failed)?.1.data;
    let mut fields = Vec::new();
    while !rest.is_empty() {
        let (after, _) = Any::from_der(rest).map_err(failed)?;
        fields.push(&rest[..rest.len() - after.len()]);
        rest = after;
    }
    fields.try_into().map_err(|_| malformed())
}

pub(super) fn element(tag: u8, contents: &[u8]) -> Vec<u8> {
    if let Ok(short @ ..0x80) = u8::try_from(contents.len()) {
        return [&[tag, short], contents].concat();
    }
    let digits = &contents.len().to_be_bytes()[contents.len().leading_zeros() as usize / 8..];
    [&[tag, 0x80 | digits.len() as u8], digits, contents].concat()
}

pub(super) fn failed(cause: impl std::fmt::Display) -> Failure {
    Failure::error(format!("cannot make a certificate: {cause}"))
}

fn malformed() -> Failure {
    failed("a field cannot be encoded; issue a new certificate instead")
}

/// In the subject of a user's certificate without a CN. It tells the user from a member of the same name.
pub(super) const USERS_ORGANIZATION: &str = "etcd users";
const CA_DAYS_MIN: i64 = 3650;
const SUBJECT_KEY_ID: &[u64] = &[2, 5, 29, 14];
const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const SEQUENCE: u8 = 0x30;
