//! A member embedded in an application, which can add its own HTTP handlers and gRPC services.

use crate::configure::from_config::{check_own_flags, options};
use crate::error::StartError;
use crate::running::{Running, start};
use config::{Action, Config};
use etcdhttp::Pages;
use grpc::{HttpRequest, HttpResponse, Services};
use os::unwind;
use server::driver::Ended;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Configures and starts an embedded member.
///
/// ```no_run
/// # fn main() -> Result<(), embed::StartError> {
/// let flags = ["--data-dir=/var/lib/app/etcd", "--listen-client-urls=http://127.0.0.1:0", "--advertise-client-urls=http://127.0.0.1:0"];
/// let etcd = embed::Builder::from_flags(flags)?.start()?;
/// println!("clients find it at {}", etcd.client_addresses()[0]);
/// etcd.stop();
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Builder {
    config: Box<Config>,
    pages: Pages,
    extensions: Extensions,
}

/// Adds methods to the services of each network thread.
type Extension = Arc<dyn Fn(&mut Services) + Send + Sync>;

/// The gRPC services that an application adds with [`Builder::services`].
#[derive(Clone, Default)]
pub struct Extensions {
    services: Vec<Extension>,
}

impl Extensions {
    pub(crate) fn register(&self, services: &mut Services) {
        self.services.iter().for_each(|extension| extension(services));
    }
}

impl fmt::Debug for Extensions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} extensions", self.services.len())
    }
}

impl Builder {
    /// Parses `etcd` command-line flags, without the program name. `ETCD_*` environment variables are ignored, and warnings
    /// about the flags go to `tracing`.
    ///
    /// # Errors
    /// [`StartError::Flags`] if etcd would not start with them.
    pub fn from_flags<F: Into<String>>(flags: impl IntoIterator<Item = F>) -> Result<Self, StartError> {
        let flags: Vec<String> = flags.into_iter().map(Into::into).collect();
        match config::parse(&flags, &[], &crate::read_config_file) {
            Ok((Action::Run(config), notices)) => {
                for notice in notices.iter().filter(|notice| notice.level >= config::Level::Warn) {
                    tracing::warn!(details = ?notice.fields, "{}", notice.message);
                }
                check_own_flags(&config).map_err(StartError::Flags)?;
                Ok(Self { config, pages: Pages::default(), extensions: Extensions::default() })
            }
            Ok((Action::PrintHelp | Action::PrintVersion, _)) => {
                Err(StartError::Flags("--help and --version start no member".to_owned()))
            }
            Err(failure) => Err(StartError::Flags(reason(&failure))),
        }
    }

    /// Adds an HTTP handler for `path` to the client listeners. A path that ends with a slash matches everything below it. The
    /// handler runs on a network thread of the member and must not block.
    pub fn page<F>(mut self, path: &str, page: impl Fn(HttpRequest) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = HttpResponse> + 'static,
    {
        self.pages.add(path, page);
        self
    }

    /// Adds gRPC methods to the client listeners. `register` is called on each network thread. The handlers run there and must not block.
    pub fn services(mut self, register: impl Fn(&mut Services) + Send + Sync + 'static) -> Self {
        self.extensions.services.push(Arc::new(register));
        self
    }

    /// Starts the member and blocks until it serves clients, which needs a quorum of its cluster.
    ///
    /// # Errors
    /// [`StartError`]. Nothing of the member is left running then.
    pub fn start(self) -> Result<Etcd, StartError> {
        // Discovery and joining block on runtimes of their own, which tokio forbids on a thread of the caller's runtime.
        let start = || unwind::Scope::default().catch(|| self.start_here()).map_err(StartError::Failed)?;
        unwind::spawn_thread("start", start)?.join().expect("panics are caught")
    }

    fn start_here(self) -> Result<Etcd, StartError> {
        self.config.check_listeners().map_err(|error| StartError::Flags(error.to_string()))?;
        let grace = Duration::from_secs(5) + 2 * self.config.election_timeout;
        let mut options = options(&self.config).map_err(StartError::Flags)?;
        options.site.pages = self.pages;
        options.extensions = self.extensions;
        let etcd = Etcd { running: start(options)?, grace, has_ended: false };
        etcd.running.wait_ready()?;
        etcd.running.serve_clients()?;
        Ok(etcd)
    }
}

/// Why flags are rejected: a line for standard error, or the error in a line of the server log.
pub(crate) fn reason(failure: &config::Failure) -> String {
    let fields = failure.notices.iter().flat_map(|notice| &notice.fields);
    let error = fields.filter(|(name, _)| *name == "error").find_map(|(_, value)| match value {
        config::Field::Text(text) => Some(text.as_str()),
        config::Field::Number(_) => None,
    });
    error.or(failure.stderr.lines().next()).unwrap_or("refused").to_owned()
}

/// A member that runs inside this program. Dropping it shuts it down gracefully, as [`Etcd::stop`] does.
pub struct Etcd {
    running: Running,
    grace: Duration,
    has_ended: bool,
}

impl Etcd {
    /// The TCP addresses of the client listeners. Port 0 is replaced by the port that was assigned.
    pub fn client_addresses(&self) -> &[SocketAddr] {
        self.running.client_addresses()
    }

    /// The low-level handle, which gives the member's IDs and state, and can shut it down from another thread.
    pub fn running(&self) -> &Running {
        &self.running
    }

    /// Blocks until the member stops because of an I/O error, a panic, its removal or [`Running::shut_down`]. To restart it,
    /// drop this handle and start another with the same flags.
    pub fn wait(&self) -> Ended {
        self.running.wait_ended()
    }

    /// Shuts the member down gracefully, and blocks until it has stopped. RPCs in flight get 5 s plus two election timeouts to
    /// finish. If the result is `Ended::Stopped`, the WAL and the backend are durable.
    ///
    /// With `--stateful-set`, a member whose pod is being scaled away first waits for its removal, without a timeout.
    pub fn stop(mut self) -> Ended {
        self.end()
    }

    fn end(&mut self) -> Ended {
        self.has_ended = true;
        self.running.shut_down(self.grace);
        self.running.wait_ended()
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        if !self.has_ended {
            self.end();
        }
    }
}
