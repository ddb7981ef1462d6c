//! A driver without threads, for tests of one member. It runs the same [`Runtime`] as the server.

use crate::{BackendEvent, BootConfig, BootError, Event, Input, Links, Node, Output, Runtime};
use backend::{Writer, WriterStep};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use stdx::Instant;
use vfs::{Disk, Job, drive};

/// Does the disk work of a runtime on the calling thread, and leaves its other outputs to the test.
///
/// It dereferences to the member of the current boot, and panics if there is none.
pub struct InlineDriver {
    disk: Arc<dyn Disk>,
    /// `None` only while a recovery has it.
    runtime: Option<Runtime>,
    writer: Option<Writer>,
}

impl InlineDriver {
    /// Starts a process on `disk`.
    ///
    /// # Errors
    /// The directory is rejected, or the member would begin with a repair or the review of a fence.
    pub fn start(disk: Arc<dyn Disk>, config: BootConfig, links: Links) -> Result<Self, BootError> {
        let shared = disk.clone();
        let mut runtime =
            drive(&*disk, Job::new(async move |cx| Runtime::start(&cx, shared, config, links).await))?;
        if let Some((cause, _)) = runtime.obstacle() {
            return Err(cause.clone());
        }
        Ok(Self { disk, writer: runtime.take_writer(), runtime: Some(runtime) })
    }

    /// The runtime.
    pub fn runtime(&self) -> &Runtime {
        self.runtime.as_ref().expect("a recovery returns it")
    }

    fn runtime_mut(&mut self) -> &mut Runtime {
        self.runtime.as_mut().expect("a recovery returns it")
    }

    /// The backend writer of the current boot.
    pub fn writer(&mut self) -> &mut Writer {
        self.writer.as_mut().expect("a member has booted")
    }

    /// Takes that writer away, for a test that runs it on another thread.
    pub fn take_writer(&mut self) -> Writer {
        self.writer.take().expect("a member has booted")
    }

    /// Drops the writer, and returns the member with its files still open.
    pub fn into_member(self) -> Node {
        self.runtime.and_then(Runtime::into_member).expect("a member has booted")
    }

    /// See [`Runtime::handle`].
    pub fn handle(&mut self, input: Input) {
        self.runtime_mut().handle(input);
    }

    /// See [`Runtime::poll`]. Pass the output to [`InlineDriver::perform`] unless the test does that work itself.
    pub fn poll(&mut self, now: Instant) -> Option<Output> {
        self.runtime_mut().poll(now)
    }

    /// See [`Runtime::poll_event`].
    pub fn poll_event(&mut self) -> Option<Event> {
        self.runtime_mut().poll_event()
    }

    /// Runs a WAL turn or a recovery, or queues a task for [`InlineDriver::write_backend`]. Returns any other output.
    pub fn perform(&mut self, output: Output, now: Instant) -> Option<Output> {
        match output {
            Output::Backend(task) => self.writer().submit(task),
            Output::Wal(mut turn) => {
                turn.run(&*self.disk);
                self.handle(Input::WalTurn(turn));
            }
            Output::Recover(_) => {
                self.writer = None;
                let mut runtime = self.runtime.take()?;
                let wall_ms = runtime.config().now_ms + now.as_nanos() / 1_000_000;
                let job = Job::new(async move |cx| {
                    runtime.recover(&cx, now, wall_ms).await;
                    runtime
                });
                self.writer = self.runtime.insert(drive(&*self.disk, job)).take_writer();
            }
            output => return Some(output),
        }
        None
    }

    /// Polls and performs one output. The outer `None` means that there was none; the inner value is as for [`InlineDriver::perform`].
    pub fn step(&mut self, now: Instant) -> Option<Option<Output>> {
        let output = self.poll(now)?;
        Some(self.perform(output, now))
    }

    /// Performs outputs up to the next one that is left to the test.
    pub fn next_output(&mut self, now: Instant) -> Option<Output> {
        std::iter::from_fn(|| self.step(now)).flatten().next()
    }

    /// Runs the backend writer up to its next event, and passes that to the member. Returns false if the writer is idle.
    ///
    /// # Panics
    /// If the writer fails.
    pub fn write_backend(&mut self) -> bool {
        let mut resume = Ok(());
        while let Some(writer) = &mut self.writer {
            match writer.step(std::mem::replace(&mut resume, Ok(()))) {
                WriterStep::Perform(effect) => resume = effect.perform(&*self.disk),
                WriterStep::Event(event) => {
                    self.handle(Input::Backend(BackendEvent(event)));
                    return true;
                }
                WriterStep::Pause => {}
                WriterStep::Idle => break,
                WriterStep::Failed(error) => panic!("the backend fails: {error}"),
            }
        }
        false
    }
}

impl Deref for InlineDriver {
    type Target = Node;

    fn deref(&self) -> &Node {
        self.runtime().member().expect("a member has booted")
    }
}

impl DerefMut for InlineDriver {
    fn deref_mut(&mut self) -> &mut Node {
        self.runtime_mut().member_mut().expect("a member has booted")
    }
}
