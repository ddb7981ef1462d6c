//! Items of released versions that newer ones replace.
#![allow(deprecated)]

use crate::{Rejection, Reservation};
use std::time::Duration;

/// How long [`Reservation::cover`] waits for memory.
#[deprecated(since = "0.3.0", note = "`Reservation::wait_for` waits until it is dropped")]
pub const WAIT_MAX: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(50);

impl Reservation {
    /// As [`Reservation::try_cover`], but polls for memory: up to [`WAIT_MAX`] over the reservation's life.
    #[deprecated(since = "0.3.0", note = "use `Reservation::wait_for`")]
    pub async fn cover<F: Future>(
        &mut self,
        bytes: u64,
        sleep: impl Fn(Duration) -> F,
    ) -> Result<(), Rejection> {
        self.retry(|this| this.try_cover(bytes), sleep).await
    }

    /// As [`Reservation::try_add`], but polls as [`Reservation::cover`].
    #[deprecated(since = "0.3.0", note = "use `Reservation::intake` and `Reservation::try_add`")]
    pub async fn add<F: Future>(
        &mut self,
        bytes: u64,
        sleep: impl Fn(Duration) -> F,
    ) -> Result<(), Rejection> {
        self.retry(|this| this.try_add(bytes), sleep).await
    }

    /// As [`Reservation::restart`], but polls as [`Reservation::cover`].
    #[deprecated(since = "0.3.0", note = "use `Reservation::restart`")]
    pub async fn start_over<F: Future>(
        &mut self,
        bytes: u64,
        sleep: impl Fn(Duration) -> F,
    ) -> Result<(), Rejection> {
        self.shrink_to(0);
        self.cover(self.ample(bytes), sleep).await
    }

    async fn retry<F: Future>(
        &mut self,
        attempt: impl Fn(&mut Self) -> Result<(), Rejection>,
        sleep: impl Fn(Duration) -> F,
    ) -> Result<(), Rejection> {
        loop {
            let waited = Duration::from_micros(self.polled_us.into());
            match attempt(self) {
                Err(Rejection::Memory) if waited < WAIT_MAX => {}
                result => return result,
            }
            let pause_us = (waited / 4).clamp(PAUSE_MIN, PAUSE_MAX).subsec_micros();
            self.polled_us += pause_us;
            Box::pin(sleep(Duration::from_micros(pause_us.into()))).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reservation::tests::{MIB, account, clients, reserve, run};
    use std::cell::{Cell, RefCell};
    use std::future::ready;

    #[test]
    fn a_request_waits_briefly_and_gets_what_is_freed_meanwhile() {
        let account = account(&clients(), "user");
        let (holder, slept) = (RefCell::new(reserve(&account, 250 * MIB).ok()), Cell::new(Duration::ZERO));
        let sleep = |pause| ready(slept.replace(slept.get() + pause));
        assert_eq!(run(Reservation::new(&account).cover(50 * MIB, sleep)), Err(Rejection::Memory));
        assert!((WAIT_MAX..WAIT_MAX + PAUSE_MAX).contains(&slept.get()), "{slept:?}");
        assert_eq!(run(Reservation::new(&account).cover(50 * MIB, |_| ready(holder.take()))), Ok(()));
    }
}
