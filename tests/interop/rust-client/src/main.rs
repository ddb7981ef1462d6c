//! What the crate `etcd-client` can ask of the server at the endpoint that is the only argument; prints "done".

use etcd_client::{
    Client, Compare, CompareOp, CompactionOptions, DeleteOptions, Error, EventType, GetOptions, LockOptions, PutOptions,
    ResignOptions, SortOrder, SortTarget, Txn, TxnOp, WatchOptions,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let endpoint = std::env::args().nth(1).expect("usage: rust-client HOST:PORT");
    let mut client = Client::connect([endpoint], None).await?;

    client.put("a", "1", None).await?;
    let previous = client.put("a", "2", Some(PutOptions::new().with_prev_key())).await?;
    assert_eq!(previous.prev_key().map(|kv| kv.value()), Some(&b"1"[..]));
    let got = client.get("a", None).await?;
    let kv = &got.kvs()[0];
    assert_eq!((kv.value(), kv.version()), (&b"2"[..], 2));
    assert!(client.get("nosuch", None).await?.kvs().is_empty());

    for index in 0..10_u8 {
        client.put(format!("p/{index}"), [index], None).await?;
    }
    let options = GetOptions::new().with_prefix().with_sort(SortTarget::Key, SortOrder::Descend).with_limit(3);
    let got = client.get("p/", Some(options)).await?;
    assert_eq!((got.count(), got.more(), got.kvs().len()), (10, true, 3));
    assert_eq!(got.kvs()[0].key(), b"p/9");

    let txn = Txn::new()
        .when([Compare::value("a", CompareOp::Equal, "2")])
        .and_then([TxnOp::put("t", "yes", None), TxnOp::get("t", None)])
        .or_else([TxnOp::put("t", "no", None)]);
    let answer = client.txn(txn).await?;
    assert!(answer.succeeded());
    assert_eq!(answer.op_responses().len(), 2);

    let deleted = client.delete("p/", Some(DeleteOptions::new().with_prefix().with_prev_key())).await?;
    assert_eq!((deleted.deleted(), deleted.prev_kvs().len()), (10, 10));

    let revision = client.get("t", None).await?.kvs()[0].mod_revision();
    client.compact(revision, Some(CompactionOptions::new().with_physical())).await?;
    match client.get("a", Some(GetOptions::new().with_revision(revision - 1))).await {
        Err(Error::GRpcStatus(status)) => {
            assert_eq!(status.message(), "etcdserver: mvcc: required revision has been compacted");
        }
        other => panic!("a read below the compacted revision: {other:?}"),
    }

    watch(&mut client).await?;
    lock_and_elect(&mut client).await?;
    client.defragment().await?;
    let mut snapshot = client.snapshot().await?;
    let mut size = 0;
    while let Some(part) = snapshot.message().await? {
        size += part.blob().len();
    }
    assert!(size > 4096, "{size} bytes");

    let status = client.status().await?;
    assert_eq!(status.version(), "3.7.5");
    assert_eq!(status.leader(), client.member_list().await?.members()[0].id());
    println!("done");
    Ok(())
}

async fn watch(client: &mut Client) -> Result<(), Error> {
    let lease = client.lease_grant(60, None).await?.id();
    let options = WatchOptions::new().with_prefix().with_prev_key();
    let mut watch = client.watch("w/", Some(options)).await?;
    client.put("w/a", "1", Some(PutOptions::new().with_lease(lease))).await?;
    client.put("w/a", "2", Some(PutOptions::new().with_lease(lease))).await?;
    let (mut keeper, mut renewals) = client.lease_keep_alive(lease).await?;
    keeper.keep_alive().await?;
    assert_eq!(renewals.message().await?.map(|renewal| renewal.ttl()), Some(60));
    client.lease_revoke(lease).await?;
    let mut events = Vec::new();
    while events.len() < 3 {
        let response = watch.message().await?.expect("the watch goes on");
        events.extend(response.events().iter().map(|event| {
            let previous = event.prev_kv().map(|kv| kv.value().to_vec());
            (event.event_type(), event.kv().map(|kv| kv.value().to_vec()), previous)
        }));
    }
    let value = |text: &str| Some(text.as_bytes().to_vec());
    let expected = [
        (EventType::Put, value("1"), None),
        (EventType::Put, value("2"), value("1")),
        (EventType::Delete, value(""), value("2")),
    ];
    assert_eq!(events, expected);
    Ok(())
}

async fn lock_and_elect(client: &mut Client) -> Result<(), Error> {
    let lease = client.lease_grant(60, None).await?.id();
    let lock = client.lock("mutex", Some(LockOptions::new().with_lease(lease))).await?;
    assert!(lock.key().starts_with(b"mutex/"));
    client.unlock(lock.key()).await?;

    let leader = client.campaign("seat", "me", lease).await?.take_leader().expect("the winner has a key");
    let mut seen = client.observe("seat").await?;
    let value = seen.message().await?.and_then(|response| response.kv().map(|kv| kv.value().to_vec()));
    assert_eq!(value, Some(b"me".to_vec()));
    client.resign(Some(ResignOptions::new().with_leader(leader))).await?;
    client.lease_revoke(lease).await?;
    Ok(())
}
