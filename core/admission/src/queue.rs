//! Reservations that wait for memory.
//!
//! Each client has one line per class, in order of arrival. Freed memory goes to the client that holds the least. It is
//! granted by the thread that frees it, so a waiter that is not polled delays no other.

use crate::Rejection;
use crate::clients::{Class, Client};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::task::{Poll, Waker};

/// Invariant: between two operations, the first waiter of no line fits.
#[derive(Default)]
pub(crate) struct Queue {
    len: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// By client ID. None is empty.
    lines: BTreeMap<(u64, Class), Line>,
    /// By ticket, until the waiter takes it.
    outcomes: BTreeMap<u64, Result<(), Rejection>>,
    last_ticket: u64,
}

struct Line {
    client: Arc<Client>,
    /// By ticket.
    waiters: BTreeMap<u64, Waiter>,
}

struct Waiter {
    bytes: u64,
    waker: Option<Waker>,
}

/// A place in a line. Dropping it leaves the line, or returns memory that was handed over too late.
struct Place<'a> {
    client: &'a Client,
    class: Class,
    ticket: u64,
    bytes: u64,
}

/// Waits until `client` has taken `bytes`.
///
/// # Errors
/// [`Rejection::Memory`] if the process is so short of memory that they would not fit an idle member.
pub(crate) async fn take(client: &Arc<Client>, bytes: u64, class: Class) -> Result<(), Rejection> {
    let queue = &client.budget.queue;
    let place = Place { client, class, ticket: queue.join(client, bytes, class), bytes };
    queue.serve();
    poll_fn(|cx| {
        let state = &mut *queue.state.lock();
        if let Some(outcome) = state.outcomes.remove(&place.ticket) {
            return Poll::Ready(outcome);
        }
        let waiter =
            state.lines.get_mut(&(client.id, class)).and_then(|line| line.waiters.get_mut(&place.ticket));
        waiter.expect("a waiter is in its line until it has an outcome").waker = Some(cx.waker().clone());
        Poll::Pending
    })
    .await
}

impl Queue {
    pub fn len(&self) -> u64 {
        self.len.load(SeqCst)
    }

    fn join(&self, client: &Arc<Client>, bytes: u64, class: Class) -> u64 {
        let state = &mut *self.state.lock();
        state.last_ticket += 1;
        let line = state.lines.entry((client.id, class));
        let line = line.or_insert_with(|| Line { client: client.clone(), waiters: BTreeMap::new() });
        line.waiters.insert(state.last_ticket, Waiter { bytes, waker: None });
        client.waiting[class as usize].fetch_add(1, SeqCst);
        self.len.fetch_add(1, SeqCst);
        state.last_ticket
    }

    fn remove(&self, state: &mut State, key: (u64, Class), ticket: u64) -> Option<Waiter> {
        let line = state.lines.get_mut(&key)?;
        let waiter = line.waiters.remove(&ticket)?;
        line.client.waiting[key.1 as usize].fetch_sub(1, SeqCst);
        self.len.fetch_sub(1, SeqCst);
        if line.waiters.is_empty() {
            state.lines.remove(&key);
        }
        Some(waiter)
    }

    /// Hands memory to those who now fit. To be called after anything that may let one.
    #[inline]
    pub fn serve(&self) {
        if self.len() > 0 {
            self.hand_over().into_iter().for_each(Waker::wake);
        }
    }

    #[cold]
    fn hand_over(&self) -> Vec<Waker> {
        let (state, mut wakers) = (&mut *self.state.lock(), Vec::new());
        while let Some((key, ticket, bytes)) = state.next() {
            let client = &state.lines[&key].client;
            let outcome = if bytes > client.budget.present_share_bytes() {
                Err(Rejection::Memory)
            } else if client.try_take(bytes, key.1) {
                Ok(())
            } else {
                // Another thread was faster.
                continue;
            };
            state.outcomes.insert(ticket, outcome);
            wakers.extend(self.remove(state, key, ticket).and_then(|waiter| waiter.waker));
        }
        wakers
    }

    /// The name of a client that waits although there is memory for it.
    pub fn starved(&self) -> Option<Arc<str>> {
        let state = self.state.lock();
        state.next().map(|(key, ..)| state.lines[&key].client.name().clone())
    }
}

impl State {
    /// The line, ticket and bytes of the waiter that is due an outcome.
    fn next(&self) -> Option<((u64, Class), u64, u64)> {
        let due = self.lines.iter().filter_map(|(key, Line { client, waiters })| {
            let (&ticket, &Waiter { bytes, .. }) = waiters.first_key_value()?;
            let is_due = client.fits(bytes, key.1) || bytes > client.budget.present_share_bytes();
            is_due.then(|| (client.work_bytes(), ticket, *key, bytes))
        });
        due.min().map(|(_, ticket, key, bytes)| (key, ticket, bytes))
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let queue = &self.client.budget.queue;
        let (left, outcome) = {
            let state = &mut *queue.state.lock();
            (
                queue.remove(state, (self.client.id, self.class), self.ticket),
                state.outcomes.remove(&self.ticket),
            )
        };
        if outcome == Some(Ok(())) {
            self.client.give_back(self.bytes, self.class);
        } else if left.is_some() {
            queue.serve();
        }
    }
}

// As the budget of 0.2.0, which had no lock. A panic stops the member, so nobody sees a half-done operation.
impl std::panic::UnwindSafe for Queue {}
impl std::panic::RefUnwindSafe for Queue {}

/// Its clients refer back to the budget.
impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Queue({})", self.len())
    }
}

#[cfg(test)]
mod tests {
    use crate::reservation::tests::{MIB, account, clients, reserve};
    use crate::{Account, Rejection, Reservation};
    use std::pin::Pin;
    use std::rc::Rc;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
    use std::task::{Context, Poll, Wake};
    use stdx::prng::Prng;

    struct Flag(AtomicBool);

    impl Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, SeqCst);
        }
    }

    type Outcome = Result<Reservation, Rejection>;

    /// A request that is polled only when it was woken.
    struct Request {
        waiting: Pin<Box<dyn Future<Output = Outcome>>>,
        is_woken: Arc<Flag>,
        outcome: Option<Outcome>,
    }

    impl Request {
        fn new(account: &Rc<Account>, bytes: u64) -> Self {
            let mut memory = Reservation::new(account);
            let waiting = Box::pin(async move { memory.wait_for(bytes).await.map(|()| memory) });
            let mut request = Self { waiting, is_woken: Arc::new(Flag(true.into())), outcome: None };
            request.is_served();
            request
        }

        fn is_served(&mut self) -> bool {
            if self.outcome.is_none() && self.is_woken.0.swap(false, SeqCst) {
                let waker = self.is_woken.clone().into();
                if let Poll::Ready(outcome) = self.waiting.as_mut().poll(&mut Context::from_waker(&waker)) {
                    self.outcome = Some(outcome);
                }
            }
            matches!(self.outcome, Some(Ok(_)))
        }
    }

    #[test]
    fn a_client_is_served_in_order_and_its_small_requests_do_not_wait_for_large_ones() {
        let account = account(&clients(), "user");
        let holder = reserve(&account, 250 * MIB).unwrap();
        let [mut first, mut second, mut small] = [200, 2, 1].map(|mib| Request::new(&account, mib * MIB));
        assert!(!first.is_served() && !second.is_served() && small.is_served());
        drop(holder);
        assert!(first.is_served() && second.is_served());
    }

    #[test]
    fn freed_memory_goes_to_the_client_that_holds_least() {
        let clients = clients();
        let [hog, busy, quiet] = ["hog", "busy", "quiet"].map(|user| account(&clients, user));
        let (_own, mut held) = (reserve(&busy, 10 * MIB).unwrap(), reserve(&hog, 250 * MIB).unwrap());
        let (mut earlier, mut later) = (Request::new(&busy, 120 * MIB), Request::new(&quiet, 120 * MIB));
        held.shrink_to(150 * MIB);
        assert!(later.is_served() && !earlier.is_served());
    }

    #[test]
    fn a_process_that_is_short_of_memory_shrinks_the_budget_and_gets_it_back() {
        let clients = clients();
        let account = account(&clients, "user");
        assert!(clients.budget().fit_into(1024 * MIB, 832 * MIB));
        assert_eq!(clients.budget().capacity_bytes(), 48 * MIB);
        assert_eq!(Request::new(&account, 100 * MIB).outcome.unwrap().unwrap_err(), Rejection::Memory);
        let [mut first, mut second] = [30, 30].map(|mib| Request::new(&account, mib * MIB));
        assert!(first.is_served() && !second.is_served());
        assert!(!clients.budget().fit_into(1024 * MIB, 100 * MIB));
        assert!(second.is_served());
    }

    #[test]
    fn only_what_no_client_holds_makes_the_memory_full() {
        let clients = clients();
        let budget = clients.budget();
        assert!(!budget.check_stored(1024 * MIB, 768 * MIB));
        assert!(budget.check_stored(1024 * MIB, 780 * MIB) && budget.is_memory_full());
        let _held = Request::new(&account(&clients, "user"), 30 * MIB);
        assert!(!budget.check_stored(1024 * MIB, 780 * MIB) && !budget.is_memory_full());
        assert!(!crate::Clients::default().budget().check_stored(1024 * MIB, 1000 * MIB));
    }

    #[test]
    fn every_waiter_is_served_or_cancelled_and_nothing_leaks() {
        for seed in 0..20 {
            let (clients, mut rng, mut requests) = (clients(), Prng::new(seed), Vec::new());
            let accounts = ["a", "b", "c"].map(|user| account(&clients, user));
            let mut waiting_max = 0;
            for _ in 0..600 {
                if requests.is_empty() || rng.chance(3, 5) {
                    let bits = 15 + rng.below(14);
                    requests.push(Request::new(&accounts[rng.below(3) as usize], rng.below(1 << bits)));
                } else {
                    requests.swap_remove(rng.below(requests.len() as u64) as usize);
                }
                clients.audit().unwrap();
                waiting_max = waiting_max.max(clients.budget().waiting());
            }
            assert!(waiting_max > 5, "seed {seed}");
            while !requests.is_empty() {
                let before = requests.len();
                requests.retain_mut(|request| !request.is_served());
                assert!(requests.len() < before, "seed {seed}: {before} requests starve");
            }
            clients.audit_idle().unwrap();
        }
    }
}
