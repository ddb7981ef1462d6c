//! `--stateful-set`: the flags, and the I/O of [`service::stateful_set`].

mod api;
mod siblings;
mod task;

pub(crate) use siblings::Search;
pub(crate) use task::Task;

use config::Config;
use membership::address::Claim;
use membership::stateful_set::{Pods, Spec};
use service::stateful_set::Unreadable;
use std::path::PathBuf;
use tokio::runtime::{Builder, LocalOptions};

/// The StatefulSet of which this member is a pod.
#[derive(Clone)]
pub struct StatefulSet {
    pub(crate) pods: Pods,
    token_dir: PathBuf,
}

impl StatefulSet {
    pub(crate) fn of(config: &Config) -> Result<Option<Self>, String> {
        let (flags, name) = (&config.settings, config.settings.text("stateful-set"));
        if name.is_empty() {
            return Ok(None);
        }
        if !api::is_name(name) {
            return Err(format!("--stateful-set={name:?} is not the name of a Kubernetes object"));
        }
        if !flags.bool("auto-rejoin") {
            return Err("--stateful-set needs --auto-rejoin".into());
        }
        let urls: Vec<_> =
            config.initial_advertise_peer_urls.iter().map(|url| url.as_str().to_owned()).collect();
        let pods = Pods::new(name, &config.name, &urls).map_err(|error| error.to_string())?;
        Ok(Some(Self { pods, token_dir: stdx::gostd::arg::to_path(flags.text("stateful-set-token-dir")) }))
    }

    async fn read(&self) -> Result<Spec, Unreadable> {
        api::Api::default().read(&self.token_dir, self.pods.set()).await
    }

    /// See [`Pods::claim`].
    pub(crate) fn claim(&self) -> Claim {
        self.pods.claim(api::namespace(&self.token_dir).ok().as_deref())
    }

    /// Whether the StatefulSet is known to have this pod. It blocks.
    pub(crate) fn has_this_pod(&self) -> bool {
        let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default());
        runtime.is_ok_and(|runtime| runtime.block_on(self.read()).is_ok_and(|spec| spec.has(self.pods.own())))
    }
}
