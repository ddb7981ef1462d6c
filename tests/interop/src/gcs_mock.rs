//! A model of Google Cloud Storage's XML API on loopback. The emulator fake-gcs-server lacks its multipart uploads.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

const PAGE_KEYS: usize = 1000;

/// One bucket in memory, served until the process exits.
pub struct GcsMock {
    port: u16,
}

#[derive(Default)]
struct Bucket {
    objects: BTreeMap<String, Vec<u8>>,
    /// The parts of each upload. Its ID is its index.
    uploads: Vec<BTreeMap<u32, Vec<u8>>>,
}

type Response = (u16, Vec<u8>);

impl GcsMock {
    /// The only access token that it accepts.
    pub const TOKEN: &str = "oxetcd-test-token";

    /// Starts it.
    ///
    /// # Panics
    /// If no port is free.
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let port = listener.local_addr().expect("it is bound").port();
        let bucket = Arc::new(Mutex::new(Bucket::default()));
        std::thread::spawn(move || {
            for socket in listener.incoming().map_while(Result::ok) {
                let bucket = bucket.clone();
                std::thread::spawn(move || serve(socket, &bucket));
            }
        });
        Self { port }
    }

    /// The backup URL for `prefix`.
    pub fn url(&self, prefix: &str) -> String {
        format!("gs://backups/{prefix}?endpoint=http://127.0.0.1:{}", self.port)
    }
}

fn serve(socket: TcpStream, bucket: &Mutex<Bucket>) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let mut socket = BufReader::new(socket);
    loop {
        let mut head = String::new();
        while socket.read_line(&mut head)? > 2 {}
        let [method, target, ..] = head.split(' ').collect::<Vec<_>>()[..] else { return Ok(()) };
        let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        let mut body = vec![0; header("content-length").and_then(|it| it.parse().ok()).unwrap_or(0)];
        socket.read_exact(&mut body)?;
        let (status, body) = if header("authorization") == Some(&format!("Bearer {}", GcsMock::TOKEN)) {
            let is_conditional = header("x-goog-if-generation-match") == Some("0");
            bucket.lock().expect("no request panics").respond(method, target, is_conditional, body)
        } else {
            error(401, "AuthenticationRequired")
        };
        let headers = "etag: \"e\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT";
        let head = format!("HTTP/1.1 {status} X\r\n{headers}\r\ncontent-length: {}\r\n\r\n", body.len());
        socket
            .get_mut()
            .write_all(&[head.as_bytes(), if method == "HEAD" { &[] } else { &body }].concat())?;
    }
}

impl Bucket {
    fn respond(&mut self, method: &str, target: &str, is_conditional: bool, body: Vec<u8>) -> Response {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let query: BTreeMap<_, _> = query
            .split('&')
            .filter_map(|it| it.split_once('='))
            .map(|(name, value)| (name, decode(value)))
            .collect();
        let Some(key) = path.strip_prefix("/backups/").map(decode) else {
            return if path == "/backups" { self.list(&query) } else { error(404, "NoSuchBucket") };
        };
        let upload = query.get("uploadId").map(|id| &mut self.uploads[id.parse::<usize>().expect("an ID")]);
        match (method, upload) {
            ("POST", None) => {
                self.uploads.push(BTreeMap::new());
                return (200, format!("<R><UploadId>{}</UploadId></R>", self.uploads.len() - 1).into());
            }
            ("PUT", Some(parts)) => drop(parts.insert(query["partNumber"].parse().expect("a number"), body)),
            ("POST", Some(parts)) if parts.values().rev().skip(1).any(|part| part.len() < 5 << 20) => {
                return error(400, "InvalidArgument");
            }
            ("POST", Some(parts)) => {
                self.objects.insert(key, std::mem::take(parts).into_values().collect::<Vec<_>>().concat());
                return (200, "<R><ETag>e</ETag></R>".into());
            }
            (_, Some(parts)) => parts.clear(),
            ("PUT", None) if is_conditional && self.objects.contains_key(&key) => {
                return error(412, "PreconditionFailed");
            }
            ("PUT", None) => drop(self.objects.insert(key, body)),
            _ if !self.objects.contains_key(&key) => return error(404, "NoSuchKey"),
            ("DELETE", None) => drop(self.objects.remove(&key)),
            _ => return (200, self.objects[&key].clone()),
        }
        (200, Vec::new())
    }

    fn list(&self, query: &BTreeMap<&str, String>) -> Response {
        let (prefix, start) =
            (&query["prefix"], query.get("continuation-token").or(query.get("start-after")));
        let mut objects =
            self.objects.iter().filter(|(key, _)| key.starts_with(prefix) && Some(*key) > start);
        let (mut entries, mut last) = (BTreeSet::new(), "");
        for (key, content) in objects.by_ref().take(PAGE_KEYS) {
            last = key;
            entries.insert(match key[prefix.len()..].find('/').filter(|_| query.contains_key("delimiter")) {
                Some(slash) => format!("<CommonPrefixes><Prefix>{}</Prefix></CommonPrefixes>", &key[..=prefix.len() + slash]),
                None => format!(
                    "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                    content.len()
                ),
            });
        }
        entries
            .extend(objects.next().map(|_| format!("<NextContinuationToken>{last}</NextContinuationToken>")));
        (200, format!("<ListBucketResult>{}</ListBucketResult>", String::from_iter(entries)).into())
    }
}

fn error(status: u16, code: &str) -> Response {
    (status, format!("<Error><Code>{code}</Code></Error>").into())
}

fn decode(text: &str) -> String {
    let text = text.replace('+', " ");
    let mut pieces = text.split('%');
    let mut bytes = Vec::from(pieces.next().unwrap_or_default());
    for piece in pieces {
        bytes.push(u8::from_str_radix(&piece[..2], 16).expect("two hex digits"));
        bytes.extend(piece[2..].bytes());
    }
    String::from_utf8(bytes).expect("names are UTF-8")
}
