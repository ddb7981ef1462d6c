//! `member add`, `remove`, `update` and `promote`.

use super::quorum::{Change, Forecast};
use super::target::labels;
use super::{Target, member_json, members_json};
use crate::print::{Format, Object, Style, json_header, json_hex_header};
use crate::session::{Session, block_on};
use cli::format::quote;
use cli::{Command, Failure, Flag, Invocation, print};
use prost::Message;
use proto::etcdserverpb as pb;

pub(crate) const ADD: Command = Command {
    name: "add",
    usage: "<memberName> [options]",
    about: "Adds a member",
    flags: &[
        Flag::switch("learner", "add it as a learner (non-voting member)"),
        Flag::text("peer-urls", "comma-separated peer URLs of the new member").may_be_empty(),
    ],
    run: Some(add),
    ..Command::EMPTY
};

pub(crate) const PROMOTE: Command = Command {
    name: "promote",
    usage: "<memberID or name>",
    about: "Promotes a learner to a voting member",
    run: Some(promote),
    ..Command::EMPTY
};

pub(crate) const REMOVE: Command = Command {
    name: "remove",
    usage: "<memberID or name>",
    about: "Removes a member",
    run: Some(remove),
    ..Command::EMPTY
};

pub(crate) const UPDATE: Command = Command {
    name: "update",
    usage: "<memberID or name> [options]",
    about: "Changes the peer URLs of a member",
    flags: &[Flag::text("peer-urls", "comma-separated new peer URLs").may_be_empty()],
    run: Some(update),
    ..Command::EMPTY
};

fn add(invocation: &Invocation) -> Result<(), Failure> {
    if invocation.args.len() > 1 {
        let hints = invocation.args.iter().map(|arg| String::from_utf8_lossy(arg));
        let hints = hints.filter(|arg| arg.to_lowercase().starts_with("http"));
        let hints: String = hints.map(|arg| format!(", did you mean --peer-urls={arg}")).collect();
        return Err(Failure::arguments(format!("too many arguments{hints}")));
    }
    let name = invocation.text(0).ok_or_else(|| Failure::arguments("member name not provided"))?;
    let peer_ur_ls = peer_urls(invocation)?;
    let session = Session::new(invocation, &Format::ALL)?;
    check_urls(&peer_ur_ls)?;
    let request = pb::MemberAddRequest { peer_ur_ls, is_learner: invocation.flags.bool("learner") };
    let client = session.client()?;
    let forecast = (!request.is_learner).then(|| Forecast::of(Change::AddVoter, &session.config));
    let response = block_on(client.member_add(request))?;
    if let Some(forecast) = forecast {
        forecast.report(&response);
    }
    let response = response.map_err(Failure::error)?;
    let added = response.member.clone().unwrap_or_default();
    warn_of_namesakes(&name, added.id, &response.members);
    let answer = Answer { header: response.header, member: Some(&added), members: &response.members };
    let place = if added.is_learner { "added as learner to" } else { "added to" };
    let settings = JoinSettings::new(&name, &invocation.flags.text("peer-urls"), added.id, &response.members);
    let simple = simple(added.id, place, response.header) + &settings.variables();
    session.check_format(&Format::OF_CHANGES)?;
    print(text(&answer, session.style, &simple, || response.encode_to_vec()));
    // Go's etcdctl writes nothing to stderr here, and scripts rely on that.
    if session.style.format == Format::Simple && cli::is_interactive() {
        cli::warn(settings.file_keys());
    }
    Ok(())
}

/// The server never sees the name, so it cannot reject a duplicate.
fn warn_of_namesakes(name: &str, added: u64, members: &[pb::Member]) {
    let namesakes = labels(members.iter().filter(|member| member.name == name && member.id != added));
    if !name.is_empty() && !namesakes.is_empty() {
        cli::advise(format!(
            "member {namesakes} already has this name. Give the new member another name in ETCD_NAME and \
             ETCD_INITIAL_CLUSTER, or it cannot join"
        ));
    }
}

/// What the new member is to be started with, by the names of the flags.
pub(super) struct JoinSettings([(&'static str, String); 4]);

impl JoinSettings {
    pub(super) fn new(name: &str, peer_urls: &str, added: u64, members: &[pb::Member]) -> Self {
        let entries = members.iter().flat_map(|member| {
            let name = if member.id == added { name } else { &member.name };
            member.peer_ur_ls.iter().map(move |url| format!("{name}={url}"))
        });
        Self([
            ("name", name.to_owned()),
            ("initial-cluster", entries.collect::<Vec<_>>().join(",")),
            ("initial-advertise-peer-urls", peer_urls.to_owned()),
            ("initial-cluster-state", "existing".to_owned()),
        ])
    }

    /// As Go's etcdctl prints them.
    pub(super) fn variables(&self) -> String {
        let line = |(flag, value): &(&str, String)| {
            format!("ETCD_{}={}\n", flag.to_uppercase().replace('-', "_"), quote(value.as_bytes()))
        };
        format!("\n{}", self.0.iter().map(line).collect::<String>())
    }

    /// As lines of a configuration file. Go's quoting is valid YAML.
    pub(super) fn file_keys(&self) -> String {
        let lines = self.0.each_ref().map(|(key, value)| format!("{key}: {}", quote(value.as_bytes())));
        format!(
            "\nA member with --config-file ignores these variables. Set in its file instead:\n{}",
            lines.join("\n")
        )
    }
}

fn remove(invocation: &Invocation) -> Result<(), Failure> {
    let target = target(invocation)?;
    let session = Session::new(invocation, &Format::ALL)?;
    let (client, id) = (session.client()?, target.resolve(&session)?);
    let forecast = Forecast::of(Change::Remove(id), &session.config);
    let response = block_on(client.member_remove(pb::MemberRemoveRequest { id }))?;
    forecast.report(&response);
    let response = response.map_err(|error| target.failure(&error, &session))?;
    let answer = Answer { header: response.header, member: None, members: &response.members };
    let simple = simple(id, "removed from", response.header);
    session.check_format(&Format::OF_CHANGES)?;
    print(text(&answer, session.style, &simple, || response.encode_to_vec()));
    Ok(())
}

fn update(invocation: &Invocation) -> Result<(), Failure> {
    let target = target(invocation)?;
    let peer_ur_ls = peer_urls(invocation)?;
    let session = Session::new(invocation, &Format::ALL)?;
    check_urls(&peer_ur_ls)?;
    let id = target.resolve(&session)?;
    let request = pb::MemberUpdateRequest { id, peer_ur_ls };
    let response = block_on(session.client()?.member_update(request))?;
    let response = response.map_err(|error| target.failure(&error, &session))?;
    let answer = Answer { header: response.header, member: None, members: &response.members };
    let simple = simple(id, "updated in", response.header);
    session.check_format(&Format::OF_CHANGES)?;
    print(text(&answer, session.style, &simple, || response.encode_to_vec()));
    Ok(())
}

fn promote(invocation: &Invocation) -> Result<(), Failure> {
    let target = target(invocation)?;
    let session = Session::new(invocation, &Format::ALL)?;
    let (client, id) = (session.client()?, target.resolve(&session)?);
    let forecast = Forecast::of(Change::Promote(id), &session.config);
    let response = block_on(client.member_promote(pb::MemberPromoteRequest { id }))?;
    forecast.report(&response);
    let response = response.map_err(|error| target.failure(&error, &session))?;
    let answer = Answer { header: response.header, member: None, members: &response.members };
    let simple = simple(id, "promoted in", response.header);
    session.check_format(&Format::OF_CHANGES)?;
    print(text(&answer, session.style, &simple, || response.encode_to_vec()));
    Ok(())
}

fn target(invocation: &Invocation) -> Result<Target, Failure> {
    let id = invocation.text(0).filter(|_| invocation.args.len() == 1);
    let id = id.ok_or_else(|| Failure::arguments("member ID is not provided"))?;
    Target::parse(&id, |error| {
        Failure::arguments(format!("bad member ID arg ({error}), expecting ID in Hex"))
    })
}

fn peer_urls(invocation: &Invocation) -> Result<Vec<String>, Failure> {
    let urls = invocation.flags.text("peer-urls");
    if urls.is_empty() {
        return Err(Failure::arguments("member peer urls not provided"));
    }
    Ok(urls.split(',').map(str::to_owned).collect())
}

/// Before anything is sent, as the original's client does.
fn check_urls(urls: &[String]) -> Result<(), Failure> {
    urls.iter().try_for_each(|url| types::Url::parse(url).map(drop).map_err(Failure::error))
}

/// The answers to all four, which hold the members as they are now.
pub(super) struct Answer<'a> {
    pub header: Option<pb::ResponseHeader>,
    pub member: Option<&'a pb::Member>,
    pub members: &'a [pb::Member],
}

pub(super) fn simple(id: u64, what: &str, header: Option<pb::ResponseHeader>) -> String {
    let cluster = header.unwrap_or_default().cluster_id;
    format!("Member {id:16x} {what} cluster {cluster:16x}\n")
}

pub(super) fn text(
    answer: &Answer<'_>,
    style: Style,
    simple: &str,
    encoded: impl FnOnce() -> Vec<u8>,
) -> Vec<u8> {
    match style.format {
        Format::Json => {
            let header = if style.is_hex { json_hex_header } else { json_header };
            let object = Object::new()
                .optional("header", answer.header.as_ref().map(header))
                .optional("member", answer.member.map(|member| member_json(member, style.is_hex)))
                .optional("members", members_json(answer.members, style.is_hex));
            (object.finish() + "\n").into_bytes()
        }
        Format::Protobuf => encoded(),
        _ => simple.as_bytes().to_vec(),
    }
}
