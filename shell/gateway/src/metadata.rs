//! Headers of HTTP and metadata of gRPC.

use std::time::Duration;

use grpc::Status;
use http::{HeaderMap, HeaderName, HeaderValue, header};

use crate::requests::invalid;

/// The metadata of a call that a request with `headers` makes: `Grpc-Metadata-X` as `x`, and the authorization.
///
/// # Errors
/// INVALID_ARGUMENT for a timeout that is none.
pub(crate) fn of_request(headers: &HeaderMap) -> Result<HeaderMap, Status> {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        let given = name.as_str().strip_prefix(PREFIX).filter(|name| !is_reserved(name));
        if let Some(name) = given.and_then(|name| HeaderName::from_bytes(name.as_bytes()).ok()) {
            metadata.append(name, value.clone());
        }
    }
    for value in headers.get_all(header::AUTHORIZATION) {
        metadata.append(header::AUTHORIZATION, value.clone());
    }
    if let Some(timeout) = headers.get(GRPC_TIMEOUT).filter(|timeout| !timeout.is_empty()) {
        let timeout = parse_timeout(timeout.as_bytes()).ok_or_else(|| {
            let text = String::from_utf8_lossy(timeout.as_bytes());
            invalid(format!("invalid grpc-timeout: timeout string is malformed: {text:?}"))
        })?;
        // None at all, as in etcd.
        if !timeout.is_zero() {
            metadata.insert(GRPC_TIMEOUT, write_timeout(timeout));
        }
    }
    Ok(metadata)
}

/// Adds the metadata of an answer to `headers`, each name behind `Grpc-Metadata-`.
pub(crate) fn into_response(metadata: &HeaderMap, headers: &mut HeaderMap) {
    for (name, value) in metadata {
        let is_status = name.as_str().starts_with("grpc-");
        let prefixed = HeaderName::from_bytes([PREFIX, name.as_str()].concat().as_bytes());
        if let Some(name) = prefixed.ok().filter(|_| !is_status) {
            headers.append(name, value.clone());
        }
    }
}

/// Names that HTTP/2 or gRPC itself uses.
fn is_reserved(name: &str) -> bool {
    const RESERVED: [&str; 10] = [
        "connection",
        "content-length",
        "content-type",
        "host",
        "keep-alive",
        "proxy-connection",
        "te",
        "transfer-encoding",
        "upgrade",
        "user-agent",
    ];
    name.starts_with("grpc-") || RESERVED.contains(&name)
}

/// Reads a number and one of the units `H M S m u n`.
fn parse_timeout(value: &[u8]) -> Option<Duration> {
    let (unit, digits) = value.split_last()?;
    let nanoseconds: u64 = match unit {
        b'H' => 3_600_000_000_000,
        b'M' => 60_000_000_000,
        b'S' => 1_000_000_000,
        b'm' => 1_000_000,
        b'u' => 1_000,
        b'n' => 1,
        _ => return None,
    };
    let number: u64 = str::from_utf8(digits).ok()?.parse().ok()?;
    Some(Duration::from_nanos(number.saturating_mul(nanoseconds)))
}

/// The timeout as gRPC wants it, in at most eight digits. Rounded up, so that nobody gets less than was asked for.
fn write_timeout(timeout: Duration) -> HeaderValue {
    let nanoseconds = timeout.as_nanos();
    let units = [(1, 'n'), (1_000, 'u'), (1_000_000, 'm'), (1_000_000_000, 'S'), (60_000_000_000, 'M')];
    let short = units.into_iter().find(|(unit, _)| nanoseconds.div_ceil(*unit) < 100_000_000);
    let (unit, letter) = short.unwrap_or((3_600_000_000_000, 'H'));
    let text = format!("{}{letter}", nanoseconds.div_ceil(unit));
    HeaderValue::from_str(&text).expect("digits and a letter are a header value")
}

const PREFIX: &str = "grpc-metadata-";
const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&str, &str)]) -> HeaderMap {
        let pair = |(name, value): &(&str, &str)| (name.parse().unwrap(), value.parse().unwrap());
        pairs.iter().map(pair).collect::<Vec<(HeaderName, HeaderValue)>>().into_iter().collect()
    }

    #[test]
    fn metadata_is_what_was_marked_as_such_and_the_authorization() {
        let given = headers(&[
            ("grpc-metadata-token", "t"),
            ("grpc-metadata-hasleader", "true"),
            ("grpc-metadata-grpc-encoding", "gzip"),
            ("grpc-metadata-transfer-encoding", "chunked"),
            ("grpc-metadata-", "x"),
            ("authorization", "Bearer t"),
            ("token", "other"),
            ("accept", "*/*"),
        ]);
        let expected = headers(&[("token", "t"), ("hasleader", "true"), ("authorization", "Bearer t")]);
        assert_eq!(of_request(&given).unwrap(), expected);
    }

    #[test]
    fn timeouts_keep_their_length() {
        for (given, sent) in [
            ("5S", "5000000u"),
            ("1n", "1n"),
            ("123456789012n", "123457m"),
            ("99999999H", "5124096H"),
            ("2M", "120000m"),
        ] {
            let timeout = write_timeout(parse_timeout(given.as_bytes()).unwrap());
            assert_eq!(timeout.to_str().unwrap(), sent, "{given}");
        }
        for text in ["", "S", "5", "5s", "-5S", "5 S", "99999999999999999999S"] {
            assert_eq!(parse_timeout(text.as_bytes()), None, "{text}");
        }
    }
}
