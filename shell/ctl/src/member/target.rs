//! The member that a command is about, given by ID or by name.

use crate::session::census::Census;
use crate::session::{Session, block_on};
use cli::format::parse_uint;
use cli::{Failure, note};
use client::ServerError;
use extapi::usage::text::escape;
use proto::etcdserverpb as pb;

/// An argument that selects a member. Whatever Go's etcdctl reads as an ID is an ID.
pub(crate) enum Target {
    Id { id: u64, text: String },
    Name { name: String, not_an_id: Failure },
}

impl Target {
    /// `not_an_id` makes Go's error from the parser's. It is the failure if no member has the name either.
    pub(crate) fn parse(text: &str, not_an_id: impl FnOnce(String) -> Failure) -> Result<Self, Failure> {
        match parse_uint(text, 16).map_err(not_an_id) {
            Ok(id) => Ok(Self::Id { id, text: text.to_owned() }),
            // An unset shell variable must not select an unstarted member, whose name is empty.
            Err(not_an_id) if text.is_empty() => Err(not_an_id),
            Err(not_an_id) => Ok(Self::Name { name: text.to_owned(), not_an_id }),
        }
    }

    /// The ID of the member. Only a name costs an RPC.
    pub(crate) fn resolve(&self, session: &Session) -> Result<u64, Failure> {
        let (name, not_an_id) = match self {
            Self::Id { id, .. } => return Ok(*id),
            Self::Name { name, not_an_id } => (name, not_an_id),
        };
        let list = block_on(session.client()?.member_list(pb::MemberListRequest { linearizable: true }))?;
        let members = list.map_err(Failure::error)?.members;
        id_of(name, &members)?.ok_or_else(|| {
            note(unknown(name, &members));
            not_an_id.clone()
        })
    }

    /// The failure for the error of the command's RPC. Adds a note if the ID that was not found is a member's name.
    pub(crate) fn failure(&self, error: &client::Error, session: &Session) -> Failure {
        if let Self::Id { id, text } = self
            && matches!(error.server_error(), Some(ServerError::MemberNotFound | ServerError::BadTransferee))
        {
            let members = Census::take(&session.config, |census| !census.members.is_empty()).members;
            let named = labels(members.iter().filter(|member| member.name == *text && member.id != *id));
            if !named.is_empty() {
                note(format!("\"{text}\" is hexadecimal, so it was read as an ID; pass the ID of {named}"));
            }
        }
        Failure::error(error)
    }
}

/// The ID and name of a member, for messages.
pub(crate) fn label(member: &pb::Member) -> String {
    let name = if member.name.is_empty() { "unstarted".to_owned() } else { escape(member.name.as_bytes()) };
    format!("{:x} ({name})", member.id)
}

pub(super) fn labels<'a>(members: impl IntoIterator<Item = &'a pb::Member>) -> String {
    members.into_iter().map(label).collect::<Vec<_>>().join(", ")
}

/// The problem, if `members` is the list of a gRPC proxy: it lists only proxies, which have no ID.
pub(super) fn proxy_problem(members: &[pb::Member]) -> Option<&'static str> {
    let is_proxy = !members.is_empty() && members.iter().all(|member| member.id == 0);
    is_proxy.then_some("the endpoint is a gRPC proxy, which does not list the members; pass a member's endpoint in --endpoints")
}

fn id_of(name: &str, members: &[pb::Member]) -> Result<Option<u64>, Failure> {
    // A gRPC proxy lists itself, without an ID.
    let named: Vec<_> = members.iter().filter(|member| member.name == name && member.id != 0).collect();
    if named.len() > 1 {
        let message = format!("several members have this name; pass one of the IDs {}", labels(named));
        return Err(Failure::arguments(message));
    }
    Ok(named.first().map(|member| member.id))
}

fn unknown(name: &str, members: &[pb::Member]) -> String {
    if let Some(problem) = proxy_problem(members) {
        return format!("cannot look up the name \"{}\": {problem}", escape(name.as_bytes()));
    }
    let has_unstarted = members.iter().any(|member| member.name.is_empty());
    let hint = if has_unstarted { ". A member has no name until it has started, so pass its ID" } else { "" };
    format!("no member is named \"{}\"; the members are {}{hint}", escape(name.as_bytes()), labels(members))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_must_belong_to_exactly_one_member() {
        let mut members = Census::sketch("uuun", true).members;
        members[2].name = "m1".to_owned();
        assert_eq!(id_of("m2", &members), Ok(Some(2)));
        assert_eq!(id_of("m4", &members), Ok(None));
        assert!(id_of("m1", &members).unwrap_err().message.ends_with("IDs 1 (m1), 3 (m1)"));
        assert!(unknown("m4", &members).contains("4 (unstarted). A member has no name until"));
        assert!(Target::parse("", Failure::arguments).is_err());
    }

    #[test]
    fn the_list_of_a_proxy_is_recognized() {
        let proxy = [pb::Member { name: "host".to_owned(), ..Default::default() }];
        assert_eq!(id_of("host", &proxy), Ok(None));
        assert!(unknown("m1", &proxy).contains("the endpoint is a gRPC proxy"));
        assert_eq!(proxy_problem(&Census::sketch("u", true).members), None);
    }
}
