//! `standby status` and `standby promote`, and the table of the `standby` commands.

mod switchover;

use crate::print::Format;
use crate::session::{Session, block_on};
use bytes::Bytes;
use cli::{Command, Failure, Flag, Invocation, Progress, print, warn};
use extapi::standby::{PromoteRequest, StandbyStatus};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "promote",
        usage: "[options]",
        about: "Makes a standby an ordinary cluster of one member, after its primary is lost or stopped",
        flags: &[
            Flag::uint(
                "bump-revision",
                "add this to the revision and mark it compacted; by default 1000000000 or more if writes may be missing",
            ),
            Flag::int("final-revision", "you have stopped every member of the primary, at this revision"),
            Flag::switch(
                "force",
                "you have fenced the primary; promote, and assume that its last writes are missing",
            ),
            Flag::switch(
                "skip-unapplied",
                "with --force, promote at once and lose what the archive has or may have beyond the standby",
            ),
            Flag::text(
                "timeline",
                "keep the standby's timeline, by name or number, although a clone may have written it",
            ),
        ],
        run: Some(promote),
        ..Command::EMPTY
    },
    Command {
        name: "status",
        about: "Shows how far a standby is behind its primary",
        run: Some(status),
        ..Command::EMPTY
    },
    switchover::COMMAND,
];

/// A request may go to any endpoint, and these concern one member.
fn session(invocation: &Invocation) -> Result<Session, Failure> {
    if !invocation.args.is_empty() {
        return Err(Failure::arguments("this command takes no arguments; name the standby with --endpoints"));
    }
    let session = Session::new(invocation, &[Format::Simple, Format::Json])?;
    if session.config.endpoints.len() > 1 {
        return Err(Failure::arguments("give only the standby in --endpoints"));
    }
    Ok(session)
}

fn failure(session: &Session, error: &client::Error) -> Failure {
    match error {
        client::Error::Status { code: client::Code::Unimplemented, .. } => {
            Failure::error("this member is no standby: it runs Go etcd or an older oxetcd")
        }
        _ => Failure::error(session.explain(error)),
    }
}

/// `None` if it was printed as JSON.
fn decode(session: &Session, response: client::Result<Bytes>) -> Result<Option<StandbyStatus>, Failure> {
    let json = response.map_err(|error| failure(session, &error))?;
    let status: StandbyStatus = serde_json::from_slice(&json).map_err(Failure::error)?;
    status.warnings.iter().for_each(|text| warn(format!("Warning: {}", printable(text))));
    if session.style.format != Format::Json {
        return Ok(Some(status));
    }
    print((serde_json::to_string(&status).map_err(Failure::error)? + "\n").into_bytes());
    Ok(None)
}

fn status(invocation: &Invocation) -> Result<(), Failure> {
    let session = session(invocation)?;
    let Some(status) = decode(&session, block_on(session.client()?.standby_status())?)? else {
        return Ok(());
    };
    let read = status.base_read_bytes.zip(status.base_bytes);
    let lines = [
        ("State", Some(status.state.clone())),
        ("Problem", status.problem.as_deref().map(cli::complete_commands)),
        ("Base snapshot", read.map(|(done, size)| format!("{done} of {size} bytes read"))),
        ("Lag", status.lag_seconds.map(|seconds| format!("{seconds:.1}s"))),
        ("Primary", status.primary.clone()),
        ("Last point", status.revision.map(|_| point(&status))),
        (
            "Archive revision",
            status.archive_revision.filter(|_| status.primary.is_some()).map(|it| it.to_string()),
        ),
        ("Timeline", status.timeline.clone()),
        ("Revision bump", status.bump_revision.map(|it| it.to_string())),
    ];
    let line = |(name, value): (&str, Option<String>)| {
        Some(format!("{:18}{}\n", format!("{name}:"), printable(&value?)))
    };
    print(lines.into_iter().filter_map(line).collect::<String>().into_bytes());
    Ok(())
}

fn promote(invocation: &Invocation) -> Result<(), Failure> {
    let (mut session, flags, mut request) =
        (session(invocation)?, &invocation.flags, PromoteRequest::default());
    (request.force, request.skip_unapplied) = (flags.bool("force"), flags.bool("skip-unapplied"));
    if request.skip_unapplied && !request.force {
        return Err(Failure::arguments("--skip-unapplied loses archived writes, and needs --force too"));
    }
    if !session.flags.is_given("command-timeout") {
        // The first RPC shows within the default timeout that the standby is there. The backlog may then take any time.
        block_on(session.client()?.standby_status())?.map_err(|error| failure(&session, &error))?;
        session.config.call_timeout = None;
    }
    request.final_revision = flags.is_given("final-revision").then(|| flags.int("final-revision"));
    request.timeline = flags.is_given("timeline").then(|| flags.text("timeline"));
    request.bump_revision = flags.is_given("bump-revision").then(|| flags.uint("bump-revision"));
    let (client, request) = (session.client()?, serde_json::to_vec(&request).map_err(Failure::error)?);
    let response = Progress::during("applying the rest of the archive", || {
        block_on(client.standby_promote(request.into()))
    })?;
    let Some(status) = decode(&session, response)? else { return Ok(()) };
    let (revision, bump) = (status.revision.unwrap_or(0), status.bump_revision.unwrap_or(0));
    let mut text = format!("Promoted to cluster {} at {}.\n", printable(&status.cluster_id), point(&status));
    text += &what_is_missing(&status, revision);
    text += &match revision.saturating_add_unsigned(bump) {
        _ if bump == 0 && status.is_complete != Some(true) => {
            "Revisions are unchanged, so watchers notice no loss. Check the latest changes of users and leases too.\n"
                .to_owned()
        }
        _ if bump == 0 => "Revisions are unchanged, so watchers can resume.\n".to_owned(),
        raised => {
            format!("The revision was raised to {raised} and marked compacted, so watchers list again.\n")
        }
    };
    print(text.into_bytes());
    Ok(())
}

fn what_is_missing(status: &StandbyStatus, revision: i64) -> String {
    if status.is_switchover == Some(true) {
        return "The primary was sealed there, so no write is missing.\n".into();
    }
    if status.is_complete == Some(true) {
        return "The primary had stopped there. Unless it has run since, no write is missing.\n".into();
    }
    let mut text = match status.skipped_to_revision.max(status.archive_revision.filter(|end| *end > revision))
    {
        Some(end) if end > revision => {
            format!("Left out: revisions {} to {end}, which the archive holds.\n", revision + 1)
        }
        Some(_) => {
            "Left out: the last archived entries, which may hold changes of keys, users or leases.\n".into()
        }
        None => String::new(),
    };
    if status.is_archive_unread == Some(true) {
        text +=
            "The archive was not read to its end, so it may hold later writes; see etcdutl backup list.\n";
    }
    text + "Any later write on the primary is missing. Keep the primary from serving clients again.\n"
}

fn point(status: &StandbyStatus) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(status.time_us.unwrap_or(0)) * 1000).ok();
    let time = time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_else(|| "an invalid time".into());
    format!("revision {} of {time}", status.revision.unwrap_or(0))
}

/// A problem may quote what the backup target has sent.
fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}
