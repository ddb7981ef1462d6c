use crate::member::{Act, LEARNER, NO_LEADER, Rpc, SERVE, ScriptedMember, config, connected};
use client::Client;
use proto::etcdserverpb as pb;
use std::time::Duration;

async fn three() -> ([ScriptedMember; 3], Client) {
    let members = [
        ScriptedMember::start(|_| SERVE).await,
        ScriptedMember::start(|_| SERVE).await,
        ScriptedMember::start(|_| SERVE).await,
    ];
    let client = connected(&members.each_ref()).await;
    (members, client)
}

async fn put(client: &Client) -> client::Result<()> {
    client.put(pb::PutRequest::default()).await.map(drop)
}

fn cut_off(rpc: &Rpc) -> Act {
    if rpc.requires_leader { NO_LEADER } else { Act::Hang }
}

#[tokio::test]
async fn endpoints_are_used_in_turn() {
    let (members, client) = three().await;
    for _ in 0..90 {
        put(&client).await.unwrap();
    }
    // A stall of this machine makes a member look slow for a few requests.
    let counts = members.each_ref().map(|member| member.acts("Put").len());
    assert!(counts.iter().all(|count| (20..=40).contains(count)), "{counts:?}");
}

#[tokio::test]
async fn a_learner_or_a_member_that_is_cut_off_costs_no_write_and_returns_when_it_is_well() {
    for trouble in [cut_off, |_: &Rpc| LEARNER] {
        let ([a, b, c], client) = three().await;
        b.follow(trouble);
        for _ in 0..30 {
            put(&client).await.unwrap();
        }
        assert_eq!((a.acts("Put").len() + c.acts("Put").len(), b.acts("Put").len()), (30, 1));
        b.follow(|_| SERVE);
        let returns = async {
            while !b.acts("Put").contains(&SERVE) {
                put(&client).await.unwrap();
            }
        };
        tokio::time::timeout(Duration::from_secs(60), returns).await.unwrap();
    }
}

#[tokio::test]
async fn a_member_that_hangs_gets_one_write() {
    let ([_, b, _], client) = three().await;
    b.follow(|_| Act::Hang);
    let impatient = client.on_behalf(None, Some(Duration::from_millis(300)));
    for _ in 0..30 {
        let _may_time_out = put(&impatient).await;
    }
    assert_eq!(b.acts("Put"), [Act::Hang]);
}

#[tokio::test]
async fn without_any_leader_a_write_waits_at_a_member_and_a_serializable_read_is_served() {
    let (members, client) = three().await;
    members
        .iter()
        .for_each(|member| member.follow(|rpc| if rpc.requires_leader { NO_LEADER } else { SERVE }));
    let serializable = pb::RangeRequest { serializable: true, ..Default::default() };
    client.range(serializable).await.unwrap();
    assert_eq!(members.iter().flat_map(|member| member.acts("Range")).collect::<Vec<_>>(), [SERVE]);
    put(&client).await.unwrap();
    assert_eq!(members.iter().flat_map(|member| member.acts("Put")).filter(|act| *act == SERVE).count(), 1);
}

#[tokio::test]
async fn a_cluster_that_is_slow_everywhere_loses_no_write() {
    let (members, client) = three().await;
    members.iter().for_each(|member| member.follow(|_| Act::Serve(Duration::from_millis(400), 0)));
    for _ in 0..5 {
        put(&client).await.unwrap();
    }
    assert_eq!(members.iter().map(|member| member.acts("Put").len()).sum::<usize>(), 5);
}

#[tokio::test]
async fn behind_a_load_balancer_a_new_connection_leaves_a_member_without_a_leader() {
    let balancer = ScriptedMember::start(|rpc| if rpc.connection == 0 { NO_LEADER } else { SERVE }).await;
    Client::new(config(&[&balancer])).unwrap().range(pb::RangeRequest::default()).await.unwrap();
}

#[test]
fn a_client_outlives_a_runtime() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let servers = runtime();
    let member = servers.block_on(ScriptedMember::start(|_| SERVE));
    let client = Client::new(config(&[&member])).unwrap();
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let serving = std::thread::spawn(move || servers.block_on(stopped));
    (0..2).for_each(|_| runtime().block_on(put(&client)).unwrap());
    assert_eq!(member.acts("Put").len(), 2);
    stop.send(()).unwrap();
    serving.join().unwrap().unwrap();
}
