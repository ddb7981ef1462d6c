//! The thread that owns the member and does what would block Raft: the WAL's I/O, snapshot installs, repairs and the final close.
//!
//! It lends each boot of the member to the Raft thread, and runs its WAL turns until it gets it back.

use crate::Ended;
use crate::lifecycle::Workers;
use crate::raft_loop::{Driver, Notice, Pause, RaftLoop};
use crate::recovery;
use grpc::{Mailbox, NetPool, Received, mailbox};
use node::{Completion, Failure, Runtime, WalTurn};
use shared::Member;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use unwind::Scope;
use vfs::{Disk, Effect};

/// A sole member fsyncs inline while its disk is faster than this. On a slower disk, two thread switches are negligible.
const FAST_FSYNC: Duration = Duration::from_millis(2);

/// Starts the thread, and its task on the thread of `raft`.
pub fn spawn(driver: Driver, runtime: Runtime, raft: &NetPool) -> std::io::Result<JoinHandle<()>> {
    let (loans, mut received) = mailbox::<Loan>();
    raft.run_on(0, move || {
        unwind::spawn_local(async move {
            while let Some(loan) = received.next_batch().await.and_then(|mut loans| loans.pop()) {
                loan.run().await;
            }
        });
    });
    unwind::spawn_thread("wal", move || {
        let notices = driver.notices.clone();
        let ended =
            Scope::current().catch(|| supervise(driver, runtime, &loans)).unwrap_or_else(Ended::Failed);
        // The receiver is gone if the process is exiting.
        let _ = notices.send(Notice::Ended(ended));
    })
}

fn supervise(driver: Driver, runtime: Runtime, loans: &Mailbox<Loan>) -> Ended {
    let cluster = runtime.member().map(|member| member.applier().cluster().clone());
    let (mut raft_loop, mut runtime) = (RaftLoop::new(driver, &cluster.unwrap_or_default()), runtime);
    let ended = loop {
        let boot = match recovery::until_booted(&mut raft_loop, runtime) {
            Ok((runtime, workers)) => lend(Boot { raft_loop, workers, runtime, pause: None }, loans),
            Err(ended) => break ended,
        };
        // Join the backend's writer before a recovery replaces its file or the runtime closes it (contract C6).
        drop(boot.workers);
        (raft_loop, runtime) = (boot.raft_loop, boot.runtime);
        match boot.pause {
            Some(Pause::Recover) => raft_loop.forget_boot(&mut runtime),
            Some(Pause::Ended(ended)) => break ended,
            None => {
                let panic = Scope::current().failure();
                break Ended::Failed(panic.unwrap_or_else(|| "the Raft thread has exited".into()));
            }
        }
    };
    // The last turn may still be queued, with the WAL's locks.
    raft_loop.driver.member.proposer.take_completions(&mut Vec::new());
    raft_loop.refuse_all(&Failure::Stopped);
    ended
}

/// Lends `boot` to the Raft thread, and runs its WAL turns until it comes back. The turns and the return share one queue, so
/// no turn is in flight when this returns.
fn lend(boot: Boot, loans: &Mailbox<Loan>) -> Boot {
    let Driver { member, workers, .. } = &boot.raft_loop.driver;
    let disk = Arc::new(WalDisk { disk: workers.disk.clone(), member: member.clone(), is_fast: true.into() });
    let (jobs, mut received) = mailbox();
    // If that thread is gone the loan is dropped, which returns it.
    drop(loans.push(Loan { boot: Some(Box::new(boot)), queue: WalQueue { jobs, disk: disk.clone() } }));
    loop {
        let Received::Batch(jobs) = received.wait(None) else { unreachable!("a loan is always returned") };
        for job in jobs {
            match job {
                Job::Run(turn) => disk.run(turn),
                Job::TakeBack(boot) => return *boot,
            }
        }
    }
}

/// A member from one boot to its `pause`.
struct Boot {
    raft_loop: RaftLoop,
    /// Declared before `runtime`, so that the backend's writer stops while the WAL is still locked.
    workers: Workers,
    runtime: Runtime,
    pause: Option<Pause>,
}

enum Job {
    Run(WalTurn),
    TakeBack(Box<Boot>),
}

/// Returns the member to the WAL thread when dropped, also if the Raft thread is stopped.
struct Loan {
    boot: Option<Box<Boot>>,
    queue: WalQueue,
}

impl Loan {
    async fn run(mut self) {
        let Some(Boot { raft_loop, workers, runtime, pause }) = self.boot.as_deref_mut() else { return };
        let (scope, mut run) = (Scope::current(), pin!(raft_loop.run(runtime, workers, &self.queue)));
        // Caught here, so that a panic is on record before the member is returned.
        let result = poll_fn(|cx| {
            scope.catch(|| run.as_mut().poll(cx)).unwrap_or_else(|panic| Poll::Ready(Err(panic)))
        });
        *pause = Some(result.await.unwrap_or_else(|reason| Pause::Ended(Ended::Failed(reason))));
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        // It fails only after a panic of the WAL thread.
        drop(self.boot.take().map(|boot| self.queue.jobs.push(Job::TakeBack(boot))));
    }
}

/// The Raft thread's access to the disk.
pub(crate) struct WalQueue {
    jobs: Mailbox<Job>,
    disk: Arc<WalDisk>,
}

impl WalQueue {
    /// Runs `turn` or sends it to the WAL thread; either way it is then queued for the member. Returns whether it ran
    /// inline: a member that `is_alone` has no heartbeats to delay, and fsyncs inline while its disk is fast (contract C12).
    pub fn submit(&self, turn: WalTurn, is_alone: bool) -> bool {
        // A sleep at that fail point blocks a sole member's reads only on the Raft thread.
        let is_inline = is_alone
            && (self.disk.is_fast.load(Ordering::Relaxed) || crate::fail_points::is_set("raftBeforeSave"));
        if is_inline {
            self.disk.run(turn);
        } else {
            drop(self.jobs.push(Job::Run(turn)));
        }
        is_inline
    }
}

struct WalDisk {
    disk: Arc<dyn Disk>,
    member: Arc<Member>,
    is_fast: AtomicBool,
}

impl WalDisk {
    fn run(&self, mut turn: WalTurn) {
        let mut fsync_took = None;
        if let Some(effect) = turn.begin() {
            let (began, is_fsync) = (Instant::now(), matches!(effect, Effect::SyncData(_)));
            let result = effect.perform(&*self.disk);
            // The effect keeps the file open, and with it a lock that the job may take again.
            drop(effect);
            let took = began.elapsed();
            self.is_fast.store(took < FAST_FSYNC, Ordering::Relaxed);
            fsync_took = is_fsync.then_some(took);
            turn.resume(result);
        }
        self.member.proposer.complete(Completion::WalTurn(turn));
        fsync_took.into_iter().for_each(os::pacing::record_wal_fsync);
    }
}
