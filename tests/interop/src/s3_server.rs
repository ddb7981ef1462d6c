//! A real S3 server on loopback: SeaweedFS, with telemetry off.

use crate::relay::{Relay, Traffic};
use crate::{Authority, Outcome, Programs, Scratch, free_ports};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const BUCKET: &str = "backups";
const ACCESS_KEY: &str = "OXETCDTESTACCESSKEY";
const SECRET_KEY: &str = "oxetcd-test-secret-key";
const COMPONENTS: [&str; 4] = ["master", "volume", "filer", "s3"];

/// A server with one empty bucket, killed on drop. Tests first ask [`Programs::find`] for `weed`.
pub struct S3Server {
    process: Child,
    relay: Relay,
    port: u16,
    tls_port: u16,
    grpc_ports: [u16; 4],
    ca_file: String,
    directory: Scratch,
}

impl S3Server {
    /// Starts it and waits until it accepts writes.
    ///
    /// # Panics
    /// If it does not.
    pub fn start() -> Self {
        let directory = Scratch::new("s3");
        let identities = serde_json::json!({"identities": [{
            "name": "test",
            "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}],
            "actions": ["Admin", "Read", "Write", "List"],
        }]});
        std::fs::write(directory.path().join("s3.json"), identities.to_string())
            .expect("the directory is writable");
        let log = std::fs::File::create(directory.path().join("log")).expect("the directory is writable");
        let ca = Authority::new(directory.path(), "ca");
        let identity = ca.sign("s3", &["127.0.0.1"], 2);
        let (ports @ [.., port], grpc_ports, [tls_port]) =
            (free_ports::<4>(), free_ports::<4>(), free_ports());
        let mut command =
            Command::new(Programs::find(&["weed"]).expect("SeaweedFS is installed").path("weed"));
        command
            .args(["-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"])
            .args([
                "-master.telemetry=false",
                "-master.peers=none",
                "-volume.max=100",
                "-volume.minFreeSpace=0",
            ])
            .args(["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", &format!("-s3.port.https={tls_port}")])
            .args(["-s3.cert.file", &identity.certificate, "-s3.key.file", &identity.key])
            .args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        for ((name, http), grpc) in COMPONENTS.iter().zip(ports).zip(grpc_ports) {
            command.args([format!("-{name}.port={http}"), format!("-{name}.port.grpc={grpc}")]);
        }
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.current_dir(directory.path()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let process = command.spawn().expect("SeaweedFS starts");
        let mut server = Self {
            process,
            relay: Relay::start(port),
            port,
            tls_port,
            grpc_ports,
            ca_file: ca.file(),
            directory,
        };
        server.repeat_until_success("", &["-XPUT"]);
        // The first write allocates volumes.
        server.repeat_until_success("/ready", &["-XPUT", "-dx"]);
        server.repeat_until_success("/ready", &["-XDELETE"]);
        server
    }

    fn repeat_until_success(&mut self, path: &str, arguments: &[&str]) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !self.curl(path, arguments).status.success() {
            let is_starting = matches!(self.process.try_wait(), Ok(None)) && Instant::now() < deadline;
            assert!(is_starting, "SeaweedFS did not start; see {}/log", self.directory.path().display());
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// The backup URL for `prefix`. More parameters can follow after `&`.
    pub fn url(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}?endpoint=http://127.0.0.1:{}", self.relay.port())
    }

    /// The same over TLS and without outages, and the file of the server's CA.
    pub fn tls_url(&self, prefix: &str) -> (String, &str) {
        (format!("s3://{BUCKET}/{prefix}?endpoint=https://127.0.0.1:{}", self.tls_port), &self.ca_file)
    }

    /// Static credentials and the endpoint, so that a client contacts nothing else.
    pub fn env(&self) -> Vec<(String, String)> {
        let endpoint = format!("http://127.0.0.1:{}", self.relay.port());
        let env = [
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
            ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
            ("AWS_ENDPOINT_URL_S3", &endpoint),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ];
        env.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }

    /// While unreachable, open and new connections are closed.
    pub fn set_reachable(&self, is_reachable: bool) {
        self.relay.set_reachable(is_reachable);
    }

    /// While stalled, connections stay open and their bytes are held back.
    pub fn set_stalled(&self, is_stalled: bool) {
        self.relay.stall(if is_stalled { Traffic::All } else { Traffic::None });
    }

    /// What all requests for [`S3Server::url`] pass through.
    pub fn relay(&self) -> &Relay {
        &self.relay
    }

    /// Sends a signed request for the bucket's URL plus `path`, also during an outage.
    pub fn curl(&self, path: &str, arguments: &[&str]) -> Outcome {
        let mut curl = Command::new("curl");
        curl.args(["-qfsS", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3"])
            .args(["-Hx-amz-content-sha256: UNSIGNED-PAYLOAD", &format!("-u{ACCESS_KEY}:{SECRET_KEY}")]);
        crate::program::run(
            curl.args(arguments).arg(format!("http://127.0.0.1:{}/{BUCKET}{path}", self.port)),
            "",
        )
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        // No flag moves these sockets.
        for (name, port) in COMPONENTS.iter().zip(self.grpc_ports) {
            let _ = std::fs::remove_file(
                std::path::Path::new("/tmp").join(format!("seaweedfs-{name}-grpc-{port}.sock")),
            );
        }
    }
}
