//! `lease`: grant, revoke, renew and look at leases.

use crate::output;
use crate::print::{Format, Object, Style, array, base64, fields_header, fields_line, header_object};
use crate::session::{Session, block_on};
use cli::format::{parse_int, quote};
use cli::{Command, Failure, Flag, Invocation, code, print};
use prost::Message;
use proto::etcdserverpb as pb;

pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "grant",
        usage: "<ttl>",
        about: "Grants a lease with a TTL in seconds",
        run: Some(grant),
        ..Command::EMPTY
    },
    Command {
        name: "keep-alive",
        usage: "[options] <leaseID>",
        about: "Keeps a lease alive until interrupted",
        flags: &[Flag::switch("once", "send one keep-alive and exit")],
        run: Some(keep_alive),
        ..Command::EMPTY
    },
    Command { name: "list", about: "Lists all leases", run: Some(list), ..Command::EMPTY },
    Command {
        name: "revoke",
        usage: "<leaseID>",
        about: "Revokes a lease and deletes its keys",
        run: Some(revoke),
        ..Command::EMPTY
    },
    Command {
        name: "timetolive",
        usage: "<leaseID> [options]",
        about: "Shows the remaining TTL of a lease",
        flags: &[Flag::switch("keys", "also list the attached keys")],
        run: Some(time_to_live),
        ..Command::EMPTY
    },
];

fn grant(invocation: &Invocation) -> Result<(), Failure> {
    let ttl = only_argument(invocation, "lease grant command needs TTL argument")?;
    let ttl = parse_int(&ttl, 10).map_err(|error| Failure::arguments(format!("bad TTL ({error})")))?;
    let session = Session::new(invocation, &Format::ALL)?;
    let client = session.client()?;
    let granted = block_on(client.lease_grant(pb::LeaseGrantRequest { ttl, id: 0 }))?
        .map_err(|error| Failure::error(format!("failed to grant lease ({error})")))?;
    session.check_format(&Format::OF_KEYS)?;
    print(answer(session.style, granted.header, |format| match format {
        Text::Simple => format!("lease {:016x} granted with TTL({}s)\n", granted.id, granted.ttl),
        Text::Fields => id_line(granted.id, session.style) + &fields_line("TTL", granted.ttl),
        Text::Json(header) => {
            header.raw("ID", granted.id).raw("TTL", granted.ttl).text("Error", &granted.error).finish()
        }
    }));
    Ok(())
}

fn revoke(invocation: &Invocation) -> Result<(), Failure> {
    let id = lease_id(invocation, "lease revoke command needs 1 argument")?;
    let session = Session::new(invocation, &Format::ALL)?;
    let client = session.client()?;
    let revoked = block_on(client.lease_revoke(pb::LeaseRevokeRequest { id }))?
        .map_err(|error| Failure::error(format!("failed to revoke lease ({error})")))?;
    session.check_format(&Format::OF_KEYS)?;
    print(answer(session.style, revoked.header, |format| match format {
        Text::Simple => format!("lease {id:016x} revoked\n"),
        Text::Fields => String::new(),
        Text::Json(header) => Object::new().raw("header", header.finish()).finish(),
    }));
    Ok(())
}

fn time_to_live(invocation: &Invocation) -> Result<(), Failure> {
    let id = lease_id(invocation, "lease timetolive command needs lease ID as argument")?;
    let keys = invocation.flags.bool("keys");
    let session = Session::without_time_limit(invocation, &Format::OF_KEYS)?;
    let client = session.client()?;
    let lease = block_on(client.lease_time_to_live(pb::LeaseTimeToLiveRequest { id, keys }))?
        .map_err(bad_connection)?;
    print(answer(session.style, lease.header, |format| match format {
        Text::Simple if lease.granted_ttl == 0 && lease.ttl == -1 => {
            format!("lease {:016x} already expired\n", lease.id)
        }
        Text::Simple => {
            let attached: Vec<_> = lease.keys.iter().map(|key| String::from_utf8_lossy(key)).collect();
            let attached =
                if keys { format!(", attached keys([{}])", attached.join(" ")) } else { String::new() };
            let (id, granted, ttl) = (lease.id, lease.granted_ttl, lease.ttl);
            format!("lease {id:016x} granted with TTL({granted}s), remaining({ttl}s){attached}\n")
        }
        Text::Fields => {
            let keys: String = lease.keys.iter().map(|key| fields_line("Key", quote(key))).collect();
            id_line(lease.id, session.style)
                + &fields_line("TTL", lease.ttl)
                + &fields_line("GrantedTTL", lease.granted_ttl)
                + &keys
        }
        Text::Json(header) => {
            let keys = match lease.keys.as_slice() {
                [] => "null".to_owned(),
                keys => array(keys.iter().map(|key| format!("\"{}\"", base64(key)))),
            };
            let header = header.raw("id", lease.id).raw("ttl", lease.ttl);
            header.raw("granted-ttl", lease.granted_ttl).raw("keys", keys).finish()
        }
    }));
    Ok(())
}

fn list(invocation: &Invocation) -> Result<(), Failure> {
    let session = Session::without_time_limit(invocation, &Format::OF_KEYS)?;
    let client = session.client()?;
    let list = block_on(client.leases())?.map_err(bad_connection)?;
    let ids = || list.leases.iter().map(|lease| lease.id);
    print(answer(session.style, list.header, |format| match format {
        Text::Simple => {
            let lines: String = ids().map(|id| format!("{id:016x}\n")).collect();
            format!("found {} leases\n{lines}", list.leases.len())
        }
        Text::Fields => ids().map(|id| id_line(id, session.style)).collect(),
        Text::Json(header) => {
            header.raw("leases", array(ids().map(|id| Object::new().raw("id", id).finish()))).finish()
        }
    }));
    Ok(())
}

fn keep_alive(invocation: &Invocation) -> Result<(), Failure> {
    let id = lease_id(invocation, "lease keep-alive command needs lease ID as argument")?;
    let session = Session::without_time_limit(invocation, &Format::ALL)?;
    let client = session.client()?;
    let printable = session.check_format(&Format::OF_KEYS);
    if invocation.flags.bool("once") || printable.is_err() {
        let renewed = block_on(client.lease_renew(id))?.map_err(bad_connection)?;
        printable?;
        print(renewal_text(renewed, session.style));
        return Ok(());
    }
    let rejection = block_on(async {
        let mut keep_alive = client.keep_alive(id);
        while let Some(renewed) = keep_alive.next().await {
            output::print_or_queue(renewal_text(renewed, session.style));
        }
        keep_alive.rejection().cloned()
    })?;
    // The lease may still exist.
    if let Some(block) = rejection.filter(|error| error.is(types::ServerError::ClientBlocked)) {
        return Err(Failure::error(format!("lease {id:016x} is not renewed: {block}")));
    }
    if session.style.format == Format::Simple {
        print(format!("lease {id:016x} expired or revoked.\n"));
    }
    Ok(())
}

fn renewal_text(renewed: pb::LeaseKeepAliveResponse, style: Style) -> Vec<u8> {
    let pb::LeaseKeepAliveResponse { header, id, ttl } = renewed;
    answer(style, header, |format| match format {
        Text::Simple => format!("lease {id:016x} keepalived with TTL({ttl})\n"),
        Text::Fields => id_line(id, style) + &fields_line("TTL", ttl),
        Text::Json(header) => header.raw("ID", id).raw("TTL", ttl).finish(),
    })
}

/// The part of an answer that differs from command to command.
enum Text {
    /// All of it, in the format for people.
    Simple,
    /// The lines behind the header.
    Fields,
    /// The object, begun with what a header has.
    Json(Object),
}

/// An answer in the format asked for. As protobuf it is the header alone: so the original has it.
fn answer(style: Style, header: Option<pb::ResponseHeader>, part: impl FnOnce(Text) -> String) -> Vec<u8> {
    match style.format {
        Format::Simple => part(Text::Simple).into_bytes(),
        Format::Fields => (fields_header(header, style.is_hex) + &part(Text::Fields)).into_bytes(),
        Format::Json => (part(Text::Json(header_object(&header.unwrap_or_default()))) + "\n").into_bytes(),
        Format::Protobuf => header.unwrap_or_default().encode_to_vec(),
        Format::Table => panic!("the command has not refused the format table"),
    }
}

fn id_line(id: i64, style: Style) -> String {
    fields_line("ID", if style.is_hex { format!("{id:016x}") } else { id.to_string() })
}

fn only_argument(invocation: &Invocation, complaint: &str) -> Result<String, Failure> {
    match invocation.text(0) {
        Some(argument) if invocation.args.len() == 1 => Ok(argument.into_owned()),
        _ => Err(Failure::arguments(complaint)),
    }
}

fn lease_id(invocation: &Invocation, complaint: &str) -> Result<i64, Failure> {
    parse_int(&only_argument(invocation, complaint)?, 16)
        .map_err(|error| Failure::arguments(format!("bad lease ID arg ({error}), expecting ID in Hex")))
}

fn bad_connection(error: client::Error) -> Failure {
    Failure { code: code::BAD_CONNECTION, message: error.to_string() }
}
