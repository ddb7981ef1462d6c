//! Quoting for the commands that a program prints for its user to run.

use stdx::gostd::redact::{self, MASK};

/// `text` as one word of a POSIX shell. Names and URLs come from servers, and must not add commands.
pub fn shell_word(text: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "_-.,:/=@%+".contains(character);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// `--name=value` without its secret. A password is left out, so that the command prompts for it. Another secret becomes a
/// shell variable, such as `$TOKEN`.
pub fn shell_flag(name: &str, value: &str) -> Option<String> {
    let masked = redact::value(name, value);
    let word = match (&*masked, name.rsplit('-').next().unwrap_or(name)) {
        (MASK, "password") => return None,
        (MASK, "file") if std::path::Path::new(value).exists() => shell_word(value),
        (MASK, noun) => format!("\"${}\"", noun.to_uppercase()),
        (masked, _) => {
            shell_word(masked.strip_suffix(MASK).and_then(|it| it.strip_suffix(':')).unwrap_or(masked))
        }
    };
    Some(format!("--{name}={word}"))
}
