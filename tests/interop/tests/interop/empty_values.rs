//! An unset shell variable never selects a default target, and never widens what a command acts on.

use interop::{MemberSlot, Outcome, Programs, ours, words};
use std::process::Command;

/// `$E` is the address of a member. Each line is rejected before it connects or opens a file.
const WITHOUT_ENDPOINTS: &str = "
    etcdctl --endpoints= get k
    etcdctl --endpoints=, get k
    etcdctl --endpoints=' ' get k
    etcdctl --endpoints= endpoint health
    etcdctl --endpoints= member list
    ETCDCTL_ENDPOINTS= etcdctl get k
    ETCDCTL_ENDPOINTS=, etcdctl get k
    ETCDCTL_ENDPOINTS=' ' etcdctl get k
    etcdutl backup recover file:///none --prefix=/ --to-revision=1 --endpoints=";

/// The flag that the error names, and the line.
const EMPTY_FLAGS: &str = "
    discovery-srv etcdctl --discovery-srv= get k
    discovery-srv ETCDCTL_DISCOVERY_SRV= etcdctl get k
    discovery-srv-name etcdctl --discovery-srv=name.invalid --discovery-srv-name= get k
    cacert etcdctl --endpoints=$E --cacert= get k
    data-dir etcdctl --endpoints=$E defrag --data-dir=
    prefix etcdctl --endpoints=$E check perf --prefix=
    prefix etcdctl --endpoints=$E check datascale --prefix=
    prefix etcdctl --endpoints=$E make-mirror --prefix= $E
    dest-prefix etcdctl --endpoints=$E make-mirror --prefix=a --dest-prefix= $E
    dest-cacert etcdctl --endpoints=$E make-mirror --dest-cacert= $E
    prefix etcdctl --endpoints=$E export --prefix=
    output etcdctl --endpoints=$E export --prefix=a --output=
    prefix etcdctl --endpoints=$E import file --prune --prefix=
    dest-prefix etcdctl --endpoints=$E import file --prune --dest-prefix=
    prefix etcdctl --endpoints=$E diff @1 --prefix=
    separator etcdctl --endpoints=$E ls --separator=
    keep etcdctl --endpoints=$E member prune --keep=m1,
    keep etcdctl --endpoints=$E member prune --keep= --keep=m1
    peer-urls etcdctl --endpoints=$E member replace m1 --peer-urls=
    standby etcdctl --endpoints=$E standby switchover --standby=
    timeline etcdctl --endpoints=$E standby promote --timeline=
    data-dir etcdctl snapshot restore saved --data-dir=
    data-dir etcdutl snapshot restore saved --data-dir=
    name etcdutl snapshot restore saved --name=
    data-dir etcdutl defrag --data-dir=
    data-dir etcdutl migrate --data-dir= --target-version=3.6
    data-dir etcdutl salvage --data-dir=
    wal-dir etcdutl salvage --data-dir=d --wal-dir=
    backup-dir etcdutl backup --data-dir=d --backup-dir=
    endpoints etcdutl preflight --endpoints=,
    data-dir etcdutl backup restore file:///none --data-dir=
    timeline etcdutl backup restore file:///none --timeline=
    to-time etcdutl backup restore file:///none --to-time=
    take-over-once etcdutl backup restore file:///none --take-over-once=
    timeline etcdutl backup take-over file:///none --timeline=
    prefix etcdutl backup log file:///none --values --prefix=
    prefix etcdutl backup recover file:///none --to-revision=1 --endpoints=$E --overwrite --prefix=
    prefix etcdutl backup export file:///none file --prefix=
    user etcdutl cert issue --dir=d --user=";

const EMPTY_ARGUMENTS: &str = "
    etcdctl --endpoints=$E lock '' true
    etcdctl --endpoints=$E elect '' me
    etcdctl --endpoints=$E make-mirror ''
    etcdctl --endpoints=$E snapshot save ''
    etcdctl --endpoints=$E import ''
    etcdutl analyze ''
    etcdutl verify ''
    etcdutl snapshot get ''";

/// The command has an error of its own for these.
const REJECTED_BY_THE_COMMAND: &str = "
    etcdctl --endpoints=$E put k v --lease=
    etcdctl --endpoints=$E get k --rev=
    etcdctl --endpoints=$E del ''
    etcdctl --endpoints=$E compaction ''
    etcdctl --endpoints=$E lease revoke ''
    etcdctl --endpoints=$E member remove ''
    etcdctl --endpoints=$E member promote ''
    etcdctl --endpoints=$E member replace ''
    etcdctl --endpoints=$E move-leader ''
    etcdctl --endpoints=$E user delete ''
    etcdutl hashkv ''
    etcdutl snapshot status ''
    etcdutl snapshot restore ''
    etcdutl backup restore ''";

/// Go's tools accept these too.
const HARMLESS: &str = "
    etcdctl --endpoints=$E, --endpoints= get k
    etcdctl --endpoints=$E --user= --password= --auth-jwt-token= --discovery-srv= --discovery-srv-name= get k
    ETCDCTL_ENDPOINTS=$E ETCDCTL_CACERT= ETCDCTL_USER= ETCDCTL_DISCOVERY_SRV= etcdctl get k
    etcdctl --endpoints=$E get '' --prefix --order= --sort-by=
    etcdctl --endpoints= --cacert= version
    etcdctl --endpoints=$E snapshot save saved
    etcdutl snapshot restore saved --data-dir=restored --wal-dir= --initial-cluster-token=";

/// `suffix` selects Go's tools.
fn run(programs: &Programs, slot: &MemberSlot, suffix: &str, line: &str) -> Outcome {
    let words = words(&line.replace("$E", &slot.endpoint()));
    let (variables, words) = words.split_at(words.iter().take_while(|word| word.starts_with("ETCD")).count());
    let name = format!("{}{suffix}", words[0]);
    let mut command = Command::new(if suffix.is_empty() { ours(&name) } else { programs.path(&name) });
    command.args(&words[1..]).envs(variables.iter().filter_map(|word| word.split_once('=')));
    programs.run_command(command.current_dir(slot.path()))
}

#[test]
fn an_empty_value_is_rejected_unless_it_is_harmless() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl", "etcdctl-3.7", "etcdutl-3.7"]) else {
        return;
    };
    let slot = MemberSlot::new("empty-values");
    let _server = slot.start(&ours("etcd"), &[]);
    let lines = |table: &'static str| table.trim().lines().map(str::trim);
    let check = |line: &str, code: i32, error: &str| {
        let outcome = run(&programs, &slot, "", line);
        assert!(outcome.code() == code && outcome.stderr.contains(error), "{line}: {outcome:?}");
    };
    lines(WITHOUT_ENDPOINTS).for_each(|line| check(line, 2, "Error: etcdclient: no available endpoints"));
    check("etcdctl --endpoints= doctor", 1, "no available endpoints");
    check("ETCDCTL_ENDPOINTS='\"' etcdctl get k", 128, "invalid ETCDCTL_ENDPOINTS");
    check("etcdutl backup recover file:///none --to-revision=1", 128, "either --prefix or --all-keys");
    for (flag, line) in lines(EMPTY_FLAGS).filter_map(|line| line.split_once(' ')) {
        check(line, 128, &format!("Error: empty string is passed to --{flag} option"));
    }
    lines(EMPTY_ARGUMENTS).for_each(|line| check(line, 128, "empty string is passed as the first argument"));
    for line in lines(REJECTED_BY_THE_COMMAND) {
        let outcome = run(&programs, &slot, "", line);
        assert!(outcome.code() != 0 && outcome.stderr.contains("Error: "), "{line}: {outcome:?}");
    }
    for suffix in ["", "-3.7"] {
        lines(HARMLESS).for_each(|line| drop(run(&programs, &slot, suffix, line).expect_success()));
        std::fs::remove_dir_all(slot.path().join("restored")).expect("it was restored");
    }
}
