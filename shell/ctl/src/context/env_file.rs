//! Reads the `ETCDCTL_*` variables of a file such as `etcdctl.env`, without running it.

/// Names and values, in the order of the file.
///
/// # Errors
/// The number of the first line that only a shell could evaluate.
pub(super) fn parse(text: &str) -> Result<Vec<(String, String)>, usize> {
    let mut variables = Vec::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        let words = shlex::split(line).ok_or(number)?;
        let ([assignment] | [_, assignment]) = words.as_slice() else {
            if words.is_empty() {
                continue;
            }
            return Err(number);
        };
        let (name, value) = assignment.split_once('=').ok_or(number)?;
        if words.len() > 1 && words[0] != "export" {
            return Err(number);
        }
        if !name.starts_with("ETCDCTL_") {
            continue;
        }
        if value.contains(['$', '`', ';']) && !line.contains(&format!("={}", cli::shell_word(value))) {
            return Err(number);
        }
        variables.push((name.to_owned(), value.to_owned()));
    }
    Ok(variables)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_are_read_and_other_lines_are_rejected() {
        let text =
            "# prod\r\n\r\nexport ETCDCTL_KEY='/it'\\''s $here'\r\nOTHER=$x\r\n ETCDCTL_USER=\"a b\" # note";
        let expected = [("ETCDCTL_KEY", "/it's $here"), ("ETCDCTL_USER", "a b")];
        assert_eq!(parse(text).unwrap(), expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
        for line in [
            "ETCDCTL_KEY=$HOME/k",
            "ETCDCTL_KEY=\"`pwd`\"",
            "ETCDCTL_KEY='open",
            "ETCDCTL_KEY=a ETCDCTL_CERT=b",
            "ETCDCTL_KEY = a",
            "ETCDCTL_USER=a;",
            ". other.env",
        ] {
            assert_eq!(parse(&format!("\n{line}\n")), Err(2), "{line}");
        }
    }
}
