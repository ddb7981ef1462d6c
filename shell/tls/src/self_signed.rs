//! Certificates that a member makes for itself (`--auto-tls`, `--peer-auto-tls`). They encrypt and prove nothing: who
//! connects to such a member does not verify it.

use std::io::Write as _;
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, SanType,
};
use rustls::pki_types::UnixTime;
use time::{Duration, OffsetDateTime};

use crate::certificate::{Certificate, Purpose};
use crate::error::Error;
use crate::error_text::of_certificate;
use crate::files::Identity;
use crate::parameters::Parameters;

/// The certificate in `directory`: `cert.pem` and `key.pem`, made now unless they are there and usable. It is valid for
/// `hosts`, names or addresses without port, and for `years` of 365 days.
///
/// # Errors
/// [`Error::SelfSignedValidity`] for no years, and what the system says of the files.
pub fn identity(directory: &Path, hosts: &[String], years: u64) -> Result<Identity, Error> {
    if years == 0 {
        return Err(Error::SelfSignedValidity);
    }
    let identity = Identity { certificate: directory.join("cert.pem"), key: directory.join("key.pem") };
    if identity.certificate.exists() && identity.key.exists() {
        match check(&identity) {
            Ok(()) => return Ok(identity),
            Err(reason) => {
                let path = identity.certificate.display();
                tracing::warn!(%path, reason, "replacing a self-signed certificate that cannot be used");
            }
        }
    }
    make(&identity, directory, hosts, years)?;
    Ok(identity)
}

/// Whether a certificate that was found can be used.
fn check(identity: &Identity) -> Result<(), String> {
    let (certificates, key) = identity.read().map_err(|error| error.to_string())?;
    let key = Parameters::default().provider.key_provider.load_private_key(key);
    key.map_err(|error| error.to_string())?;
    let certificate = Certificate::read(&certificates[0]).map_err(|error| of_certificate(&error))?;
    let checked = certificate.check_validity(UnixTime::now()).and(certificate.check_purpose(Purpose::Server));
    checked.map_err(|error| of_certificate(&error))
}

fn make(identity: &Identity, directory: &Path, hosts: &[String], years: u64) -> Result<(), Error> {
    let failed = |error: rcgen::Error| Error::SelfSigned(error.to_string());
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "etcd");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages =
        vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment, KeyUsagePurpose::CrlSign];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    for host in hosts {
        let name = match host.parse::<IpAddr>() {
            Ok(address) => SanType::IpAddress(address),
            Err(_) => SanType::DnsName(host.as_str().try_into().map_err(failed)?),
        };
        params.subject_alt_names.push(name);
    }
    let days = i64::try_from(years.saturating_mul(365)).unwrap_or(i64::MAX);
    params.not_before = OffsetDateTime::now_utc();
    params.not_after = params
        .not_before
        .checked_add(Duration::seconds(days.saturating_mul(24 * 60 * 60)))
        .filter(|end| end.year() <= YEAR_MAX)
        .ok_or_else(|| {
            Error::SelfSigned(format!(
                "a validity of {years} years is out of range; lower --self-signed-cert-validity"
            ))
        })?;
    tracing::warn!(
        "certificate-validity-bound-not-after" = %params.not_after,
        "automatically generate certificates"
    );
    let key = KeyPair::generate().map_err(failed)?;
    let certificate = params.self_signed(&key).map_err(failed)?;
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
        .map_err(|error| Error::open(directory, &error))?;
    write(&identity.certificate, &certificate.pem(), 0o644)?;
    tracing::info!(path = %identity.certificate.display(), "created cert file");
    write(&identity.key, &key.serialize_pem(), 0o600)?;
    tracing::info!(path = %identity.key.display(), "created key file");
    Ok(())
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), Error> {
    // What is there may be an operator's own file, or a link to one: it is set aside, not overwritten.
    if path.symlink_metadata().is_ok() {
        let mut names = (1..u32::MAX).map(|number| path.with_extension(format!("pem.old{number}")));
        if let Some(aside) = names.find(|name| name.symlink_metadata().is_err()) {
            std::fs::rename(path, aside).map_err(|error| Error::open(path, &error))?;
        }
    }
    let options = std::fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(path);
    let written = options.and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| Error::open(path, &error))
}

/// The last one that certificates can name.
const YEAR_MAX: i32 = 9999;
