//! The outcome of a run.

macro_rules! summary {
    ($($field:ident: $name:literal,)*) => {
        /// What happened in a cluster.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct Summary {
            $(#[doc = concat!("The number of ", $name, ".")] pub $field: u64,)*
            /// Always 0: an election deadlock fails the run.
            pub deadlocks: u64,
            /// Virtual time.
            pub time_ns: u64,
            /// A hash over everything that happened: equal for equal seeds.
            pub digest: crate::session::Digest,
        }

        impl Summary {
            /// Adds what happened in another one.
            pub fn add(&mut self, other: &Self) {
                $(self.$field += other.$field;)*
                self.time_ns += other.time_ns;
                self.digest.add(&format!("{:?}", other.digest));
            }

            pub(super) fn counts(&self) -> Vec<(&'static str, u64)> {
                vec![$(($name, self.$field),)* ("virtual seconds", self.time_ns / super::SECOND_NS)]
            }
        }
    };
}

summary! {
    answers: "responses",
    given_up: "requests of unknown outcome",
    leaders: "terms with a leader",
    entries: "entries committed",
    delivered: "messages delivered",
    lost: "messages lost",
    duplicated: "messages duplicated",
    returned: "proposals returned undelivered",
    stops: "completed shutdowns",
    crashes: "kills and power losses",
    halts: "halts by the disk",
    recoveries: "restarts",
    disturbances: "faults",
    renewals: "leases renewed",
    expiries: "leases expired",
    changes: "membership changes",
    snapshots: "snapshots sent",
    installs: "snapshots installed",
}

impl std::fmt::Display for Summary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.counts().iter().try_for_each(|(name, count)| write!(f, "{count} {name}, "))?;
        write!(f, "digest {:016x}", self.digest.0)
    }
}

/// A cluster that was not as it must be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cluster seed {seed}, at {at_ms} ms: {what}")]
pub struct Failed {
    /// The seed.
    pub seed: u64,
    /// Virtual time.
    pub at_ms: u64,
    /// What was wrong.
    pub what: String,
}

impl Failed {
    /// The command that does it again.
    pub fn replay(&self) -> String {
        format!("cargo xtask sim --cluster --seed {}", self.seed)
    }
}
