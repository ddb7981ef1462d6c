//! `/v2/keys`.

use crate::auth::Permit;
use crate::backend::{Detail, Watch};
use crate::form::Form;
use crate::message::{HttpRequest, HttpResponse, Outcome};
use crate::routes::Exchange;
use crate::v2store::json::Object;
use crate::v2store::{Code, Error, Request, clean_path};
use stdx::gostd;

/// The most segments of a key that a client may write. A snapshot grows with the square of the depth, and Go etcd cannot
/// load one with 5,000 levels.
pub(crate) const DEPTH_MAX: usize = 1000;
/// The most for a key's bytes times its segments: a snapshot repeats the path in every parent directory.
const PATH_BYTES_MAX: usize = 2 << 20;
/// Where the store keeps the clients' keys.
const PREFIX: &[u8] = b"/1";

/// The body of a watch. Dropping it cancels the watch.
pub struct Events {
    watch: Option<Box<dyn Watch>>,
    stream: bool,
    permit: Box<Permit>,
}

impl Events {
    /// Waits for the next event; `None` ends the body, also if the client has lost its permission.
    pub async fn next_line(&mut self) -> Option<String> {
        let watch = self.watch.as_mut()?;
        let event = watch.next().await?;
        let is_permitted = self.permit.holds(&**watch);
        self.watch.take_if(|_| !self.stream || !is_permitted);
        is_permitted.then(|| event.to_json(PREFIX) + "\n")
    }
}

impl Exchange<'_> {
    pub(crate) async fn keys(&self, key: &[u8]) -> Outcome {
        let (request, no_value) = parse(&self.request, key)?;
        self.backend
            .describe(Detail::Key(request.path.strip_prefix(PREFIX).unwrap_or(key), request.recursive));
        check_key(self.request.method, key)?;
        let Some(principal) = self.authorize(key, request.recursive).await? else {
            return Err(Error::new(Code::Unauthorized, "Insufficient credentials", 0).into());
        };
        let (response, index) = if request.wait && !request.quorum {
            let (stream, permit) =
                (request.stream, Permit { principal, key: key.to_vec(), recursive: request.recursive });
            let watch = self.backend.watch(request).await.map_err(without_prefix)?;
            let index = watch.start_index();
            let events = Some(Events { watch: Some(watch), stream, permit: Box::new(permit) });
            (HttpResponse { events, ..HttpResponse::json(200, String::new()) }, index)
        } else {
            let event = self.backend.execute(request).await.map_err(without_prefix)?;
            if self.request.method == "POST" {
                let created = &event.node.key;
                self.backend.describe(Detail::Key(created.strip_prefix(PREFIX).unwrap_or(created), false));
            }
            let body = match self.request.method {
                "PUT" | "POST" if no_value => Object::new().string("action", event.action.name()).finish(),
                _ => event.to_json(PREFIX),
            };
            (HttpResponse::json_line(if event.is_created() { 201 } else { 200 }, body), event.etcd_index)
        };
        self.backend.describe(Detail::Index(index));
        let status = self.backend.status();
        Ok(response
            .with("x-etcd-index", index)
            .with("x-raft-index", status.raft_index)
            .with("x-raft-term", status.raft_term))
    }
}

fn without_prefix(error: Error) -> Error {
    Error::new(error.code, error.cause.strip_prefix(PREFIX).unwrap_or(&error.cause), error.index)
}

fn check_key(method: &str, key: &[u8]) -> Result<(), Error> {
    let reject = |cause: &str| Err(Error::new(Code::InvalidField, cause, 0));
    let segments: Vec<_> =
        key.split(|byte| *byte == b'/').filter(|segment| !matches!(*segment, b"" | b".")).collect();
    // Percent-encoded, it escapes the redirect, and would lead out of the permitted keys or into membership and auth data.
    if segments.contains(&&b".."[..]) {
        return reject("the key has a \"..\" segment; use its full path");
    }
    if !matches!(method, "PUT" | "POST") {
        return Ok(());
    }
    if segments.len() + usize::from(method == "POST") > DEPTH_MAX {
        return reject(&format!("the key has more than {DEPTH_MAX} segments; use fewer directories"));
    }
    if segments.len() * key.len() > PATH_BYTES_MAX {
        return reject(&format!("the key's bytes times its segments exceed {PATH_BYTES_MAX}; shorten it"));
    }
    // Go etcd 3.5 takes this anywhere in a key for a member's attributes, and panics.
    let is_attributes = |window: &[&[u8]]| {
        matches!(window, [b"0", b"members", id, last]
            if id.len() <= 16 && id.iter().all(u8::is_ascii_hexdigit) && last.starts_with(b"attributes"))
    };
    if method == "PUT" && segments.windows(4).any(is_attributes) {
        return reject("a key with /0/members/ID/attributes crashes Go etcd; choose another name");
    }
    Ok(())
}

/// Returns the request and `noValueOnSuccess`. The order of the checks decides which error a client sees.
fn parse(http: &HttpRequest<'_>, key: &[u8]) -> Result<(Request, bool), Error> {
    let form = Form::parse(http).map_err(|cause| Error::new(Code::InvalidForm, cause, 0))?;
    let text = |name: &str| form.get(name).map(|value| String::from_utf8_lossy(value));
    let invalid = |code, name: &str| Error::new(code, format!("invalid value for {name}"), 0);
    let number = |name: &str, code| {
        text(name)
            .map_or(Ok(0), |text| gostd::unsigned(&text, 10))
            .map_err(|_| invalid(code, &format!("{name:?}")))
    };
    let option = |name: &str| {
        text(name)
            .map(|text| gostd::parse_bool(&text))
            .transpose()
            .map_err(|_| invalid(Code::InvalidField, name))
    };
    let flag = |name: &str| {
        option(name).map(Option::unwrap_or_default).map_err(|error| invalid(error.code, &format!("{name:?}")))
    };

    let mut request = Request {
        path: clean_path(&[PREFIX, key].concat()),
        val: form.get("value").cloned().unwrap_or_default(),
        prev_value: form.get("prevValue").cloned().unwrap_or_default(),
        prev_index: number("prevIndex", Code::IndexNaN)?,
        since: number("waitIndex", Code::IndexNaN)?,
        recursive: flag("recursive")?,
        sorted: flag("sorted")?,
        wait: flag("wait")?,
        dir: flag("dir")?,
        quorum: flag("quorum")?,
        stream: flag("stream")?,
        ..Request::default()
    };
    request.method = String::from(match http.method {
        "GET" if request.quorum => "QGET",
        "HEAD" => "GET",
        other => other,
    });
    if request.wait && http.method != "GET" {
        return Err(Error::new(Code::InvalidField, "\"wait\" can only be used with GET requests", 0));
    }
    if form.get("prevValue").is_some() && request.prev_value.is_empty() {
        return Err(Error::new(Code::PrevValueRequired, "\"prevValue\" cannot be empty", 0));
    }
    let no_value = flag("noValueOnSuccess")?;
    let has_ttl = form.get("ttl").is_some_and(|ttl| !ttl.is_empty());
    if has_ttl {
        // A huge TTL wraps around, as in etcd.
        request.expiration =
            http.now.wrapping_add_unsigned(number("ttl", Code::TtlNaN)?.wrapping_mul(1_000_000_000));
    }
    request.prev_exist = option("prevExist")?;
    request.refresh = option("refresh")?;
    if request.refresh() && !request.val.is_empty() {
        return Err(Error::new(Code::RefreshValue, "A value was provided on a refresh", 0));
    }
    if request.refresh() && !has_ttl {
        return Err(Error::new(Code::RefreshTtlRequired, "No TTL value set", 0));
    }
    Ok((request, no_value))
}
