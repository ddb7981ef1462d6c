//! `endpoint config` and `endpoint certificates`: what each oxetcd member reports about itself.

use crate::print::{Format, comma_lines, table};
use crate::session::{Session, block_on};
use bytes::Bytes;
use cli::{Command, Failure, Flag, Invocation, code, print, warn};
use extapi::facts::{MemberFacts, Origin, Request};
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub(crate) const CONFIG: Command = Command {
    name: "config",
    about: "Shows the release and the settings that each endpoint runs with",
    details: "Shows the release and the settings that each endpoint runs with, and the keys, flags and variables that it ignores.

Secrets are masked. It needs an oxetcd member, and with authentication enabled the root role.
Columns of the simple output format: endpoint, setting, value, origin.",
    flags: &[Flag::switch("all", "also show the settings that have their default")],
    arguments: cli::Arguments::Exactly(0),
    run: Some(config),
    ..Command::EMPTY
};

pub(crate) const CERTIFICATES: Command = Command {
    name: "certificates",
    about: "Lists the certificates with which clients have connected to each endpoint",
    details: "Lists the certificates with which clients are connected to each endpoint, or have connected in the last 10 minutes.

It needs an oxetcd member, and with authentication enabled the root role.
Columns of the simple output format: endpoint, subject, issuer, expires, last address, connections, why it would be rejected now.",
    arguments: cli::Arguments::Exactly(0),
    run: Some(certificates),
    ..Command::EMPTY
};

pub(crate) fn encode(request: Request) -> Bytes {
    json!(request).to_string().into()
}

pub(crate) fn decode(json: &[u8]) -> Result<MemberFacts, String> {
    serde_json::from_slice(json).map_err(|error| format!("the member's report is malformed: {error}"))
}

fn config(invocation: &Invocation) -> Result<(), Failure> {
    show(invocation, &["endpoint", "setting", "value", "origin"], |mut facts| {
        facts.settings.retain(|it| {
            invocation.flags.bool("all")
                || it.origin != Origin::Default && (it.origin != Origin::Content || !it.value.is_empty())
        });
        let origin = |origin: Origin| json!(origin).as_str().unwrap_or_default().to_owned();
        let row = |name: &str, value: &str, origin: String| vec![name.to_owned(), value.to_owned(), origin];
        let mut rows = vec![row("release", &facts.release, "program".to_owned())];
        rows.extend(facts.settings.iter().map(|it| row(&it.name, &it.value, origin(it.origin))));
        rows.extend(
            facts.ignored.iter().map(|it| row(&it.name, "", format!("{} (ignored)", origin(it.origin)))),
        );
        let settings =
            facts.settings.iter().map(|it| json!({"name": it.name, "value": it.value, "origin": it.origin}));
        (
            rows,
            json!({"release": facts.release, "settings": Vec::from_iter(settings), "ignored": facts.ignored}),
        )
    })
}

fn certificates(invocation: &Invocation) -> Result<(), Failure> {
    let headers = ["endpoint", "subject", "issuer", "expires", "last address", "connections", "defect"];
    show(invocation, &headers, |facts| {
        if facts.has_more_certificates {
            cli::warning("a member's clients use more certificates than it lists");
        }
        let rows = facts.client_certificates.iter().cloned().map(|it| {
            let expiry = OffsetDateTime::from_unix_timestamp(it.not_after)
                .ok()
                .and_then(|at| at.format(&Rfc3339).ok());
            vec![
                it.subject,
                it.issuer,
                expiry.unwrap_or_default(),
                it.address,
                it.connections.to_string(),
                it.defect.unwrap_or_default(),
            ]
        });
        (rows.collect(), json!({"certificates": facts.client_certificates}))
    })
}

/// Asks every endpoint. `present` gives the rows of one without their first column, and its JSON object.
fn show(
    invocation: &Invocation,
    headers: &[&str],
    present: impl Fn(MemberFacts) -> (Vec<Vec<String>>, Value),
) -> Result<(), Failure> {
    let session = Session::new(invocation, &[Format::Simple, Format::Json, Format::Table])?;
    let (mut rows, mut objects, mut has_failed) = (Vec::new(), Vec::new(), false);
    for endpoint in crate::endpoint::endpoints(&session)? {
        let client = session.client_of(&endpoint)?;
        let facts = match block_on(client.member_facts(encode(Request::default())))? {
            Ok(json) => decode(&json),
            Err(client::Error::Status { code: client::Code::Unimplemented, .. }) => {
                Err("it is Go etcd, a proxy, or oxetcd 0.5.0 or earlier; read its flags on its host"
                    .to_owned())
            }
            Err(error) => Err(error.to_string()),
        };
        match facts.map(&present) {
            Ok((own, mut object)) => {
                let row = |row: Vec<String>| {
                    std::iter::once(&endpoint).chain(&row).map(|it| crate::top::printable(it)).collect()
                };
                rows.extend(own.into_iter().map(row));
                object["endpoint"] = endpoint.into();
                objects.push(object);
            }
            Err(error) => {
                warn(format!("Failed to get the report of endpoint {endpoint} ({error})"));
                has_failed = true;
            }
        }
    }
    print(match session.style.format {
        Format::Json => inert(&Value::from(objects).to_string()) + "\n",
        Format::Table => table(headers, &rows),
        _ => comma_lines(&rows),
    });
    if has_failed { Err(Failure { code: code::ERROR, message: String::new() }) } else { Ok(()) }
}

/// JSON escapes only the C0 controls, but a terminal acts on others too.
fn inert(json: &str) -> String {
    let escaped = |character: char| match stdx::text::is_invisible(character) {
        true => character.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect(),
        false => character.to_string(),
    };
    json.chars().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keeps_a_name_and_has_no_control_character() {
        let name = json!("a\u{9b}\u{202e}\u{e0041}\\é");
        let text = inert(&name.to_string());
        assert!(!text.contains(['\u{9b}', '\u{202e}']), "{text}");
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), name);
    }
}
