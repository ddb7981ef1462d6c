//! The error of a dial that has reached no server.

use std::{fmt, io};

#[derive(Debug)]
struct Unreachable(String);

impl fmt::Display for Unreachable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Unreachable {}

/// An error for which [`is_unreachable`] holds.
pub(crate) fn unreachable(kind: io::ErrorKind, text: String) -> io::Error {
    io::Error::new(kind, Unreachable(text))
}

/// Whether a [`crate::Route`] has failed because its destination does not resolve, or its first hop accepts no connection.
pub fn is_unreachable(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<Unreachable>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{SocketOptions, socket};

    #[tokio::test]
    async fn a_closed_port_is_unreachable() {
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let error =
            socket::race(&[closed.local_addr().unwrap()], SocketOptions::default()).await.unwrap_err();
        assert!(is_unreachable(&error) && error.kind() == io::ErrorKind::ConnectionRefused, "{error}");
        assert!(!is_unreachable(&io::Error::other(error.to_string())));
    }
}
