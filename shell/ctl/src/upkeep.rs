//! `defrag` and `move-leader`, which ask members one by one.

use crate::endpoint::endpoints;
use crate::member::Target;
use crate::print::Format;
use crate::session::{Session, block_on, timeout};
use cli::format::duration_text;
use cli::{Command, Failure, Flag, Invocation, code, print, warn};
use proto::etcdserverpb as pb;
use std::time::{Duration, Instant};

pub(crate) const DEFRAG: Command = Command {
    name: "defrag",
    about: "Defragments the backend database of each endpoint",
    flags: &[
        Flag::switch("cluster", "defragment every member of the cluster"),
        Flag::text("data-dir", "defragment this data directory offline (deprecated: use etcdutl defrag)"),
    ],
    run: Some(defrag),
    ..Command::EMPTY
};

pub(crate) const MOVE_LEADER: Command = Command {
    name: "move-leader",
    usage: "<transferee-member-id or name>",
    about: "Transfers leadership to another member",
    run: Some(move_leader),
    ..Command::EMPTY
};

/// How long to wait for a program that has the files open.
pub(crate) const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

fn defrag(invocation: &Invocation) -> Result<(), Failure> {
    let data_dir = invocation.flags.escaped("data-dir");
    if !data_dir.is_empty() {
        warn("Deprecated: Use `etcdutl defrag` instead.\n");
        return utl::defragment_directory(&data_dir, LOCK_TIMEOUT);
    }
    let session = Session::new(invocation, &Format::ALL)?;
    let mut errors = Vec::new();
    for endpoint in endpoints(&session)? {
        let client = session.client_of(&endpoint)?;
        let began = Instant::now();
        let outcome = block_on(client.defragment())?;
        let took = duration_text(began.elapsed());
        match outcome {
            Ok(_) => print(format!("Finished defragmenting etcd member[{endpoint}]. took {took}\n")),
            Err(error) => {
                warn(format!("Failed to defragment etcd member[{endpoint}]. took {took}. ({error})"));
                errors.push((endpoint, error));
            }
        }
    }
    timeout::explain_at_endpoints(&errors, &session.config);
    if errors.is_empty() { Ok(()) } else { Err(Failure { code: code::ERROR, message: String::new() }) }
}

fn move_leader(invocation: &Invocation) -> Result<(), Failure> {
    let target = invocation.text(0).filter(|_| invocation.args.len() == 1);
    let target = target.ok_or_else(|| Failure::arguments("move-leader command needs 1 argument"))?;
    let target = Target::parse(&target, Failure::arguments)?;
    let session = Session::new(invocation, &Format::ALL)?;
    let target_id = target.resolve(&session)?;
    for endpoint in &session.config.endpoints {
        let client = session.client_of(endpoint)?;
        // The leader's identity, if this is the leader and has done it.
        let asking = async {
            let status = client.status().await?;
            if status.header.is_none_or(|header| header.member_id != status.leader) {
                return Ok(None);
            }
            client.move_leader(pb::MoveLeaderRequest { target_id }).await?;
            Ok::<_, client::Error>(Some(status.leader))
        };
        let Some(leader) = block_on(asking)?.map_err(|error| target.failure(&error, &session))? else {
            continue;
        };
        session.check_format(&Format::OF_CHANGES)?;
        print(match session.style.format {
            Format::Json => "{}\n".to_owned(),
            Format::Protobuf => String::new(),
            _ => format!("Leadership transferred from {leader:x} to {target_id:x}\n"),
        });
        return Ok(());
    }
    Err(Failure::arguments(format!("no leader endpoint given at [{}]", session.config.endpoints.join(" "))))
}
