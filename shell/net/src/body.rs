//! Bodies of HTTP responses: whole, or written while the client takes them.

use std::cell::Cell;
use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Frame, SizeHint};

use crate::LocalFuture;
use crate::status::Status;

/// What a response carries.
pub struct Body(State);

enum State {
    /// All of it; empty once it was taken.
    Whole(Bytes),
    Written(Written),
}

struct Written {
    /// Makes the pieces; none once it has ended.
    writing: Option<LocalFuture<Result<(), Status>>>,
    slot: Slot,
    /// Why it ended early.
    failure: Option<Status>,
}

/// One piece on its way.
type Slot = Rc<Cell<Option<Bytes>>>;

impl Body {
    /// A body that `write` makes: a piece at a time, and the next one when the connection has taken it. Its future lives
    /// as long as the client stays. An error cuts the body short, so that the client sees that it is not whole.
    pub fn written<F>(write: impl FnOnce(BodyWriter) -> F) -> Body
    where
        F: Future<Output = Result<(), Status>> + 'static,
    {
        let slot = Slot::default();
        let writer = BodyWriter { slot: slot.clone() };
        Body(State::Written(Written { writing: Some(Box::pin(write(writer))), slot, failure: None }))
    }
}

impl Default for Body {
    fn default() -> Self {
        Body(State::Whole(Bytes::new()))
    }
}

impl From<String> for Body {
    fn from(text: String) -> Self {
        Self::from(Bytes::from(text))
    }
}

impl From<&'static str> for Body {
    fn from(text: &'static str) -> Self {
        Self::from(Bytes::from_static(text.as_bytes()))
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Body(State::Whole(bytes))
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            State::Whole(bytes) => f.debug_tuple("Whole").field(&bytes.len()).finish(),
            State::Written(written) => write!(f, "Written {{ ended: {} }}", written.writing.is_none()),
        }
    }
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let written = match &mut self.0 {
            State::Whole(bytes) if bytes.is_empty() => return Poll::Ready(None),
            State::Whole(bytes) => return Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes))))),
            State::Written(written) => written,
        };
        if let Some(writing) = &mut written.writing
            && let Poll::Ready(result) = writing.as_mut().poll(cx)
        {
            written.writing = None;
            written.failure = result.err();
        }
        if let Some(piece) = written.slot.take() {
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        if written.writing.is_some() {
            return Poll::Pending;
        }
        Poll::Ready(written.failure.take().map(Err))
    }

    fn is_end_stream(&self) -> bool {
        matches!(&self.0, State::Whole(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            State::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            State::Written(_) => SizeHint::default(),
        }
    }
}

/// Takes the pieces of a [`Body::written`].
pub struct BodyWriter {
    slot: Slot,
}

impl fmt::Debug for BodyWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BodyWriter")
    }
}

/// Closes a channel when it is dropped.
struct Watched {
    piece: Bytes,
    _sender: tokio::sync::oneshot::Sender<()>,
}

impl AsRef<[u8]> for Watched {
    fn as_ref(&self) -> &[u8] {
        &self.piece
    }
}

/// A connection may keep a piece of this size without its writer knowing.
const BUFFERED_BYTES_MAX: usize = 128 << 10;

impl BodyWriter {
    /// Writes `piece` when the connection has taken the one before.
    pub async fn write(&self, piece: Bytes) {
        if piece.is_empty() {
            return;
        }
        // Whoever takes a piece polls the writing future next, so nobody has to be woken.
        poll_fn(|_| {
            let before = self.slot.take();
            let is_taken = before.is_none();
            self.slot.set(before);
            if is_taken { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        self.slot.set(Some(piece));
    }

    /// As [`BodyWriter::write`]; for a large piece it also waits until the connection has sent and dropped it.
    pub async fn write_all(&self, piece: Bytes) {
        if piece.len() <= BUFFERED_BYTES_MAX {
            return self.write(piece).await;
        }
        let (sender, dropped) = tokio::sync::oneshot::channel();
        self.write(Bytes::from_owner(Watched { piece, _sender: sender })).await;
        let _never_sent = dropped.await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt;
    use std::task::Waker;
    use types::Code;

    #[test]
    fn pieces_are_made_when_those_before_were_taken() {
        let made = Rc::new(Cell::new(0));
        let counter = made.clone();
        let mut body = Body::written(|writer| async move {
            for number in 1..=3 {
                counter.set(number);
                writer.write(Bytes::from(vec![number; 2])).await;
            }
            Ok(())
        });
        let mut cx = Context::from_waker(Waker::noop());
        for (piece, ahead) in [(1, 2), (2, 3), (3, 3)] {
            let Poll::Ready(Some(Ok(frame))) = http_body::Body::poll_frame(Pin::new(&mut body), &mut cx)
            else {
                panic!("piece {piece} is there");
            };
            assert_eq!(frame.into_data().unwrap(), vec![piece; 2]);
            assert_eq!(made.get(), ahead);
        }
        assert!(matches!(http_body::Body::poll_frame(Pin::new(&mut body), &mut cx), Poll::Ready(None)));
    }

    #[tokio::test]
    async fn an_error_comes_behind_what_was_written() {
        let status = Status::new(Code::Unavailable, "gone");
        let failure = status.clone();
        let mut body = Body::written(|writer| async move {
            writer.write(Bytes::from_static(b"half")).await;
            Err(failure)
        });
        assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), "half");
        assert_eq!(body.frame().await.unwrap().unwrap_err(), status);
        assert!(body.frame().await.is_none());
    }
}
