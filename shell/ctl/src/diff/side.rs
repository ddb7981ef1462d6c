//! One argument of `diff`, from its text to its keys.

use crate::session::Session;
use cli::Failure;
use client::Config;
use keyset::{At, Connection, ExportFile, FileKeys, Stream};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

/// What an argument names.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Operand {
    File(PathBuf),
    /// Without endpoints, it is the cluster at `--endpoints`.
    Cluster(Vec<String>, At),
}

/// An operand before its prefix is known.
pub(super) enum Side {
    File(ExportFile),
    Cluster(Box<Session>, At),
}

/// An operand that can be read, with its name.
pub(super) enum Loaded {
    File(String, FileKeys),
    Cluster(String, Connection, At),
}

impl Operand {
    pub const NOW: Self = Self::Cluster(Vec::new(), At::Newest);

    pub fn parse(argument: &[u8]) -> Result<Self, Failure> {
        let text = String::from_utf8_lossy(argument);
        let is_url = SCHEMES.iter().any(|scheme| text.starts_with(scheme));
        if text.is_empty() {
            return Err(Failure::arguments("an argument of diff is empty; give a file, @REVISION or a URL"));
        }
        if !is_url && !text.starts_with('@') {
            return Ok(Self::File(OsStr::from_bytes(argument).into()));
        }
        let at = |text: &str| match text {
            "now" => Some(At::Newest),
            _ => text.parse().ok().filter(|revision| *revision > 0).map(At::Revision),
        };
        let (urls, at) = match text.rsplit_once('@').map(|(urls, suffix)| (urls, at(suffix))) {
            None => (&*text, At::Newest),
            Some(("", Some(at))) => return Ok(Self::Cluster(Vec::new(), at)),
            Some((urls, Some(at))) if is_url && !urls.contains('@') => (urls, at),
            // The text is not shown, since it may have a password.
            Some(_) => {
                return Err(Failure::arguments(
                    "@ must be followed by `now` or a revision from 1 on; write such a file name as ./@NAME, and give a \
                     login with --dest-user",
                ));
            }
        };
        Ok(Self::Cluster(urls.split(',').map(str::to_owned).collect(), at))
    }

    pub fn is_stdin(&self) -> bool {
        matches!(self, Self::File(path) if path.as_os_str() == "-")
    }

    /// `other` is the session for a URL.
    pub fn open(self, session: &Session, other: &Session) -> Result<Side, Failure> {
        Ok(match self {
            Self::File(path) => Side::File(ExportFile::open(&path)?),
            Self::Cluster(urls, at) if urls.is_empty() => Side::Cluster(Box::new(session.clone()), at),
            Self::Cluster(urls, at) => {
                let config = Config { endpoints: cli::without_passwords(&urls)?, ..other.config.clone() };
                Side::Cluster(Box::new(Session { config, ..other.clone() }), at)
            }
        })
    }
}

impl Side {
    /// The prefix that a file covers.
    pub fn prefix(&self) -> Option<&[u8]> {
        if let Self::File(file) = self { Some(file.prefix()) } else { None }
    }

    /// How a cluster is reached.
    pub fn config(&self) -> Option<Config> {
        if let Self::Cluster(session, _) = self { Some(session.config.clone()) } else { None }
    }

    pub fn load(self, prefix: &[u8]) -> Result<Loaded, Failure> {
        Ok(match self {
            Self::File(file) => Loaded::File(file.name().to_owned(), file.read(prefix)?),
            Self::Cluster(session, at) => {
                Loaded::Cluster(session.config.endpoints.join(","), session.connection(prefix)?, at)
            }
        })
    }
}

impl Loaded {
    /// `prefix` is the one that was loaded.
    pub fn keys(&self, prefix: &[u8]) -> Result<Stream<'_>, Failure> {
        match self {
            Self::File(_, keys) => keys.stream(),
            Self::Cluster(_, connection, at) => connection.keys(prefix, *at),
        }
    }

    /// What its `keys` are called in the output.
    pub fn label(&self, keys: &Stream<'_>) -> String {
        match self {
            Self::File(name, _) => name.clone(),
            Self::Cluster(endpoints, ..) => format!("{endpoints}@{}", keys.revision()),
        }
    }
}

const SCHEMES: [&str; 4] = ["http://", "https://", "unix:", "unixs:"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_argument_is_a_revision_a_cluster_or_else_a_file() {
        let cluster = |urls: &[&str], at| {
            Some(Operand::Cluster(urls.iter().map(|url| (*url).to_owned()).collect(), at))
        };
        for (text, expected) in [
            ("@now", Some(Operand::NOW)),
            ("@12", cluster(&[], At::Revision(12))),
            ("https://a:1,b:2", cluster(&["https://a:1", "b:2"], At::Newest)),
            ("http://a:1@7", cluster(&["http://a:1"], At::Revision(7))),
            ("app@7", Some(Operand::File("app@7".into()))),
            ("./@7", Some(Operand::File("./@7".into()))),
            ("", None),
            ("@", None),
            ("@0", None),
            ("@a@7", None),
            ("http://a:1@", None),
            ("http://user:password@a:1", None),
        ] {
            assert_eq!(Operand::parse(text.as_bytes()).ok(), expected, "{text}");
        }
    }
}
