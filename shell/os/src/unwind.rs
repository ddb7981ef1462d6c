//! Threads and tasks whose panics are reported to the member that owns them.
//!
//! With `panic = "unwind"` a panic ends one thread, and tokio hides that of a task. A member that ran on without one of
//! its parts would hang or serve stale data. So it starts inside a [`Scope`], which everything spawned through this module
//! inherits. The process's panic hook is not involved. Outside a scope these functions act like those of std and tokio.

use parking_lot::Mutex;
use std::any::Any;
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{io, thread};
use tokio::task::JoinHandle;

/// A group of threads and tasks that fail together.
#[derive(Clone, Default)]
pub struct Scope(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    failure: Option<String>,
    handlers: Vec<Handler>,
    shared: Vec<Arc<dyn Any + Send + Sync>>,
}

type Handler = Box<dyn FnOnce(&str) + Send>;

thread_local! {
    static CURRENT: RefCell<Option<Scope>> = const { RefCell::new(None) };
}

impl Scope {
    /// The scope of this thread; outside any, a new one that nothing observes.
    pub fn current() -> Self {
        CURRENT.try_with(|scope| scope.borrow().clone()).ok().flatten().unwrap_or_default()
    }

    /// Runs `work` inside this scope.
    ///
    /// # Errors
    /// If it panics: the [`Scope::failure`].
    pub fn catch<T>(&self, work: impl FnOnce() -> T) -> Result<T, String> {
        self.enter(work).map_err(|_| self.failure().unwrap_or_default())
    }

    /// The thread and message of the first panic.
    pub fn failure(&self) -> Option<String> {
        self.0.lock().failure.clone()
    }

    /// Calls `handler` on the thread of the first panic, or at once if that has happened. It must not block.
    pub fn on_panic(&self, handler: impl FnOnce(&str) + Send + 'static) {
        let mut state = self.0.lock();
        let Some(failure) = state.failure.clone() else { return state.handlers.push(Box::new(handler)) };
        drop(state);
        handler(&failure);
    }

    /// The one `T` that all threads of this scope share. It is to a member what a static is to a process.
    pub fn shared<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        let shared = &mut self.0.lock().shared;
        shared.iter().find_map(|it| it.clone().downcast().ok()).unwrap_or_else(|| {
            let new = Arc::<T>::default();
            shared.push(new.clone());
            new
        })
    }

    fn enter<T>(&self, work: impl FnOnce() -> T) -> thread::Result<T> {
        let outer = CURRENT.replace(Some(self.clone()));
        let result = reported(work);
        CURRENT.set(outer);
        result
    }

    #[cold]
    fn fail(&self, message: &str) {
        let failure =
            format!("thread '{}' panicked: {message}", thread::current().name().unwrap_or("<unnamed>"));
        let mut state = self.0.lock();
        state.failure.get_or_insert_with(|| failure.clone());
        let handlers = std::mem::take(&mut state.handlers);
        drop(state);
        handlers.into_iter().for_each(|handler| handler(&failure));
    }
}

/// Catches a panic and fails the current scope, whose owner then discards the state that `work` may have broken.
fn reported<T>(work: impl FnOnce() -> T) -> thread::Result<T> {
    catch_unwind(AssertUnwindSafe(work)).inspect_err(|payload| {
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        Scope::current().fail(formatted.or(payload.downcast_ref::<&str>().copied()).unwrap_or("no message"));
    })
}

fn inheriting<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let scope = Scope::current();
    move || scope.enter(work).unwrap_or_else(|payload| resume_unwind(payload))
}

/// Spawns a thread whose panic stops the caller's member.
///
/// # Errors
/// The system cannot create a thread.
pub fn spawn_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<thread::JoinHandle<T>> {
    thread::Builder::new().name(name.to_owned()).spawn(inheriting(work))
}

/// Runs `work` on `count` threads, this one included, or on as many as the system can create. Waits for all, and panics if
/// one of them does.
pub(crate) fn run_on_threads(name: &str, count: usize, work: &(dyn Fn() + Sync)) {
    thread::scope(|threads| {
        for _ in 1..count {
            drop(thread::Builder::new().name(name.to_owned()).spawn_scoped(threads, inheriting(work)));
        }
        work();
    });
}

/// [`tokio::task::spawn_blocking`] for work whose panic stops the caller's member.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    tokio::task::spawn_blocking(inheriting(work))
}

/// [`tokio::task::spawn_local`] for a task whose panic stops the caller's member.
#[inline]
pub fn spawn_local<F: Future + 'static>(future: F) -> JoinHandle<F::Output> {
    if cfg!(panic = "abort") {
        tokio::task::spawn_local(future)
    } else {
        tokio::task::spawn_local(Reporting { future: Some(future) })
    }
}

pin_project_lite::pin_project! {
    struct Reporting<F> {
        #[pin]
        future: Option<F>,
    }

    impl<F> PinnedDrop for Reporting<F> {
        // Cancellation runs destructors outside of `poll`.
        fn drop(this: Pin<&mut Self>) {
            drop(reported(|| this.project().future.set(None)));
        }
    }
}

impl<F: Future> Future for Reporting<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let future = self.project().future.as_pin_mut().expect("only drop takes the future");
        reported(|| future.poll(cx)).unwrap_or_else(|payload| resume_unwind(payload))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn early_and_late_handlers_get_the_first_panic_of_their_own_scope() {
        let (scope, (early, heard)) = (Scope::default(), std::sync::mpsc::channel());
        let late = early.clone();
        scope.on_panic(move |failure| early.send(failure.to_owned()).unwrap());
        let crash = |name| spawn_thread(name, || panic!("planted")).unwrap().join().is_err();
        assert_eq!(scope.catch(|| Scope::default().catch(|| crash("nested"))), Ok(Ok(true)));
        assert!(crash("outside"));
        assert_eq!(scope.catch(|| crash("first") && crash("second")), Ok(true));
        scope.on_panic(move |failure| late.send(failure.to_owned()).unwrap());
        assert_eq!(heard.try_iter().collect::<Vec<_>>(), ["thread 'first' panicked: planted"; 2]);
    }
}
