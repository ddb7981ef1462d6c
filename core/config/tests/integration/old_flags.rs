//! Flags of older releases are taken as `docs/compat.md` says: none is unknown.

use crate::common::{accept, accept_args, extra, refusal, usage_error};
use crate::flags_of_3_5::FLAGS_OF_3_5;
use config::Style;

#[test]
fn every_flag_of_3_5_is_taken_with_its_default() {
    for (name, value) in FLAGS_OF_3_5 {
        // Alone it is an error in etcd of every release: the next test.
        if name != "listen-client-urls" {
            accept_args(&[format!("--{name}={value}")], &[]);
        }
    }
    let all: Vec<_> = FLAGS_OF_3_5.iter().map(|(name, value)| format!("--{name}={value}")).collect();
    let (config, _) = accept_args(&all, &[]);
    assert_eq!((config.snapshot_count, config.logging.style), (100_000, Style::Capnslog));
    assert_eq!(config.data_dir, "${name}.etcd");
}

#[test]
fn every_flag_of_3_5_is_taken_from_the_environment() {
    for (name, value) in FLAGS_OF_3_5 {
        if name == "listen-client-urls" || value.is_empty() {
            continue;
        }
        let variable = format!("ETCD_{}", name.to_uppercase().replace('-', "_"));
        let (config, _) = accept("", &[(&variable, value)]);
        assert!(config.settings.is_given(name), "{name}");
    }
}

#[test]
fn client_urls_alone_need_an_advertised_one() {
    let error = refusal("--listen-client-urls=http://localhost:2379", &[]);
    assert_eq!(error, "--advertise-client-urls is required when --listen-client-urls is set explicitly");
}

#[test]
fn the_flags_of_3_5_log_these_lines() {
    for (line, lines) in [
        ("--discovery=", &[][..]),
        ("--proxy=off", &[]),
        ("--proxy-failure-wait=5000", &[]),
        ("--proxy-read-timeout=0", &[]),
        ("--enable-v2=false", &[]),
        ("--experimental-enable-v2v3=", &[]),
        ("--enable-v2", &[]),
        ("--proxy-dial-timeout=1", &[]),
        ("--discovery-proxy=", &[]),
        (
            "--log-package-levels=",
            &["Warn flag is deprecated flag=--log-package-levels value= successor=none"],
        ),
        (
            "--logger=capnslog",
            &["Warn Deprecated '--logger=capnslog' flag is set; use '--logger=zap' flag instead"],
        ),
        ("--discovery-fallback=proxy", &[]),
    ] {
        assert_eq!(extra(&accept(line, &[]).1), lines, "{line}");
    }
}

#[test]
fn a_discovery_url_bootstraps_only_a_new_cluster_that_nothing_else_names() {
    let config = |more: &str| accept(&format!("--discovery=http://x:1 {more}"), &[]).0;
    let new = config("--name=a");
    assert_eq!((new.discovery_url(), new.check_bootstrap()), (Some("http://x:1"), Ok(())));
    assert_eq!(new.initial_cluster(), "");
    for other in ["--initial-cluster=a=http://a:1", "--discovery-srv=x"] {
        assert_eq!(config(other).discovery_url(), None);
    }
    let error = |more| config(more).check_bootstrap().unwrap_err().to_string();
    assert!(error("--initial-cluster-state=existing").starts_with("discovery URL should not be set"));
    assert!(error("--proxy=readonly").starts_with("--proxy=readonly starts a v2 proxy, not a member"));
}

#[test]
fn values_go_to_the_successor() {
    let (config, notices) = accept("--debug", &[]);
    assert_eq!(config.logging.level, config::Level::Debug);
    assert_eq!(
        extra(&notices),
        ["Warn flag is deprecated flag=--debug value=true successor=--log-level=debug"]
    );
    let (config, _) = accept("--debug=false", &[]);
    assert_eq!(config.logging.level, config::Level::Info);
    let (config, _) = accept("--log-output stdout", &[]);
    assert_eq!(config.logging.outputs, ["stdout"]);
    let (config, _) = accept("--experimental-compaction-batch-limit 7", &[]);
    assert_eq!(config.compaction_batch_limit, 7);
    let (config, _) = accept("", &[("ETCD_EXPERIMENTAL_SNAPSHOT_CATCHUP_ENTRIES", "9")]);
    assert_eq!(config.snapshot_catchup_entries, 9);
    let (config, notices) = accept("--experimental-initial-corrupt-check", &[]);
    assert!(config.settings.gates().is_on("InitialCorruptCheck"));
    assert_eq!(
        extra(&notices)[0],
        "Warn flag is deprecated flag=--experimental-initial-corrupt-check value=true \
         successor=--feature-gates=InitialCorruptCheck=true"
    );
}

#[test]
fn the_successor_wins_when_both_are_given() {
    let (config, notices) = accept("--debug --log-level error", &[]);
    assert_eq!(config.logging.level, config::Level::Error);
    assert_eq!(extra(&notices).len(), 1);
    let (config, _) = accept("--experimental-compaction-batch-limit 7 --compaction-batch-limit 8", &[]);
    assert_eq!(config.compaction_batch_limit, 8);
    let line = "--experimental-enable-lease-checkpoint --feature-gates LeaseCheckpoint=false";
    assert!(!accept(line, &[]).0.settings.gates().is_on("LeaseCheckpoint"));
}

#[test]
fn names_that_etcd_ignores_are_taken_in_silence() {
    for name in ["cluster-active-size=3", "config=x", "force", "snapshot", "v=2", "vv", "test.coverprofile=x"]
    {
        assert!(extra(&accept(&format!("--{name}"), &[]).1).is_empty(), "{name}");
    }
}

#[test]
fn a_bad_value_of_an_old_flag_is_a_usage_error() {
    assert_eq!(usage_error("--debug=x"), "invalid boolean value \"x\" for -debug: parse error");
    assert_eq!(
        usage_error("--experimental-corrupt-check-time 5"),
        "invalid value \"5\" for flag -experimental-corrupt-check-time: parse error"
    );
}

#[test]
fn variables_that_etcd_3_7_ignores_never_stop_the_start() {
    for flag in config::all_flags().filter(|flag| flag.section == config::Section::Old) {
        for value in ["no", "0", "true", "-1"] {
            accept("--enable-distributed-tracing", &[(&flag.env_name().unwrap(), value)]);
        }
    }
    let (config, _) = accept("--initial-cluster=a=http://a:1", &[("ETCD_DISCOVERY", "http://x:1")]);
    assert_eq!(config.check_bootstrap(), Ok(()));
}

#[test]
fn values_that_only_etcd_3_5_takes_are_accepted() {
    let (config, _) =
        accept("--v2-deprecation=not-yet --auto-compaction-mode= --auto-compaction-retention=1", &[]);
    assert_eq!(config.auto_compaction(), config::AutoCompaction::Off);
    accept("--discovery=http://x:1 --listen-client-urls=http://127.0.0.1:1", &[]);
}
