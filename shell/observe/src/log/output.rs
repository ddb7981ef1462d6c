//! Where lines go.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use stdx::gostd::arg;

use crate::log::blocking::Blocking;
use crate::log::clock::Clock;
use crate::log::journal::{Journal, SOCKET};
use crate::log::rotation::{RotatingFile, Rotation};
use crate::log::{Error, Options};

/// A place that lines are written to.
pub(crate) type Output = Box<dyn Write + Send>;

/// Opens the outputs, each place once.
pub(crate) fn open(options: &Options, clock: Clock) -> Result<Vec<Output>, Error> {
    let names = &options.outputs;
    if names.iter().any(|name| name == "/dev/null") {
        return Ok(Vec::new());
    }
    let mut places: Vec<&str> =
        names.iter().map(|name| if name == "default" { "stderr" } else { name }).collect();
    places.sort_unstable();
    places.dedup();
    places.into_iter().map(|place| open_one(place, options.rotation, clock)).collect()
}

fn open_one(place: &str, rotation: Option<Rotation>, clock: Clock) -> Result<Output, Error> {
    match place {
        "stderr" => Ok(Box::new(Standard(|| io::stderr().lock()))),
        "stdout" => Ok(Box::new(Standard(|| io::stdout().lock()))),
        "systemd/journal" => Journal::open(Path::new(SOCKET)).map(boxed).map_err(Error::Journal),
        path => {
            let file = file_path(path);
            let opened = match rotation {
                Some(rotation) => RotatingFile::open(&file, rotation, clock).map(boxed),
                None => OpenOptions::new().append(true).create(true).mode(FILE_MODE).open(file).map(boxed),
            };
            opened.map_err(|source| Error::Open { path: path.to_owned(), source })
        }
    }
}

/// Locks a standard stream until whole lines are written, because the audit log may share it.
struct Standard<W>(fn() -> W);

impl<W: Write + AsFd> Write for Standard<W> {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let mut stream = Blocking(self.0());
        stream.write_all(lines).and_then(|()| stream.flush()).map(|()| lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// An output is a path or, as zap allows, a `file:` URL.
pub fn file_path(output: &str) -> PathBuf {
    let prefixes = ["file://localhost", "file://", "file:"];
    let in_url =
        prefixes.iter().find_map(|prefix| output.strip_prefix(prefix)).filter(|path| path.starts_with('/'));
    match in_url.and_then(|path| stdx::gostd::path_unescape(&arg::to_bytes(path))) {
        Some(path) => arg::to_path(&arg::escape(&path)),
        None => arg::to_path(output),
    }
}

fn boxed(output: impl Write + Send + 'static) -> Output {
    Box::new(output)
}

const FILE_MODE: u32 = 0o644;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_output_may_be_a_file_url() {
        for output in ["/a b", "file:/a b", "file:///a%20b", "file://localhost/a%20b"] {
            assert_eq!(file_path(output), Path::new("/a b"));
        }
    }
}
