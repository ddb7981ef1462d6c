//! Finds the handler of a request, as Go's `http.ServeMux` does.

use crate::backend::{Backend, Pending};
use crate::message::{HttpRequest, HttpResponse, Outcome};
use crate::v2store::clean_path;
use std::sync::atomic::AtomicBool;

/// bcrypt, which must not run on the caller's thread.
pub trait Passwords {
    /// Hashes a new password.
    fn hash(&self, password: String) -> Pending<'_, Result<String, String>>;
    /// Checks a password against its hash. An error means that it could not be checked.
    fn verify(&self, password: Vec<u8>, hash: String) -> Pending<'_, Result<bool, String>>;
    /// As [`Passwords::verify`], for an implementation that caches or logs by user.
    fn verify_user(
        &self,
        _user: String,
        password: Vec<u8>,
        hash: String,
    ) -> Pending<'_, Result<bool, String>> {
        self.verify(password, hash)
    }
}

/// What a member remembers between requests.
#[derive(Debug, Default)]
pub struct State {
    pub(crate) has_auth_directories: AtomicBool,
}

/// One request and what serves it.
pub struct Exchange<'a> {
    /// The request.
    pub request: HttpRequest<'a>,
    /// The server.
    pub backend: &'a dyn Backend,
    /// bcrypt.
    pub passwords: &'a dyn Passwords,
    /// The member's state.
    pub state: &'a State,
}

/// Whether `path` belongs to the v2 API.
pub fn serves(path: &str) -> bool {
    path.trim_start_matches('/').starts_with("v2/")
}

/// The largest body for `path`, in bytes: Go's limit for forms, and less for JSON.
pub fn body_limit(path: &str) -> usize {
    if path.starts_with("/v2/keys") { 10 << 20 } else { 1 << 20 }
}

impl Exchange<'_> {
    /// Handles the request.
    pub async fn respond(&self) -> HttpResponse {
        self.route().await.unwrap_or_else(|response| response)
    }

    async fn route(&self) -> Outcome {
        let (request, backend) = (&self.request, self.backend);
        let path = stdx::gostd::path_unescape(request.path.as_bytes())
            .ok_or_else(|| HttpResponse::text(400, "400 Bad Request".to_owned()))?;
        require_clean_path(request)?;
        let below = |route: &str| {
            let rest = request.path.strip_prefix(route)?;
            (rest.is_empty() || rest.starts_with('/')).then(|| &path[route.len()..])
        };
        if let Some(key) = below("/v2/keys") {
            request.allow("HEAD,GET,PUT,POST,DELETE")?;
            return Ok(self.with_cluster_id(self.keys(key).await));
        }
        if let Some(rest) = below("/v2/members") {
            request.allow("GET,POST,DELETE,PUT")?;
            self.require_root_to_write().await?;
            return Ok(self.with_cluster_id(self.members(rest.get(1..).unwrap_or_default()).await));
        }
        if let Some(rest) = below("/v2/auth/users") {
            let name = self.admit_to_records(rest).await?;
            return Ok(self.with_cluster_id(self.users(&name).await));
        }
        if let Some(rest) = below("/v2/auth/roles") {
            let name = self.admit_to_records(rest).await?;
            return Ok(self.with_cluster_id(self.roles(&name).await));
        }
        let stats = match request.path {
            "/v2/auth/enable" => {
                request.allow("GET,PUT,DELETE")?;
                self.require_root_to_write().await?;
                return Ok(self.with_cluster_id(self.enable().await));
            }
            "/v2/machines" => return self.machines(),
            "/v2/stats/store" => Some(backend.store_stats()),
            "/v2/stats/self" => Some(backend.self_stats()),
            "/v2/stats/leader" => backend.leader_stats(),
            _ => return Err(HttpResponse::text_error(404, "404 page not found")),
        };
        request.allow("GET")?;
        Ok(HttpResponse::json(200, stats.ok_or_else(|| HttpResponse::error(403, "not current leader"))?))
    }

    /// Checks a request for users or roles, and returns the name in its path: empty for all of them.
    async fn admit_to_records(&self, rest: &[u8]) -> Outcome<String> {
        let name = String::from_utf8_lossy(&clean_path(rest)[1..]).into_owned();
        if name.contains('/') {
            return Err(HttpResponse::error(400, "Invalid path"));
        }
        self.request.allow(if name.is_empty() { "GET" } else { "GET,PUT,DELETE" })?;
        self.require_root().await?;
        Ok(name)
    }

    fn with_cluster_id(&self, outcome: Outcome) -> HttpResponse {
        let (Ok(response) | Err(response)) = outcome;
        response.with("x-etcd-cluster-id", format_args!("{:x}", self.backend.status().cluster_id))
    }
}

/// Redirects a path with `.`, `..` or empty segments.
fn require_clean_path(request: &HttpRequest<'_>) -> Outcome<()> {
    let mut clean = clean_path(request.path.as_bytes()).to_vec();
    if request.path.ends_with('/') && clean != b"/" {
        clean.push(b'/');
    }
    if clean == request.path.as_bytes() {
        return Ok(());
    }
    // Go escapes the escaped path again, which decides the key that a client ends up with.
    let escape = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b"-_.~$&+,/:;=@".contains(&byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    let mut location: String = clean.into_iter().map(escape).collect();
    if !request.query.is_empty() {
        location.extend(["?", request.query]);
    }
    let mut response = HttpResponse::empty(307).with("location", &location);
    if request.is_read() {
        let entities = [("&", "&amp;"), ("<", "&lt;"), (">", "&gt;"), ("\"", "&#34;"), ("'", "&#39;")];
        let link = entities.iter().fold(location, |link, (raw, entity)| link.replace(raw, entity));
        response = response.with("content-type", "text/html; charset=utf-8");
        response.body = format!("<a href=\"{link}\">Temporary Redirect</a>.\n\n");
    }
    Err(response)
}
