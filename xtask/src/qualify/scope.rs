//! Which steps a change to a file can affect.

use crate::process;
use std::process::Command;

enum Readers {
    Only(&'static [&'static str]),
    AllBut(&'static [&'static str]),
}
use Readers::{AllBut, Only};

/// These start no server.
const IN_MEMORY: &[&str] = &["sim", "model", "mutants"];

/// The first pattern that matches a path decides. A pattern is a prefix, or with `*` a suffix. Any other path affects every step.
const SCOPES: &[(&str, Readers)] = &[
    ("docs/kubernetes.md", Only(&["packages", "docs"])),
    ("docs/", Only(&["docs"])),
    ("*.md", Only(&["docs"])),
    (".github/", Only(&[])),
    // A record holds the commands of its step.
    ("xtask/src/qualify", Only(&[])),
    ("tests/e2e/", Only(&["docs"])),
    ("tests/compat/", Only(&[])),
    // The release build is trained with the benchmarks' load.
    ("bench/", Only(&["packages", "docs"])),
    ("fuzz/", Only(&["fuzz", "docs"])),
    ("sim/", Only(&["sim", "mutants", "fuzz", "docs"])),
    ("tests/mutants/", Only(&["mutants"])),
    ("tests/model/", Only(&["model", "mutants", "docs"])),
    ("tests/raft-oracle/", Only(&["sim", "docs"])),
    ("packaging/", Only(&["chart", "packages"])),
    ("tests/chart/", Only(&["chart"])),
    ("tests/install/", Only(&["packages", "install", "docs"])),
    ("tests/kubernetes/", Only(&["packages"])),
    ("tests/patroni/", Only(&["clients"])),
    ("tests/suites/", Only(&["faults", "suites"])),
    ("tests/interop/go/v3.7/cmd/bitflips/", Only(&["faults"])),
    ("tests/interop/go/v3.7/cmd/chart/", Only(&["chart"])),
    ("tests/interop/go/v3.7/cmd/footprint/", Only(&["memory"])),
    ("tests/interop/go/v3.7/cmd/mixes/", Only(&["memory"])),
    ("tests/interop/go/v3.7/cmd/runbooks/", Only(&["runbooks"])),
    ("tests/interop/tests/", Only(&["backups", "faults", "clients"])),
    ("tests/interop/src/", Only(&["backups", "faults", "clients", "docs"])),
    ("tests/interop/", AllBut(IN_MEMORY)),
    ("tests/launcher/", AllBut(IN_MEMORY)),
    ("shell/", AllBut(IN_MEMORY)),
    ("oxetcd/", AllBut(IN_MEMORY)),
];

/// Whether the changes between two commits can affect `step`. They can if git does not know a commit.
pub fn is_affected(step: &str, from: &str, to: &str) -> bool {
    let mut diff = Command::new("git");
    diff.current_dir(process::root()).args(["diff", "--name-only", "--no-renames", "-z", from, to, "--"]);
    let Ok(paths) = process::output(&mut diff) else { return true };
    paths.split_terminator('\0').any(|path| reads(step, path))
}

fn reads(step: &str, path: &str) -> bool {
    let matches = |pattern: &str| {
        pattern.strip_prefix('*').map_or(path.starts_with(pattern), |end| path.ends_with(end))
    };
    match SCOPES.iter().find(|(pattern, _)| matches(pattern)) {
        Some((_, Only(steps))) => steps.contains(&step),
        Some((_, AllBut(steps))) => !steps.contains(&step),
        None => true,
    }
}

#[cfg(test)]
mod tests {
    use super::super::STEPS;
    use super::*;

    #[test]
    fn a_change_repeats_the_steps_that_read_the_file_and_an_unlisted_one_repeats_all() {
        let steps =
            |path| Vec::from_iter(STEPS.iter().map(|step| step.name).filter(|step| reads(step, path)));
        assert_eq!(steps("sim/README.md"), ["docs"]);
        assert_eq!(steps("tests/interop/go/v3.7/cmd/chart/main.go"), ["chart"]);
        assert_eq!(steps("shell/ctl/src/lock.rs").len(), STEPS.len() - IN_MEMORY.len());
        for path in ["core/raft/src/lib.rs", "Cargo.lock", "new/file"] {
            assert_eq!(steps(path).len(), STEPS.len(), "{path}");
        }
    }

    #[test]
    fn the_scopes_name_steps_and_paths_that_exist() {
        for (pattern, Only(steps) | AllBut(steps)) in SCOPES {
            assert!(pattern.starts_with('*') || process::root().join(pattern).exists(), "{pattern}");
            assert!(steps.iter().all(|name| STEPS.iter().any(|step| step.name == *name)), "{pattern}");
        }
    }
}
