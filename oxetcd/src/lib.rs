//! etcd in Rust, as a library: an embedded [`server`] and an async [`client`] for oxetcd and Go etcd.
//!
//! Every type that they need is re-exported, so a program depends only on this crate and tokio. The default feature
//! `programs` builds `etcd`, `etcdctl` and `etcdutl`; `default-features = false` skips them and jemalloc. The library
//! sets no global allocator, panic hook or `tracing` subscriber.
//!
//! # Start a member, put and get
//!
//! ```
//! use oxetcd::client::{Client, Config};
//! use oxetcd::proto::etcdserverpb::{PutRequest, RangeRequest};
//! use oxetcd::server::{Builder, Ended};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let directory = std::env::temp_dir().join(format!("oxetcd-doc-kv-{}", std::process::id()));
//! let builder = Builder::from_flags([
//!     &format!("--data-dir={}", directory.display()),
//!     "--listen-client-urls=http://127.0.0.1:0",
//!     "--advertise-client-urls=http://127.0.0.1:0",
//!     "--listen-peer-urls=http://127.0.0.1:0",
//! ])?;
//! let etcd = tokio::task::spawn_blocking(|| builder.start()).await??;
//!
//! let endpoints = vec![etcd.client_addresses()[0].to_string()];
//! let client = Client::new(Config { endpoints, ..Config::default() })?;
//! client.put(PutRequest { key: "greeting".into(), value: "hello".into(), ..Default::default() }).await?;
//! let found = client.range(RangeRequest { key: "greeting".into(), ..Default::default() }).await?;
//! assert_eq!(found.kvs[0].value, "hello");
//!
//! assert_eq!(tokio::task::spawn_blocking(|| etcd.stop()).await?, Ended::Stopped);
//! # Ok(std::fs::remove_dir_all(directory)?)
//! # }
//! ```
//!
//! # Add an HTTP handler and a gRPC service
//!
//! ```
//! use oxetcd::grpc::{HttpResponse, Status};
//!
//! #[derive(oxetcd::prost::Message)]
//! #[prost(prost_path = "oxetcd::prost")]
//! struct Text {
//!     #[prost(string, tag = "1")]
//!     text: String,
//! }
//!
//! # use std::io::{Read, Write};
//! # let directory = std::env::temp_dir().join(format!("oxetcd-doc-handlers-{}", std::process::id()));
//! # let urls = ["listen-client", "advertise-client", "listen-peer"].map(|name| format!("--{name}-urls=http://127.0.0.1:0"));
//! # let flags = urls.into_iter().chain([format!("--data-dir={}", directory.display())]);
//! let etcd = oxetcd::server::Builder::from_flags(flags)?
//!     .page("/app/hello", |_| async { HttpResponse::new("hello".into()) })
//!     .services(|services| {
//!         services.unary("app.Echo", "Upper", |request: Text, _| async move {
//!             Ok::<_, Status>(Text { text: request.text.to_uppercase() })
//!         });
//!     })
//!     .start()?;
//!
//! let mut connection = std::net::TcpStream::connect(etcd.client_addresses()[0])?;
//! connection.write_all(b"GET /app/hello HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
//! assert!(std::io::read_to_string(connection)?.ends_with("hello"));
//! # etcd.stop();
//! # std::fs::remove_dir_all(directory)?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! # Configure mTLS and a password
//!
//! ```
//! use oxetcd::client::{Client, Config, Credentials};
//! use oxetcd::tls::{self, ClientOptions, Identity, Protocol, Trust};
//!
//! # let directory = std::env::temp_dir().join(format!("oxetcd-doc-tls-{}", std::process::id()));
//! # let Identity { certificate, key } = tls::self_signed::identity(&directory, &[], 1)?;
//! # let ca_bundle = certificate.clone();
//! let tls = tls::Client::new(ClientOptions {
//!     identity: Some(Identity { certificate, key }),
//!     trust: Trust::File(ca_bundle),
//!     protocol: Some(Protocol::Http2),
//!     ..ClientOptions::default()
//! })?;
//! // It connects on its first request.
//! let client = Client::new(Config {
//!     endpoints: vec!["https://127.0.0.1:2379".into()],
//!     tls: Some(tls.into()),
//!     credentials: Some(Credentials::password("alice", "secret")),
//!     ..Config::default()
//! })?;
//! # std::fs::remove_dir_all(directory)?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```

pub use bytes::Bytes;
pub use {bytes, http, http_body_util, hyper, prost};

/// An etcd member inside this process. Start with [`Builder`](server::Builder).
pub mod server {
    pub use embed::{
        Address, Builder, CorruptionChecks, Discovery, Ended, Etcd, Extensions, JoinError, Options, Running,
        Security, StartError, V2Api, disable_huge_pages, options_from, read_config_file, start,
    };
    pub use node::{BootError, BootInfo};
    pub use os::unwind::{spawn_blocking, spawn_local, spawn_thread};
}

/// The client: KV, watches, leases, locks, elections, auth, membership and maintenance.
pub mod client {
    pub use ::client::*;
    pub use dial::Proxies;
}

#[doc(inline)]
pub use {grpc, proto, tls, types};

/// The types in the fields of [`server::Options`], in [`server::Running`] and in error causes, and `config::parse`, whose
/// result [`server::options_from`] takes.
#[expect(missing_docs, reason = "each module only groups re-exports")]
pub mod components {
    pub mod apply {
        pub use ::apply::Quota;
    }
    pub mod backend {
        pub use ::backend::{Defragmentation, Limits};
    }
    pub mod bolt {
        pub use ::bolt::{Error, PageId};
    }
    pub mod config {
        pub use ::config::{
            Action, ClusterState, Config, Failure, Field, Level, Logging, Notice, Origin, Quota, ReadFile,
            Rotation, Scheme, Setting, Settings, Style, Url, Value, parse,
        };
    }
    pub mod etcdhttp {
        pub use ::etcdhttp::{Cors, Feature, Hosts, Pages, SiteSettings};
    }
    pub mod jwt {
        pub use ::server::jwt::Tokens;
    }
    pub mod mvcc {
        pub use ::mvcc::ViewBudget;
    }
    pub mod node {
        pub use ::node::{
            BootConfig, BootError, BootInfo, CatchUpLimits, HistoryKept, Joining, Retention, ScrubPace,
            Timing,
        };
    }
    pub mod rafthttp {
        pub use ::rafthttp::{Dialing, PeerTimeouts};
    }
    pub mod service {
        pub mod join {
            pub use ::service::join::Rejection;
        }
    }
    pub mod snap {
        pub use ::wal::snap::Error;
    }
    pub mod spans {
        pub use embed::spans::Options;
    }
    pub mod v3rpc {
        pub use ::server::shared::{Limits, LocalMember, LoginSettings, TokenKind};
    }
    pub mod vfs {
        pub use ::vfs::{Error, ErrorKind};
    }
    pub mod wal {
        pub use ::wal::Error;
    }
}

#[cfg(doctest)]
#[doc = include_str!("../../docs/libraries.md")]
struct Manual;
