//! Entries that only older releases apply, under all faults: members agree, whatever each believes its peers to run.

use super::Text;
use super::script::*;
use crate::request::{put_of, txn_of};
use membership::PeerRelease;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{AlarmRequest, InternalRaftRequest, alarm_request};
use proto::{etcdserverpb, raftpb};
use types::Version;

/// Gives the leader, if there is one, a proposal of a Go member.
fn forward(cluster: &mut Cluster, request: &InternalRaftRequest) -> Result<(), Text> {
    cluster.leader().map_or(Ok(()), |place| propose(cluster, place, vec![entry(request)]))
}

fn entry(request: &impl prost::Message) -> raftpb::Entry {
    raftpb::Entry { data: Some(request.encode_to_vec().into()), ..Default::default() }
}

fn move_member(id: types::MemberId) -> raftpb::Entry {
    let change = membership::Change::Update { id, peer_urls: vec!["http://moved:2380".into()] };
    raftpb::Entry { r#type: raftpb::EntryType::EntryConfChange.into(), ..entry(&change.to_conf_change(None)) }
}

fn propose(cluster: &mut Cluster, place: usize, entries: Vec<raftpb::Entry>) -> Result<(), Text> {
    let (to, from) = (cluster.nodes[place].id.0, cluster.nodes[(place + 1) % 3].id.0);
    let r#type = raftpb::MessageType::MsgProp.into();
    let proposal = raftpb::Message { r#type, from, to, entries, ..Default::default() };
    cluster.tell(place, node::Input::Message(Box::new(proposal)))
}

fn raise_alarm() -> InternalRaftRequest {
    let (action, alarm) =
        (alarm_request::AlarmAction::Activate.into(), etcdserverpb::AlarmType::Nospace.into());
    InternalRaftRequest { alarm: Some(AlarmRequest { action, member_id: 1, alarm }), ..Default::default() }
}

fn nested_put(key: String) -> InternalRaftRequest {
    let inner = txn_of([Request::RequestPut(put_of(key, ""))]);
    InternalRaftRequest { txn: Some(txn_of([Request::RequestTxn(inner)])), ..Default::default() }
}

/// Tells a member that its peers run 3.7.`patch`, as the transport does after each boot.
fn believe(cluster: &mut Cluster, place: usize, patch: u32) {
    let release = PeerRelease::Etcd(Version::new(3, 7, patch));
    let releases = Vec::from_iter(cluster.nodes.iter().map(|node| (node.id, release)));
    cluster.nodes[place].machine.iter_mut().for_each(|it| it.member_mut().set_peer_releases(&releases));
}

fn tell_releases(cluster: &mut Cluster) {
    for place in 0..cluster.nodes.len() {
        let patch = u32::from(cluster.nodes[place].machine.is_some() && cluster.rng.chance(1, 2));
        believe(cluster, place, patch);
    }
}

/// Returns how many of the nested puts were applied, and how many were sent.
fn play(seed: u64) -> Result<(i64, i64), Text> {
    let mut cluster = scripted(seed, 3, |plan| (plan.clients, plan.has_false_alarms) = (0, true));
    let mut sent = 0;
    while cluster.now < cluster.plan.lasts_ns {
        tell_releases(&mut cluster);
        let view = cluster.leader().and_then(|place| cluster.nodes[place].view.as_ref());
        let has_alarm = view.is_some_and(|view| !view.state.alarms.is_empty());
        sent += i64::from(has_alarm);
        forward(&mut cluster, &if has_alarm { nested_put(format!("k{sent}")) } else { raise_alarm() })?;
        cluster.run_for(SECOND_NS / 5)?;
    }
    cluster.heal();
    for _ in 0..75 {
        tell_releases(&mut cluster);
        cluster.run_for(SECOND_NS / 5)?;
    }
    cluster.follow_membership();
    cluster.expect(10 * SECOND_NS, "the members do not converge", Cluster::is_converged)?;
    Ok((cluster.agreed_state()?.view.state.store.revision() - 1, sent))
}

#[test]
fn members_that_disagree_about_their_peers_apply_the_same_entries() {
    let counts = (1..=100).map(|seed| play(seed).unwrap_or_else(|Text(what)| panic!("seed {seed}: {what}")));
    let (applied, sent) = counts.fold((0, 0), |sum, count| (sum.0 + count.0, sum.1 + count.1));
    assert!(applied > sent / 10 && applied < sent * 7 / 10, "{applied} of {sent}");
}

/// A Go leader appends no marker before a membership change. One proposal with both entries leaves the same log.
#[test]
fn members_take_the_state_of_the_one_that_has_decided_an_unmarked_entry() {
    let mut outcomes = std::collections::BTreeSet::new();
    for old_believers in [[true, false, false], [false, true, true]] {
        let (mut cluster, leader) = calm();
        cluster.stop_load();
        let moved = cluster.nodes[0].id;
        (0..3).for_each(|place| believe(&mut cluster, place, u32::from(!old_believers[place])));
        forward(&mut cluster, &raise_alarm()).unwrap();
        run(&mut cluster, 1);
        propose(&mut cluster, leader, vec![entry(&nested_put("unmarked".into())), move_member(moved)])
            .unwrap();
        run(&mut cluster, 30);
        assert!(cluster.is_converged(), "{}", cluster.explain("").0);
        let state = cluster.agreed_state().unwrap();
        let unmarked = etcdserverpb::RangeRequest { key: "unmarked".into(), ..Default::default() };
        assert_eq!(state.view.state.cluster.member(moved).unwrap().peer_urls, ["http://moved:2380"]);
        outcomes.insert(crate::state::range(&state.view, &unmarked).unwrap().count);
    }
    assert_eq!(outcomes.len(), 2, "the belief of the deciding member counts");
}

/// etcd's own tools, such as the WAL reader of its robustness suite, fail on an entry that Go etcd never writes.
#[test]
fn a_leader_appends_a_marker_only_where_the_releases_can_matter() {
    for (alarm_age, peer_patch, markers) in [(None, 5, 0), (Some(1), 5, 1), (Some(0), 5, 1), (None, 0, 1)] {
        let (mut cluster, leader) = calm();
        cluster.stop_load();
        run(&mut cluster, 1);
        if let Some(seconds) = alarm_age {
            forward(&mut cluster, &raise_alarm()).unwrap();
            run(&mut cluster, seconds);
        }
        believe(&mut cluster, leader, peer_patch);
        let (before, moved) = (cluster.machine(leader).last_index().0, cluster.nodes[0].id);
        forward(&mut cluster, &nested_put("key".into())).unwrap();
        propose(&mut cluster, leader, vec![move_member(moved)]).unwrap();
        let after = cluster.machine(leader).member_mut().status().last.0;
        assert_eq!(after - before, 2 + markers, "alarm: {alarm_age:?}, peers: 3.7.{peer_patch}");
    }
}
