//! Calls that are passed on as they are: nobody looks into their messages.

use super::budget::forwarding;
use super::{Proxy, status};
use client::{Answers, Raw};
use grpc::{Context, Replies, Requests, Services, Status};
use std::rc::Rc;

const UNARY: &[(&str, &[&str])] = &[
    (
        "etcdserverpb.Auth",
        &[
            "AuthEnable",
            "AuthDisable",
            "AuthStatus",
            "Authenticate",
            "UserAdd",
            "UserGet",
            "UserList",
            "UserDelete",
            "UserChangePassword",
            "UserGrantRole",
            "UserRevokeRole",
            "RoleAdd",
            "RoleGet",
            "RoleList",
            "RoleDelete",
            "RoleGrantPermission",
            "RoleRevokePermission",
        ],
    ),
    ("etcdserverpb.Cluster", &["MemberAdd", "MemberRemove", "MemberUpdate", "MemberPromote"]),
    ("etcdserverpb.Lease", &["LeaseGrant", "LeaseLeases"]),
    (
        "etcdserverpb.Maintenance",
        &["Alarm", "Status", "Defragment", "Hash", "HashKV", "MoveLeader", "Downgrade"],
    ),
    ("v3lockpb.Lock", &["Lock", "Unlock"]),
    ("v3electionpb.Election", &["Campaign", "Proclaim", "Leader", "Resign"]),
];

/// The unary methods that wait for other clients.
const BLOCKING: &[&str] = &["Lock", "Campaign"];

const DOWNLOADS: &[(&str, &str)] =
    &[("etcdserverpb.Maintenance", "Snapshot"), ("v3electionpb.Election", "Observe")];

pub(super) fn register(services: &mut Services, proxy: &Rc<Proxy>) {
    for (service, methods) in UNARY {
        for method in *methods {
            let (proxy, path) = (proxy.clone(), path(service, method));
            let is_blocking = BLOCKING.contains(method);
            services.unary_admitted(service, method, move |request: Raw, context: Context, admitted| {
                let caller = proxy.caller(&context);
                forwarding(admitted, async move {
                    let response = if is_blocking {
                        caller?.forward_blocking(path, request).await
                    } else {
                        caller?.forward(path, request).await
                    };
                    response.map_err(status)
                })
            });
        }
    }
    for (service, method) in DOWNLOADS {
        let (proxy, path) = (proxy.clone(), path(service, method));
        services.stream_finite(service, method, move |requests, replies, context| {
            download(proxy.clone(), path, requests, replies, context)
        });
    }
}

/// The path of a method. There are as many as methods, made once for each thread.
fn path(service: &str, method: &str) -> &'static str {
    format!("/{service}/{method}").leak()
}

async fn download(
    proxy: Rc<Proxy>,
    path: &'static str,
    mut requests: Requests<Raw>,
    replies: Replies,
    context: Context,
) -> Result<(), Status> {
    let request = requests.only().await?;
    let answers = proxy.caller(&context)?.forward_download(path, request).await.map_err(status)?;
    pass_rest(answers, &replies).await
}

/// Passes answers on as the client takes them.
async fn pass_rest(mut answers: Answers<Raw>, replies: &Replies) -> Result<(), Status> {
    while let Some(answer) = answers.receive().await.map_err(status)? {
        replies.send(answer)?;
        replies.ready().await;
    }
    Ok(())
}
