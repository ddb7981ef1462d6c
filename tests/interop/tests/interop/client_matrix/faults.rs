//! The faults. Each sets up its own cluster, and returns the evidence on all subjects.

use super::load::Load;
use super::record::Verb;
use super::site::{LIMIT, Site, free_address};
use super::verdict::Evidence;
use interop::{Programs, Traffic, holds_within, ours};
use rustix::process::Signal;

pub(super) type Fault = fn(&Programs) -> Vec<Evidence>;

pub(super) const FAULTS: &[(&str, Fault)] = &[
    ("none", none),
    ("dead-endpoint", dead_endpoint),
    ("learner", learner),
    ("rolling-restart", rolling_restart),
    ("leader-killed", leader_killed),
    ("member-paused", member_paused),
    ("member-cut-off", member_cut_off),
    ("black-hole", black_hole),
    ("resets", resets),
    ("nginx-goaway", nginx_goaway),
    ("nginx-502", nginx_502),
    ("haproxy-503", haproxy_503),
    ("haproxy-streams", haproxy_streams),
];

/// What runs unless `OXETCD_FAULTS` is set: one fault of each kind.
pub(super) const DEFAULT: &str =
    "learner,rolling-restart,member-cut-off,black-hole,resets,nginx-goaway,nginx-502";

/// How many rounds a lasting fault gets.
const ROUNDS: usize = 12;
/// A multiple of the number of endpoints, so that round robin gives each the same share.
const FLOOD: usize = 24;

fn none(programs: &Programs) -> Vec<Evidence> {
    let site = Site::start(programs, 3);
    let load = Load::start(&site, &site.cluster.endpoints());
    load.rounds(ROUNDS);
    load.finish(&site)
}

/// The first endpoint rejects connections from the start.
fn dead_endpoint(programs: &Programs) -> Vec<Evidence> {
    let site = Site::start(programs, 1);
    let load = Load::start(&site, &format!("{},{}", free_address(), site.cluster.endpoint(0)));
    load.rounds(ROUNDS);
    load.finish(&site)
}

/// One of two endpoints is a learner. The connections to the voter are reset, so that the streams try the learner.
fn learner(programs: &Programs) -> Vec<Evidence> {
    let mut site = Site::start(programs, 1);
    site.add_learner();
    let links = site.client_links();
    let mut load = Load::start_on(&site, &links, 0);
    load.rounds(ROUNDS);
    load.strike();
    links[0].reset();
    load.finish(&site)
}

fn rolling_restart(programs: &Programs) -> Vec<Evidence> {
    let mut site = Site::start(programs, 3);
    let mut load = Load::start(&site, &site.cluster.endpoints());
    for member in 0..3 {
        load.strike();
        load.during(|| site.cluster.stop(member));
        load.during(|| site.cluster.run(member, &ours("etcd"), &[]));
        load.rounds(ROUNDS / 3);
    }
    load.finish(&site)
}

fn leader_killed(programs: &Programs) -> Vec<Evidence> {
    let mut site = Site::start(programs, 3);
    let (leader, links) = (site.pick_leader(), site.client_links());
    let mut load = Load::start_on(&site, &links, leader);
    load.strike();
    site.cluster.kill(leader);
    load.rounds(ROUNDS);
    load.finish(&site)
}

/// A follower gets SIGSTOP and never resumes. Its kernel still accepts connections.
fn member_paused(programs: &Programs) -> Vec<Evidence> {
    let mut site = Site::start(programs, 3);
    let (victim, links) = (site.pick_follower(), site.client_links());
    let mut load = Load::start_on(&site, &links, victim);
    load.strike();
    site.cluster.server(victim).signal(Signal::STOP);
    load.flood(FLOOD);
    load.finish(&site)
}

/// A follower reaches its clients and none of its peers, until all requests have succeeded or failed.
fn member_cut_off(programs: &Programs) -> Vec<Evidence> {
    let mut site = Site::with_peer_links(programs);
    let (victim, links) = (site.pick_follower(), site.client_links());
    let mut load = Load::start_on(&site, &links, victim);
    load.strike();
    site.cut_off(victim);
    assert!(holds_within(LIMIT, || !site.has_leader(victim)), "the member still has a leader");
    load.flood(FLOOD);
    load.settle();
    site.rejoin();
    load.finish(&site)
}

/// The link from the clients to one healthy member delivers nothing, and never recovers.
fn black_hole(programs: &Programs) -> Vec<Evidence> {
    let site = Site::start(programs, 3);
    let links = site.client_links();
    let mut load = Load::start_on(&site, &links, 0);
    load.strike();
    links[0].stall(Traffic::All);
    load.flood(FLOOD);
    load.finish(&site)
}

/// Connections are reset after the member has applied puts whose responses the client has not received.
fn resets(programs: &Programs) -> Vec<Evidence> {
    let site = Site::start(programs, 1);
    let links = site.client_links();
    let mut load = Load::start_on(&site, &links, 0);
    for _ in 0..3 {
        load.strike();
        links[0].stall(Traffic::Responses);
        load.flood(2);
        links[0].reset();
        load.settle();
        load.rounds(ROUNDS / 3);
    }
    let evidence = load.finish(&site);
    // The test itself wrote two of the keys.
    let has_lost_a_response = |it: &Evidence| it.stored.len() > it.record.acknowledged_keys().count() + 2;
    assert!(evidence.iter().any(has_lost_a_response), "no reset hit a put that was applied");
    evidence
}

/// nginx sends GOAWAY with the tenth request of a connection, while the rest of a burst is on its way.
fn nginx_goaway(programs: &Programs) -> Vec<Evidence> {
    let site = Site::start(programs, 1);
    let (_nginx, address) = site.nginx("keepalive_requests 10;");
    let mut load = Load::start(&site, &address);
    load.burst = 4;
    load.rounds(ROUNDS);
    let log = site.nginx_log();
    assert!(
        log.contains("request=10 ") && !log.contains("request=11 "),
        "nginx retired no connection: {log}"
    );
    load.finish(&site)
}

fn nginx_502(programs: &Programs) -> Vec<Evidence> {
    let mut site = Site::start(programs, 1);
    let (_nginx, address) = site.nginx("");
    let evidence = restart_behind_balancer(&mut site, &address);
    assert!(site.nginx_log().contains("status=502"), "nginx never responded with 502");
    evidence
}

fn haproxy_503(programs: &Programs) -> Vec<Evidence> {
    let mut site = Site::start(programs, 1);
    let (haproxy, address) = site.haproxy("");
    let evidence = restart_behind_balancer(&mut site, &address);
    assert!(haproxy.log().contains("status=503"), "HAProxy never responded with 503");
    evidence
}

fn restart_behind_balancer(site: &mut Site<'_>, address: &str) -> Vec<Evidence> {
    let mut load = Load::start(site, address);
    site.cluster.stop(0);
    // Nothing tells a client that these were not applied, so they fail. Reads are retried until the member is back.
    (0..ROUNDS / 2).for_each(|_| load.send(Verb::Put));
    load.settle_only(Verb::Put);
    (0..ROUNDS).for_each(|_| load.send(Verb::Read));
    load.strike();
    site.cluster.run(0, &ours("etcd"), &[]);
    load.rounds(ROUNDS / 2);
    load.finish(site)
}

/// HAProxy allows fewer streams on a connection than a burst, the watch and the keep-alive need.
fn haproxy_streams(programs: &Programs) -> Vec<Evidence> {
    let site = Site::start(programs, 1);
    let (_haproxy, address) = site.haproxy("tune.h2.max-concurrent-streams 4");
    let mut load = Load::start(&site, &address);
    load.burst = 6;
    load.rounds(ROUNDS);
    load.finish(&site)
}
