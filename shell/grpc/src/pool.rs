//! Serves [`Services`] on network threads.

use std::num::NonZeroUsize;
use std::rc::Rc;

use net::{AcceptLimits, Error, Listener, Server};

use crate::connection::{self, Limits};
use crate::services::Services;

/// A [`net::NetPool`] that serves gRPC and HTTP. Dropping it ends the threads and every connection.
#[derive(Debug)]
pub struct NetPool(net::NetPool);

impl NetPool {
    /// Starts `threads` threads named `name-0`, `name-1`, ...
    ///
    /// # Errors
    /// [`Error::Start`].
    pub fn start(threads: NonZeroUsize, name: &str) -> Result<NetPool, Error> {
        net::NetPool::start(threads, name).map(NetPool)
    }

    /// See [`net::NetPool::threads`].
    pub fn threads(&self) -> usize {
        self.0.threads()
    }

    /// See [`net::NetPool::stop`].
    pub fn stop(&self) {
        self.0.stop();
    }

    /// See [`net::NetPool::run_on`].
    pub fn run_on(&self, index: usize, work: impl FnOnce() + Send + 'static) {
        self.0.run_on(index, work);
    }

    /// Serves what `services` makes, on connections of all `listeners`. `services` is called once on each thread, with
    /// the thread's number, inside its runtime; it may make an `Rc` and keep a clone, to read counters.
    ///
    /// # Errors
    /// [`Error::Listen`] if a listener is unusable.
    pub fn serve<S: Into<Rc<Services>>>(
        &self,
        listeners: Vec<Listener>,
        limits: Limits,
        services: impl Fn(usize) -> S + Send + Sync + 'static,
    ) -> Result<Server, Error> {
        self.serve_boxed(listeners, limits, Box::new(move |thread| services(thread).into()))
    }

    /// Not generic, so that HTTP/1 and HTTP/2 are compiled once, and with this crate's optimization level.
    #[inline(never)]
    fn serve_boxed(
        &self,
        listeners: Vec<Listener>,
        limits: Limits,
        services: Box<dyn Fn(usize) -> Rc<Services> + Send + Sync>,
    ) -> Result<Server, Error> {
        let Limits { first_bytes_timeout, undecided_max, connections_max, .. } = limits;
        let accepting = AcceptLimits { first_bytes_timeout, undecided_max, connections_max };
        self.0.serve(listeners, accepting, move |thread| {
            let (services, limits) = (services(thread), Rc::new(limits.clone()));
            Rc::new(move |accepted| {
                let (services, limits) = (services.clone(), limits.clone());
                Box::pin(async move { connection::serve(accepted, services, &limits).await })
            })
        })
    }
}
