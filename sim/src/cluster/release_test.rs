//! Entries that only older releases apply, under all faults: members agree. While a marker can be committed,
//! that holds whatever each believes its peers to run.

use super::faults::ChangeUnderWay;
use super::{Cluster, Plan, SECOND_NS, Text};
use membership::PeerRelease;
use prost::Message as _;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    AlarmRequest, InternalRaftRequest, PutRequest, RequestOp, TxnRequest, alarm_request,
};
use proto::{etcdserverpb, raftpb};
use stdx::prng::Prng;
use types::Version;

/// Gives the leader, if there is one, a proposal of a Go member.
fn forward(cluster: &mut Cluster, request: &InternalRaftRequest) -> Result<(), Text> {
    let Some(place) = cluster.leader() else { return Ok(()) };
    let (to, from) = (cluster.nodes[place].id.0, cluster.nodes[(place + 1) % 3].id.0);
    let entries = vec![raftpb::Entry { data: Some(request.encode_to_vec().into()), ..Default::default() }];
    let r#type = raftpb::MessageType::MsgProp.into();
    let proposal = raftpb::Message { r#type, from, to, entries, ..Default::default() };
    cluster.tell(place, node::Input::Message(Box::new(proposal)))
}

fn nested_put(key: String) -> InternalRaftRequest {
    let txn =
        |request| TxnRequest { success: vec![RequestOp { request: Some(request) }], ..Default::default() };
    let put = Request::RequestPut(PutRequest { key: key.into(), ..Default::default() });
    InternalRaftRequest { txn: Some(txn(Request::RequestTxn(txn(put)))), ..Default::default() }
}

/// Tells the running members what their peers run, as the transport does after each boot.
fn tell_releases(cluster: &mut Cluster, common_patch: Option<bool>) {
    let ids: Vec<_> = cluster.nodes.iter().map(|node| node.id).collect();
    for machine in cluster.nodes.iter_mut().flat_map(|node| &mut node.machine) {
        let release = PeerRelease::Etcd(Version::new(
            3,
            7,
            u32::from(common_patch.unwrap_or(cluster.rng.chance(1, 2))),
        ));
        machine.member_mut().set_peer_releases(&Vec::from_iter(ids.iter().map(|id| (*id, release))));
    }
}

/// Returns how many of the nested puts were applied, and how many were sent.
fn run(seed: u64) -> Result<(i64, i64), Text> {
    let mut rng = Prng::new(seed);
    let plan = Plan { members: 3, clients: 0, ..Plan::draw(&mut rng) };
    let mut cluster = Cluster::with_plan(seed, rng, plan, None);
    let (action, alarm) =
        (alarm_request::AlarmAction::Activate.into(), etcdserverpb::AlarmType::Nospace.into());
    let raise = InternalRaftRequest {
        alarm: Some(AlarmRequest { action, member_id: 1, alarm }),
        ..Default::default()
    };
    // Just before a membership change there is no room for a marker, so there the members must know the truth.
    let common_patch = seed.is_multiple_of(2).then(|| seed.is_multiple_of(4));
    let mut sent = 0;
    while cluster.now < cluster.plan.lasts_ns {
        if common_patch.is_none() {
            cluster.change = Some(ChangeUnderWay::endless());
        }
        tell_releases(&mut cluster, common_patch);
        let has_alarm = cluster
            .leader()
            .and_then(|place| cluster.nodes[place].view.as_ref())
            .is_some_and(|view| !view.state.alarms.is_empty());
        sent += i64::from(has_alarm);
        forward(&mut cluster, &if has_alarm { nested_put(format!("k{sent}")) } else { raise.clone() })?;
        cluster.run_until(cluster.now + SECOND_NS / 5)?;
    }
    cluster.heal();
    for _ in 0..75 {
        tell_releases(&mut cluster, common_patch);
        cluster.run_until(cluster.now + SECOND_NS / 5)?;
    }
    cluster.follow_membership();
    cluster
        .run_until_done(cluster.now + 10 * SECOND_NS, Cluster::is_converged)
        .map_err(|text| cluster.explain(text, "the members do not converge"))?;
    Ok((cluster.agreed_state()?.view.state.store.revision() - 1, sent))
}

#[test]
fn members_that_disagree_about_their_peers_apply_the_same_entries() {
    let counts = (1..=100).map(|seed| run(seed).unwrap_or_else(|Text(what)| panic!("seed {seed}: {what}")));
    let (applied, sent) = counts.fold((0, 0), |sum, count| (sum.0 + count.0, sum.1 + count.1));
    assert!(applied > sent / 10 && applied < sent * 7 / 10, "{applied} of {sent}");
}
