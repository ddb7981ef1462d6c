//! The commands on real directories. OpenSSL makes the existing CAs, and verifies the results.

mod existing;
mod revocation;
mod settings;

use super::certificate::Certificate;
use super::pem::PemFile;
use super::transaction::{Transaction, files_below};
use crate::print::{Format, record};
use cli::{Failure, Invocation, Resolved, resolve};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use time::{Duration, OffsetDateTime};

/// Unlike `cli::print`, the test runner captures it.
pub(super) fn print(report: impl AsRef<str>) {
    print!("{}", report.as_ref());
}

struct Directory(PathBuf);

impl Directory {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("oxetcd-cert-{}-{name}", std::process::id()));
        fs::create_dir(&path).unwrap();
        Self(path)
    }

    fn initialized(name: &str) -> Self {
        let directory = Self::new(name);
        directory.run("init --output @ --member m1=127.0.0.1 --member m2=127.0.0.2");
        directory
    }

    /// `@` stands for the directory.
    fn invocation(&self, line: &str) -> Invocation {
        let words = line.split(' ').map(|word| word.replace('@', self.0.to_str().unwrap()).into_bytes());
        let Resolved::Run { invocation, .. } = resolve(&crate::tree::PROGRAM, words.collect()) else {
            panic!("{line} does not parse");
        };
        invocation
    }

    fn outcome(&self, line: &str) -> Result<(), Failure> {
        let invocation = self.invocation(line);
        invocation.command().run.unwrap()(&invocation)
    }

    #[track_caller]
    fn run(&self, line: &str) {
        assert_eq!(self.outcome(line), Ok(()), "{line}");
    }

    #[track_caller]
    fn rejects(&self, line: &str, reason: &str) {
        let before = self.contents();
        let message = self.outcome(line).expect_err(line).message;
        assert!(message.contains(reason), "{line}: {message}");
        assert!(before == self.contents(), "{line} has changed files");
    }

    fn contents(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        files_below(&self.0)
            .unwrap()
            .into_iter()
            .map(|path| (path.clone(), fs::read(path).unwrap()))
            .collect()
    }

    fn certificate(&self, name: &str) -> Certificate {
        PemFile::read(&self.0.join(name)).unwrap().certificates().next().unwrap().clone()
    }

    #[track_caller]
    fn shell(&self, script: &str) -> String {
        let mut bash = std::process::Command::new("bash");
        let output =
            bash.args(["-ec", &format!("{FUNCTIONS}{script}")]).current_dir(&self.0).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

const FUNCTIONS: &str = r#"
cert() {
    [ -e $1.key ] || openssl ecparam -genkey -name prime256v1 -out $1.key
    openssl req -x509 -days 1000 -subj /CN=${1##*/} -key $1.key -out $1.crt "${@:2}"
}
leaf() { cert $1 -CA $2.crt -CAkey $2.key -days 30 -addext basicConstraints=CA:FALSE "${@:3}"; }
verify() { openssl verify -CAfile "$@"; }
"#;

/// The tests make and check certificates with it.
fn lacks_openssl() -> bool {
    let version = std::process::Command::new("openssl").arg("version").output();
    let is_fit =
        version.is_ok_and(|it| it.stdout.starts_with(b"OpenSSL ") && !it.stdout.starts_with(b"OpenSSL 1."));
    if !is_fit {
        interop::skip("OpenSSL 3 or later is needed");
    }
    !is_fit
}

#[test]
fn init_writes_strictly_valid_certificates_and_private_keys() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::new("init");
    pki.run("init --output @ --member root=A.test --member no=[fd00::1]:3379 --member 010=fd00::2 --san no=lb.test");
    pki.shell(
        "verify no/peer-ca.crt -x509_strict -purpose sslclient -verify_ip fd00::2 010/peer.crt
         verify admin/client-ca.crt -x509_strict -purpose sslserver -verify_hostname lb.test no/server.crt
         verify no/client-ca.crt -x509_strict -purpose sslclient -attime $((EPOCHSECONDS - 1800)) admin/client.crt
         grep -F 'root=https://a.test:2380,no=https://[fd00::1]:3380,010=https://[fd00::2]:2380' no/etcd.yaml
         grep 'listen-peer-urls: .https://0.0.0.0:2380' root/etcd.yaml
         ! verify no/peer-ca.crt admin/client.crt",
    );
    assert_eq!(pki.shell("stat -c %a */*.key | sort -u"), "600\n");
    assert_eq!(pki.certificate("root/server.crt").x509().subject().to_string(), "OU=root");
    let token = "grep -h token */etcd.yaml | sort -u";
    assert_ne!(pki.shell(token), Directory::initialized("other").shell(token));
}

#[test]
fn bad_input_changes_nothing() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::initialized("input");
    for (members, reason) in [
        ("a", "NAME=HOST"),
        ("../x=h", "a name has"),
        ("Admin=h", "reserved"),
        ("a=h,A=i", "more than case"),
        ("a=h,b=H:2380", "both use"),
        ("a=https://h", "without scheme"),
        ("a=10.0.0.256", "IP address"),
        ("a=::", "cannot dial"),
        ("a=h:65535", "65534"),
        ("a=h --san b=i", "no --member"),
        ("a=h --days 0", "--days"),
        ("a=h --data-dir \x1b", "printable"),
        ("a=h", "not empty"),
    ] {
        pki.rejects(&format!("init --output @ --member {members}"), reason);
    }
    pki.rejects("cert issue --dir @ --user ../x", "--user takes");
    pki.rejects("cert issue --dir @ --member m1=h", "not empty");
    pki.rejects("cert issue --dir @ --member m3=127.0.0.2", "both use");
    pki.rejects("cert renew --dir @ m1 ca", "no certificate of the CA");
    pki.rejects("cert renew --dir @ --ca @/m1/peer.crt", "may not sign");
    pki.rejects("cert renew --dir @ --ca @/m1/peer-ca.crt", "key is missing");
    for (damage, reason) in [
        ("truncate -s 200 m2/peer.crt", "truncated"),
        (": >m2/peer.crt", "no PEM certificate"),
        ("cp m1/peer.key ca/peer-ca.key", "no certificate in it matches"),
        ("openssl pkey -in m1/peer.key -aes128 -passout pass:word -out ca/peer-ca.key", "encrypted"),
    ] {
        pki.shell(damage);
        pki.rejects("cert renew --dir @", reason);
    }
}

#[test]
fn stages_come_in_order_and_each_works_with_the_one_before() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::initialized("stages");
    let rotate = |stage: &str| format!("cert rotate {stage} --dir @ --offline");
    pki.rejects(&rotate("reissue"), "no rotation");
    for stage in ["trust", "reissue", "retire"] {
        pki.shell(&format!(
            "cp m1/client-ca.crt bundle-before-{stage}; cp m1/server.crt leaf-before-{stage}"
        ));
        pki.run(&rotate(stage));
        if stage == "trust" {
            pki.rejects(&rotate("retire"), "`reissue` first");
            pki.shell("cp bundle-before-trust m2/client-ca.crt");
            pki.rejects(&rotate("reissue"), "`trust` first");
            pki.run(&rotate(stage));
        }
        if stage != "retire" {
            let before = pki.contents();
            pki.run(&rotate(stage));
            assert!(before == pki.contents(), "{stage} is not idempotent");
        }
        pki.run(&format!("cert issue --dir @ --user {stage}"));
        pki.run("cert renew --dir @ m2");
        pki.shell(&format!(
            "for bundle in bundle-before-{stage} $(find -name client-ca.crt); do
                 verify $bundle -x509_strict leaf-before-{stage} */server.crt users/*/client.crt
             done"
        ));
    }
    pki.rejects(&rotate("retire"), "no rotation");
    pki.shell(
        "verify ca/client-ca.key.retired-* leaf-before-trust; ! verify m1/client-ca.crt leaf-before-trust",
    );
}

#[test]
fn a_restored_old_ca_issues_nothing() {
    let pki = Directory::initialized("retired");
    pki.shell("tar cf old.tar ca");
    for stage in ["trust", "reissue", "retire"] {
        pki.run(&format!("cert rotate {stage} --dir @ --offline"));
    }
    pki.shell("rm -r ca; tar xf old.tar");
    pki.rejects("cert issue --dir @ --user late", "may be retired");
    pki.rejects("cert issue --dir @ --member late=127.0.0.9", "may be retired");
}

#[test]
fn a_repeated_command_finishes_an_interrupted_one() {
    if lacks_openssl() {
        return;
    }
    let retire = "cert rotate retire --dir @ --offline";
    for interruption in [
        "rm .etcdutl-commit; : >ca/peer-ca.key.etcdutl-2",
        "true",
        "mv ca/peer-ca.key{.etcdutl-2,}; rm ca/peer-ca.key.next",
    ] {
        let pki = Directory::initialized("interrupted");
        pki.run("cert rotate trust --dir @");
        pki.run("cert rotate reissue --dir @ --offline");
        let keys = "for key in ca/*.key*; do openssl pkey -in $key -pubout | cksum; done | sort";
        let before = pki.shell(keys);
        let (invocation, mut transaction) = (pki.invocation(retire), Transaction::begin(&pki.0).unwrap());
        super::rotate::retire(&mut transaction, &invocation.flags).unwrap();
        transaction.commit(&invocation, "").unwrap();
        drop(transaction);
        pki.shell(interruption);

        pki.run(retire);
        assert_eq!(pki.shell(keys), before);
        assert_eq!(pki.shell("find -name '*etcdutl*' -o -name '*.next'"), "");
        pki.run("cert renew --dir @");
        pki.shell("verify m1/peer-ca.crt m2/peer.crt");
    }
}

#[test]
fn concurrent_commands_agree_on_one_new_ca() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::initialized("concurrent");
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| pki.run("cert rotate trust --dir @"));
        }
    });
    assert_eq!(pki.shell("grep -ch BEGIN */*-ca.crt | sort -u"), "2\n");
}

#[test]
fn renewal_by_any_kind_of_ca_keeps_names_usages_owner_and_mode() {
    if lacks_openssl() {
        return;
    }
    for make_ca in [
        "openssl genrsa -traditional -out ca.key 2048; cert ca -subj /DC=a/DC=b/O=x+CN=ca",
        "openssl genpkey -algorithm ed25519 -out ca.key; cert ca",
        "openssl ecparam -genkey -name secp521r1 -out ca.key; cert ca -sha512",
        "cert ca -addext subjectKeyIdentifier=none -addext authorityKeyIdentifier=none",
    ] {
        let pki = Directory::new("existing");
        pki.shell(make_ca);
        pki.shell(
            "leaf a ca -config /dev/null -subj /O=x/O=y/OU=z+CN=a -addext subjectAltName=DNS:a,URI:spiffe://a \
                 -addext extendedKeyUsage=critical,clientAuth -addext authorityKeyIdentifier=none
             cat a.key >>a.crt; chmod 640 a.*; chown 12:34 a.* || true",
        );
        let facts = "openssl x509 -in a.crt -noout -subject -ext subjectAltName,extendedKeyUsage; stat -c '%a %u %g' a.*";
        let (before, old) = (pki.shell(facts), pki.certificate("a.crt"));
        for has_new_keys in [false, true] {
            pki.run(&format!("cert renew --dir @ --ca @/ca.crt --new-keys={has_new_keys}"));
            let new = pki.certificate("a.crt");
            assert_eq!(pki.shell(facts), before);
            assert_ne!(new.x509().raw_serial(), old.x509().raw_serial());
            assert_eq!((new.not_after() - new.not_before()).whole_days(), 30);
            assert_eq!(new.has_key_of(&old), !has_new_keys);
            pki.shell(
                "verify ca.crt a.crt
                 for key in a.*; do cmp <(openssl pkey -in $key -pubout) <(openssl x509 -in a.crt -noout -pubkey); done",
            );
        }
    }
}

#[test]
fn an_intermediate_ca_issues_chains_and_is_not_rotated() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::new("intermediate");
    pki.shell("cert root; cert ca -CA root.crt -CAkey root.key; cat root.crt >>ca.crt; mv ca.key ca-key.pem");
    pki.run("cert issue --dir @ --ca @/ca.crt --member m=h");
    pki.run("cert renew --dir @ --ca @/ca.crt --days 2000");
    pki.shell("verify root.crt -untrusted m/peer.crt m/peer.crt");
    assert_eq!(pki.certificate("m/peer.crt").not_after(), pki.certificate("root.crt").not_after());
    pki.rejects("cert rotate trust --dir @ --ca @/ca.crt", "intermediate");
    pki.rejects("cert rotate trust --dir @ --ca @/root.crt", "subordinate");
}

#[test]
fn kubeadm_nodes_rotate_only_the_etcd_ca() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::new("kubeadm");
    pki.shell(
        "mkdir -p a/etcd; cd a; cert ca; leaf apiserver ca
         cert etcd/ca; leaf etcd/peer etcd/ca; leaf apiserver-etcd-client etcd/ca; cp -r . ../b",
    );
    let others = "cat a/ca.* a/apiserver.*";
    let before = pki.shell(others);
    pki.rejects("cert renew --dir @/a", "--ca");
    pki.rejects("cert renew --dir @/a/etcd --ca @/a/etcd/ca.crt", "left out");
    pki.rejects("cert rotate trust --dir @/a --ca @/b/etcd/ca.crt", "outside --dir");
    pki.run("cert rotate trust --dir @/a --ca @/a/etcd/ca.crt");
    pki.rejects("cert rotate reissue --dir @/a --ca @/a/etcd/ca.crt", "--endpoints");
    pki.shell("cp a/etcd/ca.key.next b/etcd");
    for stage in ["trust", "reissue", "retire"] {
        for node in ["a", "b"] {
            pki.run(&format!("cert rotate {stage} --dir @/{node} --ca @/{node}/etcd/ca.crt --offline"));
        }
    }
    pki.shell("verify a/etcd/ca.crt */etcd/peer.crt */apiserver-etcd-client.crt");
    assert_eq!(pki.shell(others), before);
}

#[test]
fn an_expired_ca_is_listed_and_rotated_but_signs_nothing() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::new("expired");
    let (key, mut params) = (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::default());
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.not_after = OffsetDateTime::now_utc() - Duration::hours(1);
    params.distinguished_name.push(rcgen::DnType::CommonName, "\x1b[2J");
    fs::write(pki.0.join("ca.crt"), params.self_signed(&key).unwrap().pem()).unwrap();
    fs::write(pki.0.join("ca.key"), key.serialize_pem()).unwrap();
    pki.shell("leaf a ca");

    let row = super::list::row(Path::new("\n"), &pki.certificate("ca.crt"));
    let line = record(&row, Format::Simple).unwrap();
    assert!(line.starts_with(r"\x0a, CN=\x1b[2J, CN=\x1b[2J, ") && line.ends_with("expired\n"), "{line:?}");
    assert!(record(&row, Format::Json).unwrap().ends_with("\"daysLeft\":-1}\n"));
    pki.rejects("cert renew --dir @ --ca @/ca.crt", "valid only from");
    for stage in ["trust", "reissue", "retire"] {
        pki.run(&format!("cert rotate {stage} --dir @ --ca @/ca.crt --offline"));
    }
    pki.shell("verify ca.crt a.crt");
}

#[test]
fn new_keys_keep_their_type_and_are_written_as_pkcs8() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::initialized("types");
    pki.shell(
        "openssl genrsa -out a.key 2048; openssl genpkey -algorithm ed25519 -out b.key
         openssl ecparam -genkey -name secp384r1 -out c.key; for name in a b c; do leaf $name ca/client-ca; done
         openssl pkey -in m1/peer.key -text | grep P-256; cp -r ca copy",
    );
    pki.rejects("cert rotate trust --dir @", "second copy");
    let types = "rm -rf copy; for key in *.key */*.key; do openssl pkey -in $key -noout -text | grep Private-Key; done";
    let before = pki.shell(types);
    for stage in ["trust", "reissue --new-keys", "retire"] {
        pki.run(&format!("cert rotate {stage} --dir @ --offline"));
    }
    assert_eq!(pki.shell(types), before);
    pki.shell("for key in *.key */*.key; do openssl pkcs8 -nocrypt -in $key; done");
}

#[test]
fn a_renewal_does_not_revive_a_revoked_key() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::initialized("revoked");
    pki.shell(
        r"printf '[own]\ndatabase=index\ndefault_md=sha256\n' >conf; touch index
          ca() { openssl ca -config conf -name own -cert ca/client-ca.crt -keyfile ca/client-ca.key $*; }
          ca -revoke admin/client.crt; ca -gencrl -crldays 1 -out crl.pem",
    );
    let old = pki.certificate("admin/client.crt");
    pki.rejects("cert renew --dir @ admin", "revoked");
    pki.run("cert renew --dir @");
    assert_eq!(pki.certificate("admin/client.crt"), old);
    pki.run("cert renew --dir @ admin --new-keys");
    pki.run("cert renew --dir @ admin");
}
