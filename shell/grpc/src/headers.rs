//! Prints request headers to standard error for debugging a client, as Go programs do with `GODEBUG=http2debug=2`.

use http::request::Parts;
use std::sync::LazyLock;

static IS_ON: LazyLock<bool> = LazyLock::new(|| {
    std::env::var("GODEBUG").is_ok_and(|text| text.split(',').any(|word| word == "http2debug=2"))
});

/// Prints a line for each header field, if `GODEBUG` asks for it.
pub(crate) fn show(head: &Parts) {
    if !*IS_ON {
        return;
    }
    let uri = &head.uri;
    let show = |name: &str, value: &str| {
        let value = stdx::gostd::redact::value(name, value);
        eprintln!("http2: decoded hpack field header field {name:?} = {value:?}");
    };
    show(":method", head.method.as_str());
    show(":scheme", uri.scheme_str().unwrap_or_default());
    show(":path", uri.path());
    show(":authority", uri.authority().map_or("", |authority| authority.as_str()));
    for (name, value) in &head.headers {
        show(name.as_str(), &String::from_utf8_lossy(value.as_bytes()));
    }
}
