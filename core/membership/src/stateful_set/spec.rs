//! The part of a StatefulSet that says which pods it has.

use crate::{Error, Result, from_json};
use serde::Deserialize;
use std::ops::Range;
use std::time::Duration;

/// Which pods a StatefulSet is to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spec {
    first: u32,
    replicas: u32,
    grace_period: Duration,
}

#[derive(Deserialize)]
struct Object {
    kind: String,
    metadata: Metadata,
    spec: Fields,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    deletion_timestamp: Option<String>,
}

#[derive(Deserialize)]
struct Fields {
    replicas: u32,
    ordinals: Option<Ordinals>,
    template: Option<Template>,
}

#[derive(Deserialize)]
struct Template {
    spec: Option<PodSpec>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PodSpec {
    termination_grace_period_seconds: Option<i64>,
}

#[derive(Deserialize)]
struct Ordinals {
    #[serde(default)]
    start: u32,
}

impl Spec {
    /// That of the Helm chart, for a pod that has not read its own.
    pub const DEFAULT_GRACE_PERIOD: Duration = Duration::from_secs(180);

    /// Pods 0 to `replicas - 1`.
    pub fn new(replicas: u32) -> Self {
        Self { first: 0, replicas, grace_period: Self::DEFAULT_GRACE_PERIOD }
    }

    /// Reads a response of the API server. A StatefulSet that is being deleted has no replicas.
    ///
    /// # Errors
    /// [`Error::Json`].
    pub fn from_json(json: &[u8]) -> Result<Self> {
        const WHAT: &str = "StatefulSet";
        let Object { kind, metadata, spec } = from_json(WHAT, json)?;
        if kind != WHAT {
            return Err(Error::Json { what: WHAT, reason: "it is of another kind".into() });
        }
        let replicas = if metadata.deletion_timestamp.is_some() { 0 } else { spec.replicas };
        let seconds =
            spec.template.and_then(|it| u32::try_from(it.spec?.termination_grace_period_seconds?).ok());
        let grace_period = seconds.map_or(Self::DEFAULT_GRACE_PERIOD, |it| Duration::from_secs(it.into()));
        Ok(Self { first: spec.ordinals.map_or(0, |ordinals| ordinals.start), replicas, grace_period })
    }

    /// The ordinal of the first pod.
    pub fn first(self) -> u32 {
        self.first
    }

    /// The time from a pod's deletion to SIGKILL.
    pub fn grace_period(self) -> Duration {
        self.grace_period
    }

    /// The number of pods.
    pub fn replicas(self) -> u32 {
        self.replicas
    }

    /// Whether it has the pod with this ordinal.
    pub fn has(self, ordinal: u32) -> bool {
        self.ordinals().contains(&ordinal)
    }

    pub(super) fn is_stopped(self) -> bool {
        self.replicas == 0
    }

    pub(super) fn ordinals(self) -> Range<u32> {
        self.first..self.first.saturating_add(self.replicas)
    }

    /// The fewest replicas that include this pod.
    pub(super) fn replicas_to_have(self, ordinal: u32) -> Option<u32> {
        ordinal.checked_sub(self.first)?.checked_add(1)
    }
}
