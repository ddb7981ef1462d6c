//! Shows that the model can fail: it must find a violation without each of the [`RULES`].
//!
//! All mutants are in one build of a copy of the source, and an environment variable chooses between them.

mod rules;

use rules::{RULES, Rule};
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const COPIED: [&str; 7] =
    ["Cargo.lock", "Cargo.toml", "core/proto", "core/raft", "core/stdx", "core/types", "tests/model"];

const SWITCH: &str = r#"
fn is_off(rule: &str) -> bool {
    static OFF: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    OFF.get_or_init(|| std::env::var("RULE_OFF").unwrap_or_default()) == rule
}
"#;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Tries the rules of these `scenarios`, or all if there are none.
pub fn run(scenarios: &[String]) -> Result<(), Box<dyn Error>> {
    let program = build(&root().join("target/model-mutants"))?;
    if !Command::new(&program).args(scenarios).env_remove("RULE_OFF").status()?.success() {
        return Err("the search fails with all rules in place".into());
    }
    let is_chosen = |rule: &&Rule| scenarios.is_empty() || scenarios.iter().any(|name| name == rule.scenario);
    let (rules, mut missed) = (Vec::from_iter(RULES.iter().filter(is_chosen)), 0);
    for Rule { name, scenario, .. } in &rules {
        let output = Command::new(&program).arg(scenario).env("RULE_OFF", name).output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        let violation = text.lines().find_map(|line| line.strip_prefix("VIOLATION: "));
        missed += usize::from(violation.is_none());
        println!("without \"{name}\", {scenario}: {}", violation.unwrap_or("NOTHING FOUND"));
    }
    println!("{} of {} mutants found", rules.len() - missed, rules.len());
    if missed > 0 { Err("a rule is not needed, or the scenario does not reach it".into()) } else { Ok(()) }
}

/// Builds the model in `copy`, with a switch for every rule, and returns the program.
fn build(copy: &Path) -> Result<PathBuf, Box<dyn Error>> {
    fs::create_dir_all(copy)?;
    succeed(Command::new("cp").current_dir(root()).args(["-a", "--parents"]).args(COPIED).arg(copy))?;
    let manifest = fs::read_to_string(copy.join("Cargo.toml"))?;
    let shared = manifest
        .find("[workspace.package]")
        .zip(manifest.find("[profile."))
        .ok_or("Cargo.toml has changed")?;
    let (workspace, profile) = (
        "[workspace]\nresolver = '3'\nmembers = ['tests/model']",
        "[profile.dev]\nopt-level = 1\ndebug = false",
    );
    fs::write(copy.join("Cargo.toml"), [workspace, &manifest[shared.0..shared.1], profile].join("\n"))?;
    let source = copy.join("core/raft/src");
    fs::write(source.join("lib.rs"), fs::read_to_string(source.join("lib.rs"))? + SWITCH)?;
    for rule in RULES {
        let path = source.join(rule.file);
        fs::write(&path, with_switch(&fs::read_to_string(&path)?, rule)?)?;
    }
    succeed(
        Command::new("cargo")
            .current_dir(copy)
            .env("RUSTFLAGS", "-Awarnings")
            .args(["build", "--target-dir=target"]),
    )?;
    Ok(copy.join("target/debug/raft-model"))
}

fn succeed(command: &mut Command) -> Result<(), Box<dyn Error>> {
    if command.status()?.success() { Ok(()) } else { Err(format!("{command:?} has failed").into()) }
}

fn with_switch(source: &str, rule: &Rule) -> Result<String, String> {
    let Rule { name, file, expression, without, .. } = rule;
    match source.matches(expression).count() {
        1 => Ok(source.replace(
            expression,
            &format!("(if crate::is_off({name:?}) {{ {without} }} else {{ {expression} }})"),
        )),
        count => {
            Err(format!("core/raft/src/{file} has `{expression}` {count} times; update the rule \"{name}\""))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenarios::SCENARIOS;

    #[test]
    fn every_rule_names_one_expression_and_a_scenario() {
        for rule in RULES {
            with_switch(&fs::read_to_string(root().join("core/raft/src").join(rule.file)).unwrap(), rule)
                .unwrap();
            assert!(SCENARIOS.iter().any(|scenario| scenario.name == rule.scenario), "{}", rule.name);
        }
    }
}
