//! Each network thread's access to the member.

use grpc::NetPool;
use net::{Mailbox, mailbox};
use server::shared::LocalMember;
use server::v3rpc::{Local, ToNet};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

thread_local! {
    /// This net thread's access to the member; a pool's threads belong to one member.
    static LOCAL: RefCell<Option<Rc<Local>>> = const { RefCell::new(None) };
}

/// This net thread's access to the member.
pub(crate) fn local() -> Rc<Local> {
    LOCAL.with_borrow(Clone::clone).expect("mailboxes are opened before anything is served")
}

/// Opens a mailbox on each thread of a pool, whose messages go to the thread's [`Local`]; the first one has the number
/// `first` among all threads.
pub(super) fn open_mailboxes(net: &NetPool, member: &Arc<LocalMember>, first: usize) -> Vec<Mailbox<ToNet>> {
    let open = |thread: usize| {
        let (sender, mut receiver) = mailbox();
        let member = member.clone();
        net.run_on(thread, move || {
            let local = Rc::new(Local::new(member, first + thread));
            LOCAL.set(Some(local.clone()));
            os::unwind::spawn_local(async move {
                while let Some(batch) = receiver.next_batch().await {
                    batch.into_iter().for_each(|message| local.deliver(message));
                }
            });
        });
        sender
    };
    (0..net.threads()).map(open).collect()
}
