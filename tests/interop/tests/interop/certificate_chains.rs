//! Random certificate chains in real handshakes, with Go's `crypto/x509` as the oracle.
//!
//! `OXETCD_CHAINS="--seed=N --count=N"` runs other or more chains.

use interop::{Authority, Programs, Scratch};
use tls::{
    Allowed, Client, ClientAuthentication, ClientOptions, Identity, Parameters, Role, Server, ServerOptions,
    Trust,
};

async fn handshake(server: ServerOptions, client: ClientOptions, host: &str) -> Result<(), String> {
    let server = Server::new(server).map_err(|error| error.to_string())?;
    let client = Client::new(client).map_err(|error| error.to_string())?;
    let (near, far) = tokio::io::duplex(1 << 16);
    let (accepted, connected) = tokio::join!(server.accept(far, None), client.connect(near, host));
    connected.map_err(|error| error.to_string())?;
    accepted.map(drop).ok_or_else(|| "rejected by the server".to_owned())
}

#[tokio::test]
async fn chains_are_accepted_and_rejected_as_by_go() {
    let Some(programs) = Programs::find(&["chains"]) else { return };
    let flags = std::env::var("OXETCD_CHAINS").unwrap_or_else(|_| "--seed=1 --count=3000".to_owned());
    let samples = programs.run("chains", &flags.split(' ').collect::<Vec<_>>()).expect_success();
    let scratch = Scratch::new("chains");
    let plain = Authority::new(scratch.path(), "plain").sign("server", &[], 1);
    let plain = Identity { certificate: plain.certificate.into(), key: plain.key.into() };
    let (mut differences, mut accepted) = (Vec::new(), 0);
    for (number, line) in samples.lines().enumerate() {
        let sample: serde_json::Value = serde_json::from_str(line).expect("a line is JSON");
        let text = |name: &str| sample[name].as_str().expect("a sample has every field");
        let [trusted, certificate, key] = ["Trusted", "Chain", "Key"].map(|name| {
            let path = scratch.path().join(format!("{number}-{name}.pem"));
            std::fs::write(&path, text(name)).expect("a file can be written");
            path
        });
        let identity = Identity { certificate, key };
        let version = ["TLS1.2", "TLS1.3"][number % 2];
        let server = |identity: &Identity, client_authentication| ServerOptions {
            role: Role::Clients,
            identity: identity.clone(),
            client_authentication,
            allowed: Allowed::All,
            revoked: None,
            parameters: Parameters::new(version, version, &[]).expect("the version exists"),
        };
        let client = |identity, trust| ClientOptions { identity, trust, ..ClientOptions::default() };
        for (verdict, server, client) in [
            (
                "ServerVerdict",
                server(&identity, ClientAuthentication::None),
                client(None, Trust::File(trusted.clone())),
            ),
            (
                "ClientVerdict",
                server(&plain, ClientAuthentication::File(trusted)),
                client(Some(identity), Trust::Anybody),
            ),
        ] {
            let (found, expected) = (handshake(server, client, text("Host")).await, text(verdict));
            accepted += usize::from(expected.is_empty());
            if found.is_ok() != expected.is_empty() {
                differences.push(format!(
                    "{number} {verdict}: Go {expected:?}, oxetcd {found:?}, {}",
                    sample["Traits"]
                ));
            }
        }
    }
    assert!(differences.is_empty(), "{flags}, files in {:?}:\n{}", scratch.path(), differences.join("\n"));
    let all = 2 * samples.lines().count();
    assert!((all / 4..all * 3 / 4).contains(&accepted), "Go accepts {accepted} of {all}: too one-sided");
}
