//! Who calls: users and passwords, from flags or from whoever sits at the terminal.

use crate::interrupt::Interrupt;
use crate::session::block_on;
use cli::{Failure, Flags, print};
use client::Credentials;
use os::terminal::HiddenInput;
use std::io::{Write as _, stderr, stdin};

/// What the original ends with when a signal comes while it asks: -1.
const INTERRUPTED: u8 = 255;

/// Who calls by `--user` and `--password`, with `prefix` before their names: `dest-` for the destination of a mirror. A
/// password that is missing is asked for at `prompt`. Without a name or without a password it is nobody.
pub(crate) fn credentials(
    flags: &Flags,
    prefix: &str,
    prompt: Prompt,
) -> Result<Option<Credentials>, Failure> {
    let text = if prefix.is_empty() { "Password: " } else { "Destination Password: " };
    cli::credentials(flags, prefix, || match prompt {
        Prompt::Stdout => ask(text),
        // A closed stderr does not keep the user from typing.
        Prompt::Stderr => ask_with(text, |text| _ = stderr().write_all(text.as_bytes())),
        Prompt::Nowhere => Err(Failure::arguments(format!(
            "standard input has the keys, so the password cannot be asked for; give --{prefix}user NAME:PASSWORD, or read \
             the keys from a file"
        ))),
    })
}

/// Where a command can ask for a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Prompt {
    /// As Go's etcdctl does.
    Stdout,
    /// For a command whose standard output is data.
    Stderr,
    /// For a command whose standard input is data.
    Nowhere,
}

/// Asks twice for the password that the user `name` is to have.
pub(crate) fn new_password(name: &str) -> Result<String, Failure> {
    let name = stdx::gostd::redact::user(name);
    let password = ask(&format!("Password of {name}: "))?;
    if password.is_empty() {
        return Err(Failure::arguments("empty password"));
    }
    if ask(&format!("Type password of {name} again for confirmation: "))? != password {
        return Err(Failure::arguments("given passwords are different"));
    }
    Ok(password)
}

/// The first word on the next line of standard input; empty if there is none.
pub(crate) fn read_word() -> String {
    let line = read_line();
    let mut words = line.split(' ').filter(|word| !word.is_empty());
    let first = words.next().unwrap_or_default();
    if words.next().is_some() {
        cli::warning(
            "ignored the password after its first space; omit --interactive=false to keep all of it",
        );
    }
    first.to_owned()
}

fn ask(prompt: &str) -> Result<String, Failure> {
    ask_with(prompt, |text| print(text))
}

/// Reads a line behind `prompt`; a terminal does not show what is typed, and shows it again whatever happens.
fn ask_with(prompt: &str, show: fn(&str)) -> Result<String, Failure> {
    show(prompt);
    let hidden = HiddenInput::begin();
    let answer = block_on(async {
        let mut interrupt = Interrupt::new()?;
        let line = tokio::task::spawn_blocking(read_line);
        tokio::select! {
            line = line => Ok(line.unwrap_or_default().trim().to_owned()),
            () = interrupt.wait() => Err(Failure { code: INTERRUPTED, message: String::new() }),
        }
    })?;
    drop(hidden);
    show("\n");
    answer
}

fn read_line() -> String {
    let mut line = Vec::new();
    let _ = std::io::BufRead::read_until(&mut stdin().lock(), b'\n', &mut line);
    String::from_utf8_lossy(&line).trim_end_matches(['\n', '\r']).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::PROGRAM;
    use cli::{Resolved, resolve};

    #[test]
    fn a_password_stands_behind_the_name_or_in_its_own_flag() {
        let who = |line: &str| {
            let args = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
            let Resolved::Run { invocation, .. } = resolve(&PROGRAM, args) else { panic!("{line}") };
            credentials(&invocation.flags, "", Prompt::Nowhere).unwrap().map(|who| format!("{who:?}"))
        };
        assert_eq!(who("get a"), None);
        assert_eq!(who("--password x get a"), None);
        assert_eq!(who("--user root:x:y get a").unwrap(), "Credentials(\"root\")");
        assert_eq!(who("--user root:x --password y get a").unwrap(), "Credentials(\"root:x\")");
        assert_eq!(who("--user root: get a"), None);
    }
}
