//! `check datascale`: how much memory of a member an amount of data takes.

use super::load::{AS_FAST_AS_POSSIBLE, AS_LONG_AS_IT_TAKES, Load, run as run_load};
use super::{check_unused, chosen, clean_up, failed, flags, report_errors};
use crate::print::Format;
use crate::session::{Session, block_on};
use cli::{Command, Failure, Invocation, Security, print};
use std::time::Duration;
use tokio::time::timeout;

pub(super) const COMMAND: Command = Command {
    name: "datascale",
    usage: "[options]",
    about: "Measures memory usage for a given amount of data",
    details: "Writes key-values of 1024 bytes and reports how much the first endpoint's memory usage grows.

  load           keys  clients
  s(small)      10000       50
  m(medium)    100000      200
  l(large)    1000000      500
  xl(xLarge)  3000000     1000",
    flags: &flags("/etcdctl-check-datascale/"),
    run: Some(run),
    ..Command::EMPTY
};

/// Of a key, without its prefix, and of a value.
const HALF_BYTES: usize = 512;
const MEGABYTE: f64 = 1024.0 * 1024.0;

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let loads = [(10_000, 50), (100_000, 200), (1_000_000, 500), (3_000_000, 1000)];
    let (puts, clients) = chosen(&invocation.flags, loads)?;
    let load = Load {
        clients,
        puts,
        puts_per_second: AS_FAST_AS_POSSIBLE,
        time_max: AS_LONG_AS_IT_TAKES,
        key_bytes: HALF_BYTES,
        value_bytes: HALF_BYTES,
    };
    let session = Session::new(invocation, &Format::ALL)?;
    let prefix = session.flags.text("prefix");
    check_unused(&session, &prefix, &format!("etcdctl del --prefix {prefix}"))?;
    let before = memory(&session, "before")?;
    let pair_bytes = 2 * HALF_BYTES;
    print(format!(
        "Start data scale check for work load [{puts} key-value pairs, {pair_bytes} bytes per key-value, {clients} concurrent clients].\n"
    ));
    let outcome = block_on(run_load(&session, &prefix, load))??;
    let after = memory(&session, "after");
    clean_up(&session, &prefix)?;
    let after = after?;
    if !report_errors(&outcome) {
        return Err(failed());
    }
    print(format!("PASS: Approximate system memory used : {:.2} MB.\n", (after - before) / MEGABYTE));
    Ok(())
}

fn memory(session: &Session, when: &str) -> Result<f64, Failure> {
    let endpoint = session.config.endpoints.first().map_or("", String::as_str);
    let security = Security::speaking(tls::Protocol::Http1, &session.flags, "")?;
    block_on(resident_bytes(endpoint, &security))?.ok_or_else(|| {
        print(format!("FAIL: Could not read process_resident_memory_bytes {when} the put operations.\n"));
        failed()
    })
}

const METRIC: &str = "process_resident_memory_bytes";
const METRICS_TIMEOUT: Duration = Duration::from_secs(5);

/// The resident memory of the member at `endpoint`, in bytes; `None` if it does not tell. `security` is for HTTP/1.
async fn resident_bytes(endpoint: &str, security: &Security) -> Option<f64> {
    let tls = security.client.as_deref().filter(|_| security.is_default || endpoint.contains("://"));
    let endpoint = client::Endpoint::parse(endpoint).ok()?;
    let text = timeout(METRICS_TIMEOUT, endpoint.metrics(tls, dial::Proxies::from_env())).await.ok()?.ok()?;
    resident_bytes_in(&text)
}

fn resident_bytes_in(text: &str) -> Option<f64> {
    let numbers = text.lines().filter_map(|line| line.strip_prefix(METRIC)?.strip_prefix(' '));
    numbers.filter_map(|number| number.trim().parse().ok()).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_follows_the_name() {
        let text = "# TYPE process_resident_memory_bytes gauge\nprocess_resident_memory_bytes_x 1\n\
                    process_resident_memory_bytes 3.1956992e+07\n";
        assert_eq!(resident_bytes_in(text), Some(31_956_992.0));
        assert_eq!(resident_bytes_in("HTTP/1.0 404 Not Found\r\n\r\n404 page not found\n"), None);
    }
}
