//! What one endpoint says about its load. All strings are made printable here, as they arrive.

use super::text::printable;
use client::{Client, Code};
use extapi::usage::report::{MemberDetails, MemberReport, Report, Vitals};
use proto::etcdserverpb as pb;
use serde_json::Value;

/// One response of an endpoint.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Reading {
    pub report: Report,
    /// The member lacks the report RPC, as Go etcd does: `report` has only what the Status RPC tells.
    pub is_status_only: bool,
}

/// Why an endpoint gave no [`Reading`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ReadError {
    pub message: String,
    pub is_denied: bool,
    /// The RPC has timed out, as it also does if there is no connection.
    pub is_timeout: bool,
}

impl Reading {
    pub(super) fn of(report: Report) -> Self {
        Self { report, is_status_only: false }
    }

    /// What the report says of the member with this `id`.
    pub(super) fn details_of(&self, id: &str) -> Option<&MemberDetails> {
        self.report.members.iter().find(|member| member.id == id).map(|member| &member.details)
    }

    /// Whether the member that responded knows a leader.
    pub(super) fn has_leader(&self) -> bool {
        let stated = self.details_of(&self.report.member_id).and_then(|own| own.has_leader);
        stated.unwrap_or_else(|| self.report.members.iter().any(|member| member.is_leader))
    }
}

impl ReadError {
    pub(super) fn new(message: &str) -> Self {
        Self { message: printable(message), is_denied: false, is_timeout: false }
    }
}

impl From<client::Error> for ReadError {
    fn from(error: client::Error) -> Self {
        if !error.is_access_denied() {
            return Self {
                is_timeout: error == client::Error::DeadlineExceeded,
                ..Self::new(&error.to_string())
            };
        }
        let message = format!("{error}; top needs the root role (--user, --auth-jwt-token or --cert)");
        Self { is_denied: true, ..Self::new(&message) }
    }
}

impl From<serde_json::Error> for ReadError {
    fn from(error: serde_json::Error) -> Self {
        Self::new(&format!("malformed report: {error}"))
    }
}

/// Asks for the report, or for the status if the member has none.
pub(super) async fn read(client: &Client) -> Result<Reading, ReadError> {
    match client.usage_report().await {
        Ok(json) => Ok(Reading::of(parse(&json)?)),
        Err(client::Error::Status { code: Code::Unimplemented, .. }) => {
            let status = client.status().await?;
            // A learner rejects this RPC, and is then shown by its ID.
            let list = client.member_list(pb::MemberListRequest { linearizable: false }).await;
            let report = from_status(&status, list.map(|list| list.members).unwrap_or_default());
            Ok(Reading { report: sanitized(serde_json::to_value(report)?)?, is_status_only: true })
        }
        Err(error) => Err(error.into()),
    }
}

/// The report in `json`.
pub(crate) fn parse(json: &[u8]) -> serde_json::Result<Report> {
    sanitized(serde_json::from_slice(json)?)
}

/// Works on the JSON tree, so that no field can be forgotten. The parser bounds its depth.
fn sanitized(mut report: Value) -> serde_json::Result<Report> {
    fn sanitize(value: &mut Value) {
        match value {
            Value::String(text) => *text = printable(text),
            Value::Array(items) => {
                items.truncate(LIST_ITEMS_MAX);
                items.iter_mut().for_each(sanitize);
            }
            Value::Object(fields) => fields.values_mut().for_each(sanitize),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }
    sanitize(&mut report);
    serde_json::from_value(report)
}

fn from_status(status: &pb::StatusResponse, mut listed: Vec<pb::Member>) -> Report {
    let header = status.header.unwrap_or_default();
    if listed.iter().all(|member| member.id != header.member_id) {
        listed.push(pb::Member { id: header.member_id, is_learner: status.is_learner, ..Default::default() });
    }
    let vitals = vitals_of(status);
    let alarms: Vec<_> = status.errors.iter().filter_map(|error| parse_alarm(error)).collect();
    let member = |member: pb::Member| MemberReport {
        id: format!("{:x}", member.id),
        name: member.name,
        client_urls: member.client_ur_ls,
        is_leader: member.id == status.leader,
        is_learner: member.is_learner,
        alarms: alarms.iter().filter(|(_, id)| *id == member.id).map(|(alarm, _)| alarm.clone()).collect(),
        lag_entries: None,
        vitals: (member.id == header.member_id).then(|| vitals.clone()),
        details: MemberDetails {
            // The leader may be missing from the list.
            has_leader: (member.id == header.member_id).then_some(status.leader != 0),
            ..MemberDetails::default()
        },
    };
    let members = listed.into_iter().map(member).collect();
    let alarms = alarms.iter().map(|(alarm, _)| alarm.clone()).collect();
    Report { member_id: format!("{:x}", header.member_id), members, alarms, ..Report::default() }
}

/// The Raft indexes, the revision and the sizes in `status`.
pub(crate) fn vitals_of(status: &pb::StatusResponse) -> Vitals {
    let size = |bytes: i64| u64::try_from(bytes).unwrap_or(0);
    Vitals {
        term: status.raft_term,
        commit_index: status.raft_index,
        applied_index: status.raft_applied_index,
        revision: status.header.unwrap_or_default().revision,
        db_bytes: size(status.db_size),
        db_in_use_bytes: size(status.db_size_in_use),
        quota_bytes: size(status.db_size_quota),
        ..Vitals::default()
    }
}

/// The alarm that an entry of `Status.errors` names, and its member. A seal has its own name.
pub(crate) fn parse_alarm(error: &str) -> Option<(String, u64)> {
    let types::StatusAlarm { member, kind, .. } = types::StatusAlarm::parse(error)?;
    Some((extapi::switchover::alarm_name(kind, member).to_owned(), member))
}

/// Far more than a member sends.
const LIST_ITEMS_MAX: usize = 1000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_string_of_a_report_is_escaped_and_unknown_fields_are_skipped() {
        let json = br#"{"members":[{"name":"a\u001b","client_urls":["\u009b"],"alarms":["\n"]}],"later":1}"#;
        let member = parse(json).unwrap().members.remove(0);
        assert_eq!(
            [&member.name, &member.client_urls[0], &member.alarms[0]],
            [r"a\x1b", r"\xc2\x9b", r"\x0a"]
        );
    }

    #[test]
    fn details_survive_the_json_and_a_later_state_is_unknown() {
        let sent = super::super::fixtures::detailed(super::super::fixtures::loaded("app"));
        let json = serde_json::to_vec(&sent).unwrap();
        assert_eq!(parse(&json).unwrap(), sent);
        let later = parse(br#"{"members":[{"id":"a","reachability":"later"}]}"#).unwrap();
        assert_eq!(later.members[0].details.reachability, Some(extapi::usage::report::Reachability::Unknown));
    }

    #[test]
    fn details_and_history_are_flat_fields_of_their_rows() {
        let json = concat!(
            r#"{"member_id":"a","time_ms":1,"window_seconds":10.0,"members":[{"id":"a","name":"m","client_urls":[],"#,
            r#""is_leader":true,"is_learner":false,"alarms":[],"lag_entries":0,"vitals":null,"reachability":"ok","#,
            r#""rtt_ms":null,"state":"sealed","has_leader":true,"leader_changes":1,"rss_bytes":2,"has_backup":false,"#,
            r#""backup_lag_seconds":null}],"largest_prefixes":[{"prefix":"/","keys":3,"bytes":4,"history_bytes":5}],"#,
            r#""prefixes_revision":6,"history_bytes":7,"quotas":[],"#,
            r#""busiest_prefixes":[],"clients":[],"slow_requests":[],"lagging_watchers":[]}"#
        );
        assert_eq!(serde_json::to_string(&parse(json.as_bytes()).unwrap()).unwrap(), json);
    }

    #[test]
    fn errors_are_escaped() {
        let error = client::Error::Status { code: Code::Internal, message: "etcdserver: \x1b[2J".to_owned() };
        assert_eq!(ReadError::from(error).message, r"etcdserver: \x1b[2J");
        assert!(
            ReadError::from(parse(b"{\"members\":7}").unwrap_err()).message.starts_with("malformed report")
        );
    }

    #[test]
    fn a_status_gives_roles_alarms_and_its_own_vitals() {
        let status = pb::StatusResponse {
            header: Some(pb::ResponseHeader { member_id: 26, ..Default::default() }),
            leader: 27,
            db_size: 4096,
            is_learner: true,
            errors: vec!["etcdserver: no leader".to_owned(), "memberID:27  alarm:NOSPACE ".to_owned()],
            ..Default::default()
        };
        let report = from_status(&status, vec![pb::Member { id: 27, ..Default::default() }]);
        let [leader, own] = &report.members[..] else { panic!("{report:?}") };
        assert!(leader.is_leader && leader.alarms == ["NOSPACE"] && leader.vitals.is_none());
        assert!(own.id == "1a" && report.member_id == "1a" && own.is_learner && own.alarms.is_empty());
        assert_eq!(own.vitals.as_ref().unwrap().db_bytes, 4096);
        assert_eq!(from_status(&status, Vec::new()).alarms, ["NOSPACE"], "also without its member");
    }
}
