//! Versions and cipher suites.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{CipherSuite, SupportedCipherSuite, SupportedProtocolVersion, version};

use crate::error::Error;

/// Which versions and cipher suites may be used. The default are all that there are.
#[derive(Clone, Debug)]
pub struct Parameters {
    pub(crate) provider: Arc<CryptoProvider>,
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
}

impl Default for Parameters {
    fn default() -> Self {
        Parameters { provider: Arc::new(provider()), versions: vec![&version::TLS13, &version::TLS12] }
    }
}

impl Parameters {
    /// The parameters of `--tls-min-version`, `--tls-max-version` and `--cipher-suites`. A version is `TLS1.2`, `TLS1.3`
    /// or empty, which sets no limit; other texts count as empty. `suites` are IANA names; those of TLS 1.3 are always
    /// allowed and need not be named. Those that only Go has are skipped with a warning.
    ///
    /// # Errors
    /// [`Error::UnknownSuite`]; [`Error::UnsupportedSuite`] or [`Error::NoSuite`] if nothing is left.
    pub fn new(version_min: &str, version_max: &str, suites: &[String]) -> Result<Parameters, Error> {
        let mut parameters = Parameters::default();
        if version_min == "TLS1.3" {
            parameters.versions = vec![&version::TLS13];
        }
        if version_max == "TLS1.2" {
            parameters.versions = vec![&version::TLS12];
        }
        if suites.is_empty() {
            return Ok(parameters);
        }
        let (weak, rest): (Vec<_>, Vec<_>) =
            suites.iter().partition(|name| OTHER_SUITES_OF_GO.contains(&name.as_str()));
        let allowed = rest.iter().map(|name| suite(name)).collect::<Result<Vec<_>, _>>()?;
        if allowed.is_empty() && version_min != "TLS1.3" {
            let names: Vec<_> = SUITES.iter().filter(|suite| suite.tls13().is_none()).map(name_of).collect();
            return Err(Error::UnsupportedSuite(suites[0].clone(), names.join(", ")));
        }
        if !weak.is_empty() {
            tracing::warn!(
                "cipher-suites" = observe::log::Json::strings(weak).value(),
                "ignoring unsupported cipher suites (weak cipher or no forward secrecy); using the rest"
            );
        }
        let mut provider = provider();
        provider.cipher_suites.retain(|suite| suite.tls13().is_some() || allowed.contains(&suite.suite()));
        if provider.cipher_suites.iter().all(|suite| suite.tls13().is_some()) {
            parameters.versions.retain(|version| **version != version::TLS12);
        }
        if parameters.versions.is_empty() {
            return Err(Error::NoSuite(suites.join(", ")));
        }
        Ok(Parameters { provider: Arc::new(provider), ..parameters })
    }

    /// The IANA name of the cipher suite with this number, if there is one.
    pub fn suite_name(id: u16) -> Option<String> {
        CipherSuite::from(id).as_str().map(|name| name.replace("TLS13_", "TLS_"))
    }
}

/// The only place that chooses an implementation of the algorithms, but for the keys that `self_signed` makes.
fn provider() -> CryptoProvider {
    let mut provider = aws_lc_rs::default_provider();
    provider.kx_groups.push(&crate::p521::P521);
    provider
}

fn suite(name: &str) -> Result<CipherSuite, Error> {
    let found = SUITES.iter().find(|suite| name_of(suite) == name || short_name_of(suite) == Some(name));
    found.map(SupportedCipherSuite::suite).ok_or_else(|| Error::UnknownSuite(name.to_owned()))
}

/// The IANA name.
fn name_of(suite: &SupportedCipherSuite) -> String {
    // rustls marks those of TLS 1.3 in its names.
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}

/// The name that Go had for two of them before they were standardised.
fn short_name_of(suite: &SupportedCipherSuite) -> Option<&'static str> {
    match suite.suite() {
        CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256 => {
            Some("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305")
        }
        CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256 => {
            Some("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305")
        }
        _ => None,
    }
}

const SUITES: &[SupportedCipherSuite] = aws_lc_rs::ALL_CIPHER_SUITES;

/// What Go has beside them: no forward secrecy, or encryption that has been broken.
const OTHER_SUITES_OF_GO: &[&str] = &[
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
];

#[cfg(test)]
mod tests {
    use super::*;

    fn check(min: &str, max: &str, suites: &str) -> Result<(usize, usize), String> {
        let suites: Vec<_> = suites.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect();
        let parameters = Parameters::new(min, max, &suites).map_err(|error| error.to_string())?;
        Ok((parameters.versions.len(), parameters.provider.cipher_suites.len()))
    }

    #[test]
    fn versions_and_suites_are_chosen_by_the_names_of_the_flags() {
        assert_eq!(check("", "", ""), Ok((2, 9)));
        assert_eq!(check("TLS1.2", "TLS1.2", ""), Ok((1, 9)));
        assert_eq!(check("TLS1.3", "", ""), Ok((1, 9)));
        let one = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
        assert_eq!(check("TLS1.2", "", one), Ok((2, 4)));
        assert_eq!(check("TLS1.2", "", &format!("{one},TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305")), Ok((2, 5)));
        assert_eq!(check("TLS1.2", "", "TLS_AES_128_GCM_SHA256"), Ok((1, 3)), "nothing is left for TLS 1.2");
    }

    #[test]
    fn suites_that_only_go_has_are_skipped() {
        let weak = OTHER_SUITES_OF_GO.join(",");
        assert_eq!(check("", "", &format!("{weak},TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256")), Ok((2, 4)));
        assert_eq!(check("", "", &format!("TLS_AES_128_GCM_SHA256,{weak}")), Ok((1, 3)));
        assert_eq!(check("", "", &format!("{weak},TLS_X")), check("", "", "TLS_X"));
    }

    #[test]
    fn suites_that_are_missing_are_told_from_suites_that_do_not_exist() {
        assert_eq!(check("", "", "TLS_X"), Err("unexpected TLS cipher suite \"TLS_X\"".into()));
        let refused = check("", "", "TLS_RSA_WITH_AES_128_CBC_SHA").unwrap_err();
        assert!(refused.starts_with("TLS cipher suite \"TLS_RSA_WITH_AES_128_CBC_SHA\" is not supported"));
        assert!(refused.contains("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"), "{refused}");
        assert!(check("TLS1.2", "TLS1.2", "TLS_AES_128_GCM_SHA256").is_err());
    }
}
