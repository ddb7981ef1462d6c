//! One open stream of a thread's [`Sessions`](super::Sessions).

use super::WatchHost;
use super::authorized::{AuthorizedHub, Reader, Rejection};
use super::outlet::Outlet;
use super::sessions::repairing;
use crate::Result;
use mvcc::watch::{Hub, Spec, StreamId};
use std::rc::Rc;

/// Dropping it ends its watchers.
pub(super) struct Stream<H: WatchHost> {
    pub id: StreamId,
    pub outlet: Rc<Outlet<H::Responses>>,
    pub host: Rc<H>,
}

impl<H: WatchHost> Stream<H> {
    /// Fails with UNAVAILABLE while the member has no view.
    pub fn open(host: &Rc<H>, outlet: Outlet<H::Responses>) -> Result<Self> {
        let outlet = Rc::new(outlet);
        Ok(Self { id: host.sessions().open(host, outlet.clone())?, outlet, host: host.clone() })
    }

    /// Adds a watcher. Returns its ID and the present revision. It gets no message before the calling task yields.
    pub fn create(&self, reader: Reader, spec: Spec) -> std::result::Result<(i64, i64), Rejection> {
        self.with_hub(|hub| {
            hub.view().ok_or_else(|| Rejection::Failed(repairing()))?;
            Ok((hub.create(self.id, reader, spec)?, hub.revision()))
        })
    }

    /// Lets the hub send again.
    pub fn resume(&self) {
        self.outlet.is_full.set(false);
        self.with_hub(|hub| hub.resume(self.id));
    }

    /// Reads from the newest view, once the stream's watchers are authorized against it. A slow reader so pins no old pages.
    pub fn read<T>(&self, read: impl FnOnce(&mvcc::View) -> Result<T>) -> Result<T> {
        self.read_history(|hub| read(hub.view().ok_or_else(repairing)?))
    }

    /// As [`Stream::read`], with the views that the hub has kept from before a compaction.
    pub fn read_history<T>(&self, read: impl FnOnce(&Hub) -> Result<T>) -> Result<T> {
        self.host.published().ok_or_else(repairing)?;
        self.with_hub(|hub| {
            self.outlet.check()?;
            read(hub)
        })
    }

    pub fn with_hub<T>(&self, action: impl FnOnce(&mut AuthorizedHub) -> T) -> T {
        self.host.sessions().with_hub(&*self.host, action)
    }
}

impl<H: WatchHost> Drop for Stream<H> {
    fn drop(&mut self) {
        self.host.sessions().close(&*self.host, self.id);
    }
}
