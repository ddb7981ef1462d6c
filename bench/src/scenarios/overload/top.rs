//! Whether `etcdctl top` names the offender.
//!
//! Each load has its own source address, so no load passes on the figures of another. The offenders of the last few
//! seconds are still in top's window and may rightly rank higher; every other client, such as the victim, may not.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use serde::Deserialize;

use crate::harness::target::Target;
use crate::harness::tools::output;

#[derive(Clone)]
pub(super) struct Top {
    etcdctl: PathBuf,
    /// Earlier offenders, and when each had ended.
    ended: Vec<(String, Instant)>,
}

/// The offender's place among top's clients.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// From 1, earlier offenders included; `None` if it is not listed.
    pub(super) rank: Option<usize>,
    pub(super) is_named: bool,
    /// What top showed, or why it failed.
    pub(super) shown: String,
}

impl Top {
    pub(super) fn new(etcdctl: PathBuf) -> Top {
        Top { etcdctl, ended: Vec::new() }
    }

    pub(super) fn note_end(&mut self, offender: IpAddr) {
        self.ended.push((offender.to_string(), Instant::now()));
    }

    pub(super) fn find(&self, target: &Target, offender: IpAddr) -> Listing {
        let recent = self.ended.iter().filter(|(_, ended)| ended.elapsed() < WINDOW_MAX);
        let recent: Vec<&str> = recent.map(|(address, _)| address.as_str()).collect();
        let mut command = Command::new(&self.etcdctl);
        command.arg(format!("--endpoints={}", target.address)).args(["top", "--once", "-w", "json"]);
        output(&mut command)
            .and_then(|json| listing(&json, &offender.to_string(), &recent))
            .unwrap_or_else(|error| Listing { shown: format!("{error:#}"), ..Listing::default() })
    }
}

fn listing(json: &str, offender: &str, recent: &[&str]) -> anyhow::Result<Listing> {
    #[derive(Deserialize)]
    struct Report {
        clients: Vec<Client>,
    }
    #[derive(Deserialize)]
    struct Client {
        client: String,
    }
    let report: Report = serde_json::from_str(json)?;
    let clients: Vec<&str> = report.clients.iter().map(|client| client.client.as_str()).collect();
    Ok(Listing {
        rank: clients.iter().position(|client| *client == offender).map(|index| index + 1),
        is_named: clients.iter().find(|client| !recent.contains(client)) == Some(&offender),
        shown: format!("it lists {clients:?}"),
    })
}

/// top's window of about 10 s, and a margin.
const WINDOW_MAX: Duration = Duration::from_secs(12);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_offender_may_rank_above_the_offender() {
        let check = |clients: &[&str]| {
            let clients: Vec<_> = clients.iter().map(|name| serde_json::json!({ "client": name })).collect();
            let json = serde_json::json!({ "clients": clients }).to_string();
            let listing = listing(&json, "offender", &["recent"]).unwrap();
            (listing.rank, listing.is_named)
        };
        assert_eq!(check(&["offender", "victim"]), (Some(1), true));
        assert_eq!(check(&["recent", "offender", "victim"]), (Some(2), true));
        assert_eq!(check(&["recent", "victim", "offender"]), (Some(3), false));
        assert_eq!(check(&["recent"]), (None, false));
    }
}
