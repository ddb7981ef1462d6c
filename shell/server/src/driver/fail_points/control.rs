//! How tests set fail points: gofail's environment variables and HTTP API.

use super::{ANSWERING, ARE_BUILT, NAMES, SET, terms::Terms};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

/// The longest request.
const REQUEST_BYTES_MAX: u64 = 64 << 10;
/// How long a client may take to send it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Sets the points in `GOFAIL_FAILPOINTS` (`POINT=TERMS;...`), and serves the HTTP API at the address in `GOFAIL_HTTP`.
///
/// # Errors
/// A variable is malformed, or the address cannot be bound.
pub fn start(env: &[(String, String)]) -> Result<(), String> {
    if !ARE_BUILT {
        return Ok(());
    }
    crate::v3rpc::fail_points::install(super::delay_at);
    let value = |wanted: &str| {
        let found = env.iter().find(|(name, value)| name == wanted && !value.is_empty());
        found.map(|(_, value)| value.as_str())
    };
    set_all(value("GOFAIL_FAILPOINTS").unwrap_or_default())?;
    let Some(address) = value("GOFAIL_HTTP") else { return Ok(()) };
    let failed = |error: std::io::Error| format!("GOFAIL_HTTP={address}: {error}");
    let listener = dial::blocking::socket_address(address).and_then(TcpListener::bind).map_err(failed)?;
    let serve = move || listener.incoming().flatten().for_each(|stream| drop(serve(stream)));
    os::unwind::spawn_thread("failpoints", serve).map(drop).map_err(failed)
}

/// Sets several points: `POINT=TERMS;POINT=TERMS`. Unknown ones are ignored, as in gofail.
fn set_all(text: &str) -> Result<(), String> {
    for part in text.split(';').filter(|part| !part.is_empty()) {
        let (name, terms) = part.split_once('=').ok_or_else(|| format!("bad failpoint {part:?}"))?;
        if NAMES.contains(&name) {
            set(name, terms)?;
        }
    }
    Ok(())
}

fn set(name: &str, terms: &str) -> Result<(), String> {
    let name = NAMES.iter().find(|known| **known == name).ok_or_else(|| format!("{name} does not exist"))?;
    let terms = Terms::parse(terms).ok_or_else(|| format!("{name}: could not parse terms {terms:?}"))?;
    SET.lock().insert(name, terms);
    Ok(())
}

/// An HTTP status and the response body.
type Answer = (&'static str, String);

fn serve(stream: TcpStream) -> std::io::Result<()> {
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    let mut input = BufReader::new((&stream).take(REQUEST_BYTES_MAX));
    let (mut line, mut length) = (String::new(), 0);
    input.read_line(&mut line)?;
    loop {
        let mut header = String::new();
        input.read_line(&mut header)?;
        let Some((name, value)) = header.split_once(':') else { break };
        if name.eq_ignore_ascii_case("content-length") {
            length = value.trim().parse().unwrap_or(0);
        }
    }
    let mut body = String::new();
    input.take(length).read_to_string(&mut body)?;
    let mut words = line.split(' ');
    let (method, path) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let _until_it_is_sent = ANSWERING.lock();
    let (status, text) = answer(method, path.trim_start_matches('/'), &body);
    let length = text.len();
    write!(&stream, "HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{text}")
}

fn answer(method: &str, name: &str, body: &str) -> Answer {
    let missing = || ("404 Not Found", format!("failed to GET: {name} does not exist or is not set\n"));
    match method {
        "PUT" => {
            let done = if name == "failpoints" { set_all(body) } else { set(name, body) };
            match done {
                Ok(()) => ("204 No Content", String::new()),
                Err(error) => ("400 Bad Request", format!("fail to set failpoint: {error}\n")),
            }
        }
        "GET" if name.is_empty() => {
            let set = SET.lock();
            let line = |name: &&str| format!("{name}={}\n", set.get(name).map_or("", |terms| &terms.text));
            ("200 OK", NAMES.iter().map(line).collect())
        }
        "GET" => {
            let set = SET.lock();
            let found = match name.strip_suffix("/count") {
                Some(name) => set.get(name).map(|terms| terms.count.to_string()),
                None => set.get(name).map(|terms| format!("{}\n", terms.text)),
            };
            found.map_or_else(missing, |text| ("200 OK", text))
        }
        "DELETE" => match SET.lock().remove(name) {
            Some(_) => ("204 No Content", String::new()),
            None => ("400 Bad Request", format!("failed to delete failpoint {name}: it is not set\n")),
        },
        _ => ("405 Method Not Allowed", "Method not allowed\n".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_are_set_listed_counted_and_deleted() {
        let check = |method, name, body, status: &str, text: &str| {
            let (found, said) = answer(method, name, body);
            assert!(found.starts_with(status) && said.contains(text), "{method} {name}: {found}, {said}");
        };
        check("GET", "", "", "200", "raftAfterSave=\n");
        check("GET", "raftAfterSave", "", "404", "not set");
        check("PUT", "raftAfterSave", "1*off", "204", "");
        check("PUT", "noSuchPoint", "off", "400", "does not exist");
        check("PUT", "raftAfterSave", "explode", "400", "could not parse");
        check("PUT", "failpoints", "walAfterSync=print;walBeforeSync=off", "204", "");
        check("GET", "", "", "200", "raftAfterSave=1*off\n");
        check("GET", "walAfterSync", "", "200", "print\n");
        check("GET", "raftAfterSave/count", "", "200", "0");
        check("DELETE", "raftAfterSave", "", "204", "");
        check("DELETE", "raftAfterSave", "", "400", "not set");
        check("POST", "raftAfterSave", "", "405", "not allowed");
    }
}
