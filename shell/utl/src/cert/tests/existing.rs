//! What the commands must not do with certificates, keys and CAs of other tools.

use super::*;

#[test]
fn bundles_trust_only_the_issuing_ca_and_trim_repairs_earlier_ones() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::new("bundles");
    pki.shell(
        "cert root; cert mid -CA root.crt -CAkey root.key; cert ca -CA mid.crt -CAkey mid.key; cert own
         cp ca.crt issuing; cat mid.crt root.crt own.crt >>ca.crt; mkdir pki",
    );
    pki.run("cert issue --dir @/pki --ca @/ca.crt --member m=h");
    pki.run("cert issue --dir @/pki --ca @/ca.crt --user u");
    let are_narrow = "for bundle in $(find pki -name '*-ca.crt'); do cmp $bundle issuing; done";
    pki.shell(are_narrow);
    pki.shell("cat mid.crt root.crt own.crt >>pki/m/client-ca.crt; cat root.crt >>pki/users/u/client-ca.crt");
    pki.run("cert trim --dir @/pki/m");
    pki.shell("cat issuing own.crt | cmp - pki/m/client-ca.crt; cp issuing pki/m/client-ca.crt");
    pki.shell("cp root.crt pki/m/peer-ca.crt");
    pki.run("cert trim --dir @/pki/m");
    pki.shell("cmp issuing pki/m/peer-ca.crt");
    // Only the root is left of the CAs above.
    pki.shell("cd pki/users/u; openssl x509 -in client.crt -out leaf; mv leaf client.crt");
    pki.run("cert trim --dir @/pki/users");
    pki.shell(are_narrow);

    pki.shell("mkdir both; cat mid.crt root.crt >both/ca.crt; leaf both/a mid; leaf both/b root");
    let before = pki.contents();
    pki.run("cert trim --dir @/both");
    assert!(before == pki.contents(), "the root issues certificates itself");
}

#[test]
fn new_keys_replace_only_the_key_of_their_certificate() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::new("keys");
    let renew = "cert renew --dir @ --ca @/ca.crt --new-keys a.pem";
    pki.shell("cert ca; leaf a ca; mv a.crt a.pem; mv a.key own; cert a; cp a.key foreign");
    pki.rejects(renew, "no other key is overwritten");
    pki.shell("cat foreign own >a-key.pem");
    for sharing in ["cp a.pem b.crt", "cp own b.key; cert b; ln -sf a-key.pem b.key"] {
        pki.shell(sharing);
        pki.rejects(renew, "needs the same key");
    }
    pki.shell("rm b.key; cp own b.key; ln -s a.pem c.crt; cp own c.key");
    pki.run(renew);
    pki.shell("cmp a.key foreign; cmp b.key own; cat foreign c.key | cmp - a-key.pem");
    assert!(PemFile::read(&pki.0.join("c.key")).unwrap().has_key_of(&pki.certificate("a.pem")));
}

/// Writes `ca` and the certificate `a` of it. Each is valid between two times, in hours from now.
fn dated(pki: &Directory, ca: [i64; 2], leaf: [i64; 2]) {
    let now = OffsetDateTime::now_utc();
    let params = |name: &str, hours: [i64; 2]| {
        let mut params = rcgen::CertificateParams::default();
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        [params.not_before, params.not_after] = hours.map(|hours| now + Duration::hours(hours));
        params
    };
    let (key, mut ca) = (rcgen::KeyPair::generate().unwrap(), params("ca", ca));
    ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    fs::write(pki.0.join("ca.crt"), ca.self_signed(&key).unwrap().pem()).unwrap();
    fs::write(pki.0.join("ca.key"), key.serialize_pem()).unwrap();
    let leaf =
        params("a", leaf).signed_by(&rcgen::KeyPair::generate().unwrap(), &rcgen::Issuer::new(ca, key));
    fs::write(pki.0.join("a.crt"), leaf.unwrap().pem()).unwrap();
}

#[test]
fn a_renewal_keeps_the_period_or_asks_for_it() {
    const YEAR: i64 = 365 * 24;
    let (ca, expiring) = ([-300 * 24, 9 * YEAR], [-YEAR, 24]);
    for (ca, leaf, is_known) in [
        (ca, [-1, 1], true),
        (ca, [-24, 2 * YEAR], true),
        (ca, [ca[0], ca[0] + YEAR], true),
        (ca, [ca[0], 30 * 24], false),
        (expiring, [-90 * 24, expiring[1]], true),
        (expiring, [-24, expiring[1]], false),
    ] {
        let pki = Directory::new("lifetime");
        dated(&pki, ca, leaf);
        let reissue = "cert rotate reissue --dir @ --ca @/ca.crt --offline";
        pki.run("cert rotate trust --dir @ --ca @/ca.crt");
        if !is_known {
            pki.rejects(reissue, "pass --days");
            pki.run(&format!("{reissue} --days 7"));
            continue;
        }
        for command in [reissue, "cert renew --dir @ --ca @/ca.crt"] {
            pki.run(command);
            let new = pki.certificate("a.crt");
            assert_eq!(new.not_after() - new.not_before(), Duration::hours(leaf[1] - leaf[0]), "{leaf:?}");
            assert!(new.not_after() > OffsetDateTime::now_utc() + Duration::HOUR, "{leaf:?}");
        }
    }
}

#[test]
fn nothing_is_issued_that_the_chain_cannot_vouch_for() {
    if lacks_openssl() {
        return;
    }
    let pki = Directory::new("vouch");
    let issue = |whom: &str| format!("cert issue --dir @/pki --ca @/ca.crt {whom}");
    let restricted = |root: &str, ca: &str| {
        pki.shell(&format!(
            r"rm -rf pki; mkdir pki; printf '[ca]\nnameConstraints=permitted;dirName:o\nbasicConstraints=CA:TRUE\n[o]\nO=Acme\n' >conf
              cert root {root}; cert ca -CA root.crt -CAkey root.key {ca}; cat root.crt >>ca.crt"
        ))
    };
    for (root, ca, whom, reason) in [
        ("", "-addext extendedKeyUsage=serverAuth", "--user u", "lacks clientAuth"),
        ("-addext extendedKeyUsage=clientAuth", "", "--member m=h", "lacks serverAuth"),
        ("-addext basicConstraints=CA:TRUE,pathlen:0", "", "--user u", "path length"),
        ("-addext keyUsage=cRLSign", "", "--user u", "may not sign"),
        ("", "-addext 1.2.3=critical,DER:0500", "--user u", "critical extension"),
        ("", "-config conf -extensions ca", "--user u", "do not permit this subject"),
        ("", "-addext 'nameConstraints=excluded;IP:10.0.0.0/255.0.0.0'", "--member m=10.0.0.1", "excluded"),
        (
            "-addext 'nameConstraints=permitted;DNS:a.test'",
            "",
            "--member m=m.a.test --san m=b.test",
            "not permitted",
        ),
    ] {
        restricted(root, ca);
        pki.rejects(&issue(whom), reason);
    }
    pki.run(&issue("--member m=m.a.test"));
    pki.shell("leaf pki/a ca -addext subjectAltName=DNS:b.test");
    pki.rejects("cert renew --dir @/pki --ca @/ca.crt", "not permitted");

    restricted("-days 10", "-addext extendedKeyUsage=clientAuth");
    pki.run(&issue("--user u"));
    let leaf = pki.certificate("pki/users/u/client.crt");
    assert_eq!(leaf.not_after(), pki.certificate("root.crt").not_after());
    assert_eq!(leaf.not_before(), pki.certificate("ca.crt").not_before());

    pki.shell(
        r"printf '[own]\ndatabase=index\ndefault_md=sha256\n' >conf; touch index
          ca() { openssl ca -config conf -name own -cert root.crt -keyfile root.key $*; }
          ca -revoke ca.crt; ca -gencrl -crldays 1 -out pki/root.crl",
    );
    pki.rejects(&issue("--user v"), "revokes the CA");
    pki.rejects("cert renew --dir @/pki --ca @/ca.crt", "revokes the CA");
}
