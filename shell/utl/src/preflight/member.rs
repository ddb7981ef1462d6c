//! Tries one member's flags: start-up validation, its WAL, and a handshake with each peer.

use config::{Config, Field, Level, Notice};
use embed::dry_run::{self, DryRun};
use node::preflight::{ClusterFacts, Finding, Grade, Handshake, Setup, Topology};
use os::RealDisk;
use stdx::gostd::arg::{escape, to_path};

/// The configuration that `args` and the environment give, with warnings about it.
pub(super) fn parse(args: &[Vec<u8>]) -> Result<(Box<Config>, Vec<Finding>), Finding> {
    let args: Vec<String> = args.iter().map(|arg| escape(arg)).collect();
    let text = |text: std::ffi::OsString| escape(text.as_encoded_bytes());
    let env: Vec<_> = std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect();
    let (config, notices) = dry_run::parse(&args, &env)
        .map_err(|why| Finding::new(Grade::Obstacle, format!("oxetcd rejects the flags: {why}")))?;
    let is_about_input = |message: &str| {
        ["flag ", "configuration file ", "environment variable "].iter().any(|it| message.starts_with(it))
    };
    let odd = notices.iter().filter(|notice| notice.level >= Level::Warn && is_about_input(&notice.message));
    Ok((config, odd.map(|notice| Finding::new(Grade::Remark, shown(notice))).collect()))
}

/// Validation may block on name lookups, which run a runtime of their own.
fn off_runtime<T: Send>(validate: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(validate).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn would_not_start(why: &str) -> Finding {
    Finding::new(Grade::Obstacle, format!("oxetcd would not start: {why}"))
}

/// Whether the member would start and rejoin. `is_live`: the cluster's facts come from its running members.
/// `dialing` gets the member's way to its peers.
pub(super) async fn check(
    config: &Config,
    facts: &ClusterFacts,
    topology: &Topology,
    is_live: bool,
    dialing: &mut Option<rafthttp::Dialing>,
) -> Vec<Finding> {
    match off_runtime(|| dry_run::v2_proxy(config)) {
        Some(Ok(())) => {
            return vec![Finding::new(
                Grade::Remark,
                "these flags start a v2 proxy; its TLS files and listeners are usable",
            )];
        }
        Some(Err(why)) => return vec![would_not_start(&why)],
        None => {}
    }
    let mut setup = Setup {
        is_live,
        hold: config.hold_cluster_version,
        forces_new_cluster: config.settings.bool("force-new-cluster"),
        // The emulation on v3 proposes no v2 entries.
        enables_v2: config.settings.bool("enable-v2")
            && config.settings.text("experimental-enable-v2v3").is_empty(),
        ..Setup::default()
    };
    let mut findings = read_wal(config, &mut setup);
    match off_runtime(|| DryRun::new(config, is_live)) {
        Err(why) => findings.push(would_not_start(&why)),
        Ok(dry_run) => {
            findings.push(Finding::new(Grade::Fine, "oxetcd accepts the flags and the files that they name"));
            let client = rafthttp::Client::new(dialing.insert(dry_run.dialing().clone()).clone());
            let own = setup.identity.map(|(_, id)| id);
            for (_, urls) in
                topology.members.iter().filter(|(id, _)| topology.members.len() > 1 && Some(*id) != own)
            {
                let mut results = Vec::new();
                for url in urls {
                    results.push((url.clone(), handshake(&client, url).await));
                    if setup.enables_v2 && lacks_v2_store(&client, url).await {
                        findings.push(Finding::v2_unsupported(url));
                    }
                }
                setup.handshakes.push(results);
            }
        }
    }
    findings.extend(setup.findings(facts, topology));
    findings
}

async fn lacks_v2_store(client: &rafthttp::Client, url: &str) -> bool {
    let probe = tokio::time::timeout(std::time::Duration::from_secs(5), client.probe_v2_store(url));
    matches!(probe.await, Ok(Some(probe)) if !probe.applies_v2())
}

fn read_wal(config: &Config, setup: &mut Setup) -> Vec<Finding> {
    let (data_dir, wal_dir) = (config.data_path(), config.wal_dir.as_deref().map(to_path));
    let read = || node::survey_wal(&RealDisk::new(), &data_dir, wal_dir.as_deref());
    // A running member may append or purge during a read.
    match read().or_else(|_| read()).or_else(|_| read()) {
        Ok((identity, findings)) => {
            setup.identity = Some(identity);
            // The survey of a stopped member has them already.
            if setup.is_live { findings } else { Vec::new() }
        }
        Err(_) if !config.settings.is_given("data-dir") && !data_dir.exists() => {
            let text = "the flags have no --data-dir, so the member's data was not checked; started here, it would be empty";
            vec![Finding::new(Grade::Remark, text)]
        }
        Err(error) => {
            let text =
                format!("{error}; run preflight on the member's host, as its user, in its working directory");
            vec![Finding::new(Grade::Obstacle, text)]
        }
    }
}

async fn handshake(client: &rafthttp::Client, url: &str) -> Handshake {
    super::progress(&format!("connecting to peer {url}"));
    match client.members(url).await {
        Ok((cluster, _)) => Handshake::Accepted(cluster),
        Err(rafthttp::Error::Dial { is_deserted: true, .. }) => Handshake::NotListening,
        Err(error) => Handshake::Failed(error.to_string()),
    }
}

fn shown(notice: &Notice) -> String {
    let values = notice.fields.iter().map(|(_, field)| match field {
        Field::Text(text) => text.clone(),
        Field::Number(number) => number.to_string(),
    });
    format!("{}: {}", notice.message, values.collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_parsed_as_by_the_server() {
        let parse =
            |line: &str| parse(&line.split(' ').map(Vec::from).collect::<Vec<_>>()).map(|(_, found)| found);
        assert_eq!(parse("--name m1"), Ok(Vec::new()));
        assert!(parse("--max-wals x").unwrap_err().text.contains("max-wals"));
        assert!(parse("--version").unwrap_err().text.contains("no member"));
        assert!(parse("--debug").unwrap()[0].text.contains("deprecated"));
    }
}
