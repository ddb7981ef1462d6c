//! Checks of the shared counters, for simulators and tests. They hold only while no thread is changing them.

use crate::Clients;
use std::sync::atomic::Ordering::Relaxed;

/// Counters that contradict each other.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Imbalance(String);

impl Clients {
    /// Checks that the budget's use is the sum of what the clients hold, that this includes their incoming requests, and that
    /// nobody waits for memory that is free.
    ///
    /// # Errors
    /// The first contradiction.
    pub fn audit(&self) -> Result<(), Imbalance> {
        let budget = self.budget();
        let (mut held, used) = (budget.shared.load(Relaxed), budget.used_bytes());
        for client in self.all() {
            let (name, intake, incoming) =
                (client.name(), client.intake.load(Relaxed), client.incoming.load(Relaxed));
            if incoming > intake.min(budget.incoming_bytes_max()) {
                return Err(Imbalance(format!("{name} has {incoming} incoming bytes, and holds {intake}")));
            }
            held += intake + client.work.load(Relaxed);
        }
        if held != used {
            return Err(Imbalance(format!("clients hold {held} bytes, and {used} are in use")));
        }
        match budget.queue.starved() {
            Some(name) => Err(Imbalance(format!("{name} waits for memory that is free"))),
            None => Ok(()),
        }
    }

    /// As [`Clients::audit`], once all requests and streams have ended: everything must have been returned.
    ///
    /// # Errors
    /// What a client still holds.
    pub fn audit_idle(&self) -> Result<(), Imbalance> {
        for client in self.all() {
            let (bytes, watchers, writes) =
                (client.held_bytes(), client.watchers(), client.writes.lock().len());
            if (bytes, watchers, writes) != (0, 0, 0) {
                let name = client.name();
                return Err(Imbalance(format!(
                    "{name} still holds {bytes} bytes, {watchers} watchers and {writes} writes"
                )));
            }
        }
        match (self.budget().used_bytes(), self.budget().waiting()) {
            (0, 0) => Ok(()),
            (used, waiting) => Err(Imbalance(format!("{used} are in use, and {waiting} requests wait"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Clients, Origin, QueuedWrite, Reservation};
    use stdx::Instant;

    #[test]
    fn each_kind_of_leak_is_found() {
        let check = |leak: fn(&Clients, &std::rc::Rc<crate::Account>), text: &str| {
            let clients = Clients::default();
            let account = clients.open(Origin::default(), Instant::ZERO);
            clients.audit_idle().unwrap();
            leak(&clients, &account);
            let error = clients.audit_idle().unwrap_err().to_string();
            assert!(error.contains(text), "{error}");
        };
        check(|_, account| Box::leak(Box::new(Reservation::new(account))).try_add(7).unwrap(), "7 bytes");
        check(|_, account| account.client().count_watchers(1), "1 watchers");
        check(|_, account| std::mem::forget(QueuedWrite::new(account, 1)), "1 writes");
        check(|clients, _| clients.budget().add(&clients.budget().work, 5), "5 are in use");
    }
}
