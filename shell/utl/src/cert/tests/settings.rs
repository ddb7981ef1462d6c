//! The settings that `init` writes, and that a new member gets.

use super::Directory;

const RECIPIENT: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";

impl Directory {
    #[track_caller]
    fn has_lines(&self, member: &str, lines: &[&str]) {
        let text = self.shell(&format!("cat {member}/etcd.yaml"));
        for line in lines {
            assert!(text.lines().any(|it| it.trim() == *line), "no {line} in\n{text}");
        }
    }
}

#[test]
fn init_turns_on_only_what_needs_no_decision_and_rejects_what_a_member_would() {
    let pki = Directory::initialized("defaults");
    pki.has_lines("m1", &["auto-maintenance: true"]);
    pki.shell("! grep -E '^(auto-compaction|listen-metrics|audit|backup|quota)' */etcd.yaml");
    for (flags, reason) in [
        ("--backup-url /backups", "--backup-url"),
        ("--backup-url file:///b --backup-recipients age1x", "not an age public key"),
        (&*format!("--backup-recipients {RECIPIENT}"), "needs --backup-url"),
        ("--auto-compaction-retention 1000", "with its unit"),
        ("--quota-backend-bytes 8", "at least 1MB"),
        ("--audit-log on", "absolute path"),
        ("--listen-metrics --member b=h:2381", "at least 3 apart"),
    ] {
        pki.rejects(&format!("init --output @/new --member a=h {flags}"), reason);
    }
}

#[test]
fn a_new_member_gets_the_options_of_init_at_its_own_address() {
    let options = format!(
        "--backup-url s3://b/etcd --backup-recipients {RECIPIENT} --audit-log /var/log/etcd/audit.log --listen-metrics \
         --auto-compaction-retention 1h --quota-backend-bytes 8GiB"
    );
    for members in ["etcd=10.0.0.1", "etcd=10.0.0.1,b=b.test:3379"] {
        let pki = Directory::new("options");
        pki.run(&format!("init --output @ --member {members} {options}"));
        pki.run("cert issue --dir @ --member new=[fd00::4]:4379");
        pki.has_lines(
            "new",
            &[
                "data-dir: \"/var/lib/etcd/new.etcd\"",
                "listen-client-urls: \"https://[fd00::4]:4379\"",
                "listen-metrics-urls: \"http://[fd00::4]:4381\"",
                "initial-cluster-state: \"existing\"",
                "trusted-ca-file: \"/etc/etcd/new/peer-ca.crt\"",
                "audit-log: \"/var/log/etcd/audit.new.log\"",
                "backup-url: \"s3://b/etcd\"",
                &format!("backup-recipients: \"{RECIPIENT}\""),
                "auto-compaction-retention: \"1h\"",
                "quota-backend-bytes: 8589934592",
                "auto-maintenance: true",
            ],
        );
    }
}

#[test]
fn a_new_member_gets_what_was_added_by_hand_unless_the_members_differ() {
    let pki = Directory::initialized("by-hand");
    pki.shell(
        r"for n in 1 2; do
              echo 'prefixes: {/a/: {keys: 5}}' >m$n/rules.yaml; echo key >m$n/jwt.key; chmod 600 m$n/{jwt.key,etcd.yaml}
              printf '%s\n' 'auto-rejoin-survivor: m1' 'wal-dir: /wal/m'$n 'auth-token: jwt,priv-key=/etc/etcd/m'$n/jwt.key,ttl=5m \
                  'listen-client-urls: https://127.0.0.'$n:2379,http://localhost:9 'pre-vote: no' >>m$n/etcd.yaml
          done
          echo 'force-new-cluster: true' >>m1/etcd.yaml
          sed -i 's/$/\r/; 1s/^/\xef\xbb\xbf/' m2/{etcd,rules}.yaml",
    );
    pki.run("cert issue --dir @ --member m3=127.0.0.3");
    pki.has_lines(
        "m3",
        &[
            "auto-rejoin-survivor: \"m1\"",
            "wal-dir: \"/wal/m3\"",
            "auth-token: \"jwt,priv-key=/etc/etcd/m3/jwt.key,ttl=5m\"",
            "listen-client-urls: \"https://127.0.0.3:2379,http://localhost:9\"",
            "pre-vote: false",
        ],
    );
    assert_eq!(
        pki.shell("grep /a/ m3/rules.yaml >/dev/null; stat -c %a m3/{jwt.key,etcd.yaml}"),
        "600\n600\n"
    );
    pki.shell("! grep force m3/etcd.yaml");

    pki.shell("echo 'max-wals: 9' >>m1/etcd.yaml; : >m1/rules.yaml");
    let issue = "cert issue --dir @ --member m4=127.0.0.4";
    pki.rejects(issue, "m1, m2, m3 differ in max-wals, rules.yaml;");
    pki.rejects(&format!("{issue} --like m9"), "--like");
    pki.run(&format!("{issue} --like m1"));
    pki.has_lines("m4", &["max-wals: 9", "auto-rejoin-survivor: \"m1\""]);
    assert_eq!(pki.shell("cat m4/rules.yaml"), "\n");
}

#[test]
fn a_member_that_joins_the_files_of_0_5_0_gets_no_newer_default() {
    let pki = Directory::initialized("released");
    pki.shell(
        r"rm */*.crl */rules.yaml ca/*.txt; sed -i '/TLSInfo\|CRLFile\|rules-file\|auto-maint/d' */etcd.yaml",
    );
    for member in ["m3=127.0.0.3", "m4=127.0.0.4"] {
        pki.run(&format!("cert issue --dir @ --member {member}"));
    }
    pki.has_lines("m4", &["client-cert-auth: true", "CRLFile: \"/etc/etcd/m4/peer-ca.crl\""]);
    pki.shell("! grep -E 'rules-file|auto-maint' m4/etcd.yaml");
}
