//! Follows the cluster's membership through `/members` on the peer ports.

use crate::v2proxy::{Proxy, now};
use config::v2edge::Endpoints;
use http::{Request, Uri};
use membership::Member;
use net::client::{Client, within};
use os::unwind;
use std::io;
use std::rc::Rc;
use std::time::Duration;

const PEER_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 4 << 20;

struct Refresher {
    proxy: Rc<Proxy>,
    client: Rc<Client>,
    peer_urls: Vec<String>,
    client_urls: Vec<String>,
    is_saved: bool,
}

/// Refreshes once, then periodically in a task.
pub(crate) async fn start(proxy: Rc<Proxy>) {
    let mut refresher = Refresher {
        client: Client::new(proxy.settings.to_peers.clone()),
        peer_urls: proxy.settings.peer_urls.clone(),
        client_urls: Vec::new(),
        is_saved: false,
        proxy: proxy.clone(),
    };
    refresher.refresh().await;
    unwind::spawn_local(async move {
        loop {
            let delay = proxy.endpoints.borrow().refresh_delay(now(), proxy.settings.refresh_interval);
            tokio::time::sleep(delay).await;
            refresher.refresh().await;
        }
    });
}

impl Refresher {
    async fn refresh(&mut self) {
        let members = self.members().await;
        let sorted = |urls: fn(&Member) -> &[String]| {
            let mut urls: Vec<_> = members.iter().flat_map(urls).cloned().collect();
            urls.sort();
            urls
        };
        let (peer_urls, client_urls) = (sorted(|it| &it.peer_urls), sorted(|it| &it.client_urls));
        self.proxy
            .endpoints
            .replace(Endpoints::shuffled(client_urls.clone(), || os::entropy::next_u64().unwrap_or(0)));
        if !client_urls.is_empty() && client_urls != self.client_urls {
            tracing::info!(endpoints = ?client_urls, "endpoints found");
        }
        self.client_urls = client_urls;
        if peer_urls.is_empty() || (self.is_saved && peer_urls == self.peer_urls) {
            return;
        }
        let (file, urls) = (self.proxy.settings.file.clone(), peer_urls.clone());
        let saved =
            unwind::spawn_blocking(move || file.write(urls)).await.unwrap_or_else(|error| Err(error.into()));
        self.is_saved =
            saved.inspect_err(|error| tracing::warn!(%error, "proxy failed to write cluster file")).is_ok();
        if peer_urls != self.peer_urls {
            tracing::info!(from = ?self.peer_urls, to = ?peer_urls, "proxy updated peer URLs");
        }
        self.peer_urls = peer_urls;
    }

    /// The list of the first peer that has one; empty if none responds.
    async fn members(&self) -> Vec<Member> {
        for url in &self.peer_urls {
            match within(PEER_TIMEOUT, self.members_at(url)).await.flatten() {
                Ok(members) if members.is_empty() => {}
                Ok(members) => return members,
                Err(error) => {
                    tracing::warn!(address = format!("{url}/members"), %error, "failed to get cluster response")
                }
            }
        }
        tracing::warn!("peer-urls" = ?self.peer_urls, "failed to get cluster from remote peers");
        Vec::new()
    }

    async fn members_at(&self, url: &str) -> io::Result<Vec<Member>> {
        let mut request = Request::default();
        *request.uri_mut() = Uri::from_static("/members");
        let (head, body) = self.client.send(url, &request).await?.into_parts();
        Member::list_from_json(&body.whole(RESPONSE_BYTES_MAX).await?).map_err(|error| {
            io::Error::other(format!("no member list in the response ({}): {error}", head.status))
        })
    }
}
