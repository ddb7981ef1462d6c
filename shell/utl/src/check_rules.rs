//! `check-rules`: whether a member would accept a rules file.

use cli::{Arguments, Command, Failure, Invocation, print};
use std::io::Read;

pub(crate) const COMMAND: Command = Command {
    name: "check-rules",
    usage: "<rules file>",
    about: "Checks a file for etcd --rules-file",
    arguments: Arguments::Exactly(1),
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let path = invocation.file(0).unwrap_or_default();
    let invalid = |why: String| Failure::error(format!("{path:?}: {why}"));
    let mut bytes = Vec::new();
    std::fs::File::open(&path)
        .and_then(|file| file.take(config::FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(|error| invalid(error.to_string()))?;
    // Shares are valid for any quota.
    let rules = config::Rules::parse(&bytes, Some(1)).map_err(invalid)?;
    print(format!("valid; prefixes: {}, clients: {}\n", rules.prefixes.len(), rules.clients.len()));
    Ok(())
}
