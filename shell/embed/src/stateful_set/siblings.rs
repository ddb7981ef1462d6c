//! Finds the pods that a pod without data must poll; see [`membership::stateful_set::Pods::siblings`].

use super::StatefulSet;
use futures_util::future::join_all;
use membership::stateful_set::Sibling;
use service::stateful_set::Unreadable;
use std::io;
use tokio::runtime::{Builder, LocalOptions};

/// What the API server and DNS have shown.
#[derive(Default)]
pub(crate) struct Search {
    pub siblings: Vec<Sibling>,
    /// The API server's error, if DNS has shown nothing either.
    pub lookup_error: Option<Unreadable>,
}

impl StatefulSet {
    /// Queries the API server and DNS for the other pods, and blocks meanwhile. `listed` are the other members of `--initial-cluster`.
    pub(crate) fn search(&self, listed: &[(String, Vec<String>)]) -> io::Result<Search> {
        let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
        let (spec, absent) = runtime.block_on(async { tokio::join!(self.read(), self.absent()) });
        let siblings = self.pods.siblings(spec.clone().ok(), listed, absent.as_deref().unwrap_or_default());
        Ok(Search { siblings, lookup_error: spec.err().filter(|_| absent.is_none()) })
    }

    /// Returns the ordinals of the pods that have no DNS record in the headless Service. Returns `None` while this pod's own
    /// record is missing, because a negative response then proves nothing.
    async fn absent(&self) -> Option<Vec<u32>> {
        let (resolver, pods) = (dial::Resolver::system(), &self.pods);
        // An absolute name keeps the search domains, whose servers may be down, out of the result.
        for root in [".", ""] {
            let exists = async |ordinal| resolver.has_host(&(pods.host(ordinal) + root)).await;
            if exists(pods.own()).await == Some(true) {
                let found = join_all(pods.searched().map(&exists)).await;
                let denied = pods.searched().zip(found).filter(|(_, found)| *found == Some(false));
                return Some(denied.map(|(ordinal, _)| ordinal).collect());
            }
        }
        None
    }
}
