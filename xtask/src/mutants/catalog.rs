//! Reads `tests/mutants/AREA.txt`.

use crate::process;
use anyhow::{Context, bail, ensure};
use std::fs;

/// The production code without one of its rules.
#[derive(Clone, Default)]
pub struct Mutant {
    pub name: String,
    pub area: String,
    pub rule: String,
    /// The simulator's modes to try, the most promising first.
    pub modes: Vec<String>,
    /// A scenario of the model, for when the simulator finds nothing.
    pub scenario: Option<String>,
    /// Why it breaks no promise, and why its rule stays.
    pub harmless: Option<String>,
    pub edits: Vec<Edit>,
}

/// The replacement of one expression.
#[derive(Clone)]
pub struct Edit {
    pub file: String,
    /// The expression, or `before {{expression}} after`.
    pub pattern: String,
    pub replacement: String,
}

/// All mutants, by area.
pub fn load() -> anyhow::Result<Vec<Mutant>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(process::root().join("tests/mutants"))? {
        let path = entry?.path();
        if let Some(area) = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".txt")) {
            all.extend(parse(area, &fs::read_to_string(&path)?)?);
        }
    }
    all.sort_by(|a, b| a.area.cmp(&b.area));
    for Mutant { name, rule, modes, edits, .. } in &all {
        ensure!(all.iter().filter(|it| it.name == *name).count() == 1, "two mutants are named {name}");
        let has_edits = !edits.is_empty() && edits.iter().all(|edit| !edit.replacement.is_empty());
        ensure!(
            has_edits && !rule.is_empty() && !modes.is_empty(),
            "mutant {name} needs a rule, modes, and a `+` line after each `-` line"
        );
    }
    Ok(all)
}

fn parse(area: &str, text: &str) -> anyhow::Result<Vec<Mutant>> {
    // It takes the lines before the first mutant.
    let mut defaults = Mutant { area: area.into(), ..Mutant::default() };
    let (mut mutants, mut file) = (Vec::new(), None);
    for (number, line) in (1..).zip(text.lines()) {
        let at = |problem: &str| format!("tests/mutants/{area}.txt:{number}: {problem}");
        let (keyword, value) = line.trim().split_once(' ').unwrap_or((line.trim(), ""));
        let mutant = mutants.last_mut().unwrap_or(&mut defaults);
        match keyword {
            "" | "#" => {}
            "mutant" => {
                mutants.push(Mutant { name: value.into(), ..defaults.clone() });
                file = None;
            }
            "rule" => mutant.rule = value.into(),
            "modes" => mutant.modes = value.split_whitespace().map(Into::into).collect(),
            "model" => mutant.scenario = Some(value.into()),
            "harmless" => mutant.harmless = Some(value.into()),
            "file" => file = Some(value),
            "-" => {
                let file = file.with_context(|| at("a `file` line must come first"))?.into();
                mutant.edits.push(Edit { file, pattern: value.into(), replacement: String::new() });
            }
            "+" => {
                let edit = mutant.edits.last_mut().with_context(|| at("a `-` line must come first"))?;
                edit.replacement.extend([value, " "]);
            }
            _ => bail!(at("expected mutant, rule, modes, model, harmless, file, - or +")),
        }
    }
    Ok(mutants)
}
