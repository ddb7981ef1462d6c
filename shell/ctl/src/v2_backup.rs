//! `ETCDCTL_API=2 etcdctl backup`: the one v2 command that needs no v2 client. kubespray runs it before each restart.

use cli::{Command, Failure, Flag, Invocation, Program, Resolved, warn};

static PROGRAM: Program = Program {
    root: &ROOT,
    has_titles: false,
    hides_global_flags: false,
    groups: &[],
    footer: "",
    rejects_empty_values: true,
};

static ROOT: Command = Command { name: "etcdctl", commands: &[BACKUP], ..Command::EMPTY };

const BACKUP: Command = Command {
    name: "backup",
    about: "Copies the v2 store of a data directory into that of a new cluster",
    flags: &[
        Flag::text("backup-dir", "data directory to create"),
        Flag::text("backup-wal-dir", "WAL directory to create").may_be_empty(),
        Flag::text("data-dir", "path of the data directory"),
        Flag::text("wal-dir", "path of the WAL directory").may_be_empty(),
        Flag::switch("with-v3", "also copy the v3 data; the member must be stopped"),
    ],
    required: &["backup-dir", "data-dir"],
    run: Some(backup),
    ..Command::EMPTY
};

/// The global flags of Go's v2 `etcdctl` that take no value.
const GLOBAL_SWITCHES: [&[u8]; 3] = [b"debug", b"insecure-discovery", b"no-sync"];

/// What `args` ask for, if their command is `backup`. The global flags before it concern connections, and are ignored.
pub(crate) fn resolve(mut args: &[Vec<u8>]) -> Option<Resolved> {
    while let Some(name) = flag_name(args.first()?) {
        let has_no_value = name.contains(&b'=') || GLOBAL_SWITCHES.contains(&name);
        args = args.get(if has_no_value { 1 } else { 2 }..)?;
    }
    // Go's v2 `etcdctl` takes long flags with one dash too.
    let with_two_dashes = |arg: &Vec<u8>| match flag_name(arg) {
        Some(name) if BACKUP.flags.iter().any(|flag| name.starts_with(flag.name.as_bytes())) => {
            [b"--", name].concat()
        }
        _ => arg.clone(),
    };
    (args[0] == b"backup").then(|| cli::resolve(&PROGRAM, args.iter().map(with_two_dashes).collect()))
}

fn flag_name(arg: &[u8]) -> Option<&[u8]> {
    arg.strip_prefix(b"--").or_else(|| arg.strip_prefix(b"-"))
}

fn backup(invocation: &Invocation) -> Result<(), Failure> {
    utl::backup_directory(invocation)?;
    if !invocation.flags.bool("with-v3") {
        warn("Note: this backup has only the v2 store; save the v3 keys with `etcdctl snapshot save`");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(line: &str) -> Option<Resolved> {
        resolve(&line.split_whitespace().map(Vec::from).collect::<Vec<_>>())
    }

    #[test]
    fn it_takes_the_command_lines_of_go() {
        for (line, with_v3) in [
            ("backup --data-dir d --backup-dir b", false),
            ("--no-sync -C url --ca-file=backup backup -data-dir d -backup-dir=b -with-v3", true),
        ] {
            let Some(Resolved::Run { invocation, .. }) = resolved(line) else { panic!("{line}") };
            let flags = invocation.flags;
            assert_eq!((flags.path("data-dir"), flags.path("backup-dir")), ("d".into(), "b".into()));
            assert_eq!(flags.bool("with-v3"), with_v3);
        }
    }

    #[test]
    fn other_commands_are_left_alone() {
        for line in ["", "get backup", "--endpoints backup", "--debug", "--endpoints"] {
            assert!(resolved(line).is_none(), "{line}");
        }
    }
}
