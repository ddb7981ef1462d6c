//! Each way to revoke access against each way to read, at a member and through the proxy.
#![allow(clippy::unwrap_used)]

use super::LIMIT;
use super::streams::{Setup, Stream, connect, key, put};
use crate::session::ask;
use client::{Client, Credentials};
use interop::{MemberSlot, Scratch, Server};
use proto::etcdserverpb as pb;
use std::process::Command;

/// Commands for the user NAME, whose role NAME may read the key NAME. With `root`, it has that role instead.
const REVOCATIONS: [(&str, &str); 8] = [
    ("NAME", "user passwd NAME"),
    ("NAME", "user delete NAME"),
    ("NAME", "user delete NAME,user add NAME:new,user grant-role NAME NAME"),
    ("NAME", "user revoke-role NAME NAME"),
    ("NAME", "role revoke-permission NAME NAME"),
    ("NAME", "role delete NAME"),
    ("root", "user passwd NAME"),
    ("root", "user delete NAME,user add NAME:new,user grant-role NAME root"),
];

/// Runs `check` with simple tokens, and with JWTs.
async fn with_each_kind_of_token(check: impl AsyncFn(&Setup)) {
    let files = Scratch::new("revocation");
    let secret = files.path().join("secret");
    std::fs::write(&secret, "secret").unwrap();
    for kind in ["simple".to_owned(), format!("jwt,sign-method=HS256,priv-key={}", secret.display())] {
        let flags = ["--bcrypt-cost=4", &format!("--auth-token={kind}")];
        let Some(setup) = Setup::start("etcd", &flags, &[]) else { return };
        ["user add root:p", "auth enable"].iter().for_each(|line| setup.ctl(line));
        check(&setup).await;
    }
}

fn administer(setup: &Setup, lines: &str, name: &str, password: &str) {
    for line in lines.replace("NAME", name).split(',') {
        let flags = format!("--endpoints={} --user=root:p {line}", setup.slot.endpoint());
        let flags = flags.replace("passwd", "passwd --interactive=false");
        let words = Vec::from_iter(flags.split(' '));
        setup.programs.run_with_input("etcdctl-3.7", &words, &format!("{password}\n")).expect_success();
    }
}

fn add_user(setup: &Setup, name: &str, role: &str) {
    let lines = "user add NAME:old,role add NAME,role grant-permission NAME read NAME,user grant-role NAME";
    administer(setup, &format!("{lines} {role}"), name, "");
}

/// Which ways to read `name` work.
async fn readable(client: &Client, name: &str) -> Vec<&'static str> {
    let range =
        |serializable| pb::RangeRequest { key: name.to_owned().into(), serializable, ..Default::default() };
    let read = pb::RequestOp { request: Some(pb::request_op::Request::RequestRange(range(false))) };
    let outcomes = [
        ("serializable", client.range(range(true)).await.is_ok()),
        ("linearizable", client.range(range(false)).await.is_ok()),
        ("txn", client.txn(pb::TxnRequest { success: vec![read], ..Default::default() }).await.is_ok()),
        ("users", client.user_list().await.is_ok()),
        ("snapshot", async { client.snapshot().await?.next().await }.await.is_ok()),
    ];
    outcomes.into_iter().filter_map(|(way, works)| works.then_some(way)).collect()
}

#[tokio::test]
async fn an_old_token_gets_nothing_after_any_revocation() {
    with_each_kind_of_token(async |setup| {
        let root = setup.direct.on_behalf(Some(Credentials::password("root", "p")), Some(LIMIT));
        for (number, (role, revocation)) in REVOCATIONS.into_iter().enumerate() {
            let name = format!("u{number}");
            add_user(setup, &name, role);
            let login = format!(r#"{{"name":"{name}","password":"old"}}"#);
            let login = ask(&setup.slot.endpoint(), "/v3/auth/authenticate", &login);
            let token = login.split(r#""token":""#).nth(1).unwrap().split('"').next().unwrap();
            let mut readers = Vec::new();
            for slot in [&setup.slot, &setup.door] {
                let client = connect(slot).on_behalf(Some(Credentials::token(token).unwrap()), Some(LIMIT));
                assert_eq!(readable(&client, &name).await.len(), if role == "root" { 5 } else { 3 });
                let revision = client.status().await.unwrap().header.unwrap().revision;
                let mut stream = Stream::open(&client, key(&name)).await;
                stream.sync(revision).await;
                readers.push((client, stream));
            }
            administer(setup, revocation, &name, "new");
            root.put(put(&name, 1)).await.unwrap();
            for (client, mut stream) in readers {
                assert_eq!(readable(&client, &name).await, [""; 0], "{revocation}");
                let next = stream.try_next().await;
                assert!(!next.as_ref().is_ok_and(|it| !it.canceled), "{revocation}: {next:?}");
            }
        }
    })
    .await;
}

#[tokio::test]
async fn a_watch_of_gos_client_continues_for_as_long_as_its_password_is_right() {
    with_each_kind_of_token(async |setup| {
        let root = setup.direct.on_behalf(Some(Credentials::password("root", "p")), Some(LIMIT));
        add_user(setup, "app", "NAME");
        let write = async |value: &'static str| {
            root.put(pb::PutRequest { value: value.into(), ..put("app", 0) }).await.unwrap();
        };
        write("first").await;
        let watches = [&setup.slot, &setup.door].map(|slot| {
            let (mut command, own) =
                (Command::new(setup.programs.path("etcdctl-3.7")), MemberSlot::new("watcher"));
            command.args(["--endpoints", &slot.endpoint(), "--user=app:old", "watch", "app", "--rev=1"]);
            let mut watch = Server::spawn(command, own.path());
            watch.wait_for("first");
            (watch, own)
        });
        administer(setup, "user passwd NAME", "app", "old");
        write("second").await;
        let watches = watches.map(|(mut watch, own)| {
            watch.wait_for("second");
            (watch, own)
        });
        administer(setup, "user passwd NAME", "app", "new");
        write("third").await;
        for (mut watch, _own) in watches {
            assert!(!watch.wait().success());
            assert!(
                watch.log().matches("first").count() == 1 && !watch.log().contains("third"),
                "{}",
                watch.log()
            );
        }
    })
    .await;
}
