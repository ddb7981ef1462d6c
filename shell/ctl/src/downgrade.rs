//! `downgrade validate`, `enable` and `cancel`.

use crate::print::{Format, Object, json_header};
use crate::session::{Session, block_on};
use cli::{Command, Failure, Invocation, print};
use prost::Message;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::downgrade_request::DowngradeAction;

pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "cancel",
        about: "Cancels the downgrade in progress",
        run: Some(cancel),
        ..Command::EMPTY
    },
    Command {
        name: "enable",
        usage: "<TARGET_VERSION>",
        about: "Starts a downgrade to the target version",
        run: Some(enable),
        ..Command::EMPTY
    },
    Command {
        name: "validate",
        usage: "<TARGET_VERSION>",
        about: "Checks whether the cluster can be downgraded",
        run: Some(validate),
        ..Command::EMPTY
    },
];

fn validate(invocation: &Invocation) -> Result<(), Failure> {
    run(invocation, DowngradeAction::Validate, target(invocation)?)
}

fn enable(invocation: &Invocation) -> Result<(), Failure> {
    run(invocation, DowngradeAction::Enable, target(invocation)?)
}

fn cancel(invocation: &Invocation) -> Result<(), Failure> {
    run(invocation, DowngradeAction::Cancel, String::new())
}

fn target(invocation: &Invocation) -> Result<String, Failure> {
    if invocation.args.len() > 1 {
        return Err(Failure::arguments("too many arguments"));
    }
    let target = invocation.text(0).ok_or_else(|| Failure::arguments("TARGET_VERSION not provided"))?;
    if target.is_empty() {
        Err(Failure::arguments("target version not provided"))
    } else {
        Ok(target.into_owned())
    }
}

fn run(invocation: &Invocation, action: DowngradeAction, version: String) -> Result<(), Failure> {
    let session = Session::new(invocation, &Format::ALL)?;
    let request = pb::DowngradeRequest { action: action as i32, version };
    let response = block_on(session.client()?.downgrade(request))?.map_err(Failure::error)?;
    let name = match action {
        DowngradeAction::Validate => "validate",
        DowngradeAction::Enable => "enable",
        DowngradeAction::Cancel => "cancel",
    };
    session.check_format(&Format::OF_CHANGES)?;
    print(match session.style.format {
        Format::Json => {
            let header = response.header.as_ref().map(json_header);
            let object = Object::new().optional("header", header).text_or_none("version", &response.version);
            (object.finish() + "\n").into_bytes()
        }
        Format::Protobuf => response.encode_to_vec(),
        _ => format!("Downgrade {name} success, cluster version {}\n", response.version).into_bytes(),
    });
    Ok(())
}
