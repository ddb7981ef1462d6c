//! Chooses the source of credentials, and checks its values: `object_store` panics on one that fits in no header or URL.

use super::{CONNECTION_STRING, connection_string};
use crate::bucket::{Credential, Env, Issuer, read_credentials};
use crate::location::{self, is_label, is_token};
use object_store::StaticCredentialProvider;
use object_store::azure::{
    AzureAccessKey, AzureCredential, AzureCredentialProvider, MicrosoftAzureBuilder, authority_hosts,
    split_sas,
};
use std::sync::Arc;

const REMEDY: &str = "check the identity, or set AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN";
const SAS_LEN_MAX: usize = 4096;

/// Sends no request. `builder` has the transport for those that an identity needs later.
pub(super) fn choose(
    env: Env<'_>,
    builder: MicrosoftAzureBuilder,
) -> Result<AzureCredentialProvider, String> {
    if let Some(credential) = shared_secret(env)? {
        return Ok(Arc::new(StaticCredentialProvider::new(credential)));
    }
    let issuer = |name, builder: MicrosoftAzureBuilder| {
        let client = builder.build().map_err(|error| error.to_string())?;
        Ok::<_, String>(Issuer::new(name, REMEDY, client.credentials().clone()))
    };
    let builder = match id(env, "AZURE_CLIENT_ID")? {
        Some(client) => builder.with_client_id(client),
        None => builder,
    };
    let issuer = if let Some(secret) = env.get("AZURE_CLIENT_SECRET") {
        let builder = application(env, builder)?.with_client_secret(secret);
        issuer("Microsoft Entra ID", builder.with_credential_type("client_secret"))?
    } else if let Some(file) = env.get("AZURE_FEDERATED_TOKEN_FILE") {
        read_credentials(file)?;
        let builder = application(env, builder)?.with_federated_token_file(file);
        issuer("Microsoft Entra ID", builder.with_credential_type("workload_identity"))?
    } else if let Some(url) = env.checked("endpoint", &["IDENTITY_ENDPOINT"])?.and_then(location::endpoint) {
        issuer("IDENTITY_ENDPOINT", builder.with_msi_endpoint(url).with_credential_type("managed_identity"))?
    } else {
        issuer("the instance metadata service", builder.with_credential_type("managed_identity"))?
            .last_resort()
    };
    Ok(Arc::new(issuer))
}

/// An account key or SAS token. The errors of their parsers quote a part of them.
fn shared_secret(env: Env<'_>) -> Result<Option<AzureCredential>, String> {
    let (key, sas) = match env.get(CONNECTION_STRING) {
        Some(text) => {
            match ["AccountKey", "SharedAccessSignature"].map(|key| connection_string::value(text, key)) {
                [None, None] => {
                    return Err(format!(
                        "{CONNECTION_STRING} needs an AccountKey or a SharedAccessSignature"
                    ));
                }
                [key, sas] => (key, sas),
            }
        }
        None => (
            env.first(&["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_ACCESS_KEY"]),
            env.get("AZURE_STORAGE_SAS_TOKEN"),
        ),
    };
    if let Some(key) = key {
        let key = AzureAccessKey::try_new(key).map_err(|_| "the storage account key must be in base64")?;
        return Ok(Some(AzureCredential::AccessKey(key)));
    }
    let Some(sas) = sas else { return Ok(None) };
    let pairs = split_sas(sas).ok().filter(|pairs| {
        sas.len() <= SAS_LEN_MAX && !sas.contains("://") && pairs.iter().any(|(name, _)| name == "sig")
    });
    Ok(Some(AzureCredential::SASToken(
        pairs.ok_or("the SAS token must be the query of a URL, such as sv=...&sig=...")?,
    )))
}

/// Adds the tenant and its login service.
fn application(env: Env<'_>, builder: MicrosoftAzureBuilder) -> Result<MicrosoftAzureBuilder, String> {
    let tenant = id(env, "AZURE_TENANT_ID")?.filter(|_| env.get("AZURE_CLIENT_ID").is_some());
    let tenant = tenant.ok_or(
        "AZURE_CLIENT_SECRET and AZURE_FEDERATED_TOKEN_FILE need AZURE_TENANT_ID and AZURE_CLIENT_ID",
    )?;
    let authority =
        location::endpoint(env.get("AZURE_AUTHORITY_HOST").unwrap_or(authority_hosts::AZURE_PUBLIC_CLOUD));
    let authority = authority
        .filter(|url| url.starts_with("https:"))
        .ok_or("AZURE_AUTHORITY_HOST must be an https URL")?;
    Ok(builder.with_tenant_id(tenant).with_authority_host(authority))
}

fn id<'a>(env: Env<'a>, name: &str) -> Result<Option<&'a str>, String> {
    match env.get(name) {
        Some(id) if !is_label(id) => {
            Err(format!("{name} must be an ID of letters, digits, hyphens and dots"))
        }
        id => Ok(id),
    }
}

impl Credential for AzureCredential {
    fn fits_in_header(&self) -> bool {
        !matches!(self, Self::BearerToken(token) if !is_token(token))
    }
}
