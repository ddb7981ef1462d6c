//! The class of every RPC, and the parts of its request that a line shows. No other part reaches the audit log.

use crate::api::TxnMessage;
use crate::audit::auditor::Auditor;
use crate::audit::fields::Fields;
use crate::audit::ranges::{Branches, Ranges};
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::*;
use proto::v3electionpb::{LeaderRequest, ResignRequest};
use proto::v3lockpb::{LockRequest, UnlockRequest};
use std::rc::Rc;
use std::sync::Arc;

const KEY_SERVICES: [&str; 5] =
    ["etcdserverpb.KV", "etcdserverpb.Watch", "etcdserverpb.Lease", "v3lockpb.Lock", "v3electionpb.Election"];

/// Decides at which level a request is logged, and what its failure means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// It changes nothing. It is logged at level `all`, or if it is denied.
    Read,
    /// As a read, with a line for each watcher.
    Watch,
    /// It changes nothing, and is always logged.
    Snapshot,
    Login,
    /// It takes effect only by its own proposals.
    Write,
    /// It writes a key and waits, and removes the key if it fails.
    Queue,
    /// It can take effect without a proposal at this member.
    Administration,
}

/// A request and its response.
pub(crate) struct Exchange {
    pub class: Class,
    pub request: Bytes,
    /// `None` unless a unary RPC has succeeded.
    pub response: Option<Bytes>,
    /// The lease that it is about, or 0.
    pub lease: i64,
    pub may_have_written: bool,
}

/// Appends what a line shows of the request, and may correct its class.
type Describe = fn(&mut Exchange, &mut Fields);

/// An RPC or a method of HTTP, on one thread. Its requests share the auditor without touching a counter of other threads.
pub struct Method {
    pub(crate) auditor: Arc<Auditor>,
    pub(crate) name: String,
    pub(crate) class: Class,
    pub(crate) describe: Describe,
    /// Whether its response begins with etcd's `ResponseHeader`.
    pub(crate) has_header: bool,
    /// Whether it is about keys or leases, so that the filter applies.
    pub(crate) is_filtered: bool,
}

impl Method {
    /// The RPC with this `/service/method`. One that is not classified, as of a program that embeds the server, is always logged.
    pub fn of_rpc(auditor: &Arc<Auditor>, path: &str) -> Rc<Self> {
        let (service, name) = split(path);
        let known = classify(service, name);
        let has_header = known.is_some() && service.contains("pb.");
        let is_filtered = has_header && name != "Compact" && KEY_SERVICES.contains(&service);
        let name = if has_header { name.to_owned() } else { format!("{service}/{name}") };
        let (class, describe) = known.unwrap_or((Class::Administration, nothing));
        Rc::new(Self { auditor: auditor.clone(), name, class, describe, has_header, is_filtered })
    }

    /// An HTTP request that becomes no RPC.
    pub fn of_http(auditor: &Arc<Auditor>, method: &str) -> Rc<Self> {
        let class = if matches!(method, "GET" | "HEAD" | "OPTIONS") { Class::Read } else { Class::Write };
        Rc::new(Self {
            auditor: auditor.clone(),

            name: method.to_owned(),
            class,
            describe: nothing,
            has_header: false,
            is_filtered: false,
        })
    }

    /// Whether the RPC with this path is known to change something.
    pub fn is_change(path: &str) -> bool {
        let (service, name) = split(path);
        matches!(classify(service, name), Some((Class::Write | Class::Administration, _)))
    }

    /// Whether the RPC with this path has a class of its own.
    pub fn is_classified(path: &str) -> bool {
        let (service, name) = split(path);
        classify(service, name).is_some()
    }
}

fn split(path: &str) -> (&str, &str) {
    path.trim_start_matches('/').rsplit_once('/').unwrap_or(("", path))
}

/// A [`Describe`] that decodes the request.
macro_rules! shows {
    (|$request:ident: $kind:ty, $fields:pat_param, $exchange:ident| $body:expr) => {
        |$exchange: &mut Exchange, $fields: &mut Fields| {
            if let Ok($request) = <$kind>::decode($exchange.request.clone()) {
                $body;
            }
        }
    };
    (|$request:ident: $kind:ty, $fields:ident| $body:expr) => {
        shows!(|$request: $kind, $fields, exchange| $body)
    };
}

fn nothing(_: &mut Exchange, _: &mut Fields) {}

fn classify(service: &str, name: &str) -> Option<(Class, Describe)> {
    match service {
        "etcdserverpb.KV" | "etcdserverpb.Watch" | "etcdserverpb.Lease" => data(name),
        "etcdserverpb.Maintenance" | "etcdserverpb.Cluster" => cluster(name),
        "etcdserverpb.Auth" => auth(name),
        "v3lockpb.Lock" | "v3electionpb.Election" => queue(name),
        "oxetcd.Standby" | "oxetcd.Usage" | "oxetcd.Facts" => own(name),
        "grpc.health.v1.Health" => {
            matches!(name, "Check" | "List" | "Watch").then_some((Class::Read, nothing))
        }
        _ => None,
    }
}

fn data(name: &str) -> Option<(Class, Describe)> {
    use Class::{Read, Watch, Write};
    Some(match name {
        "Range" | "RangeStream" => (Read, shows!(|it: RangeRequest, out| Ranges::of(out).range(&it))),
        "Put" => (Write, shows!(|it: PutRequest, out| Ranges::of(out).put(&it))),
        "DeleteRange" => (Write, shows!(|it: DeleteRangeRequest, out| Ranges::of(out).delete(&it))),
        "Txn" => (Write, shows!(|it: TxnMessage, out, rpc| txn(&it, out, rpc))),
        "Compact" => (Write, shows!(|it: CompactionRequest, out| out.plain("compact_revision", it.revision))),
        "Watch" => (Watch, nothing),
        "LeaseGrant" => (
            Write,
            shows!(|it: LeaseGrantRequest, out, rpc| {
                rpc.lease = it.id;
                out.plain("ttl", it.ttl)
            }),
        ),
        "LeaseRevoke" => (Write, shows!(|it: LeaseRevokeRequest, _, rpc| rpc.lease = it.id)),
        "LeaseTimeToLive" => (Read, shows!(|it: LeaseTimeToLiveRequest, _, rpc| rpc.lease = it.id)),
        "LeaseKeepAlive" | "LeaseLeases" => (Read, nothing),
        _ => return None,
    })
}

fn txn(message: &TxnMessage, out: &mut Fields, rpc: &mut Exchange) {
    let Ok(txn) = message.request() else { return };
    if crate::api::check::is_read_only(txn) {
        rpc.class = Class::Read;
    }
    let taken = rpc.response.clone().and_then(|response| Branches::decode(response).ok());
    if let Some(taken) = &taken {
        out.plain("succeeded", taken.succeeded);
    }
    let mut ranges = Ranges::of(out);
    ranges.lists_all_writes = rpc.may_have_written;
    ranges.txn(txn, taken.as_ref());
}

fn cluster(name: &str) -> Option<(Class, Describe)> {
    let describe: Describe = match name {
        "Status" | "Hash" | "HashKV" | "MemberList" => return Some((Class::Read, nothing)),
        "Snapshot" => return Some((Class::Snapshot, nothing)),
        "Defragment" => nothing,
        "Alarm" => shows!(|it: AlarmRequest, out, rpc| {
            if it.action == AlarmAction::Get as i32 {
                rpc.class = Class::Read;
            }
            out.word("action", it.action().as_str_name())
                .word("alarm", it.alarm().as_str_name())
                .member(it.member_id)
        }),
        "MoveLeader" => shows!(|it: MoveLeaderRequest, out| out.member(it.target_id)),
        "Downgrade" => shows!(|it: DowngradeRequest, out| {
            out.word("action", it.action().as_str_name()).nonempty("version", it.version)
        }),
        "MemberAdd" => shows!(|it: MemberAddRequest, out, rpc| {
            if let Some(added) =
                rpc.response.clone().and_then(|it| MemberAddResponse::decode(it).ok()?.member)
            {
                out.member(added.id);
            }
            out.peer_urls(&it.peer_ur_ls).flag("learner", it.is_learner)
        }),
        "MemberUpdate" => shows!(|it: MemberUpdateRequest, out| out.member(it.id).peer_urls(&it.peer_ur_ls)),
        "MemberRemove" => shows!(|it: MemberRemoveRequest, out| out.member(it.id)),
        "MemberPromote" => shows!(|it: MemberPromoteRequest, out| out.member(it.id)),
        _ => return None,
    };
    Some((Class::Administration, describe))
}

fn auth(name: &str) -> Option<(Class, Describe)> {
    use Class::{Login, Read, Write};
    // These requests begin with the name. Decoding them as the shortest of them skips the password.
    let user: Describe = shows!(|it: AuthUserGetRequest, out, rpc| user_name(&it.name, out, rpc));
    let role: Describe = shows!(|it: AuthRoleGetRequest, out| out.text("role", it.role));
    Some(match name {
        "AuthStatus" | "UserList" | "RoleList" => (Read, nothing),
        "UserGet" => (Read, user),
        "RoleGet" => (Read, role),
        "Authenticate" => (Login, user),
        "AuthEnable" | "AuthDisable" => (Write, nothing),
        "UserAdd" | "UserDelete" | "UserChangePassword" => (Write, user),
        "RoleAdd" | "RoleDelete" => (Write, role),
        "UserGrantRole" | "UserRevokeRole" => (
            Write,
            shows!(
                |it: AuthUserGrantRoleRequest, out, rpc| user_name(&it.user, out, rpc).text("role", it.role)
            ),
        ),
        "RoleGrantPermission" => (
            Write,
            shows!(|it: AuthRoleGrantPermissionRequest, out| {
                let permission = it.perm.unwrap_or_default();
                out.text("role", it.name).word("permission", permission.perm_type().as_str_name());
                Ranges::of(out).add("grant", &permission.key, &permission.range_end, 0, 0)
            }),
        ),
        "RoleRevokePermission" => (
            Write,
            shows!(|it: AuthRoleRevokePermissionRequest, out| {
                Ranges::of(out.text("role", it.role)).add("revoke", &it.key, &it.range_end, 0, 0)
            }),
        ),
        _ => return None,
    })
}

/// A name that the member has not accepted may be all of `NAME:PASSWORD`.
fn user_name<'a>(name: &str, out: &'a mut Fields, rpc: &Exchange) -> &'a mut Fields {
    out.text("name", &*if rpc.response.is_some() { name.into() } else { stdx::gostd::redact::user(name) })
}

/// A `CampaignRequest` is a `LockRequest` with a value, and a `ProclaimRequest` a `ResignRequest` with one.
fn queue(name: &str) -> Option<(Class, Describe)> {
    use Class::{Queue, Read, Write};
    Some(match name {
        "Lock" | "Campaign" => (
            Queue,
            shows!(|it: LockRequest, out, rpc| {
                rpc.lease = it.lease;
                out.note_range(&it.name, &[]).text("name", it.name)
            }),
        ),
        "Unlock" => {
            (Write, shows!(|it: UnlockRequest, out| Ranges::of(out).add("delete", &it.key, &[], 0, 0)))
        }
        "Proclaim" => (Write, shows!(|it: ResignRequest, out| leader("put", it, out))),
        "Resign" => (Write, shows!(|it: ResignRequest, out| leader("delete", it, out))),
        "Leader" | "Observe" => {
            (Read, shows!(|it: LeaderRequest, out| out.note_range(&it.name, &[]).text("name", it.name)))
        }
        _ => return None,
    })
}

fn leader(op: &'static str, request: ResignRequest, out: &mut Fields) {
    let leader = request.leader.unwrap_or_default();
    Ranges::of(out.text("name", leader.name)).add(op, &leader.key, &[], leader.lease, 0);
}

/// These requests are JSON, without secrets.
fn own(name: &str) -> Option<(Class, Describe)> {
    Some(match name {
        "Status" | "Report" => (Class::Read, nothing),
        "Promote" | "Switchover" => (
            Class::Administration,
            shows!(|it: Bytes, out, rpc| {
                if matches!(&*it, b"\"inspect\"" | b"\"poll\"") {
                    rpc.class = Class::Read;
                }
                out.text("action", it)
            }),
        ),
        _ => return None,
    })
}
