//! `user`: who may log in, and by which roles.

use crate::login::{new_password, read_word};
use crate::print::{Format, Object, acknowledgement, json_header, json_strings};
use crate::role;
use crate::session::{Session, block_on};
use cli::{Command, Failure, Flag, Flags, Invocation, print};
use prost::Message;
use proto::authpb::UserAddOptions;
use proto::etcdserverpb as pb;

pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "add",
        usage: "<user name or user:password> [options]",
        about: "Adds a user",
        flags: &[
            INTERACTIVE,
            Flag::text("new-user-password", "password of the new user").may_be_empty(),
            Flag::switch("no-password", "create a user who authenticates by client certificate (CN) only"),
        ],
        run: Some(add),
        ..Command::EMPTY
    },
    Command {
        name: "delete",
        usage: "<user name>",
        about: "Deletes a user",
        run: Some(delete),
        ..Command::EMPTY
    },
    Command {
        name: "get",
        usage: "<user name> [options]",
        about: "Shows the roles of a user",
        flags: &[Flag::switch("detail", "also show the permissions of each role")],
        run: Some(get),
        ..Command::EMPTY
    },
    Command {
        name: "grant-role",
        usage: "<user name> <role name>",
        about: "Grants a role to a user",
        run: Some(grant_role),
        ..Command::EMPTY
    },
    Command { name: "list", about: "Lists all users", run: Some(list), ..Command::EMPTY },
    Command {
        name: "passwd",
        usage: "<user name> [options]",
        about: "Changes the password of a user",
        flags: &[INTERACTIVE],
        run: Some(passwd),
        ..Command::EMPTY
    },
    Command {
        name: "revoke-role",
        usage: "<user name> <role name>",
        about: "Revokes a role from a user",
        run: Some(revoke_role),
        ..Command::EMPTY
    },
];

const INTERACTIVE: Flag =
    Flag::switch("interactive", "prompt for the password; if false, read it from standard input")
        .default("true");

fn add(invocation: &Invocation) -> Result<(), Failure> {
    let name = only_argument(invocation, "add")?;
    let flags = &invocation.flags;
    let given = flags.text("new-user-password");
    let no_password = flags.bool("no-password");
    if no_password && !given.is_empty() {
        cli::warning("ignored --new-user-password because of --no-password");
    }
    let (name, password) = match name.split_once(':') {
        _ if no_password => (name, String::new()),
        _ if !given.is_empty() => (name, given),
        Some(("", _)) => return Err(Failure::arguments("empty user name is not allowed")),
        Some((name, password)) => (name.to_owned(), password.to_owned()),
        None => {
            let password = typed_password(flags, &name)?;
            (name, password)
        }
    };
    let session = Session::without_time_limit(invocation, &Format::ALL)?;
    let request = pb::AuthUserAddRequest {
        name: name.clone(),
        password,
        options: Some(UserAddOptions { no_password }),
        ..Default::default()
    };
    let response = block_on(session.client()?.user_add(request))?.map_err(Failure::error)?;
    let simple = format!("User {name} created\n");
    session.check_format(&Format::OF_KEYS)?;
    print(acknowledgement(&response, response.header, session.style, &simple));
    Ok(())
}

fn delete(invocation: &Invocation) -> Result<(), Failure> {
    let name = only_argument(invocation, "delete")?;
    let session = Session::without_time_limit(invocation, &Format::ALL)?;
    let request = pb::AuthUserDeleteRequest { name: name.clone() };
    let response = block_on(session.client()?.user_delete(request))?.map_err(Failure::error)?;
    let simple = format!("User {name} deleted\n");
    session.check_format(&Format::OF_KEYS)?;
    print(acknowledgement(&response, response.header, session.style, &simple));
    Ok(())
}

fn get(invocation: &Invocation) -> Result<(), Failure> {
    let name = only_argument(invocation, "get")?;
    let is_detailed = invocation.flags.bool("detail");
    let formats = if is_detailed { &Format::OF_KEYS[..] } else { &Format::OF_CHANGES[..] };
    let session = Session::without_time_limit(invocation, formats)?;
    let client = session.client()?;
    block_on(async {
        let response = client.user_get(pb::AuthUserGetRequest { name: name.clone() }).await?;
        if !is_detailed {
            let simple =
                format!("User: {name}\nRoles:{}\n", response.roles.iter().map(spaced).collect::<String>());
            print(names(&response, response.header, "roles", &response.roles, session.style.format, &simple));
            return Ok(());
        }
        // The name is plain text in every format, as in the original.
        print(format!("User: {name}\n"));
        for role in response.roles {
            print("\n");
            let permissions = client.role_get(pb::AuthRoleGetRequest { role: role.clone() }).await?;
            print(role::permissions(&role, &permissions, session.style));
        }
        Ok(())
    })?
    .map_err(|error: client::Error| Failure::error(error))
}

fn spaced(name: &String) -> String {
    format!(" {name}")
}

fn list(invocation: &Invocation) -> Result<(), Failure> {
    if !invocation.args.is_empty() {
        return Err(Failure::arguments("user list command requires no arguments"));
    }
    let session = Session::without_time_limit(invocation, &Format::OF_CHANGES)?;
    let response = block_on(session.client()?.user_list())?.map_err(Failure::error)?;
    let simple: String = response.users.iter().map(|name| format!("{name}\n")).collect();
    print(names(&response, response.header, "users", &response.users, session.style.format, &simple));
    Ok(())
}

fn passwd(invocation: &Invocation) -> Result<(), Failure> {
    let name = only_argument(invocation, "passwd")?;
    let password = typed_password(&invocation.flags, &name)?;
    let session = Session::without_time_limit(invocation, &Format::ALL)?;
    let request = pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
    let response = block_on(session.client()?.user_change_password(request))?.map_err(Failure::error)?;
    session.check_format(&Format::OF_KEYS)?;
    print(acknowledgement(&response, response.header, session.style, "Password updated\n"));
    Ok(())
}

fn grant_role(invocation: &Invocation) -> Result<(), Failure> {
    let [user, role] =
        two_arguments(invocation, "user grant command requires user name and role name as its argument")?;
    let session = Session::without_time_limit(invocation, &Format::ALL)?;
    let simple = format!("Role {role} is granted to user {user}\n");
    let request = pb::AuthUserGrantRoleRequest { user, role };
    let response = block_on(session.client()?.user_grant_role(request))?.map_err(Failure::error)?;
    session.check_format(&Format::OF_KEYS)?;
    print(acknowledgement(&response, response.header, session.style, &simple));
    Ok(())
}

fn revoke_role(invocation: &Invocation) -> Result<(), Failure> {
    let [name, role] =
        two_arguments(invocation, "user revoke-role requires user name and role name as its argument")?;
    let session = Session::without_time_limit(invocation, &Format::ALL)?;
    let simple = format!("Role {role} is revoked from user {name}\n");
    let request = pb::AuthUserRevokeRoleRequest { name, role };
    let response = block_on(session.client()?.user_revoke_role(request))?.map_err(Failure::error)?;
    session.check_format(&Format::OF_KEYS)?;
    print(acknowledgement(&response, response.header, session.style, &simple));
    Ok(())
}

/// A password from standard input: asked for twice, or simply its first word.
fn typed_password(flags: &Flags, name: &str) -> Result<String, Failure> {
    if flags.bool("interactive") { new_password(name) } else { Ok(read_word()) }
}

fn only_argument(invocation: &Invocation, command: &str) -> Result<String, Failure> {
    let name = invocation.text(0).filter(|_| invocation.args.len() == 1);
    let refusal = || format!("user {command} command requires user name as its argument");
    Ok(name.ok_or_else(|| Failure::arguments(refusal()))?.into_owned())
}

fn two_arguments(invocation: &Invocation, refusal: &str) -> Result<[String; 2], Failure> {
    match (invocation.text(0), invocation.text(1)) {
        (Some(first), Some(second)) if invocation.args.len() == 2 => {
            Ok([first.into_owned(), second.into_owned()])
        }
        _ => Err(Failure::arguments(refusal)),
    }
}

/// An answer that is a list of names, in one of [`Format::OF_CHANGES`].
fn names(
    response: &impl Message,
    header: Option<pb::ResponseHeader>,
    name: &str,
    names: &[String],
    format: Format,
    simple: &str,
) -> Vec<u8> {
    match format {
        Format::Json => {
            let object = Object::new()
                .optional("header", header.as_ref().map(json_header))
                .optional(name, json_strings(names));
            (object.finish() + "\n").into_bytes()
        }
        Format::Protobuf => response.encode_to_vec(),
        _ => simple.as_bytes().to_vec(),
    }
}
