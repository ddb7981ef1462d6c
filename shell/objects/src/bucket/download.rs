//! Reads an object, and resumes after a broken connection as long as each one makes progress.

use super::client::Client;
use super::failure::Failure;
use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::stream::BoxStream;
use object_store::path::Path;
use object_store::{GetOptions, GetRange};
use std::sync::Arc;

pub(super) struct Download {
    client: Arc<dyn Client>,
    key: Path,
    body: BoxStream<'static, object_store::Result<Bytes>>,
    e_tag: Option<String>,
    size: u64,
    offset: u64,
}

impl Download {
    pub async fn start(client: Arc<dyn Client>, key: Path) -> Result<Self, Failure> {
        let response = client.api().get_opts(&key, GetOptions::default()).await?;
        let (e_tag, size) = (response.meta.e_tag.clone(), response.meta.size);
        Ok(Self { client, key, e_tag, size, body: response.into_stream(), offset: 0 })
    }

    pub async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        let mut piece = self.body.try_next().await;
        if piece.is_err() {
            if self.offset == self.size {
                return Ok(None);
            }
            let options = GetOptions { range: Some(GetRange::Offset(self.offset)), ..GetOptions::default() };
            let rest = self.client.api().get_opts(&self.key, options).await?;
            // Two members may upload one name with different bytes, and the halves of those do not fit together.
            let has_other_tag =
                rest.meta.e_tag.as_ref().zip(self.e_tag.as_ref()).is_some_and(|(a, b)| a != b);
            if has_other_tag || rest.meta.size != self.size {
                return Err(Failure::Replaced);
            }
            self.body = rest.into_stream();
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
