//! The memory of a member, as its metrics tell it.

use cli::Security;
use std::time::Duration;
use tokio::time::timeout;

const METRIC: &str = "process_resident_memory_bytes";
const TIMEOUT: Duration = Duration::from_secs(5);

/// The resident memory of the member at `endpoint`, in bytes; `None` if it does not tell. `security` is for HTTP/1.
pub(super) async fn resident_bytes(endpoint: &str, security: &Security) -> Option<f64> {
    let tls = security.client.as_deref().filter(|_| security.is_default || endpoint.contains("://"));
    let endpoint = client::Endpoint::parse(endpoint).ok()?;
    let text = timeout(TIMEOUT, endpoint.metrics(tls, dial::Proxies::from_env())).await.ok()?.ok()?;
    value(&text)
}

fn value(text: &str) -> Option<f64> {
    let numbers = text.lines().filter_map(|line| line.strip_prefix(METRIC)?.strip_prefix(' '));
    numbers.filter_map(|number| number.trim().parse().ok()).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_stands_behind_the_name() {
        let text = "# TYPE process_resident_memory_bytes gauge\nprocess_resident_memory_bytes_x 1\n\
                    process_resident_memory_bytes 3.1956992e+07\n";
        assert_eq!(value(text), Some(31_956_992.0));
        assert_eq!(value("HTTP/1.0 404 Not Found\r\n\r\n404 page not found\n"), None);
    }
}
