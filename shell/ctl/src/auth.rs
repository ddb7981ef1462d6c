//! `auth enable`, `auth disable` and `auth status`.

use crate::print::{Format, Object, json_header};
use crate::session::{Session, block_on};
use cli::{Command, Failure, Invocation, print};
use client::{Client, Error, ServerError};
use prost::Message;
use proto::etcdserverpb as pb;

pub(crate) const COMMANDS: &[Command] = &[
    Command { name: "disable", about: "Disables authentication", run: Some(disable), ..Command::EMPTY },
    Command { name: "enable", about: "Enables authentication", run: Some(enable), ..Command::EMPTY },
    Command {
        name: "status",
        about: "Shows whether authentication is enabled",
        run: Some(status),
        ..Command::EMPTY
    },
];

fn enable(invocation: &Invocation) -> Result<(), Failure> {
    let session = session(invocation, "enable", &Format::ALL)?;
    block_on(switch_on(&session.client()?))?.map_err(Failure::error)?;
    print("Authentication Enabled\n");
    Ok(())
}

/// Gives the user root the role that it must have, if that is all that is missing.
async fn switch_on(client: &Client) -> Result<(), Error> {
    const ROOT: &str = "root";
    match client.auth_enable().await {
        Err(error) if error.is(ServerError::RootRoleMissing) => {}
        outcome => return outcome.map(drop),
    }
    client.role_add(pb::AuthRoleAddRequest { name: ROOT.to_owned() }).await?;
    let grant = pb::AuthUserGrantRoleRequest { user: ROOT.to_owned(), role: ROOT.to_owned() };
    client.user_grant_role(grant).await?;
    client.auth_enable().await.map(drop)
}

fn disable(invocation: &Invocation) -> Result<(), Failure> {
    let session = session(invocation, "disable", &Format::ALL)?;
    block_on(session.client()?.auth_disable())?.map_err(Failure::error)?;
    print("Authentication Disabled\n");
    Ok(())
}

fn status(invocation: &Invocation) -> Result<(), Failure> {
    let session = session(invocation, "status", &Format::OF_CHANGES)?;
    let response = block_on(session.client()?.auth_status())?.map_err(Failure::error)?;
    print(match session.style.format {
        Format::Json => {
            let object = Object::new()
                .optional("header", response.header.as_ref().map(json_header))
                .scalar("enabled", response.enabled)
                .scalar("authRevision", response.auth_revision);
            (object.finish() + "\n").into_bytes()
        }
        Format::Protobuf => response.encode_to_vec(),
        _ => {
            let pb::AuthStatusResponse { enabled, auth_revision, .. } = response;
            format!("Authentication Status: {enabled}\nAuthRevision: {auth_revision}\n").into_bytes()
        }
    });
    Ok(())
}

fn session(invocation: &Invocation, name: &str, formats: &[Format]) -> Result<Session, Failure> {
    if !invocation.args.is_empty() {
        return Err(Failure::arguments(format!("auth {name} command does not accept any arguments")));
    }
    Session::new(invocation, formats)
}
