//! A service that issues short-lived credentials, and what its failures mean.

use super::failure::Failure;
use object_store::CredentialProvider;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) struct Issuer<C> {
    provider: Arc<dyn CredentialProvider<Credential = C>>,
    name: &'static str,
    remedy: &'static str,
    is_known_to_exist: AtomicBool,
}

/// A credential as it comes from outside.
pub(crate) trait Credential: Send + Sync {
    /// `object_store` panics on one that does not.
    fn fits_in_header(&self) -> bool;
}

impl<C: Credential> Issuer<C> {
    /// A service that the operator has configured.
    pub fn new(
        name: &'static str,
        remedy: &'static str,
        provider: Arc<dyn CredentialProvider<Credential = C>>,
    ) -> Self {
        Self { provider, name, remedy, is_known_to_exist: AtomicBool::new(true) }
    }

    /// Marks the service that is asked for lack of other credentials. Until it has issued some, its silence means that the
    /// operator forgot them, so a caller should not wait.
    pub fn last_resort(self) -> Self {
        Self { is_known_to_exist: AtomicBool::new(false), ..self }
    }

    pub async fn get(&self) -> Result<Arc<C>, Failure> {
        let credential = self.provider.get_credential().await.map_err(|error| self.failure(&error.into()))?;
        if !credential.fits_in_header() {
            return Err(self.failure(&Failure::Malformed));
        }
        self.is_known_to_exist.store(true, Ordering::Relaxed);
        Ok(credential)
    }

    fn failure(&self, failure: &Failure) -> Failure {
        let exists =
            self.is_known_to_exist.load(Ordering::Relaxed) || matches!(failure, Failure::Rejected { .. });
        // The failure's own remedy is about the bucket.
        let cause = failure.problem();
        Failure::Credentials {
            text: format!("no credentials from {}: {cause}; {}", self.name, self.remedy),
            is_temporary: exists && failure.is_temporary(),
        }
    }
}

#[async_trait::async_trait]
impl<C: Credential> CredentialProvider for Issuer<C> {
    type Credential = C;

    async fn get_credential(&self) -> object_store::Result<Arc<C>> {
        Ok(self.get().await?)
    }
}

impl<C> fmt::Debug for Issuer<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
