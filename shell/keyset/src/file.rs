//! An export file as a stream. It is read once and to its end before any key is used, so a pipe is as safe as a file.

use crate::Stream;
use crate::format::{self, Reader};
use crate::sorter::{Sorted, Sorter};
use cli::{Failure, Progress};
use extapi::usage::text::escape;
use std::fs::File;
use std::io::{self, BufReader};
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use stdx::gostd::quote;

/// An export file whose header has been read.
pub struct ExportFile {
    name: String,
    reader: Reader<BufReader<File>>,
}

/// The keys of a complete and valid export file.
pub struct FileKeys {
    sorted: Sorted,
    total: u64,
    first_leased_line: Option<u64>,
}

impl ExportFile {
    /// Opens `path`, or standard input for `-`.
    ///
    /// # Errors
    /// It cannot be read, or is not an export file.
    pub fn open(path: &Path) -> Result<Self, Failure> {
        let (name, file) = if path.as_os_str() == "-" {
            ("standard input".to_owned(), io::stdin().as_fd().try_clone_to_owned().map(File::from))
        } else {
            (escape(path.as_os_str().as_bytes()), File::open(path))
        };
        let file =
            file.map_err(|error| Failure::error(format!("cannot read {name}: {}", os::words(&error))))?;
        let reader = Reader::new(BufReader::with_capacity(READ_BYTES, file))
            .map_err(|error| rejected(&name, &error))?;
        Ok(Self { name, reader })
    }

    /// Its name in messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The prefix that it covers.
    pub fn prefix(&self) -> &[u8] {
        self.reader.prefix()
    }

    /// Checks all lines, and sorts the keys under `prefix`.
    ///
    /// # Errors
    /// The file does not cover all of `prefix`, is malformed or truncated, or has one of these keys twice.
    pub fn read(mut self, prefix: &[u8]) -> Result<FileKeys, Failure> {
        if !prefix.starts_with(self.prefix()) {
            return Err(Failure::arguments(format!(
                "{} covers the prefix {}, which does not include all of {}; give that --prefix, and move its keys with \
                 --dest-prefix",
                self.name,
                quote(self.prefix()),
                quote(prefix)
            )));
        }
        let (mut sorter, mut progress) = (Sorter::new(CHUNK_BYTES), Progress::new("reading lines"));
        let (mut total, mut first_leased_line) = (0, None);
        while let Some(kv) = self.reader.next_key().map_err(|error| rejected(&self.name, &error))? {
            let line = self.reader.line();
            progress.show_count(line);
            if kv.key.starts_with(prefix) {
                total += 1;
                if kv.lease != 0 {
                    first_leased_line.get_or_insert(line);
                }
                sorter.push((kv, line)).map_err(spool_failure)?;
            }
        }
        let sorted = sorter.finish().map_err(spool_failure)?;
        let mut previous = None;
        for (entry, done) in sorted.entries().map_err(spool_failure)?.zip(0..) {
            let (kv, line) = entry.map_err(spool_failure)?;
            progress.show_phase("checking keys", done, total);
            if let Some((key, first)) = previous.replace((kv.key.clone(), line))
                && key == kv.key
            {
                let (name, key) = (&self.name, quote(&key));
                return Err(Failure::input(format!(
                    "{name}, line {line}: the key {key} is also on line {first}; remove one of the two"
                )));
            }
        }
        Ok(FileKeys { sorted, total, first_leased_line })
    }
}

impl FileKeys {
    /// The first line with a lease, if there is one.
    pub fn first_leased_line(&self) -> Option<u64> {
        self.first_leased_line
    }

    /// The keys, as often as needed.
    ///
    /// # Errors
    /// The temporary file cannot be read.
    pub fn stream(&self) -> Result<Stream<'_>, Failure> {
        let entries = self.sorted.entries().map_err(spool_failure)?;
        let keys = entries.map(|entry| entry.map(|(kv, _)| kv).map_err(spool_failure));
        Ok(Stream { total: self.total, revision: 0, keys: Box::new(keys) })
    }
}

fn rejected(name: &str, error: &format::Error) -> Failure {
    Failure::input(format!("{name}, {error}"))
}

fn spool_failure(error: io::Error) -> Failure {
    Failure::error(format!(
        "cannot use a temporary file in {}: {}; set TMPDIR to a directory with room for the keys",
        std::env::temp_dir().display(),
        os::words(&error)
    ))
}

const READ_BYTES: usize = 64 << 10;
/// What is sorted in memory. A smaller file needs no temporary file.
const CHUNK_BYTES: usize = 4 << 20;
