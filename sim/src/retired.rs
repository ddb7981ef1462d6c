//! The names of bugs that earlier releases planted. Planting one fails, and names the mutant that has replaced it.

/// Each variant has its name on the command line, and that of its mutant if that differs.
macro_rules! retired {
    ($type:ident[$count:literal]: $($variant:ident $($name:literal)+,)*) => {
        retired!(@enum $type, [Self; $count], [$(Self::$variant),*], $($variant $($name)+,)*);
        impl $type {
            /// The first seed to try.
            #[deprecated(since = "0.4.0", note = "run `cargo xtask mutants`")]
            pub fn seed(self) -> u64 {
                1
            }
        }
    };
    ($type:ident: $($variant:ident $($name:literal)+,)*) => {
        retired!(@enum #[non_exhaustive] $type, &[Self], &[$(Self::$variant),*], $($variant $($name)+,)*);
    };
    (@enum $(#[$open:meta])? $type:ident, $list:ty, $all:expr, $($variant:ident $name:literal $($mutant:literal)?,)*) => {
        /// A bug that a mutant has replaced.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        $(#[$open])?
        pub enum $type {
            $(#[doc = $name] $variant,)*
        }

        impl $type {
            /// All of them.
            pub const ALL: $list = $all;
            const NAMES: &[(&str, &str)] = &[$(($name, [$($mutant,)? $name][0])),*];

            /// Its name on the command line.
            pub fn name(self) -> &'static str {
                Self::NAMES[self as usize].0
            }
        }
    };
}

retired! { Planted[10]:
    ReplyBeforeSync "reply-before-sync" "reply-before-fsync",
    IndexApartFromData "index-apart",
    IndexApartInUpkeep "index-apart-in-upkeep" "defrag-copies-index-early",
    ReplacedUnderWriter "file-replaced",
    DeletionCompacted "deletion-compacted",
    CompactedSkipped "compacted-skipped",
    ProgressOvertakes "progress-overtakes",
    EventsDropped "events-dropped",
    EventsRepeated "events-repeated",
    FutureIgnored "future-ignored",
}

retired! { ClusterBug[15]:
    ReplyBeforeSync "reply-before-sync" "reply-before-fsync",
    IndexApartFromData "index-apart",
    LocalReads "local-reads" "read-without-quorum",
    ResentProposal "resent-proposal",
    OldImage "old-image",
    MemberDiffers "member-differs" "auth-store-diverges",
    UncheckedVote "unchecked-vote" "double-vote",
    LateLeaderRevokes "late-leader-revokes",
    DeadRenewal "dead-renewal",
    EarlierAnswer "earlier-answer" "read-joins-earlier-round",
    SnapshotsMixed "snapshots-mixed",
    SnapshotReplaysEvents "snapshot-replays-events" "events-repeated",
    PromotionForgotten "promotion-forgotten",
    RemovalForgotten "removal-forgotten",
    ReturnedAndDelivered "returned-and-delivered" "parked-and-forwarded",
}

retired! { ApiBug:
    KeepAliveAtNewLeader "keep-alive-at-new-leader" "forwarder-misses-own-election",
    TimeToLiveAtNewLeader "time-to-live-at-new-leader" "forwarder-misses-own-election",
    PromoteAtNewLeader "promote-at-new-leader" "forwarder-misses-own-election",
    ForwardOutlivesLeader "forward-outlives-leader",
    HungMemberKeepsRenewals "hung-member-keeps-renewals",
    LeaderChangedForWrite "leader-changed-for-write",
    ProgressSkipsRevocation "progress-skips-revocation" "watch-outlives-permission",
    MemoryLeaks "memory-leaks",
    WriteOutlivesClient "write-outlives-client",
}

retired! { SwitchoverBug:
    SkipsHandover "skips-handover",
    ForcesInFlight "forces-in-flight" "promotes-before-seal",
    SealedPrimaryServesReads "sealed-primary-serves-reads",
    AppliedButRejected "applied-but-rejected",
    RestartLiftsSeal "restart-lifts-seal" "abort-after-handover",
    ForceSkipsListed "force-skips-listed",
}

retired! { StatefulSetBug:
    SkipsPreparation "skips-preparation",
    CachedStatefulSet "cached-stateful-set",
    UnreadableMeansOne "unreadable-means-one" "removes-after-failed-read",
    ReadHangs "read-hangs" "stop-waits-for-api-server",
    AsksOnlyListed "asks-only-listed",
    IgnoresSilentPods "ignores-silent-pods",
}

/// The command that replaces `--plant NAME`.
pub fn replacement(name: &str) -> String {
    let all = [Planted::NAMES, ClusterBug::NAMES, ApiBug::NAMES, SwitchoverBug::NAMES, StatefulSetBug::NAMES];
    let mutant = all.concat().into_iter().find(|(old, _)| *old == name);
    format!("cargo xtask mutants {}", mutant.map_or("--list", |(_, mutant)| mutant))
}

/// Fails if a bug is named.
pub(crate) fn reject(name: Option<&str>) -> Result<(), String> {
    name.map_or(Ok(()), |name| Err(format!("a mutant has replaced {name}; run `{}`", replacement(name))))
}

#[test]
fn planting_a_bug_names_its_mutant() {
    let failed = crate::lives::live(1, Some(Planted::ReplyBeforeSync)).unwrap_err();
    assert!(failed.what.ends_with("`cargo xtask mutants reply-before-fsync`"), "{failed}");
}
