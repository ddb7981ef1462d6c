//! A counter of rejections or drops that is rising is a finding, with the member's last message.

use super::super::cluster::{Cluster, ExaminedMember};
use super::super::report::{Check, Finding};
use super::{Exam, names};
use extapi::facts::{Cause, History, Rejections};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// One mistyped password is no incident.
const COUNT_MIN: u64 = 3;
/// A client that works meets an expired token once, and logs in again. One that does not meets it in second after second.
const TOKEN_SECONDS_MIN: usize = 5;
const TOKEN_PAUSE_MAX: u64 = 3;
const NAMED_CLIENTS_MAX: usize = 3;

/// What the counter of a cause says.
pub(super) enum Meaning {
    /// Clients are turned away: what is rejected, and what to do.
    Rejected(&'static str, &'static str),
    /// Lines are lost: of which log, and what to do.
    Dropped(&'static str, &'static str),
    /// Requests fail for a reason that another finding may give, or that passes by itself.
    Symptom,
    Harmless,
}

pub(super) fn meaning(cause: Cause) -> Meaning {
    use Meaning::{Dropped, Rejected};
    match cause {
        Cause::ClientTls => Rejected(
            "TLS handshakes",
            "Unless that client is meant to be locked out, give it an https:// URL, the current CA and a valid certificate, and restart it. After `remote error`, it is the \
             client that rejects the member's certificate",
        ),
        Cause::Login => Rejected(
            "logins",
            "Correct that client's user name and password, or set them with etcdctl user passwd",
        ),
        Cause::Token => Rejected(
            "auth tokens",
            "Have that client log in again when its token expires, or raise --auth-token-ttl. A change of users or roles ends JWTs too",
        ),
        Cause::Permission => Rejected(
            "requests for lack of permission",
            "Give that client credentials, and its user a role for the keys that it needs; etcdctl user get and role get show them",
        ),
        Cause::Limit => Rejected(
            "requests at a limit",
            "etcdctl top shows what that client does. Slow it down, or raise the limit that the message names",
        ),
        Cause::Quota => Rejected(
            "writes at the quota of a prefix",
            "Delete keys there, or raise its quota in the rules file",
        ),
        Cause::TooLarge => Rejected(
            "requests that are too large",
            "Have that client send less at once, or raise --max-request-bytes or --max-txn-ops on all members",
        ),
        Cause::Http => {
            Rejected("HTTP requests", "Correct the URL or the settings of that client, as the message says")
        }
        Cause::Connection => Rejected("connections, by closing them", "Correct or restart that client"),
        Cause::AuditLine => {
            Dropped("audit log", "Make room on the volume of --audit-log, or speed up what reads it")
        }
        Cause::LogLine => {
            Dropped("server log", "Make room on the volume of --log-outputs, or speed up what reads it")
        }
        Cause::PeerTls | Cause::Peer | Cause::Revision | Cause::Lease | Cause::Unavailable | Cause::Other => {
            Meaning::Symptom
        }
        Cause::Probe => Meaning::Harmless,
    }
}

/// The rejections of one client on all members, which may each see only some of its attempts.
struct Client<'a> {
    /// Those that still reject it.
    members: Vec<&'a ExaminedMember<'a>>,
    newest: &'a Rejections,
    history: History,
}

pub(super) fn check(exam: &mut Exam) {
    for &cause in Cause::ALL {
        let (check, code, verb, what, advice) = match meaning(cause) {
            Meaning::Rejected(what, advice) => {
                (Check::Clients, "requests-rejected", "rejects", what.to_owned(), advice)
            }
            Meaning::Dropped(log, advice) => {
                (Check::State, "lines-dropped", "drops", format!("lines of its {log}"), advice)
            }
            Meaning::Symptom | Meaning::Harmless => continue,
        };
        let mut clients = clients(exam.cluster, cause);
        clients.retain(|client| is_rising(cause, client));
        clients.sort_by_key(|client| Reverse(client.history.count()));
        let is_involved =
            |it: &&ExaminedMember| clients.iter().flat_map(|it| &it.members).any(|other| other.id == it.id);
        let members = Vec::from_iter(exam.cluster.examined().filter(is_involved));
        if members.is_empty() {
            continue;
        }
        let mut parts = Vec::from_iter(clients.iter().take(NAMED_CLIENTS_MAX).map(describe));
        parts.extend(
            (clients.len() > parts.len())
                .then(|| format!("and {} more clients", clients.len() - parts.len())),
        );
        let subject =
            if members.len() == 1 { names(&members) } else { format!("each of {}", names(&members)) };
        let message = format!("{subject} {verb} {what}: {}", parts.join("; "));
        exam.findings.push(Finding::warning(check, code, message).about(&members).advise(advice));
    }
}

fn is_rising(cause: Cause, Client { members, history, .. }: &Client) -> bool {
    let has_enough = match cause {
        Cause::AuditLine | Cause::LogLine => true,
        Cause::Token => history.moments.len() >= TOKEN_SECONDS_MIN && history.pause() <= TOKEN_PAUSE_MAX,
        _ => history.count() >= COUNT_MIN,
    };
    // By each member's own history, so that the restart of another one cannot revive the finding.
    has_enough && !members.is_empty()
}

fn clients<'a>(cluster: &'a Cluster<'a>, cause: Cause) -> Vec<Client<'a>> {
    let mut clients = BTreeMap::new();
    for member in cluster.examined() {
        for row in member.report.iter().flat_map(|it| &it.rejections).filter(|row| row.cause == cause) {
            let new = || Client { members: Vec::new(), newest: row, history: History::default() };
            let client = clients.entry(&row.client).or_insert_with(new);
            if row.history.age() < client.newest.history.age() {
                client.newest = row;
            }
            client.members.extend(row.history.is_rising(1).then_some(member));
            client.history.merge(&row.history);
        }
    }
    clients.into_values().collect()
}

fn describe(Client { newest, history, .. }: &Client) -> String {
    let of = if newest.client.is_empty() { String::new() } else { format!(" from {}", newest.client) };
    format!(
        "{}{of} in {} s, the last {} s ago ({})",
        history.count(),
        history.span(),
        history.age(),
        newest.message
    )
}
