//! Reads and writes auth data with the same store requests as etcd, so that indexes advance equally.

use super::records::{Record, Role, User};
use super::{ROOT, rejection};
use crate::message::{HttpResponse, Outcome};
use crate::routes::Exchange;
use crate::v2store::{Code, Event, Request};
use std::sync::atomic::Ordering::Relaxed;

pub(super) const ENABLED: &str = "/2/enabled";

/// The consistency of a read.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Read {
    Local,
    Quorum,
}

fn put(path: &str, value: String, exists: bool) -> Request {
    Request { val: value.into(), prev_exist: Some(exists), ..Request::new("PUT", path) }
}

fn path<R: Record>(name: &str) -> String {
    [R::DIRECTORY, name].concat()
}

/// Where to look a record up; `None` for a name that could point at a key that a client has written.
pub(super) fn safe_path<R: Record>(name: &str) -> Option<String> {
    name.split('/').all(|segment| segment != "..").then(|| path::<R>(name))
}

impl Exchange<'_> {
    /// Executes a request; `None` if it fails with the `expected` code.
    async fn attempt(&self, request: Request, expected: Code) -> Outcome<Option<Event>> {
        match self.backend.execute(request).await {
            Err(error) if error.code == expected => Ok(None),
            result => Ok(Some(result?)),
        }
    }

    pub(super) async fn is_auth_enabled(&self) -> Outcome<bool> {
        let event = self.attempt(Request::new("GET", ENABLED), Code::KeyNotFound).await?;
        Ok(event.and_then(|event| event.node.value).is_some_and(|value| value == "true"))
    }

    pub(super) async fn set_auth_enabled(&self, is_enabled: bool) -> Outcome<()> {
        self.create_directories().await?;
        self.backend.execute(put(ENABLED, is_enabled.to_string(), true)).await?;
        Ok(())
    }

    pub(super) async fn user(&self, name: &str, read: Read) -> Outcome<Option<User>> {
        Ok(self.load(name, read).await?.map(User::with_implied_role))
    }

    pub(super) async fn role(&self, name: &str, read: Read) -> Outcome<Option<Role>> {
        if name == ROOT { Ok(Some(Role::unrestricted(ROOT))) } else { self.load(name, read).await }
    }

    async fn load<R: Record>(&self, name: &str, read: Read) -> Outcome<Option<R>> {
        let Some(stored_at) = safe_path::<R>(name) else { return Ok(None) };
        let request = Request::new(if read == Read::Quorum { "QGET" } else { "GET" }, stored_at);
        let value = self.attempt(request, Code::KeyNotFound).await?.and_then(|event| event.node.value);
        let corrupt =
            || HttpResponse::internal(format!("{} is malformed; delete and recreate it", path::<R>(name)));
        value.map(|json| R::from_json(&json).ok_or_else(corrupt)).transpose()
    }

    /// The stored names and the `built_in` one, sorted.
    pub(super) async fn names<R: Record>(&self, built_in: Option<&str>) -> Outcome<Vec<String>> {
        let request = Request::new("GET", R::DIRECTORY.trim_end_matches('/'));
        let event = self.attempt(request, Code::KeyNotFound).await?;
        let stored = event
            .iter()
            .flat_map(|event| &event.listing)
            .filter_map(|(_, node)| str::from_utf8(&node.key).ok()?.rsplit('/').next());
        let mut names: Vec<_> = stored.chain(built_in).map(str::to_owned).collect();
        names.sort();
        Ok(names)
    }

    pub(super) async fn create<R: Record>(&self, record: &R) -> Outcome<()> {
        self.create_directories().await?;
        let event =
            self.attempt(put(&path::<R>(record.name()), record.to_json(), false), Code::NodeExist).await?;
        event
            .map(drop)
            .ok_or_else(|| rejection(409, format!("{} {} already exists.", R::KIND, record.name())))
    }

    pub(super) async fn update<R: Record>(&self, record: &R) -> Outcome<()> {
        self.create_directories().await?;
        self.backend.execute(put(&path::<R>(record.name()), record.to_json(), true)).await?;
        Ok(())
    }

    /// Returns whether the record existed.
    pub(super) async fn delete<R: Record>(&self, name: &str) -> Outcome<bool> {
        self.create_directories().await?;
        let request = Request { prev_exist: Some(true), ..Request::new("DELETE", path::<R>(name)) };
        Ok(self.attempt(request, Code::KeyNotFound).await?.is_some())
    }

    async fn create_directories(&self) -> Outcome<()> {
        if !self.state.has_auth_directories.load(Relaxed) {
            for directory in ["/2", User::DIRECTORY, Role::DIRECTORY] {
                self.attempt(Request { dir: true, ..put(directory, String::new(), false) }, Code::NodeExist)
                    .await?;
            }
            self.attempt(put(ENABLED, false.to_string(), false), Code::NodeExist).await?;
            self.state.has_auth_directories.store(true, Relaxed);
        }
        Ok(())
    }
}
