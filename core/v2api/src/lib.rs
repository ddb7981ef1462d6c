//! etcd 3.5's v2 API without I/O: routes, request parsing, v2 auth and responses.
//!
//! [`Exchange::respond`] turns one HTTP request into calls of a [`Backend`].

mod auth;
mod backend;
mod form;
mod keys;
mod members;
mod message;
mod routes;
pub mod v2store;
pub mod v2v3;

pub use backend::{Backend, Detail, ListedMember, MemberError, Pending, Status, Watch};
pub use keys::Events;
pub use message::{HttpRequest, HttpResponse};
pub use routes::{Exchange, Passwords, State, body_limit, serves};
