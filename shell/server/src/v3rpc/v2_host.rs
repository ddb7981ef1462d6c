//! A network thread as the host of v2 requests.

use crate::v3rpc::Local;
use apply::v2::Shared;
use http::{Response, Uri};
use service::v2::{Capabilities, Probe, V2Host};
use std::sync::Arc;

pub(crate) fn unix_nanos() -> i64 {
    os::clock::wall_ns().cast_signed()
}

impl V2Host for Local {
    fn v2(&self) -> Arc<Shared> {
        self.member().v2.clone()
    }

    fn capabilities(&self) -> &Capabilities {
        &self.member().v2_capabilities
    }

    async fn probe(&self, url: &str) -> Option<Probe> {
        self.client().probe_v2_store(url).await
    }

    fn unix_nanos(&self) -> i64 {
        unix_nanos()
    }
}

impl Local {
    /// Adds this member's report to the `response` of `/version`, if `uri` is a probe for a v2 store.
    pub fn report_v2_store<B>(&self, uri: &Uri, mut response: Response<B>) -> Response<B> {
        rafthttp::report_v2_store(uri, response.headers_mut(), || service::v2::report(self));
        response
    }
}
