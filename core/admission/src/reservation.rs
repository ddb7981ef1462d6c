//! Memory that is asked for before it is used.

use crate::bypass::Pass;
use crate::clients::{Class, Client};
use crate::pool::Tier;
use crate::{Account, Rejection, queue};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A part of a client's share, given back on drop.
#[derive(Debug)]
pub struct Reservation {
    account: Rc<Account>,
    bytes: u64,
    purpose: Purpose,
    pass: Pass,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    Request,
    Events { is_first: bool },
    Intake,
}

/// What a [`Reservation`] held, as a value that any thread may drop.
#[derive(Debug)]
pub struct Hold {
    client: Arc<Client>,
    bytes: u64,
    purpose: Purpose,
    pass: Pass,
}

impl Purpose {
    fn class(self, bytes: u64) -> Class {
        match self {
            Self::Events { is_first } => Class::of_events(is_first),
            _ if bytes <= SMALL_BYTES_MAX => Class::Small,
            _ => Class::Large,
        }
    }

    fn give_back(self, client: &Client, bytes: u64) {
        match self {
            Self::Intake => client.give_back_intake(bytes),
            _ => client.give_back(bytes, self.class(bytes)),
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.pass.shrink_to(0);
        self.purpose.give_back(&self.client, self.bytes);
    }
}

impl Reservation {
    /// For a request or its response. Holds nothing yet.
    #[inline]
    pub fn new(account: &Rc<Account>) -> Self {
        Self::with_purpose(account, Purpose::Request)
    }

    /// For watch events. A stream's first large ones get less room, so that streams which nobody reads cannot starve those
    /// that are known to be read.
    pub fn for_events(account: &Rc<Account>, is_first: bool) -> Self {
        Self::with_purpose(account, Purpose::Events { is_first })
    }

    /// For the intake. It never waits.
    pub fn intake(account: &Rc<Account>) -> Self {
        Self::with_purpose(account, Purpose::Intake)
    }

    #[inline]
    fn with_purpose(account: &Rc<Account>, purpose: Purpose) -> Self {
        Self { account: account.clone(), bytes: 0, purpose, pass: Pass::default() }
    }

    /// What it holds.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Grows to at least `bytes`, without waiting. A few kilobytes need no reservation, unless the connection has left much
    /// unread.
    ///
    /// # Errors
    /// [`Rejection::Memory`], or [`Rejection::TooLarge`] if waiting would not help. It keeps what it had.
    #[inline]
    pub fn try_cover(&mut self, bytes: u64) -> Result<(), Rejection> {
        let is_covered = bytes <= self.bytes || bytes <= UNRESERVED_BYTES_MAX && !self.account.is_exhausted();
        if is_covered { Ok(()) } else { self.grow(bytes) }
    }

    /// Grows by `bytes`, however few, for memory that lives long. Outside the intake, only a client's first watchers may take
    /// the room of its small requests.
    ///
    /// # Errors
    /// [`Rejection::Memory`].
    pub fn try_add(&mut self, bytes: u64) -> Result<(), Rejection> {
        let client = self.account.client();
        let is_modest = (client.watchers() + 1).saturating_mul(bytes) <= client.budget.share_bytes() / 16;
        let take = |class| client.budget.queue.try_take(client, bytes, class);
        let pass = match self.purpose {
            Purpose::Intake => client.try_take_intake(bytes, Tier::Small).then(Pass::default),
            Purpose::Request => take(if is_modest { Class::Small } else { Class::Large }),
            events => take(events.class(bytes)),
        };
        self.pass.merge(pass.ok_or(Rejection::Memory)?);
        self.bytes += bytes;
        Ok(())
    }

    /// Grows to at least `bytes` whether or not there is room, for the response to a write that is applied.
    pub fn force(&mut self, bytes: u64) {
        let Some(more) = bytes.checked_sub(self.bytes).filter(|_| bytes > UNRESERVED_BYTES_MAX) else {
            return;
        };
        match self.purpose {
            Purpose::Intake => self.account.client().take_intake(more),
            purpose => self.account.client().take(more, purpose.class(bytes)),
        }
        self.bytes = bytes;
    }

    /// Takes over what `other`, of the same client and for the same purpose, holds.
    pub fn merge(&mut self, mut other: Self) {
        assert_eq!(self.account.client_id(), other.account.client_id(), "memory stays with its client");
        assert_eq!(self.purpose, other.purpose, "memory stays in its pool");
        self.bytes += std::mem::take(&mut other.bytes);
        self.pass.merge(std::mem::take(&mut other.pass));
    }

    /// For the owner of a buffer that leaves the thread.
    pub fn into_hold(mut self) -> Hold {
        let (client, bytes) = (self.account.shared_client().clone(), std::mem::take(&mut self.bytes));
        Hold { client, bytes, purpose: self.purpose, pass: std::mem::take(&mut self.pass) }
    }

    fn grow(&mut self, bytes: u64) -> Result<(), Rejection> {
        if self.purpose == Purpose::Intake {
            return self.try_add(bytes - self.bytes);
        }
        let (client, class) = (self.account.client(), self.purpose.class(bytes));
        if bytes > client.budget.share_bytes() {
            return Err(client.budget.too_large(client.budget.share_bytes()));
        }
        // One that holds something has had its turn.
        if self.bytes == 0 && client.has_waiters(class) {
            return Err(Rejection::Memory);
        }
        self.pass
            .merge(client.budget.queue.try_take(client, bytes - self.bytes, class).ok_or(Rejection::Memory)?);
        self.bytes = bytes;
        Ok(())
    }

    /// Grows to at least `bytes`. If there is no room it gives everything back, since waiters that hold memory could block each
    /// other, and waits for its turn until the future is dropped.
    ///
    /// # Errors
    /// [`Rejection::TooLarge`]; [`Rejection::Memory`] if the process is too short of memory for waiting to help.
    pub async fn wait_for(&mut self, bytes: u64) -> Result<(), Rejection> {
        match self.try_cover(bytes) {
            Err(Rejection::Memory) if self.purpose != Purpose::Intake => {}
            result => return result,
        }
        self.shrink_to(0);
        // Boxed, so that a request that does not wait has no room for it.
        self.pass =
            Box::pin(queue::take(self.account.shared_client(), bytes, self.purpose.class(bytes))).await?;
        self.bytes = bytes;
        Ok(())
    }

    /// For a read that was short of `bytes` and has freed its memory: waits for enough to get further.
    ///
    /// # Errors
    /// As [`Reservation::wait_for`].
    pub async fn restart(&mut self, bytes: u64) -> Result<(), Rejection> {
        self.shrink_to(0);
        self.wait_for(self.ample(bytes)).await
    }

    fn ample(&self, bytes: u64) -> u64 {
        bytes.max((2 * bytes).min(self.account.client().budget.present_share_bytes()))
    }

    /// Gives back what exceeds `bytes`.
    #[inline]
    pub fn shrink_to(&mut self, bytes: u64) {
        if bytes < self.bytes {
            self.pass.shrink_to(bytes);
            self.purpose.give_back(self.account.client(), self.bytes - bytes);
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
            client.give_back_intake(self.bytes - bytes);
        } else if bytes > self.bytes {
            let (more, max) = (bytes - self.bytes, client.budget.incoming_bytes_max());
            if bytes > client.budget.request_bytes_max() {
                return Err(client.budget.too_large(client.budget.request_bytes_max()));
            }
            if client.incoming.fetch_add(more, Relaxed) + more > max
                || !client.try_take_intake(more, Tier::Urgent)
            {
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
pub(crate) const UNRESERVED_BYTES_MAX: u64 = 16 << 10;
const SMALL_BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{Charge, ClientRules, Clients, Origin};
    use std::task::{Context, Poll, Waker};
    use stdx::Instant;
    use stdx::prng::Prng;

    pub const MIB: u64 = 1 << 20;

    pub fn clients() -> Clients {
        Clients::new(Some(512 * MIB), ClientRules::default(), None)
    }

    pub fn account(clients: &Clients, user: &str) -> Rc<Account> {
        clients.open(Origin { user: Some(user), ..Origin::default() }, Instant::ZERO)
    }

    pub fn reserve(account: &Rc<Account>, bytes: u64) -> Result<Reservation, Rejection> {
        let mut reservation = Reservation::new(account);
        reservation.try_cover(bytes).map(|()| reservation)
    }

    pub fn run<T>(future: impl Future<Output = T>) -> T {
        let Poll::Ready(output) = std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop())) else {
            panic!("it waits")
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
        let error = run(reservation.wait_for(256 * MIB + 1)).unwrap_err();
        assert!(error.to_string().contains("268435456 bytes"), "{error}");
        assert!(error.to_string().contains("--memory-budget-bytes=536870912"), "{error}");
    }

    #[test]
    fn reads_and_the_intake_do_not_take_each_others_room() {
        let account = account(&clients(), "user");
        let reads: Vec<_> = std::iter::from_fn(|| reserve(&account, MIB).ok()).collect();
        let mut watchers = Reservation::intake(&account);
        while watchers.try_add(MIB).is_ok() {}
        assert_eq!((reads.len(), watchers.bytes()), (336, 448 * MIB));
        Incoming::new(account.clone()).try_set(MIB).unwrap();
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
                let intake = clients.budget().intake_bytes();
                assert!(total - intake < 384 * MIB && intake < 512 * MIB, "seed {seed}");
            }
            drop(held);
            assert_eq!((clients.budget().used_bytes(), clients.holders().len()), (0, 0), "seed {seed}");
        }
    }
}
