//! What the store needs from the client of a cloud.

use super::failure::Failure;
use object_store::list::PaginatedListStore;
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};

pub(crate) trait Api: ObjectStore + MultipartStore + PaginatedListStore {}

impl<T: ObjectStore + MultipartStore + PaginatedListStore> Api for T {}

#[async_trait::async_trait]
pub(crate) trait Client: Send + Sync {
    fn api(&self) -> &dyn Api;

    async fn delete_object(&self, key: &Path) -> Result<(), Failure> {
        Ok(self.api().delete(key).await?)
    }
}
