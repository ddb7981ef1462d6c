//! v2 auth, which is independent of v3's. Users and roles are JSON values under `/2` in the v2 store.

mod access;
mod admin;
mod permit;
mod records;
mod storage;

pub(crate) use permit::Permit;

use crate::message::HttpResponse;

/// The user and the role that may do everything.
const ROOT: &str = "root";
/// The role of clients without credentials.
const GUEST: &str = "guest";

fn rejection(status: u16, message: impl std::fmt::Display) -> HttpResponse {
    HttpResponse::error(status, format!("auth: {message}"))
}
