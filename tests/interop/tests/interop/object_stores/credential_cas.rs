//! Which CAs the services that issue credentials are verified with. Each service and bucket is a mock on loopback.

use interop::{Authority, Programs, Scratch, ours};
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

const STS: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
    <AccessKeyId>id</AccessKeyId><SecretAccessKey>key</SecretAccessKey><SessionToken>issued</SessionToken>\
    <Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult>\
    </AssumeRoleWithWebIdentityResponse>";
const AGENT: &str = r#"{"AccessKeyId": "id", "SecretAccessKey": "key", "Token": "issued", "Expiration": "2100-01-01T00:00:00Z"}"#;
const OAUTH: &str = r#"{"access_token": "issued", "expires_in": 3600, "expires_on": "4102444800"}"#;
const S3: (&str, &str) = ("s3://b/p?region=r", "<ListBucketResult></ListBucketResult>");
const AZURE: (&str, &str) =
    ("az://c/p?account=abc", "<EnumerationResults><Blobs></Blobs></EnumerationResults>");

/// The URL of an HTTPS server that responds with `body`, and the heads of its requests.
fn serve(ca: &Authority, body: &'static str) -> (String, Receiver<String>) {
    let files = ca.sign("server", &["127.0.0.1"], 2);
    let tls = tls::Server::new(tls::ServerOptions {
        role: tls::Role::Peers { checks_address: false },
        identity: tls::Identity { certificate: files.certificate.into(), key: files.key.into() },
        client_authentication: tls::ClientAuthentication::None,
        allowed: Default::default(),
        revoked: None,
        parameters: Default::default(),
    });
    let (listener, (heads, received)) = (std::net::TcpListener::bind("127.0.0.1:0").unwrap(), channel());
    let (tls, url) = (tls.unwrap(), format!("https://{}", listener.local_addr().unwrap()));
    let respond = async move |socket: std::net::TcpStream| {
        socket.set_nonblocking(true).ok()?;
        let stream = tls.accept(tokio::net::TcpStream::from_std(socket).ok()?, None).await?.stream;
        let (mut stream, mut head) = (BufReader::new(stream), String::new());
        while stream.read_line(&mut head).await.ok()? > 2 {}
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        stream.read_exact(&mut vec![0; length.unwrap_or(0)]).await.ok()?;
        let _test_may_not_ask = heads.send(head);
        let response =
            format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(response.as_bytes()).await.ok()?;
        stream.shutdown().await.ok()
    };
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        for socket in listener.incoming().flatten() {
            runtime.block_on(respond(socket));
        }
    });
    (url, received)
}

#[test]
fn ca_file_adds_to_the_cas_of_credential_services_and_replaces_those_of_the_bucket() {
    let (Some(programs), scratch) = (Programs::find(&["etcdutl"]), Scratch::new("credential-cas")) else {
        return;
    };
    let [system, private, unknown] =
        ["system", "private", "unknown"].map(|name| Authority::new(scratch.path(), name));
    let token = scratch.path().join("token").display().to_string();
    std::fs::write(&token, "token").unwrap();
    let web_identity = [("AWS_WEB_IDENTITY_TOKEN_FILE", &*token), ("AWS_ROLE_ARN", "role")];
    let pod_identity = [("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &*token)];
    let principal = [("AZURE_CLIENT_SECRET", "s"), ("AZURE_CLIENT_ID", "c"), ("AZURE_TENANT_ID", "t")];
    for ((url, listing), variable, credentials, env) in [
        (S3, "AWS_ENDPOINT_URL_STS", STS, &web_identity[..]),
        (S3, "AWS_CONTAINER_CREDENTIALS_FULL_URI", AGENT, &pod_identity),
        (AZURE, "AZURE_AUTHORITY_HOST", OAUTH, &principal),
        (AZURE, "IDENTITY_ENDPOINT", OAUTH, &[]),
    ] {
        for (of_issuer, of_bucket, error) in [
            (&system, &private, None),
            (&private, &private, None),
            (&unknown, &private, Some("no credentials from")),
            (&system, &system, Some("the URL parameter ca-file")),
        ] {
            let ((issuer, _), (bucket, requests)) =
                (serve(of_issuer, credentials), serve(of_bucket, listing));
            let mut command = Command::new(ours("etcdutl"));
            command.args(["backup", "list", &format!("{url}&endpoint={bucket}&ca-file={}", private.file())]);
            command.env_clear().envs(env.iter().copied()).env(variable, issuer);
            command.env("HOME", scratch.path()).env("AWS_EC2_METADATA_DISABLED", "true");
            let outcome = programs.run_command(command.env("SSL_CERT_FILE", system.file()));
            let is_authorized = requests.try_iter().any(|head| head.contains("issued"));
            assert_eq!(is_authorized, error.is_none(), "{variable}: {outcome:?}");
            let says = |error| outcome.stderr.contains(error) && outcome.stderr.contains("certificate");
            assert!(error.is_none_or(says), "{variable}: {outcome:?}");
        }
    }
}
