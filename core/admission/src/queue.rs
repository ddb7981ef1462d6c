//! Reservations that wait for memory.
//!
//! Each client has one line per class, in order of arrival. Freed memory goes to the client that holds the least. It is
//! granted by the thread that frees it, so a waiter that is not polled delays no other.
//!
//! That alone would let a stream of small requests take every freed byte, so the lines take turns at priority. Others may
//! overtake the waiter that has it, but share only what the pool has beyond its need, and do not count against it. It is
//! therefore served at the latest when all that was held at the start of its turn has been given back.

use crate::Rejection;
use crate::bypass::{Bypass, Pass};
use crate::clients::{Class, Client};
use crate::pool::Tier;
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
    outcomes: BTreeMap<u64, Result<Pass, Rejection>>,
    /// Numbers tickets and turns.
    last_ticket: u64,
    priority: Option<Priority>,
}

/// The first waiter of the line whose turn it is.
struct Priority {
    ticket: u64,
    bytes: u64,
    bypass: Arc<Bypass>,
}

struct Line {
    client: Arc<Client>,
    /// The line with the lowest has the next turn.
    turn: u64,
    /// By ticket.
    waiters: BTreeMap<u64, Waiter>,
}

struct Waiter {
    bytes: u64,
    waker: Option<Waker>,
}

/// A place in a line. Dropping it leaves the line, or returns memory that was handed over too late.
struct QueueSlot<'a> {
    client: &'a Client,
    class: Class,
    ticket: u64,
    bytes: u64,
}

/// Waits until `client` has taken `bytes`.
///
/// # Errors
/// [`Rejection::Memory`] if the process is so short of memory that they would not fit an idle member.
pub(crate) async fn take(client: &Arc<Client>, bytes: u64, class: Class) -> Result<Pass, Rejection> {
    let queue = &client.budget.queue;
    let place = QueueSlot { client, class, ticket: queue.join(client, bytes, class), bytes };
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
        let line = line.or_insert_with(|| Line {
            client: client.clone(),
            turn: state.last_ticket,
            waiters: BTreeMap::new(),
        });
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
        if state.priority.take_if(|priority| priority.ticket == ticket).is_some() {
            state.last_ticket += 1;
            line.turn = state.last_ticket;
        }
        if line.waiters.is_empty() {
            state.lines.remove(&key);
        }
        Some(waiter)
    }

    /// Takes `bytes` for a request that is not in a line, if there is room.
    #[inline]
    pub fn try_take(&self, client: &Client, bytes: u64, class: Class) -> Option<Pass> {
        if self.len() == 0 {
            return client.try_take(bytes, class).then(Pass::default);
        }
        self.state.lock().try_overtake(client, bytes, class)
    }

    /// Whether [`Queue::try_take`] would succeed.
    pub fn fits(&self, client: &Client, bytes: u64, class: Class) -> bool {
        client.fits(bytes, class) && (self.len() == 0 || self.state.lock().may_overtake(client, bytes, class))
    }

    /// Notes that `client` has taken `bytes` without asking.
    pub fn note_taken(&self, client: &Client, bytes: u64) -> Pass {
        if self.len() == 0 { Pass::default() } else { self.state.lock().pass(client, bytes) }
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
        loop {
            state.choose_priority();
            let Some((key, ticket, bytes)) = state.next() else { return wakers };
            let client = &state.lines[&key].client;
            let outcome = if bytes > client.budget.present_share_bytes() {
                Err(Rejection::Memory)
            } else if let Some(pass) = state.try_grant(client, ticket, bytes, key.1) {
                Ok(pass)
            } else {
                // Another thread was faster.
                continue;
            };
            state.outcomes.insert(ticket, outcome);
            wakers.extend(self.remove(state, key, ticket).and_then(|waiter| waiter.waker));
        }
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
        let due = self.lines.iter().filter_map(|(key, Line { client, waiters, .. })| {
            let (&ticket, &Waiter { bytes, .. }) = waiters.first_key_value()?;
            let fits = match self.priority_of(ticket) {
                Some(priority) => client.fits(bytes, key.1) || priority.fits(client, key.1),
                None => client.fits(bytes, key.1) && self.may_overtake(client, bytes, key.1),
            };
            let is_due = fits || bytes > client.budget.present_share_bytes();
            is_due.then(|| (client.work_bytes(), ticket, *key, bytes))
        });
        due.min().map(|(_, ticket, key, bytes)| (key, ticket, bytes))
    }

    /// A stream that waits for its own client to read gains nothing by a turn.
    fn choose_priority(&mut self) {
        if self.priority.is_some() {
            return;
        }
        let firsts = self.lines.iter().filter_map(|((id, class), line)| {
            let (&ticket, &Waiter { bytes, .. }) = line.waiters.first_key_value()?;
            line.client.events_fit(bytes, *class).then_some((line.turn, ticket, bytes, *id))
        });
        if let Some((_, ticket, bytes, client)) = firsts.min() {
            self.last_ticket += 1;
            self.priority = Some(Priority { ticket, bytes, bypass: Bypass::new(self.last_ticket, client) });
        }
    }

    fn priority_of(&self, ticket: u64) -> Option<&Priority> {
        self.priority.as_ref().filter(|priority| priority.ticket == ticket)
    }

    fn try_grant(&self, client: &Client, ticket: u64, bytes: u64, class: Class) -> Option<Pass> {
        let Some(priority) = self.priority_of(ticket) else { return self.try_overtake(client, bytes, class) };
        let budget = &client.budget;
        if priority.fits(client, class) && budget.try_add(&budget.work, bytes, bytes, Tier::Small) {
            client.count_taken(bytes, class);
            return Some(Pass::default());
        }
        client.try_take(bytes, class).then(Pass::default)
    }

    fn try_overtake(&self, client: &Client, bytes: u64, class: Class) -> Option<Pass> {
        let is_taken = self.may_overtake(client, bytes, class) && client.try_take(bytes, class);
        is_taken.then(|| self.pass(client, bytes))
    }

    /// Those that overtake share what is left by the usual rule, so that one client cannot take all of it.
    fn may_overtake(&self, client: &Client, bytes: u64, class: Class) -> bool {
        self.priority.as_ref().is_none_or(|priority| {
            let used = priority.need_bytes() + priority.bypass.bytes() + bytes;
            client.budget.work.allows(client.work_bytes() + bytes, used, class.tier())
        })
    }

    fn pass(&self, client: &Client, bytes: u64) -> Pass {
        self.priority.as_ref().map(|priority| priority.bypass.enter(client.id, bytes)).unwrap_or_default()
    }
}

impl Priority {
    /// Its bytes, and as much as any small request must leave free.
    fn need_bytes(&self) -> u64 {
        self.bytes + (3 * self.bytes).div_ceil(Tier::Small as u64)
    }

    /// Whether it would fit its client's share without those that have overtaken it, and fits the pool with them.
    fn fits(&self, client: &Client, class: Class) -> bool {
        let (pool, Self { bytes, bypass, .. }) = (&client.budget.work, self);
        let (held, used) = (client.work_bytes().saturating_sub(bypass.own_bytes()), pool.used());
        client.events_fit(*bytes, class)
            && pool.allows(held + bytes, used.saturating_sub(bypass.bytes()) + bytes, class.tier())
            && pool.allows(*bytes, used + bytes, Tier::Small)
    }
}

impl Drop for QueueSlot<'_> {
    fn drop(&mut self) {
        let queue = &self.client.budget.queue;
        let (left, outcome) = {
            let state = &mut *queue.state.lock();
            (
                queue.remove(state, (self.client.id, self.class), self.ticket),
                state.outcomes.remove(&self.ticket),
            )
        };
        if let Some(Ok(pass)) = outcome {
            drop(pass);
            self.client.give_back(self.bytes, self.class);
        } else if left.is_some() {
            queue.serve();
        }
    }
}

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
    use std::collections::VecDeque;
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
    fn a_steady_stream_of_smaller_requests_does_not_starve_a_large_one() {
        for (users, mib, count) in
            [(&["user"][..], 1, 400), (&["a", "b", "c"], 1, 400), (&["a", "b"], 20, 30)]
        {
            let clients = clients();
            let mut users = users.iter().map(|user| account(&clients, user)).cycle();
            let mut small = move || Request::new(&users.next().unwrap(), mib * MIB);
            let mut stream: VecDeque<_> = (0..count).map(|_| small()).collect();
            let mut large = Request::new(&account(&clients, "user"), 256 * MIB);
            assert!(!large.is_served());
            for _ in 0..count {
                let oldest = stream.iter_mut().position(Request::is_served).expect("the stream goes on");
                stream.remove(oldest);
                stream.push_back(small());
                clients.audit().unwrap();
                assert!(clients.budget().used_bytes() < clients.budget().capacity_bytes());
            }
            assert!(large.is_served(), "it waits although all that came before it have ended");
        }
    }

    #[test]
    fn a_steady_stream_of_events_does_not_starve_a_large_request() {
        let clients = clients();
        let watchers = ["a", "b"].map(|user| account(&clients, user));
        let event = |number: usize| crate::SharedMemory::new(MIB).try_hold(&watchers[number % 2], false);
        let mut unread: VecDeque<_> = (0..400).map(event).collect();
        let mut large = Request::new(&account(&clients, "user"), 256 * MIB);
        assert!(!large.is_served());
        for number in 0..400 {
            unread.pop_front();
            unread.push_back(event(number));
        }
        assert!(large.is_served() && unread.iter().any(Option::is_some));
    }

    #[test]
    fn a_client_with_many_large_waiters_delays_another_by_one_of_them() {
        let clients = clients();
        let [hog, other] = ["hog", "other"].map(|user| account(&clients, user));
        let mut line: VecDeque<_> = (0..10).map(|_| Request::new(&hog, 250 * MIB)).collect();
        let mut large = Request::new(&other, 250 * MIB);
        assert!(reserve(&other, MIB).is_ok());
        line.drain(..2);
        assert!(large.is_served());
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
    fn a_resized_budget_serves_or_rejects_its_waiters() {
        let clients = clients();
        let (account, budget) = (account(&clients, "user"), clients.budget());
        let [_first, mut second] = [200, 200].map(|mib| Request::new(&account, mib * MIB));
        assert!(!second.is_served());
        budget.resize(1024 * MIB);
        assert!(second.is_served());
        assert_eq!((budget.bytes(), budget.share_bytes()), (Some(1024 * MIB), 512 * MIB));
        let mut third = Request::new(&account, 200 * MIB);
        budget.resize(128 * MIB);
        assert!(!third.is_served() && third.outcome.is_some());
        assert_eq!(budget.capacity_bytes(), 96 * MIB);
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
