//! The pages under `/debug/pprof/`.
//!
//! Paths, parameters and headers are those of Go's `net/http/pprof`, so that `go tool pprof URL` works. What is counted
//! are threads of this program, which has no goroutines.

use bytes::Bytes;
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE, HeaderName, LOCATION, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, Response, StatusCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use stdx::gostd::Query;

/// How long processor time is looked at unless the request says it.
const SECONDS: u64 = 30;
/// The same of waits for locks, of which Go programs have a record since their start.
const SECONDS_OF_WAITS: u64 = 1;
/// The most that a request can ask for.
const SECONDS_MAX: u64 = 3600;

const TEXT: &str = "text/plain; charset=utf-8";
const HTML: &str = "text/html; charset=utf-8";
/// By this header `go tool pprof` knows an error of a profile.
const GO_PPROF: HeaderName = HeaderName::from_static("x-go-pprof");

/// What `/debug/pprof/` lists.
const INDEX: &str = "<html>
<head><title>/debug/pprof/</title></head>
<body>
<h1>/debug/pprof/</h1>
<ul>
<li><a href=\"allocs\">allocs</a>: allocations since startup</li>
<li><a href=\"block\">block</a>: empty, as etcd's</li>
<li><a href=\"cmdline\">cmdline</a>: the command line, NUL-separated</li>
<li><a href=\"goroutine?debug=1\">goroutine</a>: what each thread is doing now; as a profile without ?debug</li>
<li><a href=\"heap\">heap</a>: live allocations</li>
<li><a href=\"mutex\">mutex</a>: lock contention, for 1 s or ?seconds</li>
<li><a href=\"profile\">profile</a>: CPU profile, for 30 s or ?seconds</li>
<li><a href=\"threadcreate?debug=1\">threadcreate</a>: the same as goroutine</li>
</ul>
</body>
</html>
";

/// The response for `path` with the parameters `query`, if it is one of these; `None` for all others. `command_line` is what
/// the program was started with, its own name first.
pub async fn page(path: &str, query: &str, command_line: &[String]) -> Option<Response<Bytes>> {
    let query = &Query::new(query);
    if path == "/debug/pprof" {
        let mut response = reply(
            StatusCode::TEMPORARY_REDIRECT,
            HTML,
            "<a href=\"/debug/pprof/\">Temporary Redirect</a>.\n\n",
        );
        response.headers_mut().insert(LOCATION, HeaderValue::from_static("/debug/pprof/"));
        return Some(response);
    }
    Some(match path.strip_prefix("/debug/pprof/")? {
        "" => reply(StatusCode::OK, HTML, INDEX),
        "cmdline" => reply(StatusCode::OK, TEXT, stdx::gostd::redact::arguments(command_line).join("\0")),
        // Profiles name their functions themselves.
        "symbol" => reply(StatusCode::OK, TEXT, "num_symbols: 0\n"),
        "profile" => {
            let length = Duration::from_secs(seconds(query, SECONDS));
            made("profile", move |is_abandoned| crate::processor_time(length, is_abandoned)).await
        }
        name @ ("goroutine" | "threadcreate") => {
            let name = if name == "goroutine" { "goroutine" } else { "threadcreate" };
            if query.values("debug").any(|value| !matches!(value.as_ref(), "" | "0")) {
                let text = off_the_network(|_| crate::threads_as_text()).await;
                return Some(text.map_or_else(
                    |error| failed(StatusCode::INTERNAL_SERVER_ERROR, &error),
                    |text| reply(StatusCode::OK, TEXT, text),
                ));
            }
            made(name, move |_| crate::threads(name)).await
        }
        "allocs" => made("allocs", |_| crate::memory(crate::Memory::Allocated)).await,
        "heap" => made("heap", |_| crate::memory(crate::Memory::InUse)).await,
        "block" => made("block", |_| Ok(crate::no_waits())).await,
        "mutex" => {
            let length = Duration::from_secs(seconds(query, SECONDS_OF_WAITS));
            made("mutex", move |is_abandoned| crate::lock_waits(length, is_abandoned)).await
        }
        "trace" => failed(StatusCode::NOT_IMPLEMENTED, "trace: Go execution traces are not supported"),
        _ => failed(StatusCode::NOT_FOUND, "Unknown profile"),
    })
}

fn seconds(query: &Query<'_>, otherwise: u64) -> u64 {
    let given = query.values("seconds").next().and_then(|text| text.parse::<f64>().ok());
    match given {
        Some(seconds) if seconds > 0.0 => (seconds.ceil() as u64).min(SECONDS_MAX),
        _ => otherwise,
    }
}

/// A profile as a file called `name`.
async fn made(
    name: &'static str,
    make: impl FnOnce(&AtomicBool) -> Result<Vec<u8>, crate::Error> + Send + 'static,
) -> Response<Bytes> {
    match off_the_network(make).await {
        Ok(profile) => {
            let mut response = reply(StatusCode::OK, "application/octet-stream", profile);
            let disposition = format!("attachment; filename=\"{name}\"");
            let disposition = HeaderValue::from_str(&disposition).expect("our names are plain letters");
            response.headers_mut().insert(CONTENT_DISPOSITION, disposition);
            response
        }
        Err(error) => failed(StatusCode::INTERNAL_SERVER_ERROR, &error),
    }
}

/// Runs `work` on a thread that serves nobody; it is told when nobody waits for it any more.
async fn off_the_network<T: Send + 'static>(
    work: impl FnOnce(&AtomicBool) -> Result<T, crate::Error> + Send + 'static,
) -> Result<T, String> {
    struct Asker(Arc<AtomicBool>);
    impl Drop for Asker {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let asker = Asker(Arc::default());
    let is_abandoned = asker.0.clone();
    let result = os::unwind::spawn_blocking(move || work(&is_abandoned)).await;
    match result {
        Ok(result) => result.map_err(|error| format!("Could not enable profiling: {error}")),
        Err(_) => Err("Could not enable profiling: the server is shutting down".to_owned()),
    }
}

fn reply(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response<Bytes> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn failed(status: StatusCode, text: &str) -> Response<Bytes> {
    let mut response = reply(status, TEXT, format!("{text}\n"));
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response.headers_mut().insert(GO_PPROF, HeaderValue::from_static("1"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_that_is_none_is_half_a_minute() {
        let seconds = |text| seconds(&Query::new(text), 30);
        assert_eq!(["", "seconds=x", "seconds=0", "seconds=-1"].map(seconds), [30; 4]);
        assert_eq!(["seconds=5", "seconds=0.2", "seconds=1e9"].map(seconds), [5, 1, 3600]);
    }
}
