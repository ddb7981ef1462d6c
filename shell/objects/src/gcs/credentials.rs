//! Chooses the source of credentials, in the order of Google's Application Default Credentials.

use super::metadata::MetadataServer;
use crate::bucket::{Credential, Env, Issuer, Transport, read_credentials};
use crate::location::is_token;
use object_store::StaticCredentialProvider;
use object_store::gcp::{GcpCredential, GcpCredentialProvider, GoogleCloudStorageBuilder};
use std::sync::Arc;

const REMEDY: &str = "set GOOGLE_APPLICATION_CREDENTIALS to the JSON key file of a service account";

/// Sends no request.
pub(super) fn choose(
    env: Env<'_>,
    builder: GoogleCloudStorageBuilder,
    transport: Transport,
) -> Result<GcpCredentialProvider, String> {
    if let Some(token) = env.get("GOOGLE_OAUTH_ACCESS_TOKEN") {
        if !is_token(token) {
            return Err("GOOGLE_OAUTH_ACCESS_TOKEN must be one line of ASCII".into());
        }
        return Ok(Arc::new(StaticCredentialProvider::new(GcpCredential { bearer: token.to_owned() })));
    }
    if let Some(file) =
        env.get("GOOGLE_APPLICATION_CREDENTIALS").map(str::to_owned).or_else(|| gcloud_file(env))
    {
        return from_file(&file, builder.with_http_connector(transport));
    }
    if env.get("NO_GCE_CHECK").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Err(format!("no Google Cloud credentials; {REMEDY}"));
    }
    let server = MetadataServer::new(env.get("GCE_METADATA_HOST"), transport)?;
    Ok(Arc::new(Issuer::new("the metadata server", REMEDY, Arc::new(server)).last_resort()))
}

/// What `gcloud auth application-default login` writes, if it exists.
fn gcloud_file(env: Env<'_>) -> Option<String> {
    let directory = env.get("CLOUDSDK_CONFIG").map(str::to_owned);
    let directory = directory.or_else(|| Some(format!("{}/.config/gcloud", env.get("HOME")?)))?;
    Some(directory + "/application_default_credentials.json")
        .filter(|file| std::path::Path::new(file).exists())
}

fn from_file(file: &str, builder: GoogleCloudStorageBuilder) -> Result<GcpCredentialProvider, String> {
    // The errors of the parsers may quote the key.
    let invalid = || format!("{file} holds no valid credentials; {REMEDY}");
    let content: serde_json::Value = serde_json::from_str(&read_credentials(file)?).map_err(|_| invalid())?;
    let name = match content["type"].as_str().ok_or_else(invalid)? {
        "service_account" => "the service account's key",
        "authorized_user" => "Google's OAuth service",
        _ => return Err(format!("{file} must have the type service_account or authorized_user; {REMEDY}")),
    };
    let client = builder.with_application_credentials(file).build().map_err(|_| invalid())?;
    Ok(Arc::new(Issuer::new(name, REMEDY, client.credentials().clone())))
}

impl Credential for GcpCredential {
    fn fits_in_header(&self) -> bool {
        is_token(&self.bearer)
    }
}
