//! The checks of the Helm chart that need no cluster.

use super::helm;
use crate::prerequisites::{APT, MICROMAMBA};
use crate::{debian, dist, process};
use anyhow::ensure;
use std::process::Command;

const CHART: &str = "packaging/helm/oxetcd";
const STANDBY: &str = "--values=tests/chart/standby.yaml";

/// Values that the chart must reject, each with a part of its error.
const REJECTED: [(&str, &str); 15] = [
    ("replicas=0", "replicas"),
    ("auth.turningOff=true", "set auth.turningOff=false too"),
    ("auth.existingSecret=root,extraArgs={--root-password-file=}", "would override auth.existingSecret"),
    ("replicaCount=5", "replicaCount"),
    ("tls.client.enabled=true", "needs tls.client.existingSecret"),
    ("tls.peer.existingSecret=peer", "set tls.peer.enabled=true"),
    ("backup.url=file:///var/backup", "is not on a volume"),
    ("backup.url=bucket/prefix", "url"),
    ("restore.toRevision=7", "set restore.url"),
    ("recovery.survivor=etcd-3", "must be the name of a pod"),
    ("standby.url=s3://bucket", "set replicas=1"),
    ("replicas=1,standby.url=bucket/prefix", "url"),
    ("replicas=1,standby.url=file:///var/backup", "is not on a volume"),
    ("replicas=1,standby.url=s3://bucket,restore.url=s3://bucket", "clear restore.url or standby.url"),
    ("replicas=1,standby.url=s3://bucket,recovery.survivor=etcd-0", "clear recovery.survivor"),
];

/// The step of CI: lints and renders the chart, and tests its alert rules.
///
/// # Errors
/// The first finding.
pub fn ci() -> anyhow::Result<()> {
    let text = std::fs::read_to_string(process::root().join(CHART).join("Chart.yaml"))?;
    for line in
        [format!("version: {}", env!("CARGO_PKG_VERSION")), format!("appVersion: {}", dist::etcd_tag()?)]
    {
        ensure!(text.lines().any(|it| it == line), "{CHART}/Chart.yaml must have `{line}`");
    }
    if MICROMAMBA.allows("the check of the Helm chart")? {
        render()?;
    }
    if APT.allows("the test of the alert rules")? {
        let mut promtool = Command::new(debian::unpack("prometheus")?.join("usr/bin/promtool"));
        process::run(promtool.current_dir(process::root()).args([
            "test",
            "rules",
            "tests/chart/alerts_test.yaml",
        ]))?;
    }
    Ok(())
}

fn render() -> anyhow::Result<()> {
    let program = helm()?;
    let helm = |arguments: &[&str]| {
        let mut command = Command::new(&program);
        command.current_dir(process::root()).args(arguments);
        command
    };
    for values in [&[][..], &["--values=tests/chart/all-options.yaml"], &[STANDBY]] {
        process::output(helm(&["lint", "--strict", CHART]).args(values))?;
    }
    let all =
        process::output(&mut helm(&["template", "etcd", CHART, "--values=tests/chart/all-options.yaml"]))?;
    let kinds = ["Certificate", "NetworkPolicy", "PodDisruptionBudget", "PrometheusRule", "ServiceMonitor"];
    for kind in kinds {
        ensure!(all.contains(&format!("\nkind: {kind}\n")), "the chart renders no {kind}");
    }
    ensure!(!all.contains("e+0"), "the chart renders a large number as a float");
    let template = |values: &[&str]| process::output(helm(&["template", "etcd", CHART]).args(values));
    let standby = template(&[STANDBY])?;
    for text in [
        "--standby-url=s3://bucket/etcd?region=eu-west-1",
        "--standby-max-lag=1m",
        "--standby-identity=/etc/etcd/standby/identity",
        "mountPath: /etc/etcd/standby,",
        "{name: ETCD_INITIAL_CLUSTER,",
    ] {
        ensure!(standby.contains(text), "a standby lacks {text:?}");
    }
    ensure!(!standby.contains("PodDisruptionBudget"), "a lagging standby would block drains");
    // The second is what `--reuse-values` makes of a release of an older chart.
    for values in ["--set=standby.url=,replicas=3", "--set=standby=null"] {
        ensure!(!template(&[STANDBY, values])?.contains("standby"), "{values} leaves parts of a standby");
    }
    let all = all + "\n" + &standby;
    let manual = std::fs::read_to_string(process::root().join("docs/configuration.md"))?;
    for flag in all.lines().filter_map(|line| line.trim().strip_prefix("- \"--")?.split(['=', '"']).next()) {
        ensure!(manual.contains(&format!("`--{flag}`")), "the chart sets --{flag}, which etcd does not have");
    }
    for (values, error) in REJECTED {
        let output = helm(&["template", "etcd", CHART, "--set", values]).output()?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(
            !output.status.success() && said.contains(error),
            "--set {values} must fail with {error:?}: {said}"
        );
    }
    Ok(())
}
