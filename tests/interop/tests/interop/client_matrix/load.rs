//! Gives all subjects the same requests at the same time, and collects the evidence.

use super::record::{FIRST_KEY, Outcome, Record, Verb};
use super::site::{LIMIT, Site};
use super::subject::{Kind, Subject};
use super::verdict::Evidence;
use interop::{Relay, Server, Traffic, holds_within};
use std::time::Duration;

/// The least time between two requests of a subject.
const PAUSE: Duration = Duration::from_millis(50);
/// Rounds before the fault, and after the streams have recovered from it.
const CALM_ROUNDS: usize = 3;
/// A request that is sent just after a strike can reach a connection before the client knows that it is broken.
const TOLERANCE_PER_STRIKE: usize = 2;
/// Outlasts a third of itself plus the time in which pings detect a silent connection.
const TTL: Duration = Duration::from_secs(30);
/// How long Go's streams are waited for: more than the time between renewals. They are only reported, and some never recover.
const GO_LIMIT: Duration = Duration::from_secs(12);

pub(super) struct Load {
    subjects: Vec<Subject>,
    /// For each subject and verb; see [`Load::strike`].
    tolerances: [[usize; 2]; 4],
    /// How many puts and reads each subject sends at once in a round.
    pub burst: usize,
    _proxies: Vec<Server>,
}

impl Load {
    pub fn start(site: &Site<'_>, endpoints: &str) -> Self {
        let load = Self::connect(site, endpoints);
        load.rounds(CALM_ROUNDS);
        load
    }

    /// Starts with every watch and keep-alive stream on the link `first`, so that a fault there hits all subjects alike.
    pub fn start_on(site: &Site<'_>, links: &[Relay], first: usize) -> Self {
        let others = || links.iter().enumerate().filter(|(index, _)| *index != first).map(|(_, link)| link);
        let endpoints: Vec<_> = links.iter().map(|link| format!("127.0.0.1:{}", link.port())).collect();
        others().for_each(|link| link.stall(Traffic::All));
        let load = Self::connect(site, &endpoints.join(","));
        // Go's proxy opens its watch on a member after it has confirmed the client's.
        let revision = site.create(&Kind::ALL.map(|kind| kind.prefix() + "start"));
        holds_within(GO_LIMIT, || load.all(|record| record.events.contains(&revision)));
        others().for_each(|link| link.stall(Traffic::None));
        load.rounds(CALM_ROUNDS);
        load
    }

    fn connect(site: &Site<'_>, endpoints: &str) -> Self {
        site.create(&[FIRST_KEY.to_owned()]);
        let proxies = Kind::ALL.map(|kind| kind.start_proxy(site.programs, endpoints, site.logs.path()));
        let subjects = Kind::ALL.into_iter().zip(&proxies).map(|(kind, proxy)| {
            let endpoints = proxy.as_ref().map_or(endpoints, |(_, address)| address);
            Subject::start(site.programs, kind, endpoints, site.grant(TTL))
        });
        let subjects: Vec<_> = subjects.collect();
        for subject in &subjects {
            let has_streams = |record: &Record| record.is_watching && record.renewals > 0;
            let has_started = holds_within(LIMIT, || has_streams(&subject.record()));
            let error = subject.record().watch_error.clone();
            assert!(has_started, "{} did not open its streams: {error:?}", subject.kind.name());
        }
        let _proxies = proxies.into_iter().flatten().map(|(proxy, _)| proxy).collect();
        Self { subjects, tolerances: [[0; 2]; 4], burst: 1, _proxies }
    }

    /// In a round each subject sends a put and then a read. Each waits for those of all subjects to finish, so a slow machine
    /// builds no backlog.
    pub fn rounds(&self, count: usize) {
        for verb in std::iter::repeat_n([Verb::Put, Verb::Read], count).flatten() {
            self.send(verb);
            self.settle();
        }
    }

    /// Sends `count` puts and then as many reads without waiting for responses, for faults that make requests hang. If the two
    /// were mixed, chance would decide which of them round robin sends to the faulty member.
    pub fn flood(&self, count: usize) {
        for verb in [Verb::Put, Verb::Read] {
            (0..count).for_each(|_| self.send(verb));
        }
    }

    /// Gives each subject a request, or a burst of them, and does not wait for responses.
    pub fn send(&self, verb: Verb) {
        for subject in &self.subjects {
            (0..self.burst).for_each(|_| subject.send(verb));
        }
        std::thread::sleep(PAUSE);
    }

    /// Sends rounds for as long as `action` takes.
    pub fn during(&self, action: impl FnOnce() + Send) {
        std::thread::scope(|scope| {
            let action = scope.spawn(action);
            while !action.is_finished() {
                self.rounds(1);
            }
        });
    }

    /// Announces that connections break or recover now. Whether a request in flight then succeeds is chance, so the tolerance
    /// of each subject grows by its own.
    pub fn strike(&mut self) {
        for (subject, tolerances) in self.subjects.iter().zip(&mut self.tolerances) {
            for verb in [Verb::Put, Verb::Read] {
                tolerances[verb as usize] +=
                    subject.record().count(verb, &Outcome::InFlight) + TOLERANCE_PER_STRIKE;
            }
        }
    }

    /// Waits until every request has succeeded or failed.
    pub fn settle(&self) {
        self.settle_only(Verb::Put);
        self.settle_only(Verb::Read);
    }

    pub fn settle_only(&self, verb: Verb) {
        for subject in &self.subjects {
            let is_idle = || subject.record().count(verb, &Outcome::InFlight) == 0;
            assert!(
                holds_within(LIMIT, is_idle),
                "a request of {} outlasted its timeout",
                subject.kind.name()
            );
        }
    }

    fn all(&self, holds: impl Fn(&Record) -> bool) -> bool {
        self.subjects.iter().all(|subject| holds(&subject.record()))
    }

    /// Waits for each watch to catch up and each lease to be renewed, sends a few more rounds, and reads the cluster's state.
    pub fn finish(self, site: &Site<'_>) -> Vec<Evidence> {
        let renewals: Vec<_> = self.subjects.iter().map(|subject| subject.record().renewals).collect();
        self.settle();
        let marker_revision = site.create(&Kind::ALL.map(|kind| kind.prefix() + "marker"));
        let is_decided = |(subject, renewals): (&Subject, &usize)| {
            let record = subject.record();
            (record.watch_error.is_some() || record.events.last() >= Some(&marker_revision))
                && (record.has_keep_alive_ended || record.renewals > *renewals)
        };
        holds_within(GO_LIMIT, || self.subjects.iter().zip(&renewals).all(is_decided));
        holds_within(LIMIT, || {
            self.subjects.iter().zip(&renewals).filter(|it| it.0.kind.is_oxetcd()).all(is_decided)
        });
        self.rounds(CALM_ROUNDS);
        let leases = site.leases();
        let evidence = self.subjects.iter().enumerate().map(|(index, subject)| {
            let record = subject.record().clone();
            Evidence {
                kind: subject.kind,
                record,
                stored: site.stored(&subject.kind.prefix()),
                marker_revision,
                renewals_before: renewals[index],
                is_lease_alive: leases.contains(&subject.lease),
                tolerances: self.tolerances[index],
            }
        });
        evidence.collect()
    }
}
