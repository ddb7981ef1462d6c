//! Large responses of members, which go to the client as they arrive.

use super::budget::reserve_nearly;
use super::status;
use admission::Reservation;
use bytes::Bytes;
use client::Incoming;
use grpc::{Frame, LongMessage, Reply, Status};
use prost::Message;
use std::cell::Cell;
use std::rc::Rc;

const WHOLE_BYTES_MAX: usize = 1 << 20;

/// A response of a member, with the memory that it takes on its way to the client.
pub(super) struct Relayed<R> {
    pub incoming: Incoming<R>,
    memory: Reservation,
    options: Options,
}

#[derive(Clone, Copy)]
pub(super) struct Options {
    /// The request cannot be repeated, so its response is taken whether or not there is room.
    pub is_write: bool,
    /// The proxy changes the response. Its length goes first, so it has to be held whole.
    pub is_rewritten: bool,
}

/// What to do with a [`Relayed`] response.
pub(super) enum Delivery<R> {
    /// The reservation is to be kept until the response is encoded.
    Whole(R, Reservation),
    InPieces(Reply),
}

impl<R: Message + Default + 'static> Relayed<R> {
    /// Sends the request with `begin`. A read whose response finds no room is cancelled, and repeated once there is.
    pub async fn begin(
        mut memory: Reservation,
        options: Options,
        begin: impl AsyncFn() -> client::Result<Incoming<R>>,
    ) -> Result<Self, Status> {
        let mut incoming = begin().await.map_err(status)?;
        let needed = bytes_needed(&incoming, options);
        if needed > 0 && !options.is_write && memory.try_cover(needed).is_err() {
            drop(incoming);
            reserve_nearly(&mut memory, needed).await?;
            incoming = begin().await.map_err(status)?;
        }
        memory.force(bytes_needed(&incoming, options));
        Ok(Self { incoming, memory, options })
    }

    pub async fn deliver(self) -> Result<Delivery<R>, Status> {
        let Self { incoming, memory, options } = self;
        if options.is_rewritten || incoming.buffered_bytes_max().is_none() {
            return Ok(Delivery::Whole(incoming.whole().await.map_err(status)?, memory));
        }
        let message = in_pieces(incoming, memory)?;
        Ok(Delivery::InPieces(Reply::Long(if options.is_write { message.of_write() } else { message })))
    }
}

/// 0 for a small response, which has arrived already.
fn bytes_needed<R: Message + Default>(incoming: &Incoming<R>, options: Options) -> u64 {
    match incoming.buffered_bytes_max() {
        None => 0,
        // As received, and as encoded for the client.
        Some(_) if options.is_rewritten => 2 * incoming.encoded_len() as u64,
        Some(bytes) => bytes as u64,
    }
}

/// If the member fails midway, the client's stream is reset, as it would be without the proxy.
fn in_pieces<R: Message + Default + 'static>(
    incoming: Incoming<R>,
    memory: Reservation,
) -> Result<LongMessage, Status> {
    let length = incoming.encoded_len();
    let source = Rc::new(Cell::new(Some(incoming)));
    let piece = Rc::new(Cell::new(Ok(Bytes::new())));
    let received = piece.clone();
    let take = move || {
        let _held = &memory;
        received.replace(Ok(Bytes::new()))
    };
    let receive = move || {
        let (source, piece) = (source.clone(), piece.clone());
        let mut incoming = source.take().expect("one piece is received at a time");
        Some(async move {
            piece.set(incoming.next_piece().await.map_err(status));
            source.set(Some(incoming));
        })
    };
    Ok(LongMessage::new(length, take)?.prepared_by(receive).reserved())
}

/// Sends the response to a read. A large one goes in pieces, so that a client that stops reading it is reset while others wait
/// for its `memory`.
pub(super) fn reply_to_read(response: impl Message, mut memory: Reservation) -> Result<Reply, Status> {
    const PIECE_BYTES: usize = 64 << 10;
    if response.encoded_len() <= WHOLE_BYTES_MAX {
        return Frame::encode(&response).map(Reply::Whole);
    }
    let mut rest = Bytes::from(response.encode_to_vec());
    drop(response);
    memory.shrink_to(rest.len() as u64);
    let length = rest.len();
    let take = move || {
        let _held = &memory;
        Ok(rest.split_to(rest.len().min(PIECE_BYTES)))
    };
    Ok(Reply::Long(LongMessage::new(length, take)?.reserved()))
}
