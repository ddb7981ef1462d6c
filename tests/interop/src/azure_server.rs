//! Azure Blob Storage on loopback: Microsoft's emulator Azurite, with telemetry off.

use crate::{Programs, Scratch, free_ports};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const ACCOUNT: &str = "oxetcd";
const CONTAINER: &str = "backups";

/// A server with one empty container, killed on drop. Tests first ask [`Programs::find`] for `azurite`.
pub struct AzureServer {
    process: Child,
    port: u16,
    directory: Scratch,
}

impl AzureServer {
    /// The account key.
    pub const KEY: &str = "b3hldGNkLXRlc3Qta2V5";
    /// An account SAS token, signed with that key.
    pub const SAS: &str = "sv=2019-12-12&ss=b&srt=co&sp=rwdlc&se=2099-01-01&sig=zAzvbZa2wBVQ53d3vd5L3VFiKJN%2FgZKgtwTRBNSK5CM%3D";

    /// Starts it and waits until it has the container.
    ///
    /// # Panics
    /// If it does not start.
    pub fn start() -> Self {
        let (directory, [port]) = (Scratch::new("azure"), free_ports());
        let log = std::fs::File::create(directory.path().join("log")).expect("the directory is writable");
        let mut command =
            Command::new(Programs::find(&["azurite"]).expect("Azurite is installed").path("azurite"));
        command.args(["--blobHost", "127.0.0.1", "--blobPort", &port.to_string()]);
        command.args(["--disableTelemetry", "--inMemoryPersistence", "--silent"]);
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{}", Self::KEY));
        command.current_dir(directory.path()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let mut server = Self { process: command.spawn().expect("Azurite starts"), port, directory };
        let mut create = Command::new("curl");
        create.args(["-qfsS", "--noproxy", "*", "-XPUT"]);
        create.arg(format!("{}/{CONTAINER}?restype=container&{}", server.endpoint(), Self::SAS));
        let deadline = Instant::now() + Duration::from_secs(60);
        while !crate::program::run(&mut create, "").status.success() {
            let is_starting = matches!(server.process.try_wait(), Ok(None)) && Instant::now() < deadline;
            assert!(is_starting, "Azurite did not start; see {}/log", server.directory.path().display());
            std::thread::sleep(Duration::from_millis(100));
        }
        server
    }

    /// The URL of the account.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}/{ACCOUNT}", self.port)
    }

    /// The backup URL for `prefix`.
    pub fn url(&self, prefix: &str) -> String {
        format!("az://{CONTAINER}/{prefix}?account={ACCOUNT}&endpoint={}", self.endpoint())
    }
}

impl Drop for AzureServer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
