//! Runs futures in virtual time, in an order that follows from the seed alone.

use service::Clock;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

pub type TaskId = u64;
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// Tasks are woken by their ID, not by wakers.
#[derive(Default)]
pub struct Executor {
    now: Cell<u64>,
    current: Cell<TaskId>,
    spawned: Cell<TaskId>,
    tasks: RefCell<BTreeMap<TaskId, Boxed<'static, ()>>>,
    due: RefCell<BTreeSet<(u64, TaskId)>>,
}

impl Executor {
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        let id = self.spawned.replace(self.spawned.get() + 1);
        self.tasks.borrow_mut().insert(id, Box::pin(task));
        self.wake_at(self.now(), id);
    }

    /// The task that is being polled.
    pub fn current(&self) -> TaskId {
        self.current.get()
    }

    pub fn wake_at(&self, at: u64, task: TaskId) {
        self.due.borrow_mut().insert((at, task));
    }

    pub fn next_due(&self) -> Option<u64> {
        self.due.borrow().first().map(|(at, _)| *at)
    }

    pub fn is_idle(&self) -> bool {
        self.tasks.borrow().is_empty()
    }

    /// Polls the task that is due next.
    pub fn step(&self, now: u64) {
        self.now.set(now);
        let Some((_, id)) = self.due.borrow_mut().pop_first() else { return };
        let Some(mut task) = self.tasks.borrow_mut().remove(&id) else { return };
        self.current.set(id);
        if task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            self.tasks.borrow_mut().insert(id, task);
        }
    }

    /// Drops all tasks, and those that they spawn when dropped.
    pub fn clear(&self) {
        while !self.is_idle() {
            drop(self.tasks.take());
        }
    }
}

impl Clock for Executor {
    fn now(&self) -> u64 {
        self.now.get()
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> {
        let at = self.now() + u64::try_from(duration.as_nanos()).expect("no sleep takes centuries");
        poll_fn(move |_| {
            if self.now() >= at {
                return Poll::Ready(());
            }
            self.wake_at(at, self.current());
            Poll::Pending
        })
    }
}
