//! The remedies that several crates print when an operator must choose between two copies of the data.
//!
//! A quorum or a primary may be the side that has lost its data. So a remedy says how to compare the sides, keeps a copy, and
//! offers both choices.

/// The text of a remedy, as a literal for `concat!`. The wording is not part of the API.
#[doc(hidden)]
#[macro_export]
macro_rules! advice {
    (compare) => {
        "compare the revisions of both sides (running member: etcdctl endpoint status -w fields; stopped member: etcdutl \
         snapshot status -w table DIR/member/snap/db)"
    };
    (move_away) => {
        "move the data directory away and keep it"
    };
    (manual) => {
        "See docs/recovery.md#choose-which-data-to-keep"
    };
    // Such a database may not match its own Raft log, which new members would replay.
    (if_keys_differ) => {
        "If the sides have different keys at the same revision, restore all members from the chosen member/snap/db instead \
         (etcdutl snapshot restore --skip-hash-check). "
    };
    (keep_others) => {
        concat!(
            "To keep the other members' data, ",
            $crate::advice!(move_away),
            ", then start with --initial-cluster-state=existing or run etcdctl member replace"
        )
    };
    // This member's files are intact, but differ from its peers'.
    (member_differs) => {
        concat!(
            $crate::advice!(compare),
            ". ",
            $crate::advice!(keep_others),
            ". To keep this member's data, stop the others, keep their directories, and start it with --force-new-cluster. ",
            $crate::advice!(if_keys_differ),
            $crate::advice!(manual)
        )
    };
    // `--force-new-cluster` needs a WAL, but a restore does not.
    (wal_unusable) => {
        concat!(
            $crate::advice!(compare),
            ". ",
            $crate::advice!(keep_others),
            ". To keep this member's data, or if it has no peers, restore a new cluster from its member/snap/db (etcdutl snapshot restore \
             --skip-hash-check) or from a newer backup. ",
            $crate::advice!(manual)
        )
    };
    // For a tool, which is on neither side.
    (members_differ) => {
        concat!(
            "either side may have the data that you want, so ",
            $crate::advice!(compare),
            ", and keep a copy of each data directory. Then replace the members of one side; if they are the quorum, start a \
             member of the other with --force-new-cluster. ",
            $crate::advice!(if_keys_differ),
            $crate::advice!(manual)
        )
    };
    (rolled_back) => {
        "Compare the revisions of the cluster (etcdctl endpoint status -w fields) and of the backup (etcdutl backup list). If \
         they are equal, no key differs, but leases or users may. The backup's writes (etcdutl backup log) may also be those of \
         a clone. To keep the backup's data, stop all members, keep their data directories, and run etcdutl backup restore \
         --take-over. To continue without those writes, run etcdctl alarm disarm, and then the takeover that etcdctl doctor \
         prints; the old timeline then expires"
    };
    (standby_forked) => {
        "This standby may have the last copy of its data: save it (etcdctl snapshot save), and compare the timelines (etcdutl \
         backup list). To keep the standby's data, stop the other cluster and run etcdctl standby promote --force. To follow \
         the other cluster, start a standby on a new data directory, and keep the old one"
    };
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_remedy_compares_keeps_a_copy_and_offers_both_choices() {
        for (text, phrases) in [
            (
                advice!(member_differs),
                ["snapshot status", "away and keep it", "member replace", "--force-new-cluster"],
            ),
            (
                advice!(wal_unusable),
                ["snapshot status", "away and keep it", "member replace", "--skip-hash-check"],
            ),
            (advice!(members_differ), ["snapshot status", "keep a copy", "replace", "--force-new-cluster"]),
            (advice!(standby_forked), ["backup list", "snapshot save", "promote --force", "start a standby"]),
        ] {
            assert!(phrases.iter().all(|phrase| text.contains(phrase)), "{text}");
            assert!(!["delete", "empty", "wipe"].iter().any(|word| text.contains(word)), "{text}");
        }
    }
}
