//! `cert revoke`, and what the other commands do with a revoked key.

use super::*;

impl Directory {
    /// The names of those `files` whose serial numbers OpenSSL finds in `crl`.
    #[track_caller]
    fn listed(&self, crl: &str, files: &str) -> String {
        self.shell(&format!(
            "text=$(openssl crl -inform der -in {crl} -noout -text)
             for file in {files}; do
                 if grep -q $(openssl x509 -in $file -noout -serial | cut -d= -f2) <<<$text; then printf '%s ' $file; fi
             done"
        ))
    }
}

#[test]
fn a_name_is_revoked_with_all_its_replaced_certificates_and_keys() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::initialized("revoke-name");
    pki.run("cert issue --dir @ --user m1");
    for (copy, command) in
        [("1", "renew"), ("2", "renew --new-keys"), ("3", "rotate trust"), ("4", "rotate reissue --offline")]
    {
        pki.shell(&format!("cp users/m1/client.crt {copy}"));
        pki.run(&format!("cert {command} --dir @"));
    }
    pki.shell("mv users/m1/client.crt 5; rm -r users");
    pki.run("cert revoke --dir @ --user m1");
    assert_eq!(pki.listed("m2/client-ca.crl", "[1-5] */*.crt"), "1 2 3 4 5 ");
    pki.shell("openssl crl -inform der -in m1/client-ca.crl -CAfile m1/client-ca.crt -noout 2>&1 | grep 'verify OK'");

    pki.run("cert rotate retire --dir @ --offline");
    pki.run("cert revoke --dir @ --member m2");
    assert_eq!(pki.listed("m1/client-ca.crl", "[1-5] */*.crt"), "1 2 3 4 5 m2/server.crt ");
    assert_eq!(pki.listed("m1/peer-ca.crl", "[1-5] */*.crt"), "m2/peer.crt ");
}

#[test]
fn certificates_without_a_cn_are_renewed_rotated_and_revoked_with_their_user() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::initialized("no-cn");
    for options in ["m1", "m1 --no-cn", "proxy --no-cn --san proxy.test,proxy=::1", "proxy"] {
        pki.run(&format!("cert issue --dir @ --user {options}"));
        pki.rejects(&format!("cert issue --dir @ --user {options}"), "not empty");
    }
    pki.rejects("cert issue --dir @ --user x --san h", "needs --no-cn");
    pki.rejects("cert issue --dir @ --user x --no-cn --san h:1", "IP address");
    pki.shell("cp users/m1.no-cn/client.crt first");
    pki.run("cert renew --dir @ --new-keys");
    for stage in ["trust", "reissue", "retire"] {
        pki.run(&format!("cert rotate {stage} --dir @ --offline"));
    }
    assert_eq!(pki.certificate("users/m1.no-cn/client.crt").subject(), "O=etcd users, OU=m1");
    assert_eq!(pki.certificate("users/proxy.cn/client.crt").subject(), "CN=proxy");
    pki.shell(
        "verify m1/client-ca.crt -x509_strict -purpose sslclient users/*/client.crt
         verify users/proxy/client-ca.crt -x509_strict -purpose sslserver -verify_hostname proxy.test -verify_ip ::1 users/proxy/server.crt
         if verify m1/client-ca.crt -verify_ip 127.0.0.1 users/proxy/server.crt; then exit 1; fi
         ! verify m1/client-ca.crt -purpose sslserver users/proxy/client.crt",
    );

    let files = "first m1/server.crt users/{m1,m1.no-cn,proxy}/client.crt users/proxy/server.crt";
    pki.run("cert revoke --dir @ --user m1");
    let revoked = "first users/m1/client.crt users/m1.no-cn/client.crt ";
    assert_eq!(pki.listed("users/proxy/client-ca.crl", files), revoked);
    pki.run("cert revoke --dir @ --user proxy");
    assert_eq!(
        pki.listed("m2/client-ca.crl", files),
        format!("{revoked}users/proxy/client.crt users/proxy/server.crt ")
    );
}

#[test]
fn a_copy_or_key_is_revoked_without_its_successor() {
    if lacks_openssl() {
        return;
    }
    for leaked in ["old", "key"] {
        let pki = Directory::initialized("revoke-key");
        pki.shell("cp admin/client.crt first");
        pki.run("cert renew --dir @ --new-keys");
        pki.shell("cp admin/client.crt old; cp admin/client.key key");
        pki.run("cert renew --dir @");
        pki.shell("cp admin/client.crt renewed");
        pki.run("cert renew --dir @ --new-keys");
        pki.run(&format!("cert revoke --dir @ {leaked}"));
        assert_eq!(pki.listed("ca/client-ca.crl", "first old renewed */*.crt"), "first old renewed ");
    }
}

#[test]
fn a_revoked_key_is_not_certified_again_while_a_crl_or_the_record_is_left() {
    for loss in ["rm */*.crl", "rm ca/*.txt ca/*.crl"] {
        let pki = Directory::initialized("revoke-renew");
        let old = pki.certificate("admin/client.crt");
        pki.shell("tar cf admin.tar admin");
        pki.run("cert renew --dir @");
        pki.run("cert revoke --dir @ admin");
        pki.shell(&format!("tar xf admin.tar; {loss}"));
        pki.rejects("cert renew --dir @ admin", "revoked");
        for command in ["renew", "renew --new-keys"] {
            pki.run(&format!("cert {command} --dir @"));
        }
        for stage in ["trust", "reissue", "retire"] {
            pki.run(&format!("cert rotate {stage} --dir @ --offline"));
        }
        assert_eq!(pki.certificate("admin/client.crt"), old);
    }
}

#[test]
fn a_directory_without_a_record_gets_crls_that_list_keys_and_keep_earlier_entries() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::initialized("revoke-old");
    pki.run("cert issue --dir @ --user alice");
    pki.shell(
        r"rm */*.crl ca/*.txt; sed -i '/TLSInfo\|CRLFile/d' */etcd.yaml
          printf '[own]\ndatabase=index\ndefault_md=sha256\n' >conf; touch index
          ca() { openssl ca -config conf -name own -cert ca/client-ca.crt -keyfile ca/client-ca.key $*; }
          ca -revoke admin/client.crt; ca -gencrl -crldays 1 -out m2/own.pem
          echo 'ClientTLSInfo: {CRLFile: /etc/etcd/m2/own.pem}' >>m2/etcd.yaml",
    );
    let (invocation, mut transaction) =
        (pki.invocation("cert revoke --dir @"), Transaction::begin(&pki.0).unwrap());
    let report = crate::cert::revoke::plan(&mut transaction, &invocation, &["CN=alice".into()]).unwrap();
    assert!(report.contains("not on record") && report.contains("m1/etcd.yaml; restart"), "{report}");
    drop(transaction);

    pki.run("cert revoke --dir @ --user alice");
    pki.run("cert revoke --dir @ --member m2");
    pki.run("cert issue --dir @ --member m3=127.0.0.3");
    for crl in ["m1/client-ca.crl", "m2/own.pem", "m3/client-ca.crl"] {
        let expected = "admin/client.crt m2/server.crt users/alice/client.crt ";
        assert_eq!(pki.listed(crl, "*/*.crt users/*/*.crt"), expected);
        let crls = tls::Crl::parse_file(&fs::read(pki.0.join(crl)).unwrap()).unwrap();
        assert!(
            crls[0].keys.as_ref().unwrap().contains(&pki.certificate("users/alice/client.crt").key_digest())
        );
    }
    assert_eq!(pki.shell("grep -o '[^/]*crl' m1/etcd.yaml"), "client-ca.crl\npeer-ca.crl\n");
}

#[test]
fn replacing_a_member_names_its_old_endpoint_and_revoking_its_successor_names_the_remedy() {
    let pki = Directory::initialized("revoke-successor");
    let issue = |member: &str| {
        let invocation = pki.invocation(&format!("cert issue --dir @ --member {member}"));
        crate::cert::issue::plan_member(&mut Transaction::begin(&pki.0).unwrap(), &invocation.flags).unwrap()
    };
    let revoke = || {
        let (invocation, mut transaction) =
            (pki.invocation("cert revoke --dir @"), Transaction::begin(&pki.0).unwrap());
        crate::cert::revoke::plan(&mut transaction, &invocation, &["OU=m3".into()]).unwrap()
    };
    assert!(!issue("m3=127.0.0.3").contains("old endpoint"));
    pki.run("cert issue --dir @ --member m3=127.0.0.3");
    pki.shell("rm -r m3");
    assert!(!revoke().contains("now uses"));
    let report = issue("m3=127.0.0.4");
    assert!(report.contains("member replace m3") && report.contains("remove its old endpoint"), "{report}");

    pki.run("cert issue --dir @ --member m3=127.0.0.4");
    let report = revoke();
    assert!(report.contains("/m3 now uses a revoked certificate"), "{report}");
    pki.run("cert revoke --dir @ --member m3");
    let old = pki.certificate("m3/peer.crt");
    pki.run(report.lines().find_map(|line| line.strip_prefix("  etcdutl ")).unwrap());
    assert!(!pki.certificate("m3/peer.crt").has_key_of(&old));
}

#[test]
fn a_doubtful_revocation_changes_nothing() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::initialized("revoke-input");
    for (arguments, reason) in [
        ("--user a admin", "pass either"),
        ("--user m1", "on record"),
        ("--member root", "on record"),
        (".", "all certificates"),
        ("ca", "no PEM certificate that the CA"),
        ("ca/client-ca.key", "no PEM certificate that the CA"),
    ] {
        pki.rejects(&format!("cert revoke --dir @ {arguments}"), reason);
    }
    for (damage, reason) in [
        ("leaf a ca/client-ca -set_serial 7; leaf b ca/client-ca -set_serial 7", "same serial number"),
        ("rm b.*; cp m1/peer-ca.crl m1/client-ca.crl", "CRL of another CA"),
        ("truncate -s 99 m1/client-ca.crl", "not a complete CRL"),
        ("truncate -s -3 ca/*.txt", "is corrupt"),
        (r"sed -zi 's/\n/\r/g' ca/*.txt", "line 1 is corrupt"),
    ] {
        pki.shell(damage);
        pki.rejects("cert revoke --dir @ a.crt", reason);
    }
}
