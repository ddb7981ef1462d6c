//! Lines for the journal of systemd, by its own protocol: one datagram a line, with the fields that etcd sends.
//!
//! Source: systemd's "Native Journal Protocol".

use std::io::{self, Write};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

/// Where the journal listens.
pub(crate) const SOCKET: &str = "/run/systemd/journal/socket";

/// The journal; what it does not take goes to standard error, as etcd does it.
#[derive(Debug)]
pub(crate) struct Journal {
    socket: UnixDatagram,
    /// Each line is addressed anew, because a restart of the journal may replace its socket.
    path: PathBuf,
    /// What the journal calls the sender.
    identifier: String,
}

impl Journal {
    /// # Errors
    /// When nobody listens at `path`.
    pub fn open(path: &Path) -> io::Result<Self> {
        UnixDatagram::unbound()?.connect(path)?;
        let socket = UnixDatagram::unbound()?;
        let program = std::env::args_os().next().unwrap_or_default();
        let name = Path::new(&program).file_name().unwrap_or_default();
        Ok(Self { socket, path: path.to_owned(), identifier: name.to_string_lossy().into_owned() })
    }
}

impl Write for Journal {
    /// Takes whole lines.
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            let text = String::from_utf8_lossy(line);
            let text = text.trim_end_matches('\n');
            let (priority, package) = (priority(text), package(text));
            let entry = format!(
                "MESSAGE={text}\nPRIORITY={priority}\nPACKAGE={package}\nSYSLOG_IDENTIFIER={}\n",
                self.identifier
            );
            if self.socket.send_to(entry.as_bytes(), &self.path).is_err() {
                io::stderr().write_all(line)?;
            }
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The level of a line, in any of its forms, as syslog counts.
fn priority(line: &str) -> u8 {
    let word = match line.strip_prefix("{\"level\":\"") {
        Some(rest) => rest.split('"').next(),
        None => line.split('\t').nth(1).or_else(|| line.split(' ').nth(2)),
    };
    match word.unwrap_or_default() {
        "debug" | "D" => 7,
        "warn" | "W" => 4,
        "error" | "E" => 3,
        "dpanic" | "panic" | "fatal" | "C" => 2,
        _ => 6,
    }
}

/// The part of the program that a line comes from: the folder of its `caller`.
fn package(line: &str) -> &str {
    let caller = match line.split_once("\"caller\":\"") {
        Some((_, rest)) => rest.split('"').next(),
        None => line.split('\t').nth(2),
    };
    caller.and_then(|caller| caller.rsplit_once('/')).map_or(".", |(folder, _)| folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_an_entry_with_its_level_also_after_the_socket_was_replaced() {
        let path = std::env::temp_dir().join(format!("oxetcd-journal-{}", std::process::id()));
        let _old = std::fs::remove_file(&path);
        assert!(Journal::open(&path).is_err());
        let first_listener = UnixDatagram::bind(&path).unwrap();
        let mut journal = Journal::open(&path).unwrap();
        drop(first_listener);
        std::fs::remove_file(&path).unwrap();
        let listener = UnixDatagram::bind(&path).unwrap();
        listener.set_nonblocking(true).unwrap();
        let lines = [
            r#"{"level":"warn","ts":"T","caller":"embed/program.rs:9","msg":"odd"}"#,
            "T\terror\tnode/stage/apply.rs:7\tbad\t{}",
            "2019-12-12 12:56:57.536110 D | embed: name = default",
        ];
        journal.write_all((lines.join("\n") + "\n").as_bytes()).unwrap();
        for (line, fields) in lines.iter().zip([
            "PRIORITY=4\nPACKAGE=embed\n",
            "PRIORITY=3\nPACKAGE=node/stage\n",
            "PRIORITY=7\nPACKAGE=.\n",
        ]) {
            let mut bytes = [0; 1000];
            let len = listener.recv(&mut bytes).unwrap();
            let entry = String::from_utf8_lossy(&bytes[..len]).into_owned();
            assert!(
                entry.starts_with(&format!("MESSAGE={line}\n{fields}SYSLOG_IDENTIFIER=observe-")),
                "{entry}"
            );
        }
        std::fs::remove_file(path).unwrap();
    }
}
