//! Configures the client of Google Cloud Storage, which uses the XML API.

mod credentials;
mod metadata;

use crate::bucket::{Api, Client, Settings, Timeout, no_retries};
use crate::location;
use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder};
use std::sync::Arc;

impl Client for GoogleCloudStorage {
    fn api(&self) -> &dyn Api {
        self
    }
}

pub(crate) fn client(settings: Settings<'_>, timeout: &Timeout) -> Result<Arc<dyn Client>, String> {
    let [transport, for_tokens] = settings.transports(timeout, &[])?;
    let endpoint = settings.get("endpoint", &[])?.and_then(location::endpoint);
    let builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(&settings.bucket.name)
        .with_base_url(endpoint.as_deref().unwrap_or("https://storage.googleapis.com"))
        // Batches belong to the JSON API, which an endpoint of the XML API may lack.
        .with_disable_bulk_delete(true)
        .with_retry(no_retries());
    let credentials = credentials::choose(settings.env, builder.clone(), for_tokens)?;
    let client = builder.with_credentials(credentials).with_http_connector(transport).build();
    Ok(Arc::new(client.map_err(|error| error.to_string())?))
}
