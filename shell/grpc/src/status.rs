//! The status of an RPC in its header form.

use http::{HeaderMap, HeaderName, HeaderValue};
use net::{Code, Status};

/// The value of the header `grpc-status`.
pub(crate) fn header_value(code: Code) -> HeaderValue {
    const NUMBERS: [&str; 17] =
        ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11", "12", "13", "14", "15", "16"];
    HeaderValue::from_static(NUMBERS[usize::from(code.number())])
}

/// Writes `grpc-status` and `grpc-message`.
pub(crate) fn write_to(status: &Status, headers: &mut HeaderMap) {
    headers.insert(GRPC_STATUS, header_value(status.code));
    if !status.message.is_empty() {
        headers.insert(GRPC_MESSAGE, percent_encode(&status.message));
    }
}

/// What [`write_to`] has written; `None` if these are not the headers that end an RPC.
pub(crate) fn read_from(headers: &HeaderMap) -> Option<Status> {
    let code = headers.get(GRPC_STATUS)?.to_str().ok().and_then(|number| number.parse().ok());
    let message = headers.get(GRPC_MESSAGE).map_or(&b""[..], HeaderValue::as_bytes);
    Some(Status::new(code.map_or(Code::Unknown, Code::from_number), percent_decode(message)))
}

/// The header that carries the code.
pub(crate) const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
/// The header that carries the text.
pub(crate) const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

/// `text` in printable ASCII: every byte outside space to tilde, and the percent sign, becomes `%XX`.
///
/// Source: gRPC over HTTP/2, Status-Message.
fn percent_encode(text: &str) -> HeaderValue {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    let mut encoded = String::with_capacity(text.len());
    for &byte in text.as_bytes() {
        if matches!(byte, b' '..=b'~') && byte != b'%' {
            encoded.push(char::from(byte));
        } else {
            encoded.push('%');
            encoded.push(char::from(HEX[usize::from(byte >> 4)]));
            encoded.push(char::from(HEX[usize::from(byte & 15)]));
        }
    }
    HeaderValue::try_from(encoded).expect("printable ASCII is a header value")
}

/// Reverses [`percent_encode`]. A percent sign that is not followed by two hex digits is kept.
fn percent_decode(encoded: &[u8]) -> String {
    let digit = |at: usize| encoded.get(at).and_then(|digit| char::from(*digit).to_digit(16));
    let mut decoded = Vec::with_capacity(encoded.len());
    let mut at = 0;
    while let Some(&byte) = encoded.get(at) {
        match (byte, digit(at + 1), digit(at + 2)) {
            (b'%', Some(high), Some(low)) => {
                decoded.push(u8::try_from(high * 16 + low).expect("two hexadecimal digits are a byte"));
                at += 3;
            }
            _ => {
                decoded.push(byte);
                at += 1;
            }
        }
    }
    String::from_utf8_lossy(&decoded).into_owned()
}

/// `bytes` in double quotes as Go prints them with `%q`: printable ASCII as it is, the rest escaped.
pub(crate) fn quote(bytes: &[u8]) -> String {
    let mut quoted = String::with_capacity(bytes.len() + 2);
    quoted.push('"');
    for &byte in bytes {
        match byte {
            b'"' | b'\\' => {
                quoted.push('\\');
                quoted.push(char::from(byte));
            }
            b'\t' => quoted.push_str("\\t"),
            b' '..=b'~' => quoted.push(char::from(byte)),
            _ => quoted.push_str(&format!("\\x{byte:02x}")),
        }
    }
    quoted.push('"');
    quoted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_comes_back_from_its_number_and_the_rest_is_unknown() {
        for code in Code::ALL {
            assert_eq!(Code::from_number(u32::from(code.number())), code);
            assert_eq!(header_value(code), code.number().to_string());
        }
        assert_eq!(Code::from_number(17), Code::Unknown);
        assert_eq!(Code::from_number(u32::MAX), Code::Unknown);
    }

    #[test]
    fn message_travels_in_printable_ascii() {
        assert_eq!(percent_encode("etcdserver: key is not provided"), "etcdserver: key is not provided");
        assert_eq!(percent_encode("100%\n\u{e4}~\u{7f}"), "100%25%0A%C3%A4~%7F");
    }

    #[test]
    fn status_comes_back_from_headers() {
        for message in ["", "100%\n\u{e4}~\u{7f}", "%41%zz%", "\u{0}"] {
            let status = Status::new(Code::NotFound, message);
            let mut headers = HeaderMap::new();
            assert_eq!(read_from(&headers), None);
            write_to(&status, &mut headers);
            assert_eq!(read_from(&headers), Some(status));
        }
        assert_eq!(percent_decode(b"%41%zz%4"), "A%zz%4");
    }

    #[test]
    fn quote_reads_as_in_go() {
        assert_eq!(quote(b"text/html"), "\"text/html\"");
        assert_eq!(quote(b"a\"b\\c\x01"), "\"a\\\"b\\\\c\\x01\"");
    }
}
