//! `role`: what users may do with which keys.

use crate::get::{FIRST_KEY, OPEN_END};
use crate::print::{
    Format, Object, Style, acknowledgement, array, fields_header, fields_line, json_header, json_strings,
};
use crate::session::{Session, block_on};
use bytes::Bytes;
use cli::format::quote;
use cli::{Command, Failure, Flag, Flags, Invocation, print};
use client::prefix_end;
use prost::Message;
use proto::authpb::Permission;
use proto::authpb::permission::Type;
use proto::etcdserverpb as pb;

pub(crate) const COMMANDS: &[Command] = &[
    Command { name: "add", usage: "<role name>", about: "Adds a role", run: Some(add), ..Command::EMPTY },
    Command {
        name: "delete",
        usage: "<role name>",
        about: "Deletes a role",
        run: Some(delete),
        ..Command::EMPTY
    },
    Command {
        name: "get",
        usage: "<role name>",
        about: "Shows the permissions of a role",
        run: Some(get),
        ..Command::EMPTY
    },
    Command {
        name: "grant-permission",
        usage: "[options] <role name> <permission type> <key> [endkey]",
        about: "Grants a role permission on a key or range",
        flags: RANGE_FLAGS,
        run: Some(grant_permission),
        ..Command::EMPTY
    },
    Command { name: "list", about: "Lists all roles", run: Some(list), ..Command::EMPTY },
    Command {
        name: "revoke-permission",
        usage: "<role name> <key> [endkey]",
        about: "Revokes a permission from a role",
        flags: RANGE_FLAGS,
        run: Some(revoke_permission),
        ..Command::EMPTY
    },
];

const RANGE_FLAGS: &[Flag] = &[
    Flag::switch("from-key", "select all keys from this key on, in byte order"),
    Flag::switch("prefix", "select all keys with this prefix"),
];

fn add(invocation: &Invocation) -> Result<(), Failure> {
    let name = only_argument(invocation, "add")?;
    let session = Session::without_time_limit(invocation, &Format::ALL)?;
    let simple = format!("Role {name} created\n");
    let response = block_on(session.client()?.role_add(pb::AuthRoleAddRequest { name }))?;
    let response = response.map_err(Failure::error)?;
    session.check_format(&Format::OF_KEYS)?;
    print(acknowledgement(&response, response.header, session.style, &simple));
    Ok(())
}

fn delete(invocation: &Invocation) -> Result<(), Failure> {
    let role = only_argument(invocation, "delete")?;
    let session = Session::without_time_limit(invocation, &Format::ALL)?;
    let simple = format!("Role {role} deleted\n");
    let response = block_on(session.client()?.role_delete(pb::AuthRoleDeleteRequest { role }))?;
    let response = response.map_err(Failure::error)?;
    session.check_format(&Format::OF_KEYS)?;
    print(acknowledgement(&response, response.header, session.style, &simple));
    Ok(())
}

fn get(invocation: &Invocation) -> Result<(), Failure> {
    let role = only_argument(invocation, "get")?;
    let session = Session::without_time_limit(invocation, &Format::OF_KEYS)?;
    let response = block_on(session.client()?.role_get(pb::AuthRoleGetRequest { role: role.clone() }))?;
    print(permissions(&role, &response.map_err(Failure::error)?, session.style));
    Ok(())
}

fn list(invocation: &Invocation) -> Result<(), Failure> {
    if !invocation.args.is_empty() {
        return Err(Failure::arguments("role list command requires no arguments"));
    }
    let session = Session::without_time_limit(invocation, &Format::OF_KEYS)?;
    let response = block_on(session.client()?.role_list())?.map_err(Failure::error)?;
    print(match session.style.format {
        Format::Json => {
            let object = Object::new()
                .optional("header", response.header.as_ref().map(json_header))
                .optional("roles", json_strings(&response.roles));
            (object.finish() + "\n").into_bytes()
        }
        Format::Fields => {
            let roles = response.roles.iter().map(|role| format!(" {}", quote(role.as_bytes())));
            let roles: String = roles.collect();
            (fields_header(response.header, session.style.is_hex) + &format!("\"Roles\" :{roles}\n"))
                .into_bytes()
        }
        Format::Protobuf => response.encode_to_vec(),
        _ => response.roles.iter().map(|role| format!("{role}\n")).collect::<String>().into_bytes(),
    });
    Ok(())
}

fn grant_permission(invocation: &Invocation) -> Result<(), Failure> {
    let [name, kind, range @ ..] = invocation.args.as_slice() else { return Err(too_few_to_grant()) };
    let [key, ends @ ..] = range else { return Err(too_few_to_grant()) };
    let (name, kind) = (String::from_utf8_lossy(name), String::from_utf8_lossy(kind));
    let perm_type = Type::from_str_name(&kind.to_uppercase())
        .ok_or_else(|| Failure::arguments(format!("invalid permission type: {kind}")))?;
    let (key, range_end) = range_of(&invocation.flags, key, ends)?;
    warn_of_dropped_keys(invocation, 2);
    let session = Session::without_time_limit(invocation, &Format::ALL)?;
    let perm = Some(Permission { perm_type: perm_type.into(), key, range_end });
    let request = pb::AuthRoleGrantPermissionRequest { name: name.clone().into_owned(), perm };
    let response = block_on(session.client()?.role_grant_permission(request))?.map_err(Failure::error)?;
    let simple = format!("Role {name} updated\n");
    session.check_format(&Format::OF_KEYS)?;
    print(acknowledgement(&response, response.header, session.style, &simple));
    Ok(())
}

fn too_few_to_grant() -> Failure {
    Failure::arguments(
        "role grant command requires role name, permission type, and key [endkey] as its argument",
    )
}

fn revoke_permission(invocation: &Invocation) -> Result<(), Failure> {
    let [role, given_key, ends @ ..] = invocation.args.as_slice() else {
        return Err(Failure::arguments(
            "role revoke-permission command requires role name and key [endkey] as its argument",
        ));
    };
    let role = String::from_utf8_lossy(role).into_owned();
    let (key, range_end) = range_of(&invocation.flags, given_key, ends)?;
    warn_of_dropped_keys(invocation, 1);
    let session = Session::without_time_limit(invocation, &Format::ALL)?;
    let (shown_key, end) = (String::from_utf8_lossy(given_key), String::from_utf8_lossy(&range_end));
    let what = match &range_end {
        end if end.is_empty() => format!("key {shown_key}"),
        end if *end == OPEN_END => format!("range [{shown_key}, <open ended>"),
        _ => format!("range [{shown_key}, {end})"),
    };
    let simple = format!("Permission of {what} is revoked from role {role}\n");
    let request = pb::AuthRoleRevokePermissionRequest { role, key, range_end };
    let response = block_on(session.client()?.role_revoke_permission(request))?.map_err(Failure::error)?;
    session.check_format(&Format::OF_KEYS)?;
    print(acknowledgement(&response, response.header, session.style, &simple));
    Ok(())
}

/// `position` is that of the key among the arguments.
fn warn_of_dropped_keys(invocation: &Invocation, position: usize) {
    if invocation.args[position].is_empty() {
        invocation.warn_of_arguments_after(position + 1, "a range cannot start at an empty key");
    } else {
        invocation.warn_of_arguments_after(position + 2, "it takes one key, or the start and end of a range");
    }
}

fn only_argument(invocation: &Invocation, command: &str) -> Result<String, Failure> {
    let name = invocation.text(0).filter(|_| invocation.args.len() == 1);
    let refusal = || format!("role {command} command requires role name as its argument");
    Ok(name.ok_or_else(|| Failure::arguments(refusal()))?.into_owned())
}

/// First key and end of the keys that arguments and flags mean.
fn range_of(flags: &Flags, key: &[u8], ends: &[Vec<u8>]) -> Result<(Bytes, Bytes), Failure> {
    let (is_prefix, is_from_key) = (flags.bool("prefix"), flags.bool("from-key"));
    let is_both = is_prefix && is_from_key;
    match ends {
        // No permission begins before the lowest key; an end beside it counts for nothing, as in the original.
        _ if key.is_empty() && !is_both => {
            Ok((FIRST_KEY, if is_prefix || is_from_key { OPEN_END } else { Bytes::new() }))
        }
        [_, ..] if is_prefix && !key.is_empty() => {
            Err(Failure::arguments("unexpected endkey argument with --prefix flag"))
        }
        [_, ..] if is_from_key && !key.is_empty() => {
            Err(Failure::arguments("unexpected endkey argument with --from-key flag"))
        }
        _ if is_both => Err(Failure::arguments("--from-key and --prefix flags are mutually exclusive")),
        [end, ..] => Ok((key.to_vec().into(), end.clone().into())),
        [] if is_prefix => Ok((key.to_vec().into(), prefix_end(key))),
        [] if is_from_key => Ok((key.to_vec().into(), OPEN_END)),
        [] => Ok((key.to_vec().into(), Bytes::new())),
    }
}

/// What `role` permits.
pub(crate) fn permissions(role: &str, response: &pb::AuthRoleGetResponse, style: Style) -> Vec<u8> {
    match style.format {
        Format::Json => {
            let permission = |permission: &Permission| {
                Object::new()
                    .scalar("permType", permission.perm_type)
                    .bytes("key", &permission.key)
                    .bytes("range_end", &permission.range_end)
                    .finish()
            };
            let permissions = response.perm.iter().map(permission);
            let object = Object::new()
                .optional("header", response.header.as_ref().map(json_header))
                .optional("perm", (!response.perm.is_empty()).then(|| array(permissions)));
            (object.finish() + "\n").into_bytes()
        }
        Format::Fields => {
            let permission = |permission: &Permission| {
                let kind = Type::try_from(permission.perm_type);
                let kind = kind
                    .map_or_else(|_| permission.perm_type.to_string(), |kind| kind.as_str_name().to_owned());
                fields_line("PermType", format_args!(" {kind}"))
                    + &fields_line("Key", quote(&permission.key))
                    + &fields_line("RangeEnd", quote(&permission.range_end))
            };
            let permissions: String = response.perm.iter().map(permission).collect();
            (fields_header(response.header, style.is_hex) + &permissions).into_bytes()
        }
        Format::Protobuf => response.encode_to_vec(),
        _ => listed(role, &response.perm),
    }
}

/// Ranges to read, then ranges to write.
fn listed(role: &str, permissions: &[Permission]) -> Vec<u8> {
    let mut out = format!("Role {role}\n").into_bytes();
    for (title, kind) in [("KV Read:\n", Type::Read), ("KV Write:\n", Type::Write)] {
        out.extend_from_slice(title.as_bytes());
        if role == "root" && permissions.is_empty() {
            out.extend_from_slice(b"\t[, <open ended>\n");
        }
        let permits = |permission: &&Permission| {
            permission.perm_type == i32::from(kind) || permission.perm_type == i32::from(Type::Readwrite)
        };
        for Permission { key, range_end, .. } in permissions.iter().filter(permits) {
            let line = match range_end {
                end if end.is_empty() => [b"\t", &key[..]].concat(),
                end if *end == OPEN_END => [b"\t[", &key[..], b", <open ended>"].concat(),
                end => [b"\t[", &key[..], b", ", end, b")"].concat(),
            };
            out.extend_from_slice(&line);
            if !range_end.is_empty() && !key.is_empty() && prefix_end(key) == *range_end {
                out.extend_from_slice(&[b" (prefix ", &key[..], b")"].concat());
            }
            out.push(b'\n');
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::PROGRAM;
    use cli::{Resolved, resolve};

    fn range(line: &str) -> Result<(String, String), String> {
        let args = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let Resolved::Run { invocation, .. } = resolve(&PROGRAM, args) else { panic!("{line}") };
        let text = |bytes: Bytes| String::from_utf8(bytes.to_vec()).unwrap();
        range_of(&invocation.flags, &invocation.args[1], &invocation.args[2..])
            .map(|(key, end)| (text(key), text(end)))
            .map_err(|failure| failure.message)
    }

    #[test]
    fn a_permission_is_for_a_key_a_range_a_prefix_or_the_rest() {
        let ok = |key: &str, end: &str| Ok((key.to_owned(), end.to_owned()));
        assert_eq!(range("role revoke-permission r a"), ok("a", ""));
        assert_eq!(range("role revoke-permission r a c"), ok("a", "c"));
        assert_eq!(range("role revoke-permission r a --prefix"), ok("a", "b"));
        assert_eq!(range("role revoke-permission r a --from-key"), ok("a", "\0"));
        assert_eq!(range("role revoke-permission r "), ok("\0", ""));
        assert_eq!(range("role revoke-permission r  --prefix"), ok("\0", "\0"));
        let exclusive = Err("--from-key and --prefix flags are mutually exclusive".to_owned());
        assert_eq!(range("role revoke-permission r a --prefix --from-key"), exclusive);
        assert_eq!(range("role revoke-permission r  --prefix --from-key"), exclusive);
        let unexpected = Err("unexpected endkey argument with --prefix flag".to_owned());
        assert_eq!(range("role revoke-permission r a b --prefix --from-key"), unexpected);
    }
}
