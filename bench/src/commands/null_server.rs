//! A server whose puts do nothing, to measure what a call costs in our own layer before anything is done for it.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use grpc::{Context, Limits, Listener, NetPool, Services, SocketOptions, Status};
use net::{Mailbox, MailboxReceiver, Outbox, Received, Ticket, Waiters, mailbox};
use parking_lot::Mutex;
use proto::etcdserverpb::{PutRequest, PutResponse, ResponseHeader};

use crate::harness::disk::Synced;

/// A put on its way: which net thread waits for it, under which ticket.
struct Proposal {
    thread: usize,
    ticket: Ticket,
}

/// Serves until the process ends. Puts are answered at once or, as real ones are, by another thread in batches, each
/// after a sync if there is a file for that.
pub(crate) fn serve(address: SocketAddr, through_thread: bool, synced: Option<Synced>) -> anyhow::Result<()> {
    let through_thread = through_thread || synced.is_some();
    // As many as a member has.
    let threads = std::thread::available_parallelism()?.min(4.try_into()?);
    let pool = NetPool::start(threads, "net")?;
    let (proposals, proposed) = mailbox();
    let (completions, receivers): (Vec<_>, Vec<_>) = (0..threads.get()).map(|_| mailbox()).unzip();
    let receivers = Arc::new(Mutex::new(receivers.into_iter().map(Some).collect::<Vec<_>>()));
    std::thread::spawn(move || answer_in_batches(proposed, &completions, synced));
    let services = move |thread: usize| {
        let waiters = Waiters::new();
        let receiver = receivers.lock()[thread].take().expect("each thread serves once");
        tokio::task::spawn_local(complete(receiver, waiters.clone()));
        let proposals = proposals.clone();
        // The process ends with the thread that answers.
        let outbox = Outbox::start(move |batch| drop(proposals.push_batch(batch)));
        Rc::new(services(thread, through_thread.then_some(outbox), waiters))
    };
    let listener = Listener::tcp(address, SocketOptions::default())?;
    let _server = pool.serve(vec![listener], Limits::default(), services)?;
    loop {
        std::thread::park();
    }
}

fn services(thread: usize, proposals: Option<Outbox<Proposal>>, waiters: Waiters<i64>) -> Services {
    let mut services = Services::new();
    services.unary("etcdserverpb.KV", "Put", move |_: PutRequest, _: Context| {
        let (proposals, waiters) = (proposals.clone(), waiters.clone());
        async move {
            let mut revision = 1;
            if let Some(proposals) = proposals {
                let (ticket, waiting) = waiters.register();
                proposals.push(Proposal { thread, ticket });
                revision = waiting.await;
            }
            Ok::<_, Status>(PutResponse { header: Some(header(revision)), prev_kv: None })
        }
    });
    services
}

fn header(revision: i64) -> ResponseHeader {
    ResponseHeader {
        cluster_id: 14_841_639_068_965_178_418,
        member_id: 10_276_657_743_932_975_437,
        revision,
        raft_term: 2,
    }
}

async fn complete(mut receiver: MailboxReceiver<(Ticket, i64)>, waiters: Waiters<i64>) {
    while let Some(batch) = receiver.next_batch().await {
        for (ticket, revision) in batch {
            // A call that was cancelled needs no answer.
            let _cancelled = waiters.complete(ticket, revision);
        }
    }
}

/// Takes all proposals there are and answers each net thread with one batch.
fn answer_in_batches(
    mut proposed: MailboxReceiver<Proposal>,
    completions: &[Mailbox<(Ticket, i64)>],
    mut synced: Option<Synced>,
) {
    let mut revision = 1;
    while let Received::Batch(batch) = proposed.wait(None) {
        if let Some(file) = &mut synced {
            file.sync().expect("a floor needs its disk");
        }
        let mut answers: Vec<_> = completions.iter().map(|_| Vec::new()).collect();
        for Proposal { thread, ticket } in batch {
            revision += 1;
            answers[thread].push((ticket, revision));
        }
        for (mailbox, answers) in completions.iter().zip(answers) {
            // The process ends with its net threads.
            let _gone = mailbox.push_batch(answers);
        }
    }
}
