//! The thread that owns the member and does what would block Raft: the WAL's I/O, snapshot installs, repairs and the final close.
//!
//! It lends the runtime to the Raft thread, and runs its WAL turns until it gets it back.

use crate::driver::lifecycle::Workers;
use crate::driver::raft_loop::{Driver, Notice, Pause, RaftLoop};
use crate::driver::{Ended, recovery};
use crate::shared::LocalMember;
use grpc::NetPool;
use net::{Mailbox, Received, mailbox};
use node::{Failure, Input, Runtime, WalTurn};
use os::unwind;
use os::unwind::Scope;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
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
    let raft_loop = RaftLoop::new(driver, &cluster.unwrap_or_default());
    let mut driven = Driven { raft_loop, workers: None, runtime, pause: None, has_booted: false };
    let ended = loop {
        if let Err(error) = driven.start_workers() {
            break Ended::Failed(format!("cannot start a thread: {error}"));
        }
        driven = lend(driven, loans);
        // Join the backend's writer before a recovery replaces its file or the runtime closes it (contract C6).
        let had_member = driven.workers.take().is_some();
        match driven.pause.take() {
            Some(Pause::Recover(recovery)) => {
                if had_member {
                    driven.raft_loop.forget_boot(&mut driven.runtime);
                }
                driven.runtime = recovery::perform(recovery, &mut driven.raft_loop, driven.runtime);
            }
            Some(Pause::Ended(ended)) => break ended,
            None => {
                let panic = Scope::current().failure();
                break Ended::Failed(panic.unwrap_or_else(|| "the Raft thread has exited".into()));
            }
        }
    };
    // The last turn may still be queued, with the WAL's locks.
    driven.raft_loop.take_results();
    driven.raft_loop.refuse_all(&Failure::Stopped);
    ended
}

/// Lends `driven` to the Raft thread, and runs its WAL turns until it comes back. The turns and the return share one queue, so
/// no turn is in flight when this returns.
fn lend(driven: Driven, loans: &Mailbox<Loan>) -> Driven {
    let Driver { member, workers, .. } = &driven.raft_loop.driver;
    let disk = Arc::new(WalDisk { disk: workers.disk.clone(), member: member.clone(), is_fast: true.into() });
    let (jobs, mut received) = mailbox();
    // If that thread is gone the loan is dropped, which returns it.
    drop(loans.push(Loan { driven: Some(Box::new(driven)), queue: WalQueue { jobs, disk: disk.clone() } }));
    loop {
        let Received::Batch(jobs) = received.wait(None) else { unreachable!("a loan is always returned") };
        for job in jobs {
            match job {
                Job::Run(turn) => disk.run(turn),
                Job::TakeBack(driven) => return *driven,
            }
        }
    }
}

/// What goes between the two threads: the runtime, its loop, and why that has paused.
struct Driven {
    raft_loop: RaftLoop,
    /// Declared before `runtime`, so that the backend's writer stops while the WAL is still locked.
    workers: Option<Workers>,
    runtime: Runtime,
    pause: Option<Pause>,
    has_booted: bool,
}

impl Driven {
    /// Starts the threads of a member that has just booted, if there is one.
    fn start_workers(&mut self) -> std::io::Result<()> {
        let Some(writer) = self.runtime.take_writer() else { return Ok(()) };
        self.raft_loop.log_events(&mut self.runtime, Instant::now());
        tracing::info!("current-rev" = self.runtime.info().revision, "kvstore restored");
        let is_first_boot = !std::mem::replace(&mut self.has_booted, true);
        let workers = self.workers.insert(Workers::start(
            &self.raft_loop.driver,
            &self.runtime,
            writer,
            is_first_boot,
        )?);
        self.raft_loop.backend = workers.backend().clone();
        Ok(())
    }
}

enum Job {
    Run(WalTurn),
    TakeBack(Box<Driven>),
}

/// Returns the member to the WAL thread when dropped, also if the Raft thread is stopped.
struct Loan {
    driven: Option<Box<Driven>>,
    queue: WalQueue,
}

impl Loan {
    async fn run(mut self) {
        let Some(Driven { raft_loop, runtime, pause, .. }) = self.driven.as_deref_mut() else { return };
        let (scope, mut run) = (Scope::current(), pin!(raft_loop.run(runtime, &self.queue)));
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
        drop(self.driven.take().map(|driven| self.queue.jobs.push(Job::TakeBack(driven))));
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
            && (self.disk.is_fast.load(Ordering::Relaxed)
                || crate::driver::fail_points::is_set("raftBeforeSave"));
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
    member: Arc<LocalMember>,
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
        self.member.proposer.push(Input::WalTurn(turn));
        if let Some(took) = fsync_took {
            os::pacing::record_wal_fsync(took);
        }
    }
}
