//! Clients that have the file brought up to date, or made anew.

use super::{Result, Session, wrong};
use crate::crash::Stop;
use crate::file_checks::{check_files, consistent_index_on};
use node::{Failure, Input, Reply, Submission};
use stdx::prng::Prng;
use types::LogIndex;
use vfs::ErrorKind;
use vfs::mem::Damage;

/// What a client asks the member to do with its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chore {
    /// Bring it up to date.
    Flush,
    /// Make it anew.
    Defragment,
}

/// A chore that waits for its answer.
pub(super) struct AskedChore {
    client: usize,
    chore: Chore,
    /// The last entry whose answer a client had when it was asked for.
    acknowledged: LogIndex,
}

impl Session<'_> {
    pub(super) fn ask_chore(&mut self, client: usize, chore: Chore) {
        let id = self.machine.request_id();
        self.machine.tell(match chore {
            Chore::Flush => Input::Request(id, Submission::Flush),
            Chore::Defragment => Input::Request(id, Submission::Defragment),
        });
        self.chores.insert(id, AskedChore { client, chore, acknowledged: self.acknowledged });
    }

    pub(super) fn finish_chore(&mut self, asked: AskedChore, reply: Reply) -> Result<()> {
        let AskedChore { client, chore, acknowledged } = asked;
        self.clients[client] = self.rest();
        self.digest.add(&format!("{chore:?} {}", reply.result.is_ok()));
        match (chore, reply.result) {
            (Chore::Flush, Ok(_)) => self.verify_flush(acknowledged),
            (Chore::Defragment, Ok(_)) => check_files(self.machine.disk())
                .map_err(|what| Stop::Wrong(format!("after a defragmentation: {what}"))),
            (_, Err(Failure::Stopped)) if self.is_stopping => Ok(()),
            // The simulator injects these two kinds of error.
            (
                Chore::Defragment,
                Err(Failure::NotDefragmented(_, Some(ErrorKind::Other | ErrorKind::NoSpace))),
            ) => Ok(()),
            (_, result) => wrong(format!("{chore:?} is answered with {result:?}")),
        }
    }

    /// The newest view shows a file with all that was acknowledged before, and a power loss does not take it back.
    fn verify_flush(&self, acknowledged: LogIndex) -> Result<()> {
        let file = &self.view.state.store.data().file().root;
        let shown = crate::file_checks::consistent_index(file).map_err(Stop::Wrong)?;
        let left = self.machine.disk().crash(Damage::LoseAll, &mut Prng::new(0));
        let durable = consistent_index_on(&left).map_err(Stop::Wrong)?;
        if shown.min(durable) >= acknowledged.0 {
            return Ok(());
        }
        wrong(format!(
            "a flush is answered with the view at entry {shown} of the file, and entry {durable} durable, when entry \
             {acknowledged} was acknowledged before"
        ))
    }
}
