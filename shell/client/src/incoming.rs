//! Unary responses of the KV service that a proxy can forward as they arrive.

use crate::client::{Client, DELETE_RANGE, range_method, txn_method};
use crate::error::Result;
use crate::method::{Method, Shape};
use crate::pool::Health;
use crate::rpc::{BoxFuture, decoded};
use crate::transport::{Call, Failure, framed};
use bytes::{Bytes, BytesMut};
use prost::Message;
use proto::etcdserverpb as pb;
use std::marker::PhantomData;
use std::sync::Arc;

/// A response up to this size is received whole, so that a repeatable RPC is retried if it breaks off.
const WHOLE_BYTES_MAX: usize = 1 << 20;

const PIECE_BYTES: usize = 64 << 10;

/// A response of type `R` whose length is known. A large one is still arriving, only as fast as the caller reads it.
#[derive(Debug)]
pub struct Incoming<R> {
    body: Body,
    of: PhantomData<fn() -> R>,
}

#[derive(Debug)]
struct Body {
    length: usize,
    /// The first piece of the message; empty once the caller has taken it.
    first: Bytes,
    /// `None` once all has arrived.
    rest: Option<Call>,
}

impl Client {
    /// As [`Client::range`], for a response that may be too large to hold.
    pub async fn begin_range(&self, request: &pb::RangeRequest) -> Result<Incoming<pb::RangeResponse>> {
        let shape = if request.range_end.is_empty() { Shape::Short } else { Shape::Paced };
        self.begin(range_method(request).shaped(shape), framed(request)).await
    }

    /// As [`Client::delete_range`], for a response that may be too large to hold.
    pub async fn begin_delete_range(
        &self,
        request: &pb::DeleteRangeRequest,
    ) -> Result<Incoming<pb::DeleteRangeResponse>> {
        self.begin(DELETE_RANGE, framed(request)).await
    }

    /// As [`Client::txn`], for a response that may be too large to hold.
    pub async fn begin_txn(&self, request: &pb::TxnRequest) -> Result<Incoming<pb::TxnResponse>> {
        self.begin(txn_method(request), framed(request)).await
    }

    async fn begin<R>(&self, method: Method, frame: Bytes) -> Result<Incoming<R>> {
        Ok(Incoming { body: self.call_with(method, frame, read_start).await?, of: PhantomData })
    }
}

fn read_start(mut call: Call, _: Arc<Health>) -> BoxFuture<'static, std::result::Result<Body, Failure>> {
    Box::pin(async move {
        let length = call.length().await?.ok_or_else(Call::no_message)?;
        if length <= WHOLE_BYTES_MAX {
            return Ok(Body { length, first: call.only_message().await?, rest: None });
        }
        let mut rest = Some(call);
        Ok(Body { length, first: read_piece(&mut rest).await?, rest })
    })
}

/// Reads the next piece. With the last it also reads the status, and drops the RPC.
async fn read_piece(rest: &mut Option<Call>) -> std::result::Result<Bytes, Failure> {
    let mut piece = BytesMut::with_capacity(PIECE_BYTES + PIECE_BYTES / 4);
    while let Some(call) = rest.as_mut().filter(|_| piece.len() < PIECE_BYTES) {
        let (bytes, is_last) = call.piece().await?.ok_or_else(Call::no_message)?;
        piece.extend_from_slice(&bytes);
        if is_last {
            call.end().await?;
            *rest = None;
        }
    }
    Ok(piece.freeze())
}

impl<R: Message + Default> Incoming<R> {
    /// The length of the encoded message.
    pub fn encoded_len(&self) -> usize {
        self.body.length
    }

    /// The most bytes that are buffered if the caller reads piece by piece; `None` once the whole response has arrived.
    pub fn buffered_bytes_max(&self) -> Option<usize> {
        self.body.rest.as_ref().map(|call| self.body.length.min(call.window_bytes + 2 * PIECE_BYTES))
    }

    /// The response header, which members encode first. Call it before the first piece is taken.
    pub fn header(&self) -> Option<pb::ResponseHeader> {
        const FIRST_FIELD: u8 = 1 << 3 | 2;
        pb::ResponseHeader::decode_length_delimited(self.body.first.strip_prefix(&[FIRST_FIELD])?).ok()
    }

    /// Receives and decodes all of it. No piece may have been taken.
    pub async fn whole(mut self) -> Result<R> {
        if self.body.rest.is_none() {
            return decoded(self.body.first);
        }
        let mut message = BytesMut::with_capacity(self.body.length);
        while self.body.rest.is_some() {
            message.extend_from_slice(&self.next_piece().await?);
        }
        decoded(message.freeze())
    }

    /// Returns the next piece of the encoded message, or empty bytes after the last. The last comes only once the RPC has ended
    /// with status OK. Not cancel-safe: if the future is dropped, the message cannot be completed.
    pub async fn next_piece(&mut self) -> Result<Bytes> {
        if !self.body.first.is_empty() {
            return Ok(std::mem::take(&mut self.body.first));
        }
        read_piece(&mut self.body.rest).await.map_err(|failure| failure.error)
    }
}
