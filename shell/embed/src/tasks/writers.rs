//! The tasks that need a writable member: creating the root user, and the continuous backup. A standby starts them on promotion.

use crate::error::StartError;
use crate::running::local::local;
use crate::tasks::backup::{Backup, OpenedBackup};
use crate::tasks::root_user;
use grpc::NetPool;
use net::{Mailbox, mailbox};
use os::unwind;
use parking_lot::Mutex;
use server::shared::{LocalMember, ToNode};
use server::v3rpc::Local;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::channel;

type Work = Box<dyn FnOnce(Rc<Local>) + Send>;

/// Runs work on the first network thread.
pub(crate) struct NetThread(Mailbox<Work>);

impl NetThread {
    pub fn of(net: &NetPool) -> Self {
        let (sender, mut received) = mailbox::<Work>();
        net.run_on(0, move || {
            unwind::spawn_local(async move {
                while let Some(batch) = received.next_batch().await {
                    batch.into_iter().for_each(|work| work(local()));
                }
            });
        });
        Self(sender)
    }

    fn run(&self, work: impl FnOnce(Rc<Local>) + Send + 'static) {
        // The network thread is gone only if the member is stopping.
        drop(self.0.push(Box::new(work)));
    }

    /// Runs `task`, and waits for it.
    pub fn perform(
        &self,
        name: &str,
        task: impl AsyncFnOnce(Rc<Local>) -> Result<(), String> + Send + 'static,
    ) -> Result<(), StartError> {
        let (done, outcome) = channel();
        // The receiver may have gone away.
        self.run(move |local| drop(unwind::spawn_local(async move { drop(done.send(task(local).await)) })));
        outcome.recv().unwrap_or_else(|_| Err(format!("{name} has failed"))).map_err(StartError::Failed)
    }
}

pub(crate) struct Writers {
    pub member: Arc<LocalMember>,
    pub info: node::BootInfo,
    pub net: NetThread,
    pub root_password: Option<client::PasswordFile>,
    pub opened: Option<OpenedBackup>,
    /// Receives the running backup, so that shutdown can wait for it.
    pub backup: Arc<Mutex<Option<Backup>>>,
}

impl Writers {
    /// Starts the tasks now or, on a standby, on a thread that waits for the promotion.
    pub fn start(self) -> Result<(), StartError> {
        let Some(standby) = self.member.standby.clone().filter(|_| self.member.is_standby()) else {
            return self.begin();
        };
        let wait = move || {
            let member = self.member.clone();
            if super::standby::await_promotion(&standby)
                && let Err(error) = self.begin()
            {
                member.proposer.push(ToNode::ThreadFailed(error.to_string()));
            }
        };
        Ok(unwind::spawn_thread("promotion", wait).map(drop)?)
    }

    fn begin(self) -> Result<(), StartError> {
        if let Some(file) = self.root_password {
            self.net.perform("enabling auth", async move |local| root_user::ensure(&local, &file).await)?;
        }
        if let Some(opened) = self.opened {
            let (backup, serve) = opened.start(&self.member, &self.info)?;
            self.net.run(serve);
            backup.await_rollback_check();
            *self.backup.lock() = Some(backup);
        }
        Ok(())
    }
}
