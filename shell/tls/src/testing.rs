//! Certificates for tests, in a directory of their own.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, RevokedCertParams,
    SerialNumber, SignatureAlgorithm, date_time_ymd,
};

use crate::files::Identity;

/// A directory with an authority and what it signs; removed at the end.
pub(crate) struct Authority {
    directory: PathBuf,
    issuer: Issuer<'static, KeyPair>,
    keys: &'static SignatureAlgorithm,
}

impl Authority {
    pub(crate) fn new(name: &str) -> Authority {
        Authority::with_keys(name, &PKCS_ECDSA_P256_SHA256)
    }

    /// One whose key and those that it signs are for this algorithm.
    pub(crate) fn with_keys(name: &str, keys: &'static SignatureAlgorithm) -> Authority {
        Authority::make(name, keys, None, |_| {})
    }

    /// One that is signed by `parent`, or else by itself, after `edit`.
    pub(crate) fn edited(
        name: &str,
        parent: Option<&Authority>,
        edit: fn(&mut CertificateParams),
    ) -> Authority {
        Authority::make(name, &PKCS_ECDSA_P256_SHA256, parent, edit)
    }

    fn make(
        name: &str,
        keys: &'static SignatureAlgorithm,
        parent: Option<&Authority>,
        edit: fn(&mut CertificateParams),
    ) -> Authority {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let directory = std::env::temp_dir().join(format!("tls-{}-{number}-{name}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate_for(keys).unwrap();
        edit(&mut params);
        let certificate = match parent {
            Some(parent) => params.signed_by(&key, &parent.issuer).unwrap(),
            None => params.self_signed(&key).unwrap(),
        };
        std::fs::write(directory.join("ca.pem"), certificate.pem()).unwrap();
        Authority { directory, issuer: Issuer::new(params, key), keys }
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// The authority's certificate.
    pub(crate) fn file(&self) -> PathBuf {
        self.directory.join("ca.pem")
    }

    /// Signs a certificate for `common_name`, valid for `hosts`, with the number `serial`. One of an earlier call with the
    /// same `file` is replaced.
    pub(crate) fn sign(&self, file: &str, common_name: &str, hosts: &[&str], serial: u64) -> Identity {
        let hosts: Vec<_> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name.push(DnType::CommonName, common_name);
        params.serial_number = Some(SerialNumber::from(serial));
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate_for(self.keys).unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let path = |end: &str| self.directory.join(format!("{file}.{end}"));
        let identity = Identity { certificate: path("pem"), key: path("key") };
        std::fs::write(&identity.certificate, certificate.pem()).unwrap();
        std::fs::write(&identity.key, key.serialize_pem()).unwrap();
        identity
    }

    /// The same by `signer`, whom this authority knows by that name, and who may not sign.
    pub(crate) fn forge(&self, signer: &Identity, signer_name: &str, common_name: &str) -> Identity {
        let key = KeyPair::from_pem(&std::fs::read_to_string(&signer.key).unwrap()).unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, signer_name);
        let forger = Authority {
            directory: self.directory.clone(),
            issuer: Issuer::new(params, key),
            keys: self.keys,
        };
        let identity = forger.sign("forged", common_name, &[], 77);
        // The directory is not its own.
        std::mem::forget(forger);
        identity
    }

    /// Writes the list of revoked certificates, with these numbers.
    pub(crate) fn revoke(&self, serials: &[u64]) -> PathBuf {
        let revoked = |serial: &u64| RevokedCertParams {
            serial_number: SerialNumber::from(*serial),
            revocation_time: date_time_ymd(2024, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let params = CertificateRevocationListParams {
            this_update: date_time_ymd(2024, 1, 1),
            next_update: date_time_ymd(2024, 1, 2),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let path = self.directory.join("revoked.crl");
        std::fs::write(&path, params.signed_by(&self.issuer).unwrap().der()).unwrap();
        path
    }
}

impl Drop for Authority {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
