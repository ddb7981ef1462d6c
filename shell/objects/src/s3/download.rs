//! Reads an object, and resumes after a broken connection as long as each one makes progress.

use super::failure::Failure;
use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::stream::BoxStream;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectStore};

pub(super) struct Download {
    client: AmazonS3,
    key: Path,
    body: BoxStream<'static, object_store::Result<Bytes>>,
    size: u64,
    offset: u64,
}

impl Download {
    pub async fn start(client: AmazonS3, key: Path) -> Result<Self, Failure> {
        let response = client.get_opts(&key, GetOptions::default()).await?;
        Ok(Self { client, key, size: response.meta.size, body: response.into_stream(), offset: 0 })
    }

    pub async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        let mut piece = self.body.try_next().await;
        if piece.is_err() {
            let options = GetOptions { range: Some(GetRange::Offset(self.offset)), ..GetOptions::default() };
            self.body = self.client.get_opts(&self.key, options).await?.into_stream();
            piece = self.body.try_next().await;
        }
        let piece = piece?;
        self.offset += piece.as_ref().map_or(0, |piece| piece.len() as u64);
        if self.offset > self.size || (piece.is_none() && self.offset < self.size) {
            return Err(Failure::Malformed);
        }
        Ok(piece)
    }

    pub async fn whole(mut self, size_max: u64) -> Result<Bytes, Failure> {
        if self.size > size_max {
            return Err("the object is longer than listed".into());
        }
        let mut content = Vec::new();
        while let Some(piece) = self.next().await? {
            content.extend_from_slice(&piece);
        }
        Ok(content.into())
    }
}
