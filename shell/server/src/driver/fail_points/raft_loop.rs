//! A sleep of the Raft loop that blocks linearizable reads, as it does in etcd.
//!
//! A sole voter normally serves them without its Raft loop. That is linearizable during a stall too, but the clients of etcd's
//! robustness suite send another write after each successful read, and its checker times out on so many unknown outcomes.

use crate::shared::LocalMember;
use node::View;
use std::cell::RefCell;
use std::sync::{Arc, Weak};
use std::time::Duration;

thread_local! {
    static DRIVEN: RefCell<Weak<LocalMember>> = const { RefCell::new(Weak::new()) };
}

/// This thread runs the Raft loop of `member`, so no other publishes its views.
pub(super) fn drives(member: &Arc<LocalMember>) {
    DRIVEN.set(Arc::downgrade(member));
}

/// Sleeps; meanwhile linearizable reads need a read index from this thread.
pub(super) fn sleep(span: Duration) {
    let driven = DRIVEN.with_borrow(Weak::upgrade).and_then(|member| Some((member.view()?, member)));
    let Some((view, member)) = driven else { return std::thread::sleep(span) };
    member.publish(Box::new(View { serves_linearizable: false, ..View::clone(&view) }));
    std::thread::sleep(span);
    member.publish(Box::new(View::clone(&view)));
}
