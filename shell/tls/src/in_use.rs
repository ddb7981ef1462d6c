//! The certificates with which clients have connected. A connection outlives the validity of its certificate, so only this list
//! shows which clients will fail when they reconnect.

use crate::validity::Validity;
use extapi::facts::ClientCertificate;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A client that connects for each request stays listed this long.
const KEPT_FOR: Duration = Duration::from_mins(10);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
const CERTIFICATES_MAX: usize = 10_000;

type Chain = Arc<[CertificateDer<'static>]>;

#[derive(Debug, Default)]
pub(crate) struct InUse(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// By the client's own certificate.
    entries: HashMap<Vec<u8>, Entry>,
    swept_at: Option<Instant>,
    /// When a certificate last found no room.
    overflowed_at: Option<Instant>,
}

#[derive(Debug)]
struct Entry {
    chain: Chain,
    validity: Validity,
    address: Option<SocketAddr>,
    handshake_at: Instant,
    /// Each open connection has a clone.
    holders: Holder,
}

/// Keeps a certificate listed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holder(Arc<()>);

impl InUse {
    /// Notes a handshake with `chain`.
    pub(crate) fn add(
        &self,
        chain: &[CertificateDer<'static>],
        address: Option<SocketAddr>,
    ) -> Option<Holder> {
        let (leaf, now, state) = (&**chain.first()?, Instant::now(), &mut *self.0.lock());
        if let Some(entry) = state.entries.get_mut(leaf) {
            (entry.address, entry.handshake_at) = (address, now);
            return Some(entry.holders.clone());
        }
        if state.swept_at.is_none_or(|at| now - at >= SWEEP_INTERVAL) {
            state.sweep(now);
        }
        if state.entries.len() >= CERTIFICATES_MAX {
            state.overflowed_at = Some(now);
            return None;
        }
        let (validity, holders) = (Validity::of_der(leaf)?, Holder::default());
        let entry =
            Entry { chain: chain.into(), validity, address, handshake_at: now, holders: holders.clone() };
        state.entries.insert(leaf.to_vec(), entry);
        Some(holders)
    }

    /// The earliest expiry among the certificates of open connections.
    pub(crate) fn first_expiry(&self) -> Option<i64> {
        self.0.lock().entries.values().filter(|it| it.connections() > 0).map(|it| it.validity.not_after).min()
    }

    /// Each certificate with its chain, and whether some may be missing.
    pub(crate) fn list(&self) -> (Vec<(ClientCertificate, Chain)>, bool) {
        let (now, state) = (Instant::now(), &mut *self.0.lock());
        state.sweep(now);
        let row = |entry: &Entry| {
            let Validity { subject, issuer, not_before, not_after, .. } = entry.validity.clone();
            let address = entry.address.map_or_else(|| "unix".to_owned(), |it| it.ip().to_string());
            let connections = entry.connections();
            let row = ClientCertificate {
                subject,
                issuer,
                not_before,
                not_after,
                address,
                connections,
                defect: None,
            };
            (row, entry.chain.clone())
        };
        (state.entries.values().map(row).collect(), state.overflowed_at.is_some_and(|at| now - at < KEPT_FOR))
    }
}

impl State {
    /// Forgets the certificates without a connection that are old, or whose client has since come with another one.
    fn sweep(&mut self, now: Instant) {
        self.swept_at = Some(now);
        let mut newest = HashMap::new();
        for entry in self.entries.values() {
            let at = newest.entry(entry.client()).or_insert(entry.handshake_at);
            *at = entry.handshake_at.max(*at);
        }
        self.entries.retain(|_, it| {
            it.connections() > 0
                || (now - it.handshake_at < KEPT_FOR && newest[&it.client()] == it.handshake_at)
        });
    }
}

impl Entry {
    fn connections(&self) -> u64 {
        Arc::strong_count(&self.holders.0) as u64 - 1
    }

    fn client(&self) -> (String, Option<std::net::IpAddr>) {
        (self.validity.subject.clone(), self.address.map(|it| it.ip()))
    }
}
