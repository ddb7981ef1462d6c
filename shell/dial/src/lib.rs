//! Name resolution and outgoing connections for peers, clients and proxies, by the rules of Go's `net` package.
//!
//! Layer: shell, below `tls`. Nothing here calls the C library's resolver, so it works in a static binary.
//!
//! A connection takes two steps. Making a [`Route`] chooses the proxy and resolves the first hop, within the timeouts of
//! `resolv.conf`. [`Route::connect`] does the rest, within the caller's dial timeout. [`http1`] sends requests on the result.

mod address;
pub mod blocking;
mod dns;
pub mod http1;
mod proxy;
mod route;
mod socket;
mod unreachable;

pub use address::{Address, unescape};
pub use dns::{Resolver, Service, services_of_response};
pub use proxy::Proxies;
pub use route::{Handshake, Io, Route, Stream, Tls};
pub use socket::{SocketOptions, tcp};
pub use unreachable::is_unreachable;

/// The text of `error` as Go prints it: system errors in lower case and without their number.
fn cause(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split_once(" (os error").map(|(cause, _)| cause.to_lowercase()).unwrap_or(text)
}

/// Feeds `text` to every text parser of the crate. Sends nothing.
#[doc(hidden)]
pub fn fuzz_text(text: &str) {
    let (first, rest) = text.split_once('\n').unwrap_or((text, text));
    dns::fuzz_files(first, rest);
    if let Some(address) = Address::parse(first, Some(1)).or_else(|| Address::of_url(first, 1)) {
        assert_eq!(Address::parse(&address.to_string(), None).as_ref(), Some(&address));
        Proxies::new(first, first, rest).is_exempt(&address);
    }
}
