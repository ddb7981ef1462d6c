//! The checks of the Helm chart that need no cluster.

mod cases;

use self::cases::{REJECTED, REJECTED_IN_PARENT, RENDERED, RENDERED_IN_PARENT, Rendered};
use crate::prerequisites::{APT, MICROMAMBA};
use crate::{debian, dist, process};
use anyhow::{Context, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

const CHART: &str = "packaging/helm/oxetcd";
const ALL_OPTIONS: &str = "--values=tests/chart/all-options.yaml";
const STANDBY: &str = "--values=tests/chart/standby.yaml";
const PARENT: &str = "apiVersion: v2\nname: application\nversion: 1.0.0\n\
                      dependencies: [{name: oxetcd, alias: etcd, version: '*', condition: etcd.enabled}]\n";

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
    let directory = process::target().join("chart-lint");
    let _missing = std::fs::remove_dir_all(&directory);
    std::fs::create_dir_all(&directory)?;
    let mut rule_tests = vec![process::root().join("tests/chart/alerts_test.yaml")];
    if MICROMAMBA.allows("the check of the Helm chart")? {
        let chart = Chart { helm: super::helm()?, path: CHART.into() };
        check_values_files(&chart)?;
        check_standby(&chart)?;
        check_default_policy(&chart)?;
        check_selectors(&chart)?;
        check_pod_template(&chart)?;
        chart.check(RENDERED, REJECTED)?;
        parent_of(&chart, &directory)?.check(RENDERED_IN_PARENT, REJECTED_IN_PARENT)?;
        rule_tests.push(release_rule_test(&chart, &directory)?);
    }
    if APT.allows("the test of the alert rules")? {
        let mut promtool = Command::new(debian::unpack("prometheus")?.join("usr/bin/promtool"));
        process::run(promtool.args(["test", "rules"]).args(rule_tests))?;
    }
    Ok(())
}

/// A chart, and the program that renders it.
struct Chart {
    helm: PathBuf,
    path: PathBuf,
}

impl Chart {
    fn command(&self, subcommand: &[&str], flags: &[&str]) -> Command {
        let mut command = Command::new(&self.helm);
        command.current_dir(process::root()).args(subcommand).arg(&self.path).args(flags);
        command
    }

    fn template(&self, flags: &[&str]) -> anyhow::Result<String> {
        process::output(&mut self.command(&["template", "etcd"], flags))
    }

    fn check(&self, rendered: &[Rendered], rejected: &[(&str, &str)]) -> anyhow::Result<()> {
        for Rendered { values, has, lacks } in rendered {
            let manifests = self.template(&["--set", values])?;
            for text in *has {
                ensure!(manifests.contains(text), "--set {values} must render {text:?}");
            }
            for text in *lacks {
                ensure!(!manifests.contains(text), "--set {values} must not render {text:?}");
            }
        }
        for (values, error) in rejected {
            let output = self.command(&["template", "etcd"], &["--set", values]).output()?;
            let said = String::from_utf8_lossy(&output.stderr);
            ensure!(
                !output.status.success() && said.contains(error),
                "--set {values} must fail with {error:?}: {said}"
            );
        }
        Ok(())
    }
}

fn check_values_files(chart: &Chart) -> anyhow::Result<()> {
    let manual = std::fs::read_to_string(process::root().join("docs/configuration.md"))?;
    for values in [
        &[][..],
        &[ALL_OPTIONS],
        &[STANDBY],
        &["--values=tests/chart/0.3.0/values.yaml"],
        &["--values=tests/chart/0.3.0/all-options.yaml"],
        &["--values=tests/chart/0.4.0/values.yaml"],
        &["--values=tests/chart/0.4.0/all-options.yaml"],
    ] {
        process::output(&mut chart.command(&["lint", "--strict"], values))?;
        let manifests = chart.template(values)?;
        ensure!(!manifests.contains("e+0"), "{values:?} renders a large number as a float");
        // Argo CD runs a hook before it creates the Secrets that the hook mounts.
        ensure!(!manifests.contains("helm.sh/hook"), "{values:?} renders a hook");
        for flag in
            manifests.lines().filter_map(|it| it.trim().strip_prefix("- \"--")?.split(['=', '"']).next())
        {
            ensure!(
                manual.contains(&format!("`--{flag}`")),
                "the chart sets --{flag}, which etcd does not have"
            );
        }
    }
    let all = chart.template(&[ALL_OPTIONS])?;
    let kinds = ["Certificate", "NetworkPolicy", "PodDisruptionBudget", "PrometheusRule", "ServiceMonitor"];
    for kind in kinds {
        ensure!(all.contains(&format!("\nkind: {kind}\n")), "the chart renders no {kind}");
    }
    Ok(())
}

fn check_standby(chart: &Chart) -> anyhow::Result<()> {
    let standby = chart.template(&[STANDBY])?;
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
        ensure!(
            !chart.template(&[STANDBY, values])?.contains("standby"),
            "{values} leaves parts of a standby"
        );
    }
    Ok(())
}

/// Which releases get a NetworkPolicy, and whether that admits clients from anywhere.
fn check_default_policy(chart: &Chart) -> anyhow::Result<()> {
    let tls = "--set=tls.client.enabled=true,tls.client.existingSecret=tls";
    let auth = "--set=auth.existingSecret=root";
    let cases: [(&[&str], _); 9] = [
        (&[], Some(false)),
        (&[auth], Some(true)),
        (&[tls], Some(false)),
        (&[tls, "--set=tls.client.requireClientCertificate=true"], Some(true)),
        (&[auth, "--set=auth.turningOff=true"], Some(false)),
        (&[auth, "--set=networkPolicy.enabled=true"], Some(false)),
        (&[auth, "--set=networkPolicy.clientsFrom[0].podSelector.matchLabels.a=b"], Some(false)),
        (&["--set=networkPolicy.enabled=false"], None),
        (&["--is-upgrade"], None),
    ];
    for (values, expected) in cases {
        let manifests = chart.template(values)?;
        let policy = manifests.split("\n---").find(|it| it.contains("\nkind: NetworkPolicy\n"));
        let admits_all = policy.map(|it| it.contains("- ports: [{port: 2379}]"));
        ensure!(admits_all == expected, "with {values:?}, the NetworkPolicy is {policy:?}");
    }
    Ok(())
}

/// The pods of Bitnami's chart 8 lack the component label. The Services must select them even if `legacySelector` is wrong.
fn check_selectors(chart: &Chart) -> anyhow::Result<()> {
    for is_legacy in [false, true] {
        let values = format!("--set=legacySelector={is_legacy},networkPolicy.enabled=true");
        let manifests = chart.template(&[&values])?;
        for (kind, key, has_component) in [
            ("Service", "selector", false),
            ("StatefulSet", "selector", !is_legacy),
            ("StatefulSet", "affinity", !is_legacy),
            ("PodDisruptionBudget", "selector", !is_legacy),
            ("NetworkPolicy", "podSelector", !is_legacy),
        ] {
            let objects = manifests.split("\n---").filter(|it| it.contains(&format!("\nkind: {kind}\n")));
            let selectors: Vec<_> = objects.map(|object| block(object, key)).collect();
            let is_right =
                |it: &String| it.contains("/instance") && it.contains("/component") == has_component;
            ensure!(
                !selectors.is_empty() && selectors.iter().all(is_right),
                "with {values}, the {key} of a {kind} is wrong: {selectors:?}"
            );
        }
    }
    Ok(())
}

/// A copy of the objects in another namespace must not lead to the original, and scaling must restart no pod.
fn check_pod_template(chart: &Chart) -> anyhow::Result<()> {
    for values in ["--set=replicas=3", ALL_OPTIONS, STANDBY] {
        let manifests = chart.template(&["--namespace=original", values])?;
        for key in ["template", "subjects", "ingress"] {
            let text = block(&manifests, key);
            ensure!(!text.contains("original"), "with {values}, `{key}` has the release's namespace: {text}");
        }
        let variables = block(&manifests, "env");
        let (earlier, _) =
            variables.split_once("name: POD_NAMESPACE\n").context("the pods lack POD_NAMESPACE")?;
        ensure!(
            !earlier.contains("$(POD_NAMESPACE)"),
            "with {values}, POD_NAMESPACE is used before it is set"
        );
    }
    let five = block(&chart.template(&[ALL_OPTIONS])?, "template");
    let seven = block(&chart.template(&[ALL_OPTIONS, "--set=replicas=7"])?, "template");
    ensure!(five.contains("volumes:"), "the pod template is incomplete: {five}");
    ensure!(five == seven, "the pod template depends on replicas");
    Ok(())
}

/// The lines below the first `key` of a YAML document.
fn block(document: &str, key: &str) -> String {
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let mut lines = document.lines().skip_while(|line| line.trim().strip_suffix(':') != Some(key));
    let depth = lines.next().map_or(0, indentation);
    lines.take_while(|line| indentation(line) > depth).collect::<Vec<_>>().join("\n")
}

/// Writes an application's chart that has `chart` as a dependency.
fn parent_of(chart: &Chart, directory: &Path) -> anyhow::Result<Chart> {
    let path = directory.join("parent");
    std::fs::create_dir_all(&path)?;
    std::fs::write(path.join("Chart.yaml"), PARENT)?;
    std::fs::copy(process::root().join("tests/chart/parent.yaml"), path.join("values.yaml"))?;
    process::output(chart.command(&["package"], &["--destination"]).arg(path.join("charts")))?;
    Ok(Chart { helm: chart.helm.clone(), path })
}

/// Writes the rules of one release and their test, and returns the test's path.
fn release_rule_test(chart: &Chart, directory: &Path) -> anyhow::Result<PathBuf> {
    let flags = ["--set=metrics.prometheusRule.enabled=true", "--show-only=templates/monitoring.yaml"];
    let manifest = chart.template(&flags)?;
    let (_, rules) = manifest.split_once("\nspec:").context("the PrometheusRule has no spec")?;
    std::fs::write(directory.join("rules.yaml"), rules)?;
    let test = directory.join("test.yaml");
    std::fs::copy(process::root().join("tests/chart/release_alerts_test.yaml"), &test)?;
    Ok(test)
}
