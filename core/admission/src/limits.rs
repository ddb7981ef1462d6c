//! Applies the rules for clients to their accounts: blocks, rates and the usage that the metrics report.

use crate::rate::Bucket;
use crate::{Account, Client, ClientRule, ClientRules, Clients, Rejection};
use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use stdx::Instant;

/// What a client has used, on all threads.
#[derive(Debug, Default)]
pub(crate) struct Use {
    request_tokens: Bucket,
    byte_tokens: Bucket,
    requests: AtomicU64,
    bytes: AtomicU64,
    rejected: AtomicU64,
    /// The minute of its last request.
    minute: AtomicU64,
}

impl Use {
    /// Whether forgetting the client would lift no limit.
    pub fn is_rested(&self, now: Instant) -> bool {
        self.request_tokens.is_full(now) && self.byte_tokens.is_full(now)
    }
}

/// The rules that apply to one account.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    /// Of the rules that these come from; 0 before any.
    version: u64,
    is_blocked: bool,
    /// Its client and its certificate, where they have a rule.
    ruled: Vec<(Arc<Client>, ClientRule)>,
}

/// A client that a rule of the rules file matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientUsage {
    /// See [`Client::name`].
    pub name: Arc<str>,
    /// Its settings.
    pub rule: ClientRule,
    /// Its RPCs, rejected ones included.
    pub requests: u64,
    /// The bytes that count for its limit.
    pub bytes: u64,
    /// The RPCs that its rule has rejected.
    pub rejected: u64,
}

impl Clients {
    /// Replaces the rules. Accounts follow with their next RPC. Debts are forgiven, since they were run up at other rates.
    pub fn set_rules(&self, rules: ClientRules) {
        if **self.rules.lock() == rules {
            return;
        }
        *self.rules.lock() = Arc::new(rules);
        self.rules_version.fetch_add(1, Release);
        for client in self.all() {
            client.used.request_tokens.fill();
            client.used.byte_tokens.fill();
        }
    }

    /// The settings of the client with this name.
    pub fn rule_of(&self, client: &str) -> ClientRule {
        self.rules.lock().of_client(client)
    }

    /// Whether the rules block this account.
    pub fn is_blocked(&self, account: &Account, now: impl Fn() -> Instant) -> bool {
        self.update(account, now);
        account.limits.borrow().is_blocked
    }

    /// Admits the start of an RPC. One that `is_exempt` from the rates can still be blocked.
    ///
    /// # Errors
    /// [`Rejection::Blocked`] or [`Rejection::Rate`].
    #[inline]
    pub fn admit(
        &self,
        account: &Account,
        is_exempt: bool,
        now: impl Fn() -> Instant,
    ) -> Result<(), Rejection> {
        self.update(account, &now);
        let limits = account.limits.borrow();
        if limits.ruled.is_empty() && !limits.is_blocked { Ok(()) } else { limits.admit(is_exempt, now()) }
    }

    #[inline]
    fn update(&self, account: &Account, now: impl Fn() -> Instant) {
        let version = self.rules_version.load(Acquire);
        if account.limits.borrow().version != version {
            account.limits.replace(self.limits_of(account, version, now()));
        }
    }

    #[cold]
    fn limits_of(&self, account: &Account, version: u64, now: Instant) -> Limits {
        let rules = self.rules.lock().clone();
        let mut ruled = vec![(account.shared_client().clone(), rules.of_client(account.client().name()))];
        // Logging in does not lift a limit on the certificate.
        if let Some(name) = account.common_name().filter(|_| account.user().is_some())
            && let Some(rule) = rules.of_certificate(name)
        {
            ruled.push((self.client(&format!("cn:{name}"), now), rule));
        }
        ruled.retain(|(_, rule)| *rule != ClientRule::default());
        let is_blocked = ruled.iter().any(|(_, rule)| rule.is_blocked == Some(true))
            || account.address().is_some_and(|address| rules.blocks(address.ip()));
        Limits { version, is_blocked, ruled }
    }

    /// At most `rows_max` of the clients that have metrics: those of the last two minutes first, then the busiest.
    pub fn usage(&self, rows_max: usize, now: Instant) -> Vec<ClientUsage> {
        let mut clients = self.all();
        clients.retain(|client| client.used.requests.load(Relaxed) > 0);
        clients.sort_by_cached_key(|client| {
            let is_recent = client.used.minute.load(Relaxed) + 1 >= minute(now);
            Reverse((is_recent, client.used.requests.load(Relaxed)))
        });
        let usage = |client: &Arc<Client>| ClientUsage {
            name: client.name().clone(),
            rule: self.rule_of(client.name()),
            requests: client.used.requests.load(Relaxed),
            bytes: client.used.bytes.load(Relaxed),
            rejected: client.used.rejected.load(Relaxed),
        };
        clients.iter().map(usage).filter(|it| it.rule.has_metrics).take(rows_max).collect()
    }
}

impl Limits {
    fn admit(&self, is_exempt: bool, now: Instant) -> Result<(), Rejection> {
        for (client, _) in self.ruled.iter().filter(|(_, rule)| rule.has_metrics) {
            client.used.requests.fetch_add(1, Relaxed);
            client.used.minute.store(minute(now), Relaxed);
        }
        let has_token = |(client, rule): &(Arc<Client>, ClientRule)| {
            rule.requests_max().is_none_or(|rate| client.used.request_tokens.take_one(rate, now))
        };
        if self.is_blocked {
            Err(self.reject(Rejection::Blocked))
        } else if is_exempt || !self.is_in_debt(now) && self.ruled.iter().all(has_token) {
            Ok(())
        } else {
            Err(self.reject(Rejection::Rate))
        }
    }

    fn is_in_debt(&self, now: Instant) -> bool {
        self.ruled
            .iter()
            .any(|(client, rule)| rule.bytes_max().is_some() && client.used.byte_tokens.is_empty(now))
    }

    fn reject(&self, rejection: Rejection) -> Rejection {
        for (client, _) in &self.ruled {
            client.used.rejected.fetch_add(1, Relaxed);
        }
        rejection
    }
}

impl Account {
    /// Whether any rule applied to it at its last RPC.
    #[inline]
    pub fn has_rules(&self) -> bool {
        !self.limits.borrow().ruled.is_empty()
    }

    /// Admits a request of `bytes` that has arrived. Its RPC may have begun together with many others, before any was counted.
    ///
    /// # Errors
    /// [`Rejection::Rate`].
    #[inline]
    pub fn admit_bytes(&self, bytes: usize, now: Instant) -> Result<(), Rejection> {
        let limits = self.limits.borrow();
        if limits.is_in_debt(now) {
            return Err(limits.reject(Rejection::Rate));
        }
        self.count_bytes(bytes, now);
        Ok(())
    }

    /// Counts bytes against the rates. Later requests are rejected until they are paid off.
    #[inline]
    pub fn count_bytes(&self, bytes: usize, now: Instant) {
        for (client, rule) in &self.limits.borrow().ruled {
            client.used.bytes.fetch_add(bytes as u64, Relaxed);
            if let Some(rate) = rule.bytes_max() {
                client.used.byte_tokens.take(bytes as u64, rate, now);
            }
        }
    }
}

fn minute(now: Instant) -> u64 {
    (now - Instant::ZERO).as_secs() / 60
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Origin;

    fn rules(client: &str, rule: ClientRule) -> ClientRules {
        let mut rules = ClientRules::default();
        rules.add(client, ClientRule { has_metrics: true, ..rule }).unwrap();
        rules
    }

    #[test]
    fn a_block_reaches_open_connections_by_user_certificate_or_address() {
        let clients = Clients::default();
        let address = Some("[::ffff:192.0.2.1]:4000".parse().unwrap());
        let origin = Origin { user: Some("bob"), common_name: Some("batch"), address, is_translated: false };
        let account = clients.open(origin, Instant::ZERO);
        let blocked = ClientRule { is_blocked: Some(true), ..ClientRule::default() };
        for (client, expected) in [
            ("user:bob", true),
            ("user:eve", false),
            ("cn:batch", true),
            ("192.0.2.2", false),
            ("192.0.2.1", true),
        ] {
            clients.set_rules(rules(client, blocked));
            let admitted = clients.admit(&account, true, || Instant::ZERO);
            assert_eq!(admitted, if expected { Err(Rejection::Blocked) } else { Ok(()) }, "{client}");
        }
    }

    #[test]
    fn requests_that_begin_together_share_one_burst_of_bytes() {
        let limit = |bytes| rules("*", ClientRule { bytes_per_second: Some(bytes), ..ClientRule::default() });
        let (clients, now) = (Clients::new(None, limit(1000), None), Instant::ZERO);
        let account = clients.open(Origin::default(), now);
        (0..100).for_each(|_| clients.admit(&account, false, || now).unwrap());
        assert_eq!((0..100).filter(|_| account.admit_bytes(400, now).is_ok()).count(), 3);
        assert_eq!(clients.admit(&account, false, || now), Err(Rejection::Rate));
        assert_eq!(clients.admit(&account, true, || now), Ok(()));
        let [usage] = &clients.usage(10, now)[..] else { panic!("there is one client") };
        assert_eq!((usage.requests, usage.bytes, usage.rejected), (102, 1200, 98));
        clients.set_rules(limit(2000));
        assert_eq!(clients.admit(&account, false, || now), Ok(()));
    }

    #[test]
    fn the_flag_alone_puts_no_name_into_the_metrics() {
        let clients = Clients::new(None, "*=5".parse().unwrap(), None);
        clients.admit(&clients.open(Origin::default(), Instant::ZERO), false, || Instant::ZERO).unwrap();
        assert_eq!(clients.usage(10, Instant::ZERO), []);
    }
}
