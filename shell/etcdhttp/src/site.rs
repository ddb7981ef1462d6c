//! What the HTTP listeners of a member have in common.

use crate::hosts::Hosts;
use crate::pages::Pages;
use crate::prometheus::v2::KeyRequests;
use crate::v2http;
use net::Cors;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// What is known when a member is started.
#[derive(Clone, Debug)]
pub struct SiteSettings {
    /// Browser pages that may call (`--cors`).
    pub cors: Cors,
    /// Names that the member may be called by (`--host-whitelist`).
    pub hosts: Hosts,
    /// Whether the API is served as JSON (`--enable-grpc-gateway`).
    pub has_gateway: bool,
    /// Whether `/debug/pprof/` is served (`--enable-pprof`, or a log at its most talkative).
    pub has_profiles: bool,
    /// Whether `/debug/requests` and `/debug/events` are there (a log at its most talkative).
    pub has_traces: bool,
    /// Pages of the program that the member is part of.
    pub pages: Pages,
    /// What the program was started with, its own name first; shown by `/debug/vars`.
    pub command_line: Vec<String>,
    /// What the program was compiled by.
    pub compiler: &'static str,
    /// The feature gates.
    pub features: Vec<Feature>,
}

/// A feature gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// Its name.
    pub name: &'static str,
    /// How settled it is: `ALPHA` or `BETA`.
    pub stage: &'static str,
    /// Whether it is on.
    pub is_on: bool,
}

/// What the HTTP listeners of a member have in common.
#[derive(Debug)]
pub struct Site {
    pub(crate) settings: SiteSettings,
    /// Locked for a moment by requests of operators alone.
    pub(crate) counts: Mutex<Counts>,
    pub(crate) v2: Option<v2http::Api>,
    /// By method.
    pub(crate) v2_requests: Mutex<BTreeMap<&'static str, KeyRequests>>,
    pub(crate) v2v3_prefix: Option<bytes::Bytes>,
    pub(crate) has_dashboard: bool,
    pub(crate) dashboard_sessions: crate::dashboard::Sessions,
}

impl Site {
    /// The site of a member that was started with `settings`.
    pub fn new(settings: SiteSettings) -> Self {
        Self {
            settings,
            counts: Mutex::default(),
            v2: None,
            v2_requests: Mutex::default(),
            v2v3_prefix: None,
            has_dashboard: false,
            dashboard_sessions: Default::default(),
        }
    }

    /// Serves `/dashboard`.
    pub fn serve_dashboard(&mut self) {
        self.has_dashboard = true;
    }

    /// Serves the v2 API from the v3 keys under `prefix`. As in Go, a client certificate then names no user.
    pub fn serve_v2v3(&mut self, prefix: Vec<u8>) {
        self.serve_v2(false);
        self.v2v3_prefix = Some(prefix.into());
    }

    /// Serves the v2 API. With `client_cert_auth`, a client certificate names a v2 user.
    pub fn serve_v2(&mut self, client_cert_auth: bool) {
        self.v2 = Some(v2http::Api::new(client_cert_auth));
    }
}

/// What was asked so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counts {
    /// Answers of `/health`: well, and not.
    pub healthy: u64,
    pub unhealthy: u64,
    /// Checks of `/livez` and `/readyz`, by these and their own names.
    pub checks: BTreeMap<(&'static str, &'static str), Checks>,
    /// Looks at the metrics.
    pub scrapes: u64,
}

/// How one check went.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Checks {
    pub is_well: bool,
    pub succeeded: u64,
    pub failed: u64,
}

impl Checks {
    pub fn count(&mut self, is_well: bool) {
        self.is_well = is_well;
        self.succeeded += u64::from(is_well);
        self.failed += u64::from(!is_well);
    }
}
