//! A simulated process as the host of watch streams. Views reach them through a queue that is sometimes late, as when a
//! network thread is preempted.

use super::host::SimHost;
use super::watch_stream::SimResponses;
use node::View;
use service::Host;
use service::watch::{Activity, Sessions, WatchHost};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

/// A host's state for watch streams.
#[derive(Default)]
pub struct Watching {
    sessions: Sessions<SimResponses>,
    is_subscribed: Cell<bool>,
    views: RefCell<VecDeque<Arc<View>>>,
    /// The hub's watchers, as last reported.
    pub watchers: Cell<usize>,
    /// Watchers that an I/O error has removed from the hub. Each is charged until its stream's task has ended.
    pub failed: Cell<usize>,
}

impl SimHost {
    /// Whether the simulator has made this read of the backend fail.
    pub fn is_injected(&self, error: &impl ToString) -> bool {
        self.has_rot.get() || self.has_disk_fault.get() && error.to_string().contains("unreadable: ")
    }

    pub fn queue_view(self: &Rc<Self>, view: Arc<View>) {
        if !self.watching.is_subscribed.get() {
            return;
        }
        let mut views = self.watching.views.borrow_mut();
        views.push_back(view);
        if views.len() == 1 {
            self.spawn(self.clone().show_views());
        }
    }

    async fn show_views(self: Rc<Self>) {
        if self.world.below(6) == 0 {
            self.world.think(100).await;
        }
        for view in self.watching.views.take() {
            self.watching.sessions.show(&*self, &view);
        }
    }
}

impl WatchHost for SimHost {
    type Responses = SimResponses;

    fn sessions(&self) -> &Sessions<SimResponses> {
        &self.watching.sessions
    }

    /// The hub has the newest view already, since nothing runs in between.
    fn subscribe(&self, is_subscribed: bool) {
        self.watching.is_subscribed.set(is_subscribed);
    }

    fn observe(&self, activity: Activity<'_>) {
        match activity {
            Activity::Counts(counts) => self.watching.watchers.set(counts.watchers),
            // The scrub has met an I/O error, so the member ends its streams and repairs itself.
            Activity::Unreadable(error) if self.is_injected(error) => {
                self.watching.watchers.set(0);
                self.watching.failed.set(usize::MAX);
            }
            Activity::Unreadable(error) => self.world.violate(format!("the history is unreadable: {error}")),
            _ => {}
        }
    }
}
