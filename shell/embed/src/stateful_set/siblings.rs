//! Finds the pods that one without data has to ask; see [`membership::stateful_set::Pods::siblings`].

use super::StatefulSet;
use futures_util::future::join_all;
use membership::stateful_set::Sibling;
use std::io;
use tokio::runtime::{Builder, LocalOptions};

impl StatefulSet {
    /// `listed` are the other members of `--initial-cluster`. It blocks.
    pub fn siblings(&self, listed: &[(String, Vec<String>)]) -> io::Result<Vec<Sibling>> {
        let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
        let (spec, absent) = runtime.block_on(async { tokio::join!(self.read(), self.absent()) });
        Ok(self.pods.siblings(spec.ok(), listed, &absent))
    }

    /// The pods that are not behind the headless Service. A denial only counts once this pod's own record is there.
    async fn absent(&self) -> Vec<u32> {
        let (resolver, pods) = (dial::Resolver::system(), &self.pods);
        // An absolute name keeps the search domains, whose servers may be down, out of the result.
        for root in [".", ""] {
            let exists = async |ordinal| resolver.has_host(&(pods.host(ordinal) + root)).await;
            if exists(pods.own()).await == Some(true) {
                let found = join_all(pods.searched().map(&exists)).await;
                let denied = pods.searched().zip(found).filter(|(_, found)| *found == Some(false));
                return denied.map(|(ordinal, _)| ordinal).collect();
            }
        }
        Vec::new()
    }
}
