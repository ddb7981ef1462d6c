//! Quoting for the commands that a program prints for its user to run.

/// `text` as one word of a POSIX shell. Names and URLs come from servers, and must not add commands.
pub fn shell_word(text: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "_-.,:/=@%+".contains(character);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}
