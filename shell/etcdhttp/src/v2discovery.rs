//! Bootstrap through a discovery URL (`--discovery`), as in etcd 3.5.
//!
//! [`config::v2edge::discovery`] interprets what the service holds.

mod service;

use config::Members;
pub use config::v2edge::discovery::Error;
use service::{Failure, Service};
use std::time::Duration;
use tokio::runtime::{Builder, LocalOptions};

/// A discovery service and the way to it. Not `Debug`, as the proxy URL may hold a password.
#[derive(Clone)]
pub struct Discovery {
    url: String,
    proxy: String,
}

/// A member that wants to be a founder.
struct Candidate<'a> {
    id: &'a str,
    value: String,
    /// Whether this process has sent its registration, even without a response.
    may_be_registered: bool,
}

impl Discovery {
    /// The service that `config` bootstraps from, if any.
    pub fn of(config: &config::Config) -> Option<Self> {
        Some(Self {
            url: config.discovery_url()?.to_owned(),
            proxy: config.settings.text("discovery-proxy").to_owned(),
        })
    }

    /// Registers a member and blocks until all founders have.
    ///
    /// # Errors
    /// [`Error`]. An unreachable service is retried without limit.
    pub fn join(&self, id: &str, name: &str, peer_urls: &[String]) -> Result<Members, Error> {
        let value = config::v2edge::discovery::registration(name, peer_urls);
        self.run(Some(Candidate { id, value, may_be_registered: false }))
    }

    /// Blocks until all founders have registered, without becoming one.
    ///
    /// # Errors
    /// As [`Discovery::join`].
    pub fn observe(&self) -> Result<Members, Error> {
        self.run(None)
    }

    fn run(&self, mut candidate: Option<Candidate<'_>>) -> Result<Members, Error> {
        let service = Service::new(&self.url, &self.proxy)?;
        let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default());
        runtime.map_err(|error| Error::BadEndpoint(error.to_string()))?.block_on(async {
            let mut backoff = PAUSE;
            loop {
                match step(&service, candidate.as_mut()).await {
                    Ok(Some(members)) => return Ok(members),
                    Ok(None) => backoff = PAUSE,
                    Err(Failure::Fatal(error)) => return Err(error),
                    Err(Failure::Transient(error)) => {
                        backoff = (backoff * 2).clamp(Duration::from_secs(1), Duration::from_secs(32));
                        tracing::warn!(%error, ?backoff, "retry connecting to discovery service");
                    }
                }
                tokio::time::sleep(backoff).await;
            }
        })
    }
}

/// Between two steps, in case the service ends each watch at once.
const PAUSE: Duration = Duration::from_millis(100);

/// Reads the registry, then registers, finishes or waits for a change.
async fn step(service: &Service, candidate: Option<&mut Candidate<'_>>) -> Result<Option<Members>, Failure> {
    let (registry, index) = service.registry().await?;
    if let Some(candidate) = candidate {
        // An earlier process with this ID may have voted and lost its data, so its registration is not taken over.
        let is_retry = std::mem::replace(&mut candidate.may_be_registered, true);
        if !registry.includes(candidate.id)? {
            let is_created = service.create(candidate.id, &candidate.value).await?;
            return if is_created || is_retry { Ok(None) } else { Err(Error::DuplicateId.into()) };
        } else if !is_retry {
            return Err(Error::DuplicateId.into());
        }
    }
    if registry.missing() == 0 {
        tracing::info!("found all needed peers from discovery server");
        return Ok(Some(registry.members()?));
    }
    tracing::info!(
        "needed-peers" = registry.missing(),
        "found peers from discovery server; waiting for more"
    );
    service.change_after(index).await?;
    Ok(None)
}
