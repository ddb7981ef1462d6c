//! Detects whether a peer URL leads to this process.

use crate::configure::descriptors;
use crate::running::listeners::{bind, http_only};
use crate::{Options, StartError};
use grpc::{Listener, NetPool, Services, SocketOptions, text_error};
use net::SocketFile;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Listens on the peer ports, until dropped, for a request with a random query.
pub(crate) struct Probe {
    query: String,
    was_reached: Arc<AtomicBool>,
    pool: NetPool,
    socket_files: Vec<SocketFile>,
}

impl Probe {
    pub fn start(options: &Options) -> Result<Self, StartError> {
        let mut nonce = [0; 8];
        os::entropy::fill(&mut nonce)?;
        let (budget, tls) =
            (descriptors::Budget::new(os::process::fd_limit()), options.security.peers.as_ref());
        let listeners = bind(
            &options.peer_addresses,
            tls,
            &budget.peers,
            SocketOptions { reuse_port: options.reuse_port },
        )?;
        let probe = Self {
            query: format!("oxetcd-probe={:016x}", u64::from_be_bytes(nonce)),
            was_reached: Arc::default(),
            pool: NetPool::start(NonZeroUsize::MIN, "probe")?,
            socket_files: listeners.iter().filter_map(Listener::socket_file).collect(),
        };
        let (query, was_reached) = (probe.query.clone(), probe.was_reached.clone());
        probe.pool.serve(listeners, http_only(), move |_| {
            let (query, was_reached, mut services) = (query.clone(), was_reached.clone(), Services::new());
            services.http(move |request, _| {
                was_reached.fetch_or(request.uri().query() == Some(&query), Ordering::SeqCst);
                std::future::ready(text_error(503, "this member is starting"))
            });
            services
        })?;
        Ok(probe)
    }

    pub fn query(&self) -> &str {
        &self.query
    }

    pub fn was_reached(&self) -> bool {
        self.was_reached.load(Ordering::SeqCst)
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.pool.stop();
        self.socket_files.iter().for_each(SocketFile::remove);
    }
}
