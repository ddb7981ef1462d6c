//! No program prints a password or a private key: a table of secrets against the places where they may be typed.

use interop::{MemberSlot, Programs, Server, ours, words};
use rustix::process::Signal;
use std::process::Command;

/// Every secret has this on both sides of each character that a parser may split at.
const MARK: &str = "hunter2";
const PASSWORDS: [&str; 4] =
    ["hunter2", "hunter2/hunter2", "hunter2@hunter2:hunter2", "hunter2#hunter2?hunter2"];
const KEYS: [&str; 4] = [
    "AGE-SECRET-KEY-1HUNTER2",
    "# created: today\n# public key: age1x\nAGE-SECRET-KEY-PQ-1HUNTER2",
    "-----BEGIN EC PRIVATE KEY-----\nhunter2AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA\nhunter2=\n-----END EC PRIVATE KEY-----",
    "LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCghunter2",
];

/// `$S` is the secret, and `$E` the address of a member. `etcd!` has the flags of a new member.
const PLACES_OF_PASSWORDS: &str = "
    etcdctl --endpoints=$E --debug --user=root:$S get k
    etcdctl --endpoints=$E --debug --user=root --password $S get k
    etcdctl --endpoints=$E --debug --auth-jwt-token=$S get k
    etcdctl --endpoints=$E --debug --user=root --password-file=$S get k
    ETCDCTL_USER=root ETCDCTL_PASSWORD=$S etcdctl --endpoints=$E --debug get k
    ETCDCTL_PASSWD=$S etcdctl --endpoints=$E get k
    etcdctl --endpoints=$E get k --pasword=$S
    etcdctl --endpoints=$E get k -password=$S
    etcdctl --endpoints=$E get k -p$S
    etcdctl --endpoints=$E get k '--password $S'
    etcdctl --endpoints=$E get k ---user=root:$S
    etcdctl --endpoints=$E root:$S get k
    etcdctl --endpoints=$E --user root $S get k
    etcdctl --endpoints=$E --user=root --password= $S get k
    etcdctl --endpoints=u:$S@localhost --debug get k
    etcdctl --endpoints=$E user root:$S
    etcdctl --endpoints=$E user passwd root:$S
    etcdctl --endpoints=$E user delete root:$S
    etcdctl --endpoints=$E user get root:$S
    etcdctl --endpoints=$E user grant-role root:$S root
    etcdctl --endpoints=$E --user=root:$S --password=x get k
    etcdctl --endpoints=http://u:$S@$E --debug endpoint status -w table
    etcdctl --endpoints=http://u:$S@$E endpoint health -w json
    etcdctl --endpoints=u:$S@$E endpoint hashkv
    etcdctl --endpoints=http://u:$S,$S@$E get k
    etcdctl --endpoints=http://u:$S@$E defrag
    etcdctl --endpoints=http://u:$S@$E snapshot save saved
    etcdctl --endpoints=http://u:$S@$E top --once -w json
    etcdctl --endpoints=$E member add m2 --peer-urls=ftp://u:$S@$E
    etcdctl --endpoints=$E make-mirror ftp://u:$S@$E
    etcdctl --endpoints=$E standby switchover --standby=ftp://u:$S@$E
    etcdutl preflight --endpoints=ftp://u:$S@$E
    etcdutl preflight --endpoints=$E -- --listen-peer-urls=http://u:$S@host
    etcdutl backup list s3://id:$S@bucket/prefix
    etcdutl backup recover file:///none --all-keys --to-revision=1 --endpoints=ftp://u:$S@$E
    etcdutl snapshot status s3://id:$S@bucket/prefix
    etcdutl snapshot restore saved --initial-advertise-peer-urls=http://u:$S@host
    etcd --listen-peer-urls=http://u:$S@host
    etcd --initial-cluster=default=http://u:$S@host
    etcd --initial-cluster=default=http://u:$S,$S@host:1
    etcd --discovery-pasword=$S
    etcd '--discovery-password $S'
    etcd --discovery-user u $S
    etcd ---discovery-user=u:$S
    ETCD_PASSWORD=$S ETCD_DISCOVERY_USER=u:$S ETCD_DISCOVERY_PASSWORD=$S etcd --heartbeat-interval=0
    etcd! --root-password-file=$S
    etcd! --auth-token=jwt,sign-method=HS256,priv-key=$S
    etcd! --auth-token jwt,sign-method=HS256,secret=$S
    etcd! --backup-url=s3://id:$S@bucket/prefix
    etcd gateway start --listen-addr=nowhere --endpoints=http://u:$S@$E
    etcd grpc-proxy start --listen-addr=127.0.0.1:0 --endpoints=ftp://u:$S@$E";

const PLACES_OF_KEYS: &str = "
    etcdctl --endpoints=$E --debug --cert=$S --key=$S get k
    etcdctl --endpoints=$E --cacert $S get k
    etcdctl --endpoints=$E --user=root --password-file=$S get k
    etcdctl --endpoints=$E make-mirror --dest-key=$S $E
    etcdutl backup list file:///none --identity=$S
    etcdutl snapshot status $S
    etcdutl init --member=m1=localhost --output=made --ca=$S
    etcd $S
    etcd --config-file=$S
    etcd! --standby-url=file:///none --standby-identity=$S
    ETCD_STANDBY_IDENTITY=$S etcd! --standby-url=file:///none
    etcd! --initial-restore-url=file:///none --initial-restore-identity $S
    etcd! --backup-url=file:///none --backup-recipients=$S
    etcd! --peer-cert-file=$S --peer-key-file=$S
    etcd! --auth-token=jwt,sign-method=ES256,priv-key=$S
    etcd grpc-proxy start --listen-addr=127.0.0.1:0 --endpoints=$E --cert=$S --key=$S";

fn command(line: &str, secret: &str, member: &MemberSlot, spare: &MemberSlot) -> Command {
    let fill = |word: String| word.replace("$E", &member.endpoint()).replace("$S", secret);
    let words: Vec<_> = words(line).into_iter().map(fill).collect();
    let (variables, words) = words.split_at(words.iter().take_while(|word| word.starts_with("ETCD")).count());
    let mut command = match words[0].strip_suffix('!') {
        Some(program) => spare.command(&ours(program), &[]),
        None => Command::new(ours(&words[0])),
    };
    command.args(&words[1..]).envs(variables.iter().filter_map(|word| word.split_once('=')));
    command.current_dir(spare.path());
    command
}

fn leaks(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| line.to_lowercase().contains(MARK))
}

#[test]
fn no_secret_is_printed_wherever_it_is_typed() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl"]) else { return };
    let member = MemberSlot::new("secrets");
    let server = member.start(&ours("etcd"), &["--log-level=debug", "--audit-log=stdout", "--bcrypt-cost=4"]);
    let mut found = Vec::new();
    for (secrets, slots) in [(PASSWORDS, PLACES_OF_PASSWORDS), (KEYS, PLACES_OF_KEYS)] {
        for (line, secret) in slots.trim().lines().flat_map(|line| secrets.map(|secret| (line, secret))) {
            let spare = MemberSlot::new("secrets-spare");
            let outcome =
                programs.run_command_with_input(&mut command(line, secret, &member, &spare), "new\nnew\n");
            let output = outcome.stdout + &outcome.stderr;
            assert!(!output.contains("panicked"), "{line}: {output}");
            found.extend(leaks(&output).map(|leak| format!("{line}: {leak}")));
        }
    }
    let logs = server.end_with(Signal::TERM).1;
    found.extend(leaks(&logs).map(str::to_owned));
    assert!(found.is_empty(), "{}", found.join("\n"));
    for shown in [r#"auth_user_change_password:<name:\"root:***\""#, r#""name":"root:***""#] {
        assert!(logs.contains(shown), "no {shown} in the server log and the audit log");
    }
}

#[test]
fn an_endpoint_with_a_password_works_and_is_shown_masked() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let (member, spare) = (MemberSlot::new("secret-endpoint"), MemberSlot::new("secret-proxy"));
    let _server = member.start(&ours("etcd"), &[]);
    let run = |line| programs.run_command(&mut command(line, MARK, &member, &spare));
    let status = run("etcdctl --endpoints=http://u:$S@$E endpoint status").expect_success();
    assert!(status.starts_with(&format!("http://u:***@{}, ", member.endpoint())), "{status}");
    let doctor = run("etcdctl --endpoints=http://u:$S@$E --user=root:$S doctor");
    assert_eq!(leaks(&(doctor.stdout + &doctor.stderr)).next(), None);

    for kind in ["gateway start", "grpc-proxy start --debug --experimental-enable-grpc-logging"] {
        let line = format!("etcd {kind} --endpoints=http://u:$S@$E --listen-addr={}", spare.endpoint());
        let mut proxy = Server::spawn(command(&line, MARK, &member, &spare), spare.path());
        proxy.wait_for("notifying init daemon");
        let user = format!("{}:{MARK}", &kind[..4]);
        programs.etcdctl(&spare.endpoint()).ok(&["user", "add", &user]);
        assert_eq!(leaks(&proxy.end_with(Signal::TERM).1).next(), None, "{kind}");
    }
}
