//! Every command of the original, and the global flags.

use crate::{
    alarm, auth, check, compaction, context, del, diff, doctor, downgrade, elect, endpoint, export, get,
    import, lease, lock, ls, make_mirror, member, put, role, snapshot, standby, top, txn, upkeep, user,
    version, watch,
};
use cli::{COMPLETION, Command, Failure, Flag, IfEmpty, Invocation, Kind, Program, options, print, warn};

/// `etcdctl`.
pub(crate) static PROGRAM: Program = Program {
    root: &ROOT,
    has_titles: true,
    hides_global_flags: true,
    groups: &[KEYS, CLUSTER, CONCURRENCY, AUTHENTICATION, UTILITY],
    footer: "Use \"etcdctl options\" for a list of global command-line options (applies to all commands).",
    rejects_empty_values: true,
};

const KEYS: &str = "Key-value commands";
const CLUSTER: &str = "Cluster maintenance commands";
const CONCURRENCY: &str = "Concurrency commands";
const AUTHENTICATION: &str = "Authentication commands";
const UTILITY: &str = "Utility commands";

static ROOT: Command = Command {
    name: "etcdctl",
    about: "Command-line client for the etcd v3 API.",
    shared_flags: GLOBAL_FLAGS,
    commands: &[
        ALARM,
        AUTH,
        Command { group: UTILITY, ..check::COMMAND },
        Command { group: KEYS, ..compaction::COMMAND },
        Command { group: UTILITY, ..COMPLETION },
        Command { group: UTILITY, ..context::COMMAND },
        Command { group: CLUSTER, ..upkeep::DEFRAG },
        Command { group: KEYS, ..del::COMMAND },
        Command { group: KEYS, ..diff::COMMAND },
        Command { group: CLUSTER, ..doctor::COMMAND },
        DOWNGRADE,
        Command { group: CONCURRENCY, ..elect::COMMAND },
        Command {
            name: "endpoint",
            about: "Status, health and hash of endpoints; see `etcdctl endpoint --help`",
            group: CLUSTER,
            shared_flags: endpoint::FLAGS,
            commands: endpoint::COMMANDS,
            ..Command::EMPTY
        },
        Command { group: KEYS, ..export::COMMAND },
        Command { group: KEYS, ..get::COMMAND },
        Command::help(UTILITY),
        Command { group: KEYS, ..import::COMMAND },
        Command {
            name: "lease",
            about: "Manages leases; see `etcdctl lease --help`",
            group: KEYS,
            commands: lease::COMMANDS,
            ..Command::EMPTY
        },
        Command { group: CONCURRENCY, ..lock::COMMAND },
        Command { group: KEYS, ..ls::COMMAND },
        Command { group: UTILITY, ..make_mirror::COMMAND },
        MEMBER,
        MIGRATE,
        Command { group: CLUSTER, ..upkeep::MOVE_LEADER },
        Command {
            name: "options",
            about: "Shows the global flags",
            group: UTILITY,
            run: Some(show_options),
            ..Command::EMPTY
        },
        Command { group: KEYS, ..put::COMMAND },
        ROLE,
        SNAPSHOT,
        STANDBY,
        Command { group: CLUSTER, ..top::COMMAND },
        Command { group: KEYS, ..txn::COMMAND },
        USER,
        Command { group: UTILITY, ..version::COMMAND },
        Command { group: KEYS, ..watch::COMMAND },
    ],
    ..Command::EMPTY
};

const GLOBAL_FLAGS: &[Flag] = &[
    Flag::text("auth-jwt-token", "JWT to authenticate with, instead of --user and --password").may_be_empty(),
    Flag::text("cacert", "CA bundle to verify server certificates with"),
    Flag::text("cert", "TLS client certificate file"),
    Flag::duration("command-timeout", "5s", "timeout of commands that are not long-running"),
    Flag::text("context", "named cluster to use; see `etcdctl context --help`"),
    Flag::switch("debug", "enable debug logging"),
    Flag::duration("dial-timeout", "2s", "timeout of a connection attempt"),
    Flag::text("discovery-srv", "domain whose DNS SRV records list the endpoints")
        .if_empty(IfEmpty::AcceptWith("endpoints"))
        .short('d'),
    Flag::text("discovery-srv-name", "suffix of the SRV service name")
        .if_empty(IfEmpty::RejectWith("discovery-srv")),
    Flag {
        kind: Kind::List,
        ..Flag::text("endpoints", "comma-separated client endpoints of the cluster")
            .may_be_empty()
            .default("127.0.0.1:2379")
    },
    Flag::switch("hex", "show keys and values in hexadecimal"),
    Flag::switch("insecure-discovery", "accept endpoints without TLS from SRV discovery").default("true"),
    Flag::switch("insecure-skip-tls-verify", "skip verification of server certificates (insecure)"),
    Flag::switch("insecure-transport", "connect without TLS unless an endpoint or TLS flag asks for it")
        .default("true"),
    Flag::duration("keepalive-time", "2s", "interval between keepalive pings"),
    Flag::duration("keepalive-timeout", "6s", "timeout of a keepalive ping"),
    Flag::text("key", "private key for --cert"),
    Flag::int("max-recv-bytes", "maximum response size in bytes (0: 2147483647)"),
    Flag::int("max-request-bytes", "maximum request size in bytes (0: 2097152)"),
    Flag::text("password", "password for --user, which is then the user name only").may_be_empty(),
    Flag::text("password-file", "file with the password for --user").may_be_empty(),
    Flag::text("user", "authenticate as username[:password] (prompts for a missing password)").may_be_empty(),
    Flag::text("write-out", "output format (fields, json, protobuf, simple, table)")
        .default("simple")
        .one_of(&["fields", "json", "protobuf", "simple", "table"])
        .short('w'),
];

fn show_options(_: &Invocation) -> Result<(), Failure> {
    print(format!("The following options can be passed to any command:\n\n{}", options(&PROGRAM)));
    Ok(())
}

const ALARM: Command = Command {
    name: "alarm",
    about: "Lists and disarms alarms; see `etcdctl alarm --help`",
    group: CLUSTER,
    commands: alarm::COMMANDS,
    ..Command::EMPTY
};

const AUTH: Command = Command {
    name: "auth",
    about: "Enables or disables authentication; see `etcdctl auth --help`",
    group: AUTHENTICATION,
    commands: auth::COMMANDS,
    ..Command::EMPTY
};

const DOWNGRADE: Command = Command {
    name: "downgrade",
    about: "Manages a cluster downgrade; see `etcdctl downgrade --help`",
    group: CLUSTER,
    commands: downgrade::COMMANDS,
    ..Command::EMPTY
};

const STANDBY: Command = Command {
    name: "standby",
    about: "Shows or promotes a standby; see `etcdctl standby --help`",
    group: CLUSTER,
    commands: standby::COMMANDS,
    ..Command::EMPTY
};

const MEMBER: Command = Command {
    name: "member",
    about: "Manages cluster membership; see `etcdctl member --help`",
    group: CLUSTER,
    commands: &[
        member::ADD,
        member::LIST,
        member::PROMOTE,
        member::PRUNE,
        member::REMOVE,
        member::REPLACE,
        member::UPDATE,
    ],
    ..Command::EMPTY
};

/// Gone since 3.5: it moved keys of the second API to the third.
const MIGRATE: Command = Command {
    name: "migrate",
    about: "Removed: migrated v2 keys to the v3 store",
    flags: &[
        Flag::text("data-dir", "path of the data directory"),
        Flag::switch("no-ttl", "skip keys with a TTL"),
        Flag::text("transformer", "a program that transforms keys"),
        Flag::text("wal-dir", "path of the WAL directory"),
    ],
    group: UTILITY,
    is_hidden: true,
    run: Some(migrate),
    ..Command::EMPTY
};

fn migrate(_: &Invocation) -> Result<(), Failure> {
    Err(Failure::error(
        "migrate of v2 keys was removed in etcd 3.5; to change the storage version of a directory use `etcdutl migrate`",
    ))
}

const ROLE: Command = Command {
    name: "role",
    about: "Manages RBAC roles; see `etcdctl role --help`",
    group: AUTHENTICATION,
    commands: role::COMMANDS,
    ..Command::EMPTY
};

const SNAPSHOT: Command = Command {
    name: "snapshot",
    about: "Saves snapshots of a member's database",
    group: CLUSTER,
    commands: &[
        Command {
            name: "restore",
            usage: "<filename> [options]",
            about: "Restores a data directory from a snapshot (deprecated: use etcdutl)",
            flags: utl::SNAPSHOT_RESTORE_FLAGS,
            is_hidden: true,
            run: Some(snapshot_restore),
            ..Command::EMPTY
        },
        snapshot::SAVE,
        Command {
            name: "status",
            usage: "<filename>",
            about: "Shows the status of a snapshot file (deprecated: use etcdutl)",
            is_hidden: true,
            run: Some(snapshot_status),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

/// Moved to etcdutl with 3.6; scripts written for 3.5 still call it here.
fn snapshot_status(invocation: &Invocation) -> Result<(), Failure> {
    warn("Deprecated: Use `etcdutl snapshot status` instead.\n");
    utl::snapshot_status(invocation, upkeep::LOCK_TIMEOUT)
}

/// As [`snapshot_status`].
fn snapshot_restore(invocation: &Invocation) -> Result<(), Failure> {
    warn("Deprecated: Use `etcdutl snapshot restore` instead.\n");
    utl::snapshot_restore(invocation)
}

const USER: Command = Command {
    name: "user",
    about: "Manages users; see `etcdctl user --help`",
    group: AUTHENTICATION,
    commands: user::COMMANDS,
    ..Command::EMPTY
};

#[cfg(test)]
mod tests {
    use super::*;
    use cli::{Resolved, help, resolve, validate};

    fn resolved(line: &str) -> Resolved {
        resolve(&PROGRAM, line.split(' ').map(|word| word.as_bytes().to_vec()).collect())
    }

    fn name_of(line: &str) -> String {
        match resolved(line) {
            Resolved::Run { invocation, .. } => invocation.name(),
            other => panic!("{line} gives {other:?}"),
        }
    }

    #[test]
    fn the_table_is_consistent() {
        validate(&PROGRAM);
    }

    #[test]
    fn commands_may_be_shortened_and_flags_stand_anywhere() {
        for (line, name) in [
            ("endpoint healt", "etcdctl endpoint health"),
            ("--endpoints a:1 -w json mem list", "etcdctl member list"),
            ("member re 1", "etcdctl member remove"),
            ("member r 1", "etcdctl member remove"),
            ("member pr 1", "etcdctl member promote"),
            ("standby s", "etcdctl standby status"),
            ("standby sw", "etcdctl standby switchover"),
            ("member pru", "etcdctl member prune"),
            ("do cancel", "etcdctl downgrade cancel"),
            ("s save f", "etcdctl snapshot save"),
            ("st status", "etcdctl standby status"),
            ("ver", "etcdctl version"),
            ("t", "etcdctl txn"),
            ("top", "etcdctl top"),
            ("snap stat f", "etcdctl snapshot status"),
            ("snap s f", "etcdctl snapshot save"),
            ("compact 3", "etcdctl compaction"),
            ("member --hex list -w table", "etcdctl member list"),
            ("auth disable --user=root:root", "etcdctl auth disable"),
        ] {
            assert_eq!(name_of(line), name, "{line}");
        }
    }

    #[test]
    fn a_doubled_group_is_remarked_on_and_run() {
        let Resolved::Run { invocation, notes } = resolved("lease lease revoke 1f") else {
            panic!("runs nothing")
        };
        assert_eq!(invocation.name(), "etcdctl lease revoke");
        assert_eq!(notes.len(), 1);
        assert_eq!(invocation.args, [b"1f"]);
    }

    #[test]
    fn groups_show_help() {
        for line in ["lease", "snapshot", "put -h", "help put", "endpoint --cluster"] {
            assert!(matches!(resolved(line), Resolved::Help(_)), "{line}");
        }
        assert!(matches!(resolved("lease bogus"), Resolved::Refused { code: 1, .. }));
    }

    #[test]
    fn the_help_of_a_command_has_the_shape_of_the_original() {
        let Resolved::Help(text) = resolved("compaction --help") else { panic!("no help") };
        assert_eq!(
            text,
            "\
Compacts the key history up to a revision

Usage:
  etcdctl compaction [options] <revision> [flags]

Flags:
  -h, --help       help for compaction
      --physical   wait until the old revisions are deleted from the backend
Use \"etcdctl options\" for a list of global command-line options (applies to all commands).
"
        );
        let root = help(&PROGRAM, &[PROGRAM.root]);
        assert!(root.contains("\n\nConcurrency commands\n  elect       Campaigns in"));
        assert!(!root.contains("migrate") && !root.contains("Flags:"));
    }

    #[test]
    fn refusals_are_worded_as_in_the_original() {
        for (line, first, is_with_usage) in [
            (
                "gett",
                "Error: unknown command \"gett\" for \"etcdctl\"\n\nDid you mean this?\n\tget\n\nRun",
                false,
            ),
            (
                "xyz",
                "Error: unknown command \"xyz\" for \"etcdctl\"\nRun 'etcdctl --help' for usage.\n",
                false,
            ),
            (
                "get --bogus",
                "Error: unknown flag: --bogus\nUsage:\n  etcdctl get [options] <key> [range_end] [flags]\n",
                true,
            ),
            ("get -zw", "Error: unknown shorthand flag: 'z' in -zw\nUsage:\n", true),
            ("put -w", "Error: flag needs an argument: 'w' in -w\nUsage:\n", true),
            ("--=x", "Error: bad flag syntax: --=x\nUsage:\n  etcdctl [command]\n", true),
            (
                "-w json --command-timeout abc get a",
                "Error: invalid argument \"abc\" for \"--command-timeout\" flag: time: invalid duration \"abc\"\nUsage:\n",
                true,
            ),
            ("completion", "Error: accepts 1 arg(s), received 0\nUsage:\n  etcdctl completion [bash|", true),
            ("completion foo", "Error: invalid argument \"foo\" for \"etcdctl completion\"\nUsage:\n", true),
        ] {
            let Resolved::Refused { text, code } = resolved(line) else { panic!("{line} is not refused") };
            assert_eq!(code, 1);
            assert!(text.starts_with(first), "{line}: {text}");
            assert_eq!(text.ends_with("\n\n"), is_with_usage, "{line}: {text}");
        }
    }
}
