//! Downloads a base, and decrypts and decompresses it into a database file.

use super::{DIGEST_BYTES, PIECE_BYTES, failed};
use crate::format::cipher::{self, Identities};
use crate::store::{Store, StoreError};
use aws_lc_rs::digest::{Context, SHA256};
use std::cell::Cell;
use std::io::{self, Read};
use std::path::Path;
use vfs::{Disk, File, OpenMode};

const LZ4_MAGIC: [u8; 4] = 0x184d_2204_u32.to_le_bytes();

/// What the download has shown about the object.
pub(crate) struct Downloaded {
    pub has_right_digest: bool,
    pub is_encrypted: bool,
}

/// Why there is no database.
pub(crate) enum Fault {
    Store(StoreError),
    Local(vfs::Error),
    Corrupt(String),
    /// It is encrypted, and no identity fits.
    NoKey,
}

impl From<vfs::Error> for Fault {
    fn from(error: vfs::Error) -> Self {
        Self::Local(error)
    }
}

/// Writes the database in the object `name` of `size` bytes to `path`.
/// `progress` gets the phase and the bytes of the object that it has passed.
pub(crate) fn download(
    store: &dyn Store,
    (name, size): (&str, u64),
    identities: Option<&dyn Identities>,
    (disk, path): (&dyn Disk, &Path),
    progress: &mut dyn FnMut(&'static str, u64),
) -> Result<Downloaded, Fault> {
    let create = || disk.open(path, OpenMode::Truncate { mode: 0o600 });
    let (object, mut len, mut fault) = (create()?, 0, None);
    let read = store.read(name, &mut |piece| {
        progress("reading a base snapshot", len);
        fault = if len == 0 && piece.starts_with(cipher::MAGIC) && identities.is_none() {
            Some(Fault::NoKey)
        } else if len + piece.len() as u64 > size {
            Some(Fault::Store(StoreError::Unavailable(format!(
                "more than the {size} bytes of {name} arrived"
            ))))
        } else {
            object.write_at(len, piece).err().map(Fault::Local)
        };
        len += piece.len() as u64;
        if fault.is_some() { Err(failed("stopped")) } else { Ok(()) }
    });
    read.map_err(|error| fault.unwrap_or(Fault::Store(error)))?;
    if len < size {
        return Err(Fault::Store(StoreError::Unavailable(format!(
            "only {len} of the {size} bytes of {name} arrived"
        ))));
    }
    let (offset, local) = (Cell::new(0), Cell::new(None));
    let mut report = || progress("unpacking a base snapshot", offset.get());
    let corrupt =
        |error: io::Error| local.take().map_or_else(|| Fault::Corrupt(error.to_string()), Fault::Local);
    let (is_encrypted, mut reader) =
        sniff(Box::new(FileReader { file: &*object, offset: &offset, local: &local }), cipher::MAGIC)
            .map_err(corrupt)?;
    if is_encrypted {
        reader = identities.ok_or(Fault::NoKey)?.decrypt(reader).map_err(corrupt)?.ok_or(Fault::NoKey)?;
    }
    let (is_compressed, mut reader) = sniff(reader, &LZ4_MAGIC).map_err(corrupt)?;
    if is_compressed {
        reader = Box::new(lz4_flex::frame::FrameDecoder::new(reader));
    }
    // The object stays readable through its handle. A plain one is the database already.
    let copy = (is_encrypted || is_compressed)
        .then(|| disk.remove_file(path).and_then(|()| create()))
        .transpose()?;
    let (mut digest, mut held, mut written) = (Context::new(&SHA256), Vec::new(), 0);
    while reader.by_ref().take(PIECE_BYTES).read_to_end(&mut held).map_err(corrupt)? > 0 {
        let content = held.len().saturating_sub(DIGEST_BYTES as usize);
        digest.update(&held[..content]);
        copy.iter().try_for_each(|copy| copy.write_at(written, &held[..content]))?;
        written += content as u64;
        held.drain(..content);
        report();
    }
    if copy.is_none() {
        object.set_len(written)?;
    }
    // The decoder takes the end of its input for the end of a frame.
    let mut end = [1; 4];
    object.read_at(size.saturating_sub(4), &mut end)?;
    let is_whole = is_encrypted || !is_compressed || end == [0; 4];
    Ok(Downloaded { has_right_digest: is_whole && digest.finish().as_ref() == held, is_encrypted })
}

/// Whether `reader` begins with `magic`, and a reader of all its bytes.
fn sniff<'a>(mut reader: Box<dyn Read + 'a>, magic: &[u8]) -> io::Result<(bool, Box<dyn Read + 'a>)> {
    let mut head = Vec::new();
    reader.by_ref().take(magic.len() as u64).read_to_end(&mut head)?;
    Ok((head == magic, Box::new(io::Cursor::new(head).chain(reader))))
}

struct FileReader<'a> {
    file: &'a dyn File,
    offset: &'a Cell<u64>,
    /// An error of the local disk, which must not be taken for corruption.
    local: &'a Cell<Option<vfs::Error>>,
}

impl Read for FileReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.file.read_at(self.offset.get(), buffer).map_err(|error| {
            self.local.set(Some(error));
            io::Error::from(io::ErrorKind::Other)
        })?;
        self.offset.set(self.offset.get() + len as u64);
        Ok(len)
    }
}
