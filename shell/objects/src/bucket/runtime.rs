//! The thread that runs the requests of blocking callers.

use super::failure::Failure;
use futures_util::future::BoxFuture;
use os::unwind;
use std::io;
use std::sync::mpsc::{Receiver, channel};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

/// Dropping it cancels all requests and ends the thread.
pub(super) struct Runtime(UnboundedSender<BoxFuture<'static, ()>>);

/// A request in flight. Its result is type-erased so that the channel's code is linked once.
pub(super) struct Pending<T>(Receiver<Box<dyn std::any::Any + Send>>, std::marker::PhantomData<T>);

impl Runtime {
    pub fn start() -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (sender, mut requests) = unbounded_channel();
        unwind::spawn_thread("backup-store", move || {
            tokio::task::LocalSet::new().block_on(&runtime, async {
                while let Some(request) = requests.recv().await {
                    unwind::spawn_local(request);
                }
            });
        })?;
        Ok(Self(sender))
    }

    pub fn spawn<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> Pending<T> {
        let (sender, receiver) = channel();
        let pending = Pending(receiver, std::marker::PhantomData);
        // `wait` reports a thread that has ended.
        drop(self.0.send(Box::pin(async move { drop(sender.send(Box::new(request.await))) })));
        pending
    }
}

impl<T: 'static> Pending<T> {
    pub fn wait(self) -> Result<T, Failure> {
        *self.0.recv().ok().and_then(|result| result.downcast().ok()).ok_or("the storage client panicked")?
    }
}
