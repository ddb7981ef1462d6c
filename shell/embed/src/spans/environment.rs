//! The `OTEL_*` variables that Go etcd's exporter reads. The flags decide the address, the sampling and the service's name.

use percent_encoding::percent_decode_str;
use std::time::Duration;
use tonic::metadata::{MetadataKey, MetadataMap, MetadataValue};

/// How spans are exported.
#[derive(Debug)]
pub(crate) struct Environment {
    pub headers: MetadataMap,
    /// Of the resource.
    pub attributes: Vec<(String, String)>,
    /// `None` for a connection without TLS.
    pub tls: Option<tls::ClientOptions>,
    pub is_compressed: bool,
    /// For one batch, with its retries.
    pub timeout: Duration,
    /// How long a span waits for others.
    pub gather_time: Duration,
    pub batch_len: usize,
    pub queue_len: usize,
}

impl Environment {
    /// As in Go, an invalid value is logged and ignored. The log omits it, since headers hold secrets.
    pub fn read(variable: impl Fn(&str) -> Option<String>) -> Self {
        let get = |name: String| {
            variable(&name).map(|value| (name, value.trim().to_owned())).filter(|it| !it.1.is_empty())
        };
        let otlp = |name: &str| {
            get(format!("OTEL_EXPORTER_OTLP_TRACES_{name}"))
                .or_else(|| get(format!("OTEL_EXPORTER_OTLP_{name}")))
        };
        let batching = |name: &str, default| number(get(format!("OTEL_BSP_{name}"))).unwrap_or(default);
        let path = |name| otlp(name).map(|(_, path)| path.into());
        let identity = path("CLIENT_CERTIFICATE").zip(path("CLIENT_KEY"));
        let identity = identity.map(|(certificate, key)| tls::Identity { certificate, key });
        let trust = path("CERTIFICATE").map(tls::Trust::File);
        let tls = (identity.is_some() || trust.is_some()).then(|| tls::ClientOptions {
            identity,
            trust: trust.unwrap_or_default(),
            protocol: Some(tls::Protocol::Http2),
            ..Default::default()
        });
        let mut headers = MetadataMap::new();
        for (key, value) in pairs(otlp("HEADERS"), header) {
            headers.insert(key, value);
        }
        let timeout_ms = number(otlp("TIMEOUT")).unwrap_or(10_000).min(batching("EXPORT_TIMEOUT", 30_000));
        let queue_len = batching("MAX_QUEUE_SIZE", 2048) as usize;
        Self {
            headers,
            attributes: pairs(get("OTEL_RESOURCE_ATTRIBUTES".into()), |key, value| {
                Some((key.into(), value.into()))
            }),
            tls,
            is_compressed: otlp("COMPRESSION").is_some_and(is_gzip),
            timeout: Duration::from_millis(timeout_ms.into()),
            gather_time: Duration::from_millis(batching("SCHEDULE_DELAY", 5000).into()),
            batch_len: queue_len.min(batching("MAX_EXPORT_BATCH_SIZE", 512) as usize),
            queue_len,
        }
    }
}

fn number(variable: Option<(String, String)>) -> Option<u32> {
    let (name, value) = variable?;
    let number = value.parse().ok().filter(|number| *number > 0);
    if number.is_none() {
        tracing::warn!(
            variable = name,
            "ignored an invalid variable; set it to an integer from 1 to 4294967295"
        );
    }
    number
}

fn is_gzip((name, value): (String, String)) -> bool {
    if value != "gzip" && value != "none" {
        tracing::warn!(variable = name, "ignored an invalid variable; set it to gzip or none");
    }
    value == "gzip"
}

/// Parses `key=value,...`, whose values are percent-encoded.
fn pairs<T>(variable: Option<(String, String)>, parse: impl Fn(&str, &str) -> Option<T>) -> Vec<T> {
    let Some((name, text)) = variable else { return Vec::new() };
    let pair = |item: &str| {
        let (key, value) = item.split_once('=')?;
        parse(key.trim(), &percent_decode_str(value.trim()).decode_utf8().ok()?)
    };
    let items = text.split(',').filter(|item| !item.trim().is_empty()).enumerate();
    let warn = |position: usize| {
        tracing::warn!(
            variable = name,
            item = position + 1,
            "ignored an invalid item; write it as key=value"
        );
        None
    };
    items.filter_map(|(position, item)| pair(item).or_else(|| warn(position))).collect()
}

type Ascii = tonic::metadata::Ascii;

fn header(key: &str, value: &str) -> Option<(MetadataKey<Ascii>, MetadataValue<Ascii>)> {
    let mut value: MetadataValue<Ascii> = value.parse().ok()?;
    value.set_sensitive(true);
    Some((key.to_ascii_lowercase().parse().ok()?, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Environment {
        Environment::read(|name| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).into())
        })
    }

    #[test]
    fn the_variables_for_traces_win_and_invalid_items_are_skipped() {
        let found = read(&[
            ("OTEL_EXPORTER_OTLP_HEADERS", "other=1"),
            ("OTEL_EXPORTER_OTLP_TRACES_HEADERS", " Api-Key = a%20b=c ,broken,,bad name=x,line=a%0Ab"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "250"),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "0"),
            ("OTEL_RESOURCE_ATTRIBUTES", "site=a%2Cb"),
        ]);
        assert_eq!(
            (found.headers.len(), found.headers.get("api-key").unwrap().as_bytes()),
            (1, &b"a b=c"[..])
        );
        assert_eq!((found.timeout, found.queue_len), (Duration::from_millis(250), 2048));
        assert_eq!(found.attributes, [("site".into(), "a,b".into())]);
        assert!(found.tls.is_none() && !format!("{found:?}").contains("a b=c"));
    }

    #[test]
    fn a_ca_turns_tls_on() {
        let tls = read(&[("OTEL_EXPORTER_OTLP_CERTIFICATE", "/ca.pem")]).tls.unwrap();
        assert_eq!(tls.trust, tls::Trust::File("/ca.pem".into()));
    }
}
