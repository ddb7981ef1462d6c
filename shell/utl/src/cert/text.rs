//! Paths and names as text for terminals, shells and configuration files.

use cli::Failure;
use extapi::usage::text::escape;
use std::fmt::Display;
use std::path::Path;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// `path` without anything that a terminal would act on.
pub(super) fn shown(path: &Path) -> String {
    escape(path.as_os_str().as_encoded_bytes())
}

pub(super) fn is_printable(text: &str) -> bool {
    text.split('\\').all(|part| escape(part.as_bytes()) == part)
}

/// `path` unchanged, for a generated file or command.
pub(super) fn exact(path: &Path) -> Result<&str, Failure> {
    let text = path.to_str().filter(|text| is_printable(text));
    text.ok_or_else(|| bad_file(path, "the path is not printable UTF-8; choose another one"))
}

/// `text` as one word of a POSIX shell.
pub(super) fn word(text: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "_-.,:/=@+".contains(character);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

pub(super) fn path_word(path: &Path) -> Result<String, Failure> {
    exact(path).map(word)
}

pub(super) fn date(time: OffsetDateTime) -> String {
    time.format(&Rfc3339).unwrap_or_else(|_| time.to_string())
}

pub(super) fn bad_file(path: &Path, problem: impl Display) -> Failure {
    Failure::error(format!("{}: {problem}", shown(path)))
}

/// For `map_err`: `cannot VERB PATH: cause`.
pub(super) fn cannot(verb: &str, path: &Path) -> impl Fn(std::io::Error) -> Failure {
    move |error| Failure::error(format!("cannot {verb} {}: {}", shown(path), os::words(&error)))
}
