//! The file of a unix socket, which is removed only if it is abandoned or this process's own.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::net::{self as sys, AddressFamily, SocketAddrUnix, SocketFlags, SocketType};

/// The file that a listener is bound to.
#[derive(Clone, Debug)]
pub struct SocketFile {
    path: PathBuf,
    identity: (u64, u64),
}

impl SocketFile {
    pub(crate) fn bind(path: &Path) -> io::Result<(UnixListener, Self)> {
        match fs::symlink_metadata(path) {
            Ok(found) if found.file_type().is_socket() && has_listener(path)? => {
                return Err(Errno::ADDRINUSE.into());
            }
            // An empty file is what `mktemp` leaves to reserve a name.
            Ok(found) if found.file_type().is_socket() || (found.is_file() && found.len() == 0) => {
                fs::remove_file(path)?
            }
            Ok(_) => {
                let reason = "the path exists and is not a socket: remove it or choose another path";
                return Err(io::Error::new(ErrorKind::AlreadyExists, reason));
            }
            Err(_) => {}
        }
        Ok((UnixListener::bind(path)?, Self { path: path.to_owned(), identity: identity(path)? }))
    }

    /// Removes the file, unless another has taken its place. Call it while the listener is open: afterwards its inode number
    /// may be reused.
    pub fn remove(&self) {
        if identity(&self.path).is_ok_and(|found| found == self.identity) {
            // The next start replaces what stays.
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn identity(path: &Path) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|found| (found.dev(), found.ino()))
}

fn has_listener(path: &Path) -> io::Result<bool> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let probe = sys::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    Ok(sys::connect(&probe, &SocketAddrUnix::new(path)?) != Err(Errno::CONNREFUSED))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_abandoned_or_own_socket_is_removed() {
        let path = std::env::temp_dir().join(format!("oxetcd-socket-file-{}", std::process::id()));
        let first = SocketFile::bind(&path).unwrap();
        assert_eq!(SocketFile::bind(&path).unwrap_err().kind(), ErrorKind::AddrInUse);
        drop(first);
        let (_listener, file) = SocketFile::bind(&path).unwrap();
        file.remove();
        assert!(!path.exists());
        fs::write(&path, "precious").unwrap();
        file.remove();
        assert_eq!(SocketFile::bind(&path).unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"precious");
        fs::remove_file(&path).unwrap();
    }
}
