//! Memory that is asked for before it is used.

use crate::pool::Tier;
use crate::{Account, Rejection};
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// How long a request waits for memory.
pub const WAIT_MAX: Duration = Duration::from_secs(1);

/// A part of a client's share, given back on drop.
#[derive(Debug)]
pub struct Reservation {
    account: Rc<Account>,
    bytes: u64,
    waited: Duration,
}

impl Reservation {
    /// Holds nothing yet.
    #[inline]
    pub fn new(account: &Rc<Account>) -> Self {
        Self { account: account.clone(), bytes: 0, waited: Duration::ZERO }
    }

    /// What it holds.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Grows to at least `bytes`, without waiting. A few kilobytes need no reservation.
    ///
    /// # Errors
    /// [`Rejection::Memory`], or [`Rejection::TooLarge`] if waiting would not help. It keeps what it had.
    #[inline]
    pub fn try_cover(&mut self, bytes: u64) -> Result<(), Rejection> {
        if bytes <= self.bytes.max(UNRESERVED_BYTES_MAX) { Ok(()) } else { self.grow(bytes) }
    }

    /// Grows by `bytes`, however few, for memory that lives long. Only a client's first watchers may take the room of its
    /// small requests: lists must not make it lose its watches, nor watchers block its reads.
    ///
    /// # Errors
    /// [`Rejection::Memory`].
    pub fn try_add(&mut self, bytes: u64) -> Result<(), Rejection> {
        let client = self.account.client();
        let is_modest = (client.watchers() + 1).saturating_mul(bytes) <= client.budget.share_bytes() / 16;
        if !client.try_take(bytes, if is_modest { Tier::Small } else { Tier::Large }) {
            return Err(Rejection::Memory);
        }
        self.bytes += bytes;
        Ok(())
    }

    /// Takes over what `other`, of the same client, holds.
    pub fn merge(&mut self, mut other: Self) {
        assert_eq!(self.account.client_id(), other.account.client_id(), "memory stays with its client");
        self.bytes += std::mem::take(&mut other.bytes);
    }

    fn grow(&mut self, bytes: u64) -> Result<(), Rejection> {
        let client = self.account.client();
        if bytes > client.budget.share_bytes() {
            return Err(client.budget.too_large(client.budget.share_bytes()));
        }
        let tier = if bytes <= SMALL_BYTES_MAX { Tier::Small } else { Tier::Large };
        if !client.try_take(bytes - self.bytes, tier) {
            return Err(Rejection::Memory);
        }
        self.bytes = bytes;
        Ok(())
    }

    /// As [`Reservation::try_cover`], but waits for memory: up to [`WAIT_MAX`] over the reservation's life.
    pub async fn cover<F: Future>(
        &mut self,
        bytes: u64,
        sleep: impl Fn(Duration) -> F,
    ) -> Result<(), Rejection> {
        self.retry(|this| this.try_cover(bytes), sleep).await
    }

    /// As [`Reservation::try_add`], but waits as [`Reservation::cover`].
    pub async fn add<F: Future>(
        &mut self,
        bytes: u64,
        sleep: impl Fn(Duration) -> F,
    ) -> Result<(), Rejection> {
        self.retry(|this| this.try_add(bytes), sleep).await
    }

    /// For a read that was short of `bytes` and has freed its memory: gives everything back, so that other reads can
    /// finish, and waits for enough to get further. Errors as [`Reservation::cover`].
    pub async fn start_over<F: Future>(
        &mut self,
        bytes: u64,
        sleep: impl Fn(Duration) -> F,
    ) -> Result<(), Rejection> {
        self.shrink_to(0);
        let ample = (2 * bytes).min(self.account.client().budget.share_bytes());
        self.cover(bytes.max(ample), sleep).await
    }

    async fn retry<F: Future>(
        &mut self,
        attempt: impl Fn(&mut Self) -> Result<(), Rejection>,
        sleep: impl Fn(Duration) -> F,
    ) -> Result<(), Rejection> {
        loop {
            match attempt(self) {
                Err(Rejection::Memory) if self.waited < WAIT_MAX => {}
                result => return result,
            }
            let pause = (self.waited / 4).clamp(PAUSE_MIN, PAUSE_MAX);
            self.waited += pause;
            // Boxed, so that a request that does not wait has no room for a timer.
            Box::pin(sleep(pause)).await;
        }
    }

    /// Gives back what exceeds `bytes`.
    #[inline]
    pub fn shrink_to(&mut self, bytes: u64) {
        if bytes < self.bytes {
            self.account.client().give_back(self.bytes - bytes);
            self.bytes = bytes;
        }
    }
}

impl Drop for Reservation {
    #[inline]
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

/// The bytes of a request that is being received, or that waits for admission. They arrive whether or not there is room,
/// so they cannot wait.
#[derive(Debug)]
pub struct Incoming {
    account: Rc<Account>,
    bytes: u64,
}

impl Incoming {
    /// Holds nothing yet.
    #[inline]
    pub fn new(account: Rc<Account>) -> Self {
        Self { account, bytes: 0 }
    }

    /// What it holds.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The account that holds it.
    pub fn account(&self) -> &Rc<Account> {
        &self.account
    }

    /// Changes the amount.
    ///
    /// # Errors
    /// The client has no room for more; it keeps what it had.
    pub fn try_set(&mut self, bytes: u64) -> Result<(), Rejection> {
        let client = self.account.client();
        if bytes < self.bytes {
            let before = client.incoming.fetch_sub(self.bytes - bytes, Relaxed);
            assert!(before >= self.bytes, "a request is part of its client's incoming bytes");
            client.give_back(self.bytes - bytes);
        } else if bytes > self.bytes {
            let (more, max) = (bytes - self.bytes, client.budget.incoming_bytes_max());
            if bytes > max {
                return Err(client.budget.too_large(max));
            }
            if client.incoming.fetch_add(more, Relaxed) + more > max || !client.try_take(more, Tier::Small) {
                client.incoming.fetch_sub(more, Relaxed);
                return Err(Rejection::Memory);
            }
        }
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Incoming {
    #[inline]
    fn drop(&mut self) {
        if self.bytes > 0 {
            let _shrinking_succeeds = self.try_set(0);
        }
    }
}

/// The transport charges such a response once it exists.
const UNRESERVED_BYTES_MAX: u64 = 16 << 10;
const SMALL_BYTES_MAX: u64 = 1 << 20;
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Charge, Clients, Origin, RateLimits};
    use std::cell::{Cell, RefCell};
    use std::future::ready;
    use std::task::{Context, Poll, Waker};
    use stdx::prng::Prng;

    const MIB: u64 = 1 << 20;

    fn clients() -> Clients {
        Clients::new(Some(512 * MIB), RateLimits::default(), None)
    }

    fn account(clients: &Clients, user: &str) -> Rc<Account> {
        clients.open(Origin { user: Some(user), ..Origin::default() }, 0)
    }

    fn reserve(account: &Rc<Account>, bytes: u64) -> Result<Reservation, Rejection> {
        let mut reservation = Reservation::new(account);
        reservation.try_cover(bytes).map(|()| reservation)
    }

    fn run<T>(future: impl Future<Output = T>) -> T {
        let Poll::Ready(output) = std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop())) else {
            panic!("the sleeps of these tests are ready")
        };
        output
    }

    #[test]
    fn one_client_gets_a_good_half_of_the_budget_and_leaves_room_for_others() {
        let clients = clients();
        let (greedy, other) = (account(&clients, "greedy"), account(&clients, "other"));
        let _large = [256, 32].map(|mib| reserve(&greedy, mib * MIB).unwrap());
        assert_eq!(reserve(&greedy, 2 * MIB).unwrap_err(), Rejection::Memory);
        reserve(&greedy, MIB).unwrap();
        let _small: Vec<_> = std::iter::from_fn(|| reserve(&greedy, MIB).ok()).collect();
        assert_eq!(greedy.client().held_bytes(), 336 * MIB);
        reserve(&other, 32 * MIB).unwrap();
    }

    #[test]
    fn a_request_that_can_never_fit_names_the_limit_without_waiting() {
        let mut reservation = Reservation::new(&account(&clients(), "user"));
        let error = run(reservation.cover(256 * MIB + 1, |_| async { panic!("it waits") })).unwrap_err();
        assert!(error.to_string().contains("268435456 bytes"), "{error}");
        assert!(error.to_string().contains("--memory-budget-bytes=536870912"), "{error}");
    }

    #[test]
    fn a_request_waits_briefly_and_gets_what_is_freed_meanwhile() {
        let account = account(&clients(), "user");
        let (holder, slept) = (RefCell::new(reserve(&account, 250 * MIB).ok()), Cell::new(Duration::ZERO));
        let sleep = |pause| ready(slept.replace(slept.get() + pause));
        assert_eq!(run(Reservation::new(&account).cover(50 * MIB, sleep)), Err(Rejection::Memory));
        assert!((WAIT_MAX..WAIT_MAX + PAUSE_MAX).contains(&slept.get()), "{slept:?}");
        assert_eq!(run(Reservation::new(&account).cover(50 * MIB, |_| ready(holder.take()))), Ok(()));
    }

    #[test]
    fn requests_that_are_not_admitted_leave_room_for_those_that_are() {
        let account = account(&clients(), "user");
        let receive = || {
            let mut incoming = Incoming::new(account.clone());
            incoming.try_set(MIB).ok().map(|()| incoming)
        };
        let waiting: Vec<_> = std::iter::from_fn(receive).collect();
        assert_eq!(waiting.len(), 192);
        reserve(&account, 96 * MIB).unwrap();
    }

    #[test]
    fn large_requests_leave_room_for_the_first_watchers_only() {
        let account = account(&clients(), "user");
        let _large = [256, 32].map(|mib| reserve(&account, mib * MIB).unwrap());
        let mut watchers = Reservation::new(&account);
        while watchers.try_add(1024).is_ok() {
            account.client().count_watchers(1);
        }
        assert_eq!(watchers.bytes(), 16 * MIB);
        reserve(&account, MIB).unwrap();
    }

    #[test]
    fn a_quiet_connection_is_served_while_its_client_is_exhausted() {
        let clients = clients();
        let (busy, quiet) = (account(&clients, "user"), account(&clients, "user"));
        let _charges = (Charge::new(busy.clone(), 400 * MIB), Charge::new(quiet.clone(), 4096));
        assert!(busy.is_exhausted() && !quiet.is_exhausted());
        reserve(&quiet, 4096).unwrap();
    }

    #[test]
    fn random_use_stays_within_the_budget_and_gives_everything_back() {
        for seed in 0..20 {
            let (clients, mut rng) = (clients(), Prng::new(seed));
            let accounts = ["a", "b", "c", "d"].map(|user| account(&clients, user));
            let new = |account: &Rc<Account>| (Reservation::new(account), Incoming::new(account.clone()));
            let mut held: Vec<_> = (0..40).map(|number| new(&accounts[number % 4])).collect();
            for _ in 0..2000 {
                let (number, bits) = (rng.below(40) as usize, rng.below(30));
                let bytes = rng.below(1 << bits);
                match rng.below(5) {
                    0 => held[number].0.shrink_to(bytes),
                    1 => held[number] = new(&accounts[number % 4]),
                    2 => drop(held[number].1.try_set(bytes)),
                    _ => drop(held[number].0.try_cover(bytes)),
                }
                let total: u64 =
                    held.iter().map(|(reserved, incoming)| reserved.bytes + incoming.bytes).sum();
                assert_eq!(clients.budget().used_bytes(), total, "seed {seed}");
                assert!(total < 384 * MIB, "seed {seed}");
            }
            drop(held);
            assert_eq!((clients.budget().used_bytes(), clients.holders().len()), (0, 0), "seed {seed}");
        }
    }
}
