//! `elect`: stand for election, or look who leads.

use crate::interrupt::Interrupt;
use crate::lock::{INTERRUPTED, KEY_DELETED, LEASE_ENDED, release, show_key};
use crate::output;
use crate::print::{Format, Style, answer};
use crate::session::{Session, block_on};
use cli::format::quote;
use cli::{Command, Failure, Flag, Invocation};
use client::{Candidate, Client, Code, Error, Observer};
use proto::etcdserverpb as pb;

pub(crate) const COMMAND: Command = Command {
    name: "elect",
    usage: "<election-name> [proposal]",
    about: "Campaigns in or observes a leader election",
    details: "Campaigns with a proposal and stays leader until interrupted. With --listen, prints each new leader instead.",
    flags: &[Flag::switch("listen", "observe the election without campaigning").short('l')],
    has_target_argument: true,
    run: Some(run),
    ..Command::EMPTY
};

/// Seconds until a dead leader is replaced.
const TTL: i64 = 60;

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let is_listening = invocation.flags.bool("listen");
    match invocation.args.as_slice() {
        [_] if !is_listening => Err(Failure::arguments("no proposal argument but -l not set")),
        [_, _] if is_listening => Err(Failure::arguments("proposal given but -l is set")),
        [election] => {
            let session = Session::without_time_limit(invocation, &Format::OF_KEYS)?;
            let client = session.client()?;
            block_on(listen(&client, election, session.style))?
        }
        [election, proposal] => {
            let session = Session::without_time_limit(invocation, &Format::OF_KEYS)?;
            let client = session.client()?;
            block_on(stand(&client, election, proposal, &session))?
        }
        _ => {
            let message = "elect takes one election name argument and an optional proposal argument";
            Err(Failure::arguments(message))
        }
    }
}

async fn stand(client: &Client, election: &[u8], proposal: &[u8], session: &Session) -> Result<(), Failure> {
    let lease = client::Session::open(client, TTL).await.map_err(Failure::error)?;
    let mut interrupt = Interrupt::new()?;
    let outcome = lead(&lease, election, proposal, &mut interrupt, session.style).await;
    release(lease, "leave the election", outcome, &mut interrupt, &session.flags).await
}

async fn lead(
    lease: &client::Session,
    election: &[u8],
    proposal: &[u8],
    interrupt: &mut Interrupt,
    style: Style,
) -> Result<(), Failure> {
    let expired = || Failure::error("elect: session expired");
    let mut candidate = Candidate::new(lease, election);
    let proposal = proposal.to_vec().into();
    tokio::select! {
        elected = candidate.campaign(&proposal) => match elected {
            Ok(_) => {}
            Err(Error::SessionExpired) => return Err(expired()),
            Err(error) => return Err(Failure::error(error)),
        },
        () = interrupt.wait() => return Err(Failure::error(INTERRUPTED)),
    }
    let leading = async {
        show_key(lease.client(), candidate.key(), style).await?;
        let cause = tokio::select! {
            () = candidate.deleted() => KEY_DELETED,
            () = lease.expired() => LEASE_ENDED,
        };
        output::warning(&format!(
            "lost the leadership of {}: {cause}. Another candidate may lead now",
            quote(election)
        ));
        lease.expired().await;
        Err(expired())
    };
    tokio::select! {
        () = interrupt.wait() => Ok(()),
        failed = leading => failed,
    }
}

async fn listen(client: &Client, election: &[u8], style: Style) -> Result<(), Failure> {
    let mut interrupt = Interrupt::new()?;
    tokio::select! {
        failure = print_leaders(client, election, style) => Err(failure),
        () = interrupt.wait() => Ok(()),
    }
}

async fn print_leaders(client: &Client, election: &[u8], style: Style) -> Failure {
    let mut observer = Observer::new(client, election);
    let mut has_started = false;
    loop {
        let (header, kv) = match observer.next().await {
            Ok(leader) => leader,
            Err(error) if !has_started && fails_lease_grant(&error) => return Failure::error(error),
            Err(error) => {
                output::log(format!("Note: {}", extapi::usage::text::escape(error.to_string().as_bytes())));
                return Failure::error("elect: observer lost");
            }
        };
        has_started = true;
        let response = pb::RangeResponse { header: Some(header), kvs: vec![kv], ..Default::default() };
        output::print(answer(&pb::response_op::Response::ResponseRange(response), style)).await;
    }
}

/// Whether Go's etcdctl would exit with `error` itself. It grants a lease first, which needs no permission on a key.
fn fails_lease_grant(error: &Error) -> bool {
    matches!(error, Error::Status { code, .. } if *code != Code::PermissionDenied)
}
