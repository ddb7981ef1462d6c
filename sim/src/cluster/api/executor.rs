//! Runs futures in virtual time, in an order that follows from the seed alone.

use parking_lot::Mutex;
use service::Clock;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use stdx::Instant;

pub type TaskId = u64;
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// Tasks that are due at the same time run in the order of their IDs.
#[derive(Default)]
pub struct Executor {
    now: Cell<u64>,
    current: Cell<TaskId>,
    spawned: Cell<TaskId>,
    tasks: RefCell<BTreeMap<TaskId, (Boxed<'static, ()>, Waker)>>,
    due: RefCell<BTreeSet<(u64, TaskId)>>,
    /// Tasks whose waker was used, and that are not in `due` yet.
    woken: Arc<Mutex<Vec<TaskId>>>,
}

struct TaskWaker(TaskId, Arc<Mutex<Vec<TaskId>>>);

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.1.lock().push(self.0);
    }
}

impl Executor {
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        let id = self.spawned.replace(self.spawned.get() + 1);
        let waker = Arc::new(TaskWaker(id, self.woken.clone()));
        self.tasks.borrow_mut().insert(id, (Box::pin(task), waker.into()));
        self.wake_at(self.now().as_nanos(), id);
    }

    /// The task that is being polled.
    pub fn current(&self) -> TaskId {
        self.current.get()
    }

    pub fn wake_at(&self, at: u64, task: TaskId) {
        self.due.borrow_mut().insert((at, task));
    }

    pub fn next_due(&self) -> Option<u64> {
        self.woken.lock().drain(..).for_each(|task| self.wake_at(self.now().as_nanos(), task));
        self.due.borrow().first().map(|(at, _)| *at)
    }

    pub fn is_idle(&self) -> bool {
        self.tasks.borrow().is_empty()
    }

    /// Follows the cluster's clock.
    pub fn pass_to(&self, now: u64) {
        self.now.set(now);
    }

    /// Polls the task that is due next.
    pub fn step(&self, now: u64) {
        self.pass_to(now);
        let Some((_, id)) = self.due.borrow_mut().pop_first() else { return };
        let Some((mut task, waker)) = self.tasks.borrow_mut().remove(&id) else { return };
        self.current.set(id);
        if task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            self.tasks.borrow_mut().insert(id, (task, waker));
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
    fn now(&self) -> Instant {
        Instant::from_nanos(self.now.get())
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> {
        let at = self.now()
            + Duration::from_nanos(u64::try_from(duration.as_nanos()).expect("no sleep takes centuries"));
        poll_fn(move |_| {
            if self.now() >= at {
                return Poll::Ready(());
            }
            self.wake_at(at.as_nanos(), self.current());
            Poll::Pending
        })
    }
}
