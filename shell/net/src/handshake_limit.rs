//! Connections that have not said what they speak, in a bounded number. Whoever has been silent longest makes room, so that
//! many who say nothing keep nobody out who speaks at once.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use tokio::task::AbortHandle;

/// Those of one server on one thread.
#[derive(Clone, Default)]
pub(crate) struct HandshakeLimit(Rc<RefCell<Inner>>);

#[derive(Default)]
struct Inner {
    /// By the order in which they came.
    tasks: BTreeMap<u64, AbortHandle>,
    count: u64,
}

/// A connection's place in the crowd, which it leaves when this is dropped.
pub(crate) struct Place {
    handshakes: HandshakeLimit,
    number: u64,
}

impl HandshakeLimit {
    /// Starts the task of a new connection, which gets its place. Ends the oldest one if there are more than `most`, and
    /// returns whether it did.
    pub(crate) fn join(&self, most: usize, start: impl FnOnce(Place) -> AbortHandle) -> bool {
        let number = self.0.borrow().count + 1;
        self.0.borrow_mut().count = number;
        // The task does not begin before this thread is done here. Where it cannot begin at all, its place is given back.
        let task = start(Place { handshakes: self.clone(), number });
        let mut inner = self.0.borrow_mut();
        inner.tasks.insert(number, task);
        if inner.tasks.len() <= most {
            return false;
        }
        let oldest = inner.tasks.pop_first();
        // What it drops looks for its place.
        drop(inner);
        oldest.inspect(|(_, task)| task.abort()).is_some()
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.handshakes.0.borrow_mut().tasks.remove(&self.number);
    }
}
