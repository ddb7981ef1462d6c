//! Both sides in memory.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

use crate::testing::Authority;
use crate::{
    Accepted, Allowed, Client, ClientAuthentication, ClientOptions, Identity, Parameters, Protocol, Role,
    Server, ServerOptions, Trust, self_signed,
};

pub(crate) fn server_options(identity: Identity) -> ServerOptions {
    ServerOptions {
        role: Role::Clients,
        identity,
        client_authentication: ClientAuthentication::None,
        allowed: Allowed::All,
        revoked: None,
        parameters: Parameters::default(),
    }
}

/// What both sides find: for the client the error, for the server the common name and the protocol.
type Outcome = (Result<(), String>, Option<(Option<String>, Option<Protocol>)>);

/// Connects, sends a word there and back.
pub(crate) async fn meet(server: &Server, client: &Client, host: &str) -> Outcome {
    let remote: SocketAddr = "127.0.0.1:4000".parse().unwrap();
    let (near, far) = duplex(1 << 16);
    let serving = async {
        let Accepted { mut stream, protocol, common_name, .. } = server.accept(far, Some(remote)).await?;
        let mut word = [0; 4];
        stream.read_exact(&mut word).await.unwrap();
        stream.write_all(&word).await.unwrap();
        stream.shutdown().await.unwrap();
        Some((common_name, protocol))
    };
    let calling = async {
        let mut stream = client.connect(near, host).await?;
        stream.write_all(b"word").await?;
        let mut back = Vec::new();
        stream.read_to_end(&mut back).await?;
        if back == b"word" { Ok(()) } else { Err(io::Error::other("cut off")) }
    };
    let (served, called) = tokio::join!(serving, calling);
    (called.map_err(|error| error.to_string()), served)
}

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

pub(crate) fn client(authority: &Authority, identity: Option<Identity>) -> ClientOptions {
    ClientOptions { identity, trust: Trust::File(authority.file()), ..ClientOptions::default() }
}

#[test]
fn a_server_is_verified_by_its_authority_and_its_name() {
    let (authority, other) = (Authority::new("ca"), Authority::new("other"));
    let identity = authority.sign("server", "server", &["localhost", "127.0.0.1"], 1);
    let server = Server::new(server_options(identity)).unwrap();
    let meet = |options: ClientOptions, host| block_on(meet(&server, &Client::new(options).unwrap(), host));
    let accepted = |protocol| (Ok(()), Some((None, protocol)));
    assert_eq!(meet(client(&authority, None), "localhost"), accepted(None));
    assert_eq!(meet(client(&authority, None), "127.0.0.1"), accepted(None));
    let anybody = ClientOptions { trust: Trust::Anybody, ..ClientOptions::default() };
    assert_eq!(meet(anybody, "elsewhere"), accepted(None));
    for protocol in [Protocol::Http1, Protocol::Http2] {
        let options = ClientOptions { protocol: Some(protocol), ..client(&authority, None) };
        assert_eq!(meet(options, "localhost"), accepted(Some(protocol)));
    }
    let refused = |options, host| meet(options, host).0.unwrap_err();
    assert!(
        refused(client(&authority, None), "elsewhere")
            .ends_with("x509: certificate is valid for localhost, not elsewhere")
    );
    assert_eq!(
        refused(client(&other, None), "localhost"),
        "tls: failed to verify certificate: x509: certificate signed by unknown authority"
    );
}

#[test]
fn who_calls_is_verified_by_authority_name_address_and_the_list_of_the_revoked() {
    let (authority, other) = (Authority::new("ca"), Authority::new("other"));
    let identity = authority.sign("server", "server", &["localhost"], 1);
    let options = ServerOptions {
        client_authentication: ClientAuthentication::File(authority.file()),
        ..server_options(identity)
    };
    let check = |options: &ServerOptions, identity: Option<&Identity>| {
        let client = Client::new(client(&authority, identity.cloned())).unwrap();
        let (called, served) = block_on(meet(&Server::new(options.clone()).unwrap(), &client, "localhost"));
        assert_eq!(called.is_ok(), served.is_some(), "{called:?}");
        served.and_then(|(common_name, _)| common_name)
    };
    let root = authority.sign("root", "root", &[], 2);
    assert_eq!(check(&options, Some(&root)).as_deref(), Some("root"));
    assert_eq!(check(&options, None), None);
    assert_eq!(check(&options, Some(&other.sign("root", "root", &[], 2))), None);

    let named = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    let by_name = ServerOptions { allowed: Allowed::CommonNames(named(&["a", "root"])), ..options.clone() };
    assert!(check(&by_name, Some(&root)).is_some());
    assert!(check(&by_name, Some(&authority.sign("b", "b", &["root"], 3))).is_none());
    let by_host = ServerOptions { allowed: Allowed::HostNames(named(&["a.h.example"])), ..options.clone() };
    assert!(check(&by_host, Some(&root)).is_none());
    assert!(check(&by_host, Some(&authority.sign("c", "c", &["*.h.example"], 4))).is_some());
    let by_wildcard =
        ServerOptions { allowed: Allowed::HostNames(named(&["*.H.example"])), ..options.clone() };
    assert!(check(&by_wildcard, Some(&authority.sign("h", "h", &["*.h.example"], 9))).is_some());
    assert!(check(&by_wildcard, Some(&authority.sign("i", "i", &["a.h.example"], 10))).is_none());

    let by_list = ServerOptions { revoked: Some(authority.revoke(&[9, 2])), ..options.clone() };
    assert!(check(&by_list, Some(&root)).is_none());
    assert!(check(&by_list, Some(&authority.sign("d", "d", &[], 5))).is_some());

    let peers = ServerOptions { role: Role::Peers { checks_address: true }, ..options };
    assert!(check(&peers, Some(&root)).is_some(), "a certificate for no address is valid everywhere");
    assert!(check(&peers, Some(&authority.sign("e", "e", &["127.0.0.1"], 6))).is_some());
    assert!(check(&peers, Some(&authority.sign("f", "f", &["10.9.8.7"], 7))).is_none());
    assert!(check(&peers, Some(&authority.sign("g", "g", &["localhost"], 8))).is_some());
}

#[test]
fn a_certificate_that_is_trusted_by_itself_vouches_for_nobody() {
    let authority = Authority::new("ca");
    let alice = authority.sign("alice", "alice", &[], 2);
    let options = ServerOptions {
        client_authentication: ClientAuthentication::File(alice.certificate.clone()),
        ..server_options(authority.sign("server", "server", &["localhost"], 1))
    };
    let check = |identity: &Identity| {
        let client = Client::new(client(&authority, Some(identity.clone()))).unwrap();
        let (_, served) = block_on(meet(&Server::new(options.clone()).unwrap(), &client, "localhost"));
        served.and_then(|(common_name, _)| common_name)
    };
    assert_eq!(check(&alice).as_deref(), Some("alice"));
    assert_eq!(check(&authority.forge(&alice, "alice", "root")), None);
}

#[test]
fn a_member_does_not_dial_a_peer_that_it_would_reject_as_revoked() {
    let authority = Authority::new("ca");
    let own = Server::new(ServerOptions {
        client_authentication: ClientAuthentication::File(authority.file()),
        revoked: Some(authority.revoke(&[3])),
        ..server_options(authority.sign("own", "own", &["localhost"], 1))
    });
    let client = Client::new(client(&authority, None)).unwrap().with_crl_of(Some(&own.unwrap()));
    for (serial, expected) in [(2, Ok(())), (3, Err("transport: certificate serial 03 revoked".to_owned()))] {
        let peer =
            Server::new(server_options(authority.sign("peer", "peer", &["localhost"], serial))).unwrap();
        let (near, far) = duplex(1 << 16);
        let (dialed, _accepted) =
            block_on(async { tokio::join!(client.connect(near, "localhost"), peer.accept(far, None)) });
        assert_eq!(dialed.map(drop).map_err(|error| error.to_string()), expected);
    }
}

#[test]
fn keys_on_the_curve_p_521_serve_and_are_verified() {
    let authority = Authority::with_keys("ca", &rcgen::PKCS_ECDSA_P521_SHA512);
    let identity = authority.sign("server", "server", &["localhost"], 1);
    let root = authority.sign("root", "root", &[], 2);
    for version in ["TLS1.2", "TLS1.3"] {
        let options = ServerOptions {
            client_authentication: ClientAuthentication::File(authority.file()),
            parameters: Parameters::new(version, version, &[]).unwrap(),
            ..server_options(identity.clone())
        };
        let client = Client::new(client(&authority, Some(root.clone()))).unwrap();
        let met = block_on(meet(&Server::new(options).unwrap(), &client, "localhost"));
        assert_eq!(met, (Ok(()), Some((Some("root".to_owned()), None))), "{version}");
    }
}

#[test]
fn changed_files_count_from_the_next_connection_on() {
    let authority = Authority::new("ca");
    let identity = authority.sign("server", "server", &["old"], 1);
    let list = authority.revoke(&[]);
    let server = Server::new(ServerOptions {
        client_authentication: ClientAuthentication::File(authority.file()),
        revoked: Some(list.clone()),
        ..server_options(identity.clone())
    });
    let server = server.unwrap();
    let client = Client::new(client(&authority, Some(authority.sign("root", "root", &[], 2)))).unwrap();
    let is_served = |host| block_on(meet(&server, &client, host)).0.is_ok();
    assert!(is_served("old"));
    let new = authority.sign("new", "server", &["new"], 3);
    std::fs::copy(&new.certificate, &identity.certificate).unwrap();
    assert!(is_served("old"), "half of the change is none");
    std::fs::copy(&new.key, &identity.key).unwrap();
    assert!(is_served("new") && !is_served("old"));
    authority.revoke(&[2]);
    assert!(!is_served("new"));
    authority.revoke(&[4]);
    assert!(is_served("new"));
    std::fs::remove_file(&list).unwrap();
    assert!(!is_served("new"), "nobody knows who is revoked");
}

#[test]
fn self_signed_certificates_are_made_once_and_trusted_by_name() {
    let directory = Authority::new("fixtures");
    let place = directory.directory().join("fixtures/client");
    let make =
        || self_signed::identity(&place, &["localhost".to_owned(), "127.0.0.1".to_owned()], 1).unwrap();
    let identity = make();
    let bytes = std::fs::read(&identity.key).unwrap();
    assert_eq!(make(), identity);
    assert_eq!(std::fs::read(&identity.key).unwrap(), bytes);
    let server = Server::new(server_options(identity.clone())).unwrap();
    let trust = Trust::File(identity.certificate.clone());
    let client = Client::new(ClientOptions { trust, ..ClientOptions::default() }).unwrap();
    assert_eq!(block_on(meet(&server, &client, "127.0.0.1")).0, Ok(()));
    std::fs::write(&identity.key, "-----BEGIN EC PRIVATE KEY-----\nAAAA\n-----END EC PRIVATE KEY-----\n")
        .unwrap();
    assert!(Server::new(server_options(make())).is_ok(), "a key that cannot be used is replaced");
    assert!(std::fs::read_to_string(place.join("key.pem.old1")).unwrap().contains("\nAAAA\n"), "and kept");
    assert_eq!(
        self_signed::identity(&place, &[], 0).unwrap_err().to_string(),
        "selfSignedCertValidity is invalid,it should be greater than 0"
    );
}

#[test]
fn errors_name_the_file_and_speak_as_go_does() {
    let authority = Authority::new("ca");
    let (one, two) = (authority.sign("one", "one", &[], 1), authority.sign("two", "two", &[], 2));
    let error = |certificate: &std::path::Path, key: &std::path::Path| {
        let identity = Identity { certificate: certificate.into(), key: key.into() };
        Server::new(server_options(identity)).unwrap_err().to_string()
    };
    let missing = authority.directory().join("missing");
    assert_eq!(error(&missing, &one.key), format!("open {}: no such file or directory", missing.display()));
    assert!(error(&one.certificate, &two.key).ends_with("tls: private key does not match public key"));
    assert!(error(&one.key, &one.key).ends_with("tls: failed to find any PEM data in certificate input"));
    assert_eq!(
        Identity::from_flags("a", "").unwrap_err().to_string(),
        "KeyFile and CertFile must both be present[key: , cert: a]"
    );
}

/// Why a leaf two levels below a root with `edit` is rejected as a server's, and whether it is accepted as a client's.
fn below_root(edit: fn(&mut rcgen::CertificateParams)) -> (String, bool) {
    let (root, plain) = (Authority::edited("root", None, edit), Authority::new("plain"));
    let middle = Authority::edited("middle", Some(&root), |_| {});
    let leaf = middle.sign("leaf", "leaf", &["localhost"], 1);
    let chain = [&leaf.certificate, &middle.file()].map(|path| std::fs::read(path).unwrap());
    std::fs::write(&leaf.certificate, chain.concat()).unwrap();
    let check = |server, client| {
        block_on(meet(&Server::new(server).unwrap(), &Client::new(client).unwrap(), "localhost"))
    };
    let verifying = ServerOptions {
        client_authentication: ClientAuthentication::File(root.file()),
        ..server_options(plain.sign("server", "server", &["localhost"], 1))
    };
    let error = check(server_options(leaf.clone()), client(&root, None)).0.err().unwrap_or_default();
    let reason = error.trim_start_matches("tls: failed to verify certificate: x509: ");
    (reason.to_owned(), check(verifying, client(&plain, Some(leaf))).1.is_some())
}

#[test]
fn the_limits_of_a_trusted_ca_apply() {
    use rcgen::{BasicConstraints::Constrained, ExtendedKeyUsagePurpose as Usage, IsCa};
    let check =
        |edit, reason: &str, admits_client| assert_eq!(below_root(edit), (reason.to_owned(), admits_client));
    check(|root| root.is_ca = IsCa::Ca(Constrained(1)), "", true);
    check(
        |root| root.is_ca = IsCa::Ca(Constrained(0)),
        "too many intermediates for path length constraint",
        false,
    );
    let (reason, admits_client) = below_root(|root| root.not_after = rcgen::date_time_ymd(2001, 1, 1));
    assert!(reason.starts_with("certificate has expired or is not yet valid: current time 2"), "{reason}");
    assert!(reason.ends_with("Z is after 2001-01-01T00:00:00Z") && !admits_client, "{reason}");
    check(|root| root.extended_key_usages = vec![Usage::ServerAuth], "", false);
    check(
        |root| root.extended_key_usages = vec![Usage::ClientAuth],
        "certificate specifies an incompatible key usage",
        true,
    );
}

#[test]
fn the_first_ca_to_expire_is_reported_until_it_leaves_its_file() {
    let read = |path: &std::path::Path| std::fs::read(path).unwrap();
    let root = Authority::new("root");
    let old = Authority::edited("old", None, |ca| ca.not_after = rcgen::date_time_ymd(2040, 1, 1));
    let middle =
        Authority::edited("middle", Some(&root), |ca| ca.not_after = rcgen::date_time_ymd(2050, 1, 1));
    let (leaf, bundle) = (middle.sign("leaf", "leaf", &[], 1), root.directory().join("bundle.pem"));
    std::fs::write(
        &leaf.certificate,
        [&leaf.certificate, &middle.file(), &root.file()].map(|it| read(it)).concat(),
    )
    .unwrap();
    std::fs::write(&bundle, [read(&root.file()), read(&old.file())].concat()).unwrap();
    let client_authentication = ClientAuthentication::File(bundle.clone());
    let server =
        Server::new(ServerOptions { client_authentication, ..server_options(leaf.clone()) }).unwrap();
    let options = ClientOptions { trust: Trust::File(bundle.clone()), ..client(&root, Some(leaf)) };
    let client = Client::new(options).unwrap();
    let check = |expected: [&str; 3]| {
        for loaded in [server.loaded(), client.loaded()] {
            assert_eq!(
                [loaded.certificate, loaded.chain_ca, loaded.trusted_ca].map(|it| it.unwrap().subject),
                expected
            );
        }
    };
    check(["CN=leaf", "CN=middle", "CN=old"]);
    std::fs::write(&bundle, read(&root.file())).unwrap();
    check(["CN=leaf", "CN=middle", "CN=root"]);
}

#[test]
fn a_certificate_is_worthless_without_its_key() {
    use rustls::sign::{CertifiedKey, SingleCertAndKey};
    let authority = Authority::new("ca");
    let own = authority.sign("own", "own", &["localhost"], 1);
    let other = authority.sign("other", "other", &["localhost"], 2);
    for version in ["TLS1.2", "TLS1.3"] {
        let parameters = Parameters::new(version, version, &[]).unwrap();
        let client_authentication = ClientAuthentication::File(authority.file());
        let server =
            Server::new(ServerOptions { client_authentication, parameters, ..server_options(own.clone()) })
                .unwrap();
        for (holder, is_admitted) in [(&own, true), (&other, false)] {
            let provider = Parameters::default().provider;
            let key = provider.key_provider.load_private_key(holder.read().unwrap().1).unwrap();
            let shown = SingleCertAndKey::from(CertifiedKey::new(own.read().unwrap().0, key));
            let config = rustls::ClientConfig::builder_with_provider(provider)
                .with_safe_default_protocol_versions()
                .unwrap()
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(crate::verify::AnyServer))
                .with_client_cert_resolver(Arc::new(shown));
            let (near, far) = duplex(1 << 16);
            let calling = tokio_rustls::TlsConnector::from(Arc::new(config))
                .connect("localhost".try_into().unwrap(), near);
            let (served, _) = block_on(async { tokio::join!(server.accept(far, None), calling) });
            assert_eq!(served.is_some(), is_admitted, "{version}");
        }
    }
}

#[test]
fn a_fixed_server_name_replaces_the_dialled_host() {
    let authority = Authority::new("ca");
    let server = Server::new(server_options(authority.sign("server", "server", &["a"], 1))).unwrap();
    let named = |name| Client::new(client(&authority, None)).unwrap().with_server_name(name);
    assert!(block_on(meet(&server, &named("a"), "b")).0.is_ok());
    assert!(block_on(meet(&server, &named("b"), "a")).0.is_err());
}

#[test]
fn hosts_that_rustls_rejects_are_verified_like_others() {
    let authority = Authority::new("ca");
    let hosts = ["etcd.1", "etcd-.test", "0.0.0.0"];
    let server = Server::new(server_options(authority.sign("server", "server", &hosts, 1))).unwrap();
    let client = Client::new(client(&authority, None)).unwrap();
    let connect = |host| block_on(meet(&server, &client, host)).0;
    assert_eq!(hosts.map(connect), [Ok(()), Ok(()), Ok(())]);
    assert!(connect("etcd.2").unwrap_err().ends_with("valid for etcd.1, etcd-.test, not etcd.2"));
}
