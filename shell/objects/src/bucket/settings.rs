//! Settings from URL parameters and, where those are absent, the environment.

use super::timeout::{DEFAULT_TIMEOUT, Timeout};
use super::transport::{Service, Transport};
use crate::location::{self, Bucket};
use object_store::RetryConfig;
use std::io::Read;
use std::sync::Arc;

const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Copy)]
pub(crate) struct Settings<'a> {
    pub bucket: &'a Bucket,
    pub env: Env<'a>,
}

impl<'a> Settings<'a> {
    /// The URL parameter `key`, or else the first of `variables` that is set.
    pub fn get(self, key: &str, variables: &[&str]) -> Result<Option<&'a str>, String> {
        match self.bucket.parameters.get(key) {
            Some(value) => Ok(Some(value)),
            None => self.env.checked(key, variables),
        }
    }

    pub fn timeout(self) -> Result<Timeout, String> {
        Ok(Timeout::new(self.get("timeout", &[])?.and_then(location::timeout).unwrap_or(DEFAULT_TIMEOUT)))
    }

    /// The transports to the bucket and to the service that issues credentials.
    pub fn transports(self, timeout: &Timeout, ca_variables: &[&str]) -> Result<[Transport; 2], String> {
        let tls = self.get("ca-file", ca_variables)?.map(trusting).transpose().map_err(|error| {
            format!("cannot use {}: {error}", [&["ca-file"], ca_variables].concat().join(" or "))
        })?;
        let services = [Service::Storage, Service::Credentials];
        Ok(services.map(|service| Transport::new(self.bucket.cloud, service, tls.clone(), timeout.clone())))
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Env<'a>(pub &'a [(String, String)]);

impl<'a> Env<'a> {
    /// Trimmed, since Kubernetes secrets often end in a newline. Empty means unset.
    pub fn get(self, name: &str) -> Option<&'a str> {
        self.0.iter().rfind(|it| it.0 == name).map(|it| it.1.trim()).filter(|value| !value.is_empty())
    }

    pub fn first(self, names: &[&str]) -> Option<&'a str> {
        names.iter().find_map(|name| self.get(name))
    }

    /// The first of `names` that is set, checked like the URL parameter `key`.
    pub fn checked(self, key: &str, names: &[&str]) -> Result<Option<&'a str>, String> {
        let Some((name, value)) = names.iter().find_map(|name| Some((name, self.get(name)?))) else {
            return Ok(None);
        };
        location::check_parameter(key, value).map_err(|expected| format!("{name} must be {expected}"))?;
        Ok(Some(value))
    }
}

/// The transport retries. Retries are also all that `object_store` logs about requests.
pub(crate) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

pub(crate) fn read_credentials(path: &str) -> Result<String, String> {
    std::fs::File::open(path)
        .and_then(|file| std::io::read_to_string(file.take(FILE_BYTES_MAX)))
        .map_err(|error| format!("cannot read credentials from {path}: {}", os::words(&error)))
}

fn trusting(ca_file: &str) -> Result<Arc<tls::Client>, tls::Error> {
    let options = tls::ClientOptions { trust: tls::Trust::File(ca_file.into()), ..Default::default() };
    tls::Client::new(options).map(Arc::new)
}
