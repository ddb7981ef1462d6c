//! The connection to the collector, whose address is a gRPC target.

use dial::{Address, Proxies, Route, SocketOptions};
use hyper_util::rt::TokioIo;
use std::io;
use std::sync::Arc;
use tonic::transport::{Channel, Endpoint};

#[derive(Clone, Debug, PartialEq, Eq)]
enum Target {
    Tcp(Address),
    Unix(String),
}

/// A channel that connects on demand; `None` if `target` is malformed.
pub(crate) fn channel(target: &str, tls: Option<tls::Client>) -> Option<Channel> {
    let target = parse(target)?;
    let authority = match &target {
        Target::Tcp(address) => address.authority(),
        Target::Unix(_) => "localhost".to_owned(),
    };
    let endpoint = Endpoint::from_shared(format!("http://{authority}")).ok()?;
    let tls = tls.map(Arc::new);
    Some(
        endpoint
            .connect_with_connector_lazy(tower::service_fn(move |_| connect(target.clone(), tls.clone()))),
    )
}

fn parse(text: &str) -> Option<Target> {
    let address = match text.split_once(':') {
        Some(("unix", path)) => return Some(Target::Unix(path.strip_prefix("//").unwrap_or(path).into())),
        Some(("unix-abstract", name)) => return Some(Target::Unix(format!("@{name}"))),
        Some(("dns" | "passthrough", rest)) => rest.strip_prefix("///").unwrap_or(rest),
        _ => text,
    };
    Address::parse(address, Some(443)).map(Target::Tcp)
}

async fn connect(target: Target, tls: Option<Arc<tls::Client>>) -> io::Result<TokioIo<dial::Stream>> {
    let route = match target {
        Target::Tcp(address) => Route::grpc(&address, tls.is_some(), Proxies::from_env()).await?,
        Target::Unix(path) => Route::unix(path, tls.is_some()),
    };
    route.connect(SocketOptions::default(), &tls::Handshaker(tls.as_deref())).await.map(TokioIo::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_is_a_grpc_target() {
        for text in ["otel", "otel:443", "dns:///otel:443", "passthrough:///otel:443"] {
            assert_eq!(parse(text), Some(Target::Tcp(Address::parse("otel:443", None).unwrap())), "{text}");
        }
        assert_eq!(parse("unix:///run/otel"), Some(Target::Unix("/run/otel".into())));
    }
}
