//! Outputs that the driver has not polled yet.

use crate::io::{Failure, Output, Reply};
use std::collections::VecDeque;
use stdx::Instant;
use types::RequestId;

/// Replies are held back until the view that shows their effects is queued (contract C5).
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    outputs: VecDeque<Output>,
    replies: Vec<Reply>,
    /// The [`Output::Send`] that wait for a write to the WAL, while they do.
    held: Option<Vec<Output>>,
    /// [`Output::Continue`] was queued since the last input.
    has_yielded: bool,
    wake_at: Option<Instant>,
}

impl Outbox {
    pub fn push(&mut self, output: Output) {
        match &mut self.held {
            Some(held) if matches!(output, Output::Send(_)) => held.push(output),
            _ => self.outputs.push_back(output),
        }
    }

    /// Keeps the queued messages, and later ones, until [`Outbox::release_messages`].
    pub fn hold_messages(&mut self) {
        self.held.get_or_insert_default();
        std::mem::take(&mut self.outputs).into_iter().for_each(|output| self.push(output));
    }

    pub fn holds_messages(&self) -> bool {
        self.held.is_some()
    }

    pub fn release_messages(&mut self) {
        self.outputs.extend(self.held.take().into_iter().flatten());
    }

    pub fn pop(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub fn is_empty(&self) -> bool {
        self.outputs.is_empty()
    }

    pub fn reply(&mut self, replies: impl IntoIterator<Item = Reply>) {
        self.replies.extend(replies);
    }

    pub fn fail(&mut self, id: RequestId, failure: Failure) {
        self.replies.push(Reply { id, result: Err(failure) });
    }

    pub fn release_replies(&mut self) {
        if !self.replies.is_empty() {
            self.outputs.push_back(Output::Replies(std::mem::take(&mut self.replies)));
        }
    }

    /// Asks the driver to pass its inputs and poll again; once for each input.
    pub fn yield_to_inputs(&mut self) {
        if !std::mem::replace(&mut self.has_yielded, true) {
            self.push(Output::Continue);
        }
    }

    pub fn has_yielded(&self) -> bool {
        self.has_yielded
    }

    pub fn input_arrived(&mut self) {
        self.has_yielded = false;
    }

    /// Sets the driver's timer, unless it is set to that time already.
    pub fn wake_at(&mut self, at: Option<Instant>) {
        if std::mem::replace(&mut self.wake_at, at) != at {
            self.outputs.extend(at.map(Output::WakeAt));
        }
    }
}
