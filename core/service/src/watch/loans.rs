//! The memory of large events: one buffer for all streams, lent to those whose clients have room (contract C29).

use admission::{Account, Reservation, SharedMemory};
use mvcc::watch::Batch;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// The loans of the batch that a delivery step is handing out.
#[derive(Default)]
pub(super) struct Loans(Option<Lent>);

struct Lent {
    batch: Arc<Batch>,
    memory: SharedMemory,
    /// By client ID.
    loans: BTreeMap<u64, Arc<Batch>>,
}

/// One stream's claim on memory for events.
pub(super) struct Borrower {
    pub account: Rc<Account>,
    /// Whether the stream has had a loan before.
    has_borrowed: Cell<bool>,
    credit: RefCell<Credit>,
}

#[derive(Default)]
enum Credit {
    #[default]
    None,
    /// A loan was denied, and the stream waits for memory while its events stay in history. It has no queued loan, so
    /// it cannot be waiting for memory that only it can free.
    Awaited(Pin<Box<dyn Future<Output = Reservation>>>),
    /// The next loan is granted in any case.
    Granted { _memory: Reservation },
}

impl Loans {
    /// See [`mvcc::watch::Lender`].
    pub fn lend(&mut self, borrower: &Borrower, batch: &Arc<Batch>) -> Option<Arc<Batch>> {
        let (account, bytes) = (&borrower.account, batch.bytes().len() as u64);
        self.0.take_if(|lent| !Arc::ptr_eq(&lent.batch, batch));
        let Lent { memory, loans, .. } = self.0.get_or_insert_with(|| Lent {
            batch: batch.clone(),
            memory: SharedMemory::new(bytes),
            loans: BTreeMap::new(),
        });
        let (credit, is_first) = (&mut *borrower.credit.borrow_mut(), !borrower.has_borrowed.get());
        if matches!(credit, Credit::Awaited(_)) {
            return None;
        }
        let loan = loans.get(&account.client_id()).cloned().or_else(|| {
            let hold = match credit {
                Credit::Granted { .. } => memory.hold(account),
                _ => memory.try_hold(account, is_first)?,
            };
            Some(loans.entry(account.client_id()).or_insert(batch.lend(hold)).clone())
        });
        if loan.is_some() {
            *credit = Credit::None;
            borrower.has_borrowed.set(true);
        } else {
            let mut memory = Reservation::for_events(account, is_first);
            *credit = Credit::Awaited(Box::pin(async move {
                // A batch has a few megabytes at most, and must be delivered even if the budget is smaller.
                let _too_large = memory.wait_for(bytes).await;
                memory
            }));
        }
        loan
    }
}

impl Borrower {
    pub fn new(account: &Rc<Account>) -> Self {
        Self { account: account.clone(), has_borrowed: Cell::new(false), credit: RefCell::default() }
    }

    /// Ready once the stream waits for no memory.
    pub fn poll_credit(&self, cx: &mut Context<'_>) -> Poll<()> {
        let credit = &mut *self.credit.borrow_mut();
        if let Credit::Awaited(memory) = credit {
            *credit = Credit::Granted { _memory: ready!(memory.as_mut().poll(cx)) };
        }
        Poll::Ready(())
    }

    /// Gives back memory that was granted for events which may never come.
    pub fn return_credit(&self) {
        let credit = &mut *self.credit.borrow_mut();
        if matches!(credit, Credit::Granted { .. }) {
            *credit = Credit::None;
        }
    }
}
