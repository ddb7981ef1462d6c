//! Configures the client of Azure Blob Storage.

mod connection_string;
mod credentials;

use crate::bucket::{Api, Client, Failure, Settings, Timeout, Transport, no_retries};
use crate::location;
use http::Method;
use object_store::azure::{AzureAuthorizer, MicrosoftAzure, MicrosoftAzureBuilder};
use object_store::client::{HttpRequest, HttpRequestBody};
use object_store::path::Path;
use std::sync::Arc;
use url::Url;

const CONNECTION_STRING: &str = "AZURE_STORAGE_CONNECTION_STRING";

struct Container {
    api: MicrosoftAzure,
    transport: Transport,
    account: String,
    url: Url,
}

#[async_trait::async_trait]
impl Client for Container {
    fn api(&self) -> &dyn Api {
        &self.api
    }

    /// `object_store` only has batch deletes, which hide the error code and panic on an unexpected ID in the response.
    async fn delete_object(&self, key: &Path) -> Result<(), Failure> {
        let mut url = self.url.clone();
        url.path_segments_mut().expect("an HTTP URL has a path").extend(key.parts());
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.method_mut() = Method::DELETE;
        *request.uri_mut() = url.as_str().parse().map_err(|_| "not a valid object name")?;
        let credential = self.api.credentials().get_credential().await?;
        AzureAuthorizer::new(&credential, &self.account).try_authorize(&mut request)?;
        self.transport.send(&request).await.map(drop)
    }
}

pub(crate) fn client(settings: Settings<'_>, timeout: &Timeout) -> Result<Arc<dyn Client>, String> {
    let [transport, for_tokens] = settings.transports(timeout, &[])?;
    let (account, endpoint) = account_and_endpoint(settings)?;
    let url =
        Url::parse(&format!("{endpoint}/{}", settings.bucket.name)).map_err(|error| error.to_string())?;
    let builder = MicrosoftAzureBuilder::new()
        .with_account(&account)
        .with_endpoint(endpoint)
        .with_container_name(&settings.bucket.name)
        .with_retry(no_retries());
    let credentials = credentials::choose(settings.env, builder.clone().with_http_connector(for_tokens))?;
    let api = builder.with_credentials(credentials).with_http_connector(transport.clone()).build();
    Ok(Arc::new(Container { api: api.map_err(|error| error.to_string())?, transport, account, url }))
}

fn account_and_endpoint(settings: Settings<'_>) -> Result<(String, String), String> {
    let connection = |key| connection_string::value(settings.env.get(CONNECTION_STRING)?, key);
    let blob_endpoint = connection("BlobEndpoint").map(|text| {
        location::endpoint(text)
            .ok_or(format!("BlobEndpoint in {CONNECTION_STRING} must be an HTTP URL without credentials"))
    });
    let blob_endpoint = blob_endpoint.transpose()?;
    // A connection string with a SAS token names the account only in its endpoint.
    let connected = connection("AccountName")
        .or_else(|| Some(blob_endpoint.as_ref()?.split_once("://")?.1.split_once(".blob.")?.0));
    let named = settings.get("account", &["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"])?;
    if named.zip(connected).is_some_and(|(named, connected)| named != connected) {
        return Err(format!("{CONNECTION_STRING} is for another storage account; correct or unset it"));
    }
    let account = named
        .or(connected)
        .ok_or("no storage account; add ?account=NAME to the URL, or set AZURE_STORAGE_ACCOUNT")?
        .to_owned();
    location::check_parameter("account", &account)
        .map_err(|expected| format!("AccountName in {CONNECTION_STRING} must be {expected}"))?;
    let default =
        format!("https://{account}.blob.{}", connection("EndpointSuffix").unwrap_or("core.windows.net"));
    let endpoint = settings.get("endpoint", &["AZURE_STORAGE_SERVICE_ENDPOINT", "AZURE_STORAGE_ENDPOINT"])?;
    let endpoint = location::endpoint(endpoint.or(blob_endpoint.as_deref()).unwrap_or(&default));
    Ok((account, endpoint.ok_or(format!("EndpointSuffix in {CONNECTION_STRING} must be a DNS name"))?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::Env;
    use crate::location::Location;

    #[test]
    fn the_endpoint_follows_from_the_account_or_the_connection_string() {
        for (url, connection, expected) in [
            ("az://c?account=abc", "", "https://abc.blob.core.windows.net"),
            ("abfss://c@abc.dfs.core.windows.net/p", "", "https://abc.blob.core.windows.net"),
            ("az://c", "AccountName=abc;EndpointSuffix=test", "https://abc.blob.test"),
            ("az://c", "BlobEndpoint=https://abc.blob.test/;", "https://abc.blob.test"),
            (
                "az://c?endpoint=http://b.test/abc",
                "accountname=abc;BlobEndpoint=http://a.test",
                "http://b.test/abc",
            ),
        ] {
            let Ok(Location::Bucket(bucket)) = Location::parse(url) else { panic!("{url}") };
            let env = Env(&[(CONNECTION_STRING.into(), connection.into())]);
            assert_eq!(
                account_and_endpoint(Settings { bucket: &bucket, env }),
                Ok(("abc".into(), expected.into()))
            );
        }
    }
}
