//! Every command of the original, and the global flags.

use crate::{
    alarm, auth, check, compaction, del, downgrade, elect, endpoint, get, lease, lock, make_mirror, member,
    put, role, snapshot, txn, upkeep, user, version, watch,
};
use cli::{COMPLETION, Command, Failure, Flag, Invocation, Kind, Program, options, print, warn};

/// `etcdctl`.
pub(crate) static PROGRAM: Program = Program {
    root: &ROOT,
    has_titles: true,
    hides_global_flags: true,
    groups: &[KEYS, CLUSTER, CONCURRENCY, AUTHENTICATION, UTILITY],
    footer: "Use \"etcdctl options\" for a list of global command-line options (applies to all commands).",
};

const KEYS: &str = "Key-value commands";
const CLUSTER: &str = "Cluster maintenance commands";
const CONCURRENCY: &str = "Concurrency commands";
const AUTHENTICATION: &str = "Authentication commands";
const UTILITY: &str = "Utility commands";

static ROOT: Command = Command {
    name: "etcdctl",
    about: "The command line of an etcd cluster.",
    shared_flags: GLOBAL_FLAGS,
    commands: &[
        ALARM,
        AUTH,
        Command { group: UTILITY, ..check::COMMAND },
        Command { group: KEYS, ..compaction::COMMAND },
        Command { group: UTILITY, ..COMPLETION },
        Command { group: CLUSTER, ..upkeep::DEFRAG },
        Command { group: KEYS, ..del::COMMAND },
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
        Command { group: KEYS, ..get::COMMAND },
        Command::help(UTILITY),
        Command {
            name: "lease",
            about: "Leases; see `etcdctl lease --help`",
            group: KEYS,
            commands: lease::COMMANDS,
            ..Command::EMPTY
        },
        Command { group: CONCURRENCY, ..lock::COMMAND },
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
        Command { group: KEYS, ..txn::COMMAND },
        USER,
        Command { group: UTILITY, ..version::COMMAND },
        Command { group: KEYS, ..watch::COMMAND },
    ],
    ..Command::EMPTY
};

const GLOBAL_FLAGS: &[Flag] = &[
    Flag::text("auth-jwt-token", "authenticate by this JWT token, without --user and --password"),
    Flag::text("cacert", "verify servers by the certificates of this file"),
    Flag::text("cert", "show servers the certificate of this file"),
    Flag::duration("command-timeout", "5s", "bound of a short command"),
    Flag::switch("debug", "show what the client does"),
    Flag::duration("dial-timeout", "2s", "bound of an attempt to connect"),
    Flag::text("discovery-srv", "find endpoints by the SRV records of this domain").short('d'),
    Flag::text("discovery-srv-name", "suffix of the service's name in those records"),
    Flag { kind: Kind::List, ..Flag::text("endpoints", "addresses of members").default("127.0.0.1:2379") },
    Flag::switch("hex", "show keys and values in hexadecimal"),
    Flag::switch("insecure-discovery", "take SRV records of plain-text endpoints").default("true"),
    Flag::switch("insecure-skip-tls-verify", "do not verify the certificates of servers (for tests only)"),
    Flag::switch("insecure-transport", "connect in plain text").default("true"),
    Flag::duration("keepalive-time", "2s", "time between pings on a connection"),
    Flag::duration("keepalive-timeout", "6s", "bound of the answer to a ping"),
    Flag::text("key", "the key of the certificate --cert"),
    Flag::int("max-recv-bytes", "largest answer taken (0: 2147483647)"),
    Flag::int("max-request-bytes", "largest request sent (0: 2097152)"),
    Flag::text("password", "the password of --user, which then is the name alone"),
    Flag::text("user", "authenticate as username[:password] (asks for the password if it is missing)"),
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
    about: "Alarms; see `etcdctl alarm --help`",
    group: CLUSTER,
    commands: alarm::COMMANDS,
    ..Command::EMPTY
};

const AUTH: Command = Command {
    name: "auth",
    about: "Switches authentication; see `etcdctl auth --help`",
    group: AUTHENTICATION,
    commands: auth::COMMANDS,
    ..Command::EMPTY
};

const DOWNGRADE: Command = Command {
    name: "downgrade",
    about: "Downgrade of the cluster; see `etcdctl downgrade --help`",
    group: CLUSTER,
    commands: downgrade::COMMANDS,
    ..Command::EMPTY
};

const MEMBER: Command = Command {
    name: "member",
    about: "Members of the cluster; see `etcdctl member --help`",
    group: CLUSTER,
    commands: &[member::ADD, member::LIST, member::PROMOTE, member::REMOVE, member::UPDATE],
    ..Command::EMPTY
};

/// Gone since 3.5: it moved keys of the second API to the third.
const MIGRATE: Command = Command {
    name: "migrate",
    about: "Moved keys of the API v2 to the API v3",
    flags: &[
        Flag::text("data-dir", "the data directory"),
        Flag::switch("no-ttl", "leave keys with a time to live out"),
        Flag::text("transformer", "a program that transforms keys"),
        Flag::text("wal-dir", "the directory of the log"),
    ],
    group: UTILITY,
    is_hidden: true,
    run: Some(migrate),
    ..Command::EMPTY
};

fn migrate(_: &Invocation) -> Result<(), Failure> {
    Err(Failure::error(
        "migrate moved keys of the API v2, which is gone; to change the storage version of a directory use `etcdutl migrate`",
    ))
}

const ROLE: Command = Command {
    name: "role",
    about: "Roles; see `etcdctl role --help`",
    group: AUTHENTICATION,
    commands: role::COMMANDS,
    ..Command::EMPTY
};

const SNAPSHOT: Command = Command {
    name: "snapshot",
    about: "Copies of the database of a member",
    group: CLUSTER,
    commands: &[
        Command {
            name: "restore",
            usage: "<filename> [options]",
            about: "Makes a data directory from a snapshot (like etcdutl)",
            flags: utl::SNAPSHOT_RESTORE_FLAGS,
            is_hidden: true,
            run: Some(snapshot_restore),
            ..Command::EMPTY
        },
        snapshot::SAVE,
        Command {
            name: "status",
            usage: "<filename>",
            about: "Shows what a snapshot holds (like etcdutl)",
            is_hidden: true,
            run: Some(snapshot_status),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

/// Moved to etcdutl with 3.6; scripts and books still call it here.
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
    about: "Users; see `etcdctl user --help`",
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
            ("ver", "etcdctl version"),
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
        for line in ["lease", "lease bogus", "snapshot", "put -h", "help put", "endpoint --cluster"] {
            assert!(matches!(resolved(line), Resolved::Help(_)), "{line}");
        }
    }

    #[test]
    fn the_help_of_a_command_has_the_shape_of_the_original() {
        let Resolved::Help(text) = resolved("compaction --help") else { panic!("no help") };
        assert_eq!(
            text,
            "\
Drops the history below a revision

Usage:
  etcdctl compaction [options] <revision> [flags]

Flags:
  -h, --help       help for compaction
      --physical   wait until the history is gone from the disk
Use \"etcdctl options\" for a list of global command-line options (applies to all commands).
"
        );
        let root = help(&PROGRAM, &[PROGRAM.root]);
        assert!(root.contains("\n\nConcurrency commands\n  elect       Takes part"));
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
