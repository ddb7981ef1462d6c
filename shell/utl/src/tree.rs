//! Every command of the original, and the global flags.

use crate::{
    analyze, backup, cert, check, check_rules, defrag, get, hashkv, migrate, preflight, restore, salvage,
    status, verify, version,
};
use cli::{COMPLETION, Command, Flag, Program};

/// `etcdutl`.
pub(crate) static PROGRAM: Program = Program {
    root: &ROOT,
    has_titles: false,
    hides_global_flags: false,
    groups: &[],
    footer: "",
    rejects_empty_values: true,
};

static ROOT: Command = Command {
    name: "etcdutl",
    about: "Offline tool for etcd data directories and snapshots.",
    shared_flags: &[
        Flag::duration("timeout", "10s", "timeout for acquiring the database file lock (0: none)"),
        Flag::text("write-out", "output format (fields, json, protobuf, simple, table)")
            .default("simple")
            .one_of(&["fields", "json", "protobuf", "simple", "table"])
            .short('w'),
    ],
    commands: &[
        analyze::COMMAND,
        backup::COMMAND,
        cert::COMMAND,
        check::COMMAND,
        check_rules::COMMAND,
        COMPLETION,
        defrag::COMMAND,
        hashkv::COMMAND,
        Command::help(""),
        cert::INIT,
        migrate::COMMAND,
        preflight::COMMAND,
        salvage::COMMAND,
        Command {
            name: "snapshot",
            about: "Inspects and restores snapshot files",
            commands: &[get::COMMAND, restore::COMMAND, status::COMMAND],
            ..Command::EMPTY
        },
        verify::COMMAND,
        version::COMMAND,
    ],
    ..Command::EMPTY
};

#[cfg(test)]
mod tests {
    use super::*;
    use cli::{Resolved, resolve, validate};

    #[test]
    fn the_table_is_consistent() {
        validate(&PROGRAM);
    }

    #[test]
    fn usage_and_required_flags() {
        let resolved =
            |line: &str| resolve(&PROGRAM, line.split(' ').map(|word| word.as_bytes().to_vec()).collect());
        let Resolved::Refused { text, code: 1 } = resolved("migrate --force") else { panic!("not refused") };
        assert!(
            text.starts_with("Error: required flag(s) \"data-dir\", \"target-version\" not set\nUsage:\n")
        );
        assert!(text.contains("\n\nGlobal Flags:\n      --timeout duration   timeout for"));
        assert!(matches!(resolved("snap stat f"), Resolved::Run { .. }));
        assert!(matches!(resolved("snapshot bogus"), Resolved::Refused { code: 1, .. }));
    }

    #[track_caller]
    fn check(line: &str, expected: &[&str]) {
        let words = format!("__complete {line}").split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let Resolved::Help(found) = resolve(&PROGRAM, words) else { panic!("{line} is not completed") };
        let found: Vec<&str> = found.lines().map(|line| line.split('\t').next().unwrap()).collect();
        assert_eq!(found, expected, "{line:?}");
    }

    #[test]
    fn commands_flags_and_values_are_completed() {
        check("sna", &["snapshot"]);
        check("snapshot ", &["get", "restore", "status"]);
        check("--timeout 5s snap s", &["status"]);
        check("snapshot status --w", &["--write-out"]);
        check("snapshot status -w j", &["json"]);
        check("snapshot status --write-out ", &["fields", "json", "protobuf", "simple", "table"]);
        check("snapshot status --write-out=t", &["--write-out=table"]);
        check("completion p", &["powershell"]);
        // The shell offers files.
        for line in ["snapshot status ", "defrag --data-dir ", "nonsense ", "snapshot status -- --w"] {
            check(line, &[]);
        }
    }
}
