//! A restore that takes its cluster from `--config-file`. That file describes the old cluster as it was when the member joined.

use backend::{Bucket, META_CONSISTENT_INDEX};
use bolt::Root;
use cli::{Failure, Flags, shell_word};
use membership::Member;
use node::RestoreConfig;
use os::RealDisk;
use std::collections::BTreeSet;

/// What a restore has from the file, and not from a flag.
#[derive(Clone, Copy)]
pub(crate) struct Inherited {
    pub has_directories: bool,
    has_members: bool,
    has_token: bool,
}

impl Inherited {
    pub fn of(flags: &Flags) -> Self {
        let lacks = |name| flags.is_given("config-file") && !flags.is_given(name);
        Self {
            has_directories: lacks("data-dir"),
            has_members: lacks("initial-cluster"),
            has_token: lacks("initial-cluster-token"),
        }
    }

    /// Rejects a member list that is out of date. Each member's file may have another, and the restored members would not form
    /// one cluster. A backup without this member is being restored to other hosts, and says nothing about them.
    pub fn check_members(self, config: &RestoreConfig) -> Result<(), Failure> {
        if !self.has_members {
            return Ok(());
        }
        // The restore itself reports an unreadable database.
        let members = open(config).and_then(|root| members(&root)).unwrap_or_default();
        let voters = members.iter().filter(|member| !member.is_learner && !member.name.is_empty());
        let recorded = pairs(voters.map(|member| (&member.name, &member.peer_urls)));
        let own = listed(config, |name| name == config.name);
        let all = listed(config, |_| true);
        if recorded == all || recorded.is_disjoint(&own) {
            return Ok(());
        }
        Err(Failure::arguments(format!(
            "the backup has other voters than initial-cluster in --config-file. Give every member's restore the same list, \
             the backup's:\n  {}\nor the file's:\n  {}",
            flag(recorded),
            flag(all)
        )))
    }

    /// As [`Self::check_members`]. It also derives a new token, because with the old one the old members could join by mistake.
    /// The cluster ID of a continuous backup depends on the point anyway.
    pub fn fit_to_snapshot(self, config: &mut RestoreConfig) -> Result<(), Failure> {
        if self.has_token {
            let index = open(config).and_then(|root| consistent_index(&root)).unwrap_or_default();
            config.token = format!("{}-restored-{index}", config.token);
        }
        self.check_members(config)
    }

    /// The flag that gives the other members the same list, after a space. Empty without a file.
    pub fn members_flag(self, config: &RestoreConfig) -> String {
        if self.is_any() { format!(" {}", flag(listed(config, |_| true))) } else { String::new() }
    }

    /// How to restore the other members from the same snapshot.
    pub fn advice_for_snapshot(self, config: &RestoreConfig) -> Option<String> {
        (self.is_any() && config.initial_cluster.len() > 1).then(|| {
            format!(
                "Restore the other members from the same snapshot before you start any, and add{} --initial-cluster-token={}",
                self.members_flag(config),
                shell_word(&config.token)
            )
        })
    }

    fn is_any(self) -> bool {
        self.has_directories || self.has_members || self.has_token
    }
}

fn listed(config: &RestoreConfig, is_wanted: impl Fn(&str) -> bool) -> BTreeSet<String> {
    pairs(config.initial_cluster.iter().filter(|(name, _)| is_wanted(name)).map(|(name, urls)| (name, urls)))
}

/// `NAME=URL` for each peer URL.
fn pairs<'a>(members: impl Iterator<Item = (&'a String, &'a Vec<String>)>) -> BTreeSet<String> {
    members.flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}"))).collect()
}

fn flag(pairs: BTreeSet<String>) -> String {
    let list = Vec::from_iter(pairs).join(",");
    format!("--initial-cluster={}", shell_word(&extapi::usage::text::escape(list.as_bytes())))
}

fn open(config: &RestoreConfig) -> Option<Root> {
    Root::open_read_only(&RealDisk::new(), &config.snapshot).ok()
}

fn members(root: &Root) -> Option<Vec<Member>> {
    let bucket = root.bucket(Bucket::Members.name().as_bytes())?;
    let (mut cursor, mut members) = (bucket.cursor(b""), Vec::new());
    while let Some((_, json)) = cursor.next().ok()? {
        members.push(Member::from_json(json).ok()?);
    }
    Some(members)
}

fn consistent_index(root: &Root) -> Option<u64> {
    let value = root.bucket(Bucket::Meta.name().as_bytes())?.get(META_CONSISTENT_INDEX).ok()??;
    value.first_chunk().copied().map(u64::from_be_bytes)
}
