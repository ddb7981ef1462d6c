//! The gRPC status with which a server has ended an RPC.

use std::fmt;

use grpc::Code;
use http::HeaderMap;

/// Unless it is OK, it is the error of the RPC.
#[derive(Debug)]
pub(crate) struct Status {
    pub(crate) code: Code,
    /// As it was sent: percent-encoded.
    pub(crate) message: String,
}

impl Status {
    /// `None` if the headers or trailers have no status.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Status> {
        let field = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let code = field("grpc-status")?.parse().map_or(Code::Unknown, Code::from_number);
        Some(Status { code, message: field("grpc-message").unwrap_or_default().to_owned() })
    }

    /// The code of the status that caused `error`, if one did.
    pub(crate) fn code_of(error: &anyhow::Error) -> Option<Code> {
        error.downcast_ref::<Status>().map(|status| status.code)
    }
}

impl fmt::Display for Status {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "status {}: {}", self.code.number(), self.message)
    }
}

impl std::error::Error for Status {}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn the_code_is_found_below_the_context_of_an_error() {
        let mut headers = HeaderMap::new();
        assert!(Status::of(&headers).is_none());
        headers.insert("grpc-status", "11".parse().unwrap());
        headers.insert("grpc-message", "compacted".parse().unwrap());
        let error = anyhow::Error::from(Status::of(&headers).unwrap()).context("KV/Range");
        assert_eq!(format!("{error:#}"), "KV/Range: status 11: compacted");
        assert_eq!(Status::code_of(&error), Some(Code::OutOfRange));
        assert_eq!(Status::code_of(&anyhow!("status 11: compacted")), None);
    }
}
