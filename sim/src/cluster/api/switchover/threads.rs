//! Runs blocking code in virtual time. Each such thread runs only while the simulator's own thread waits for it, so the
//! order of all events still follows from the seed.

use crate::cluster::api::executor::Boxed;
use crate::cluster::api::host::SimHost;
use service::{Clock, Host};
use std::cell::{Cell, OnceCell};
use std::panic::resume_unwind;
use std::rc::Rc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// What a blocked thread waits for.
type Wait = Box<dyn FnOnce(Rc<SimHost>) -> Boxed<'static, ()> + Send>;

thread_local! {
    /// Where this thread sends its waits, and where it receives the time at which each has ended.
    static LINK: OnceCell<(Sender<Wait>, Receiver<u64>)> = const { OnceCell::new() };
    static NOW: Cell<u64> = const { Cell::new(0) };
}

/// Unwinds a thread whose process has ended.
struct Killed;

struct Thread {
    resume: Option<Sender<u64>>,
    handle: Option<JoinHandle<()>>,
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.resume = None;
        let _killed = self.handle.take().map(JoinHandle::join);
    }
}

/// Runs `work` on a thread of the process `host`, until either ends.
pub fn spawn(host: &Rc<SimHost>, work: impl FnOnce() + Send + 'static) {
    let process = host.clone();
    host.spawn(async move {
        process.run(Box::pin(drive(&process, work))).await;
    });
}

async fn drive(host: &Rc<SimHost>, work: impl FnOnce() + Send + 'static) {
    let ((send_wait, waits), (resume, resumed), now) = (channel(), channel(), host.now());
    let handle = std::thread::spawn(move || {
        NOW.set(now.as_nanos());
        LINK.with(|link| _ = link.get_or_init(|| (send_wait, resumed)));
        work();
    });
    let mut thread = Thread { resume: Some(resume), handle: Some(handle) };
    while let Ok(wait) = waits.recv() {
        wait(host.clone()).await;
        thread
            .resume
            .iter()
            .for_each(|resume| resume.send(host.now().as_nanos()).expect("the thread is blocked"));
    }
    if let Some(Err(panic)) = thread.handle.take().map(JoinHandle::join) {
        resume_unwind(panic);
    }
}

/// Blocks the calling thread while the simulator runs `work`, and all else that is due meanwhile.
pub fn block_on<T: Send + 'static>(work: impl AsyncFnOnce(Rc<SimHost>) -> T + Send + 'static) -> T {
    let (done, result) = channel();
    let wait: Wait = Box::new(move |host| {
        Box::pin(async move { done.send(work(host).await).expect("the thread is blocked") })
    });
    let resumed_at = LINK.with(|link| {
        let (waits, resumed) = link.get().expect("only a thread from `spawn` blocks");
        waits.send(wait).ok().and_then(|()| resumed.recv().ok())
    });
    NOW.set(resumed_at.unwrap_or_else(|| resume_unwind(Box::new(Killed))));
    result.recv().expect("the wait has ended")
}

pub fn sleep(duration: Duration) {
    block_on(async move |host| host.sleep(duration).await);
}

/// The virtual time, which stands still while the calling thread runs.
pub fn now() -> u64 {
    NOW.get()
}
