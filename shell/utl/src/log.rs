//! Lines on stderr about what was done, in the console form of the original's log.

use cli::warn;
use std::path::Path;
use time::OffsetDateTime;

/// Writes a line of level info with `fields` behind the message; their values are JSON.
pub(crate) fn info(message: &str, fields: &[(&str, String)]) {
    warn(line(OffsetDateTime::now_utc(), message, fields));
}

fn line(now: OffsetDateTime, message: &str, fields: &[(&str, String)]) -> String {
    let (date, time) = (now.date(), now.time());
    let mut line = format!(
        "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}Z\tinfo\tutl\t{message}",
        date.year(),
        u8::from(date.month()),
        date.day(),
        time.hour(),
        time.minute(),
        time.second()
    );
    let pairs: Vec<String> = fields.iter().map(|(name, value)| format!("\"{name}\": {value}")).collect();
    if !pairs.is_empty() {
        line.push_str(&format!("\t{{{}}}", pairs.join(", ")));
    }
    line
}

/// A path as the value of a field.
pub(crate) fn path(path: &Path) -> String {
    text(&path.to_string_lossy())
}

/// A text as the value of a field.
pub(crate) fn text(text: &str) -> String {
    let mut json = String::new();
    stdx::json::push_string(&mut json, text);
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_the_form_of_the_original() {
        let fields = [("path", path(Path::new("a\"b"))), ("size", 5.to_string())];
        let line = line(OffsetDateTime::UNIX_EPOCH, "restored snapshot", &fields);
        assert_eq!(
            line,
            "1970-01-01T00:00:00Z\tinfo\tutl\trestored snapshot\t{\"path\": \"a\\\"b\", \"size\": 5}"
        );
    }
}
