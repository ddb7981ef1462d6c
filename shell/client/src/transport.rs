//! gRPC over one HTTP/2 connection. It is built on `h2` directly, because only that layer knows whether a failed request
//! can have been processed.

mod activity;
mod call;
mod connection;
mod first_ack;
mod framing;
mod preface;
mod status;

pub(crate) use call::{Call, Request, RequestStream};
pub(crate) use connection::{Connection, Keepalive, Slot};
pub(crate) use framing::framed;
pub use framing::fuzz_response;
pub(crate) use status::{Cause, Failure};
