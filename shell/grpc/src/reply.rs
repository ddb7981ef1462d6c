//! Responses of unary RPCs: built whole, or piece by piece as the client reads.

use std::fmt;
use std::pin::Pin;
use std::rc::Rc;

use admission::{Account, Reservation};
use bytes::{BufMut, Bytes, BytesMut};
use net::{Code, Status};

use crate::frame::{Frame, Response, prefix};
use crate::replies::Replies;

/// The response of a unary RPC.
#[derive(Debug)]
pub enum Reply {
    /// A fully encoded message.
    Whole(Frame),
    /// A message too large to be kept in memory for one client.
    Long(LongMessage),
}

impl Reply {
    /// The length of its message.
    pub fn message_len(&self) -> usize {
        match self {
            Self::Whole(frame) => frame.message_len(),
            Self::Long(message) => message.left(),
        }
    }
}

/// What a unary handler may return: a [`Response`], or a [`Reply`] of either kind.
pub trait Answer {
    /// Encodes the response, unless it is a `Reply` already.
    ///
    /// # Errors
    /// As [`Frame::encode`].
    fn into_reply(self) -> Result<Reply, Status>;
}

impl<R: Response> Answer for R {
    fn into_reply(self) -> Result<Reply, Status> {
        self.into_frame().map(Reply::Whole)
    }
}

impl Answer for Reply {
    fn into_reply(self) -> Result<Reply, Status> {
        Ok(self)
    }
}

/// A message whose length is known and whose bytes are made in pieces, each when the client has taken those before it.
pub struct LongMessage {
    prefix: [u8; 5],
    /// Bytes that are still to be made.
    left: usize,
    next: Box<dyn FnMut() -> Result<Bytes, Status>>,
    prepare: Box<dyn FnMut() -> Option<Preparation>>,
    is_repeatable: bool,
    is_reserved: bool,
}

type Preparation = Pin<Box<dyn Future<Output = ()>>>;

impl LongMessage {
    /// A message of `length` bytes, which `next` produces in order, in pieces of about 64 KiB. `next` runs on the
    /// network thread and must be quick; it can return an empty piece to yield.
    ///
    /// An error of `next` can only cut the response short: the client sees that the RPC was reset.
    ///
    /// # Errors
    /// As [`Frame::encode`].
    pub fn new(
        length: usize,
        next: impl FnMut() -> Result<Bytes, Status> + 'static,
    ) -> Result<LongMessage, Status> {
        Ok(LongMessage {
            prefix: prefix(length)?,
            left: length,
            next: Box::new(next),
            prepare: Box::new(|| None),
            is_repeatable: true,
            is_reserved: false,
        })
    }

    /// Before each piece, awaits what `prepare` returns: work that would make that piece slow.
    #[must_use]
    pub fn prepared_by<F: Future<Output = ()> + 'static>(
        self,
        mut prepare: impl FnMut() -> Option<F> + 'static,
    ) -> Self {
        Self { prepare: Box::new(move || prepare().map(|work| Box::pin(work) as Preparation)), ..self }
    }

    /// Marks the response to a write. If it is cut short, the reset does not invite a retry (contract C26).
    #[must_use]
    pub fn of_write(self) -> Self {
        Self { is_repeatable: false, ..self }
    }

    /// Says that its producer has reserved the memory of one piece, so that the connection is not charged for it.
    #[must_use]
    pub fn reserved(self) -> Self {
        Self { is_reserved: true, ..self }
    }

    /// Whether its client may repeat the RPC.
    pub(crate) fn is_repeatable(&self) -> bool {
        self.is_repeatable
    }

    /// Bytes that are still to be made: all of it before the first piece.
    pub(crate) fn left(&self) -> usize {
        self.left
    }

    /// The next piece, `None` at the end.
    async fn next_piece(&mut self) -> Result<Option<Bytes>, Status> {
        if self.left == 0 {
            return Ok(None);
        }
        if let Some(preparation) = (self.prepare)() {
            preparation.await;
        }
        let piece = (self.next)()?;
        match self.left.checked_sub(piece.len()) {
            Some(left) => self.left = left,
            None => {
                return Err(Status::new(
                    Code::Internal,
                    "the response length differs from its length prefix",
                ));
            }
        }
        Ok(Some(piece))
    }

    /// Sends the message as the client takes it.
    pub(crate) async fn send_to(mut self, replies: Replies) -> Result<(), Status> {
        if !self.is_repeatable {
            replies.forbid_retry();
        }
        let mut prefix = Some(Bytes::copy_from_slice(&self.prefix));
        loop {
            replies.turn().await;
            let Some(piece) = self.next_piece().await? else { return Ok(()) };
            if piece.is_empty() {
                continue;
            }
            // A piece that a full socket blocks outlives the reservation if the stream is reset.
            let may_stay =
                replies.account().budget().are_sockets_full() && !replies.account().is_translated();
            let prepaid = if self.is_reserved && !may_stay { piece.len() } else { 0 };
            match prefix.take() {
                Some(prefix) => replies.send_part(prefix, vec![piece], prepaid, self.left)?,
                None => replies.send_part(piece, Vec::new(), prepaid, self.left)?,
            }
        }
    }

    /// Memory to compress it, for which it has to be built whole. Without that it is streamed uncompressed: gRPC decides per
    /// message.
    pub(crate) fn reserve_compression(&self, account: &Rc<Account>) -> Option<Reservation> {
        let mut memory = Reservation::new(account);
        memory.try_cover(2 * self.left as u64).ok().map(|()| memory)
    }

    /// Builds the whole message in memory, yielding between pieces.
    pub(crate) async fn collect(mut self, account: &Account) -> Result<Frame, Status> {
        let length = self.left;
        let mut message = BytesMut::with_capacity(length);
        while let Some(piece) = self.next_piece().await? {
            message.put_slice(&piece);
            crate::turn(account).await;
        }
        Frame::of_parts(b"", vec![message.freeze()])
    }
}

impl fmt::Debug for LongMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LongMessage").field("left", &self.left).finish_non_exhaustive()
    }
}
