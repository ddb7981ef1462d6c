//! Splits a text into PEM blocks and the lines between them.

/// Each piece with its label, which is empty outside a block. `None` if a block is truncated.
pub(crate) fn blocks(text: &str) -> Option<Vec<(&str, String)>> {
    let mut pieces = Vec::new();
    let mut lines = text.lines().map(|line| line.trim_start_matches('\u{feff}'));
    while let Some(first) = lines.next() {
        let mut block = format!("{first}\n");
        let Some(label) = first.trim_end().strip_prefix("-----BEGIN ") else {
            pieces.push(("", block));
            continue;
        };
        let mut line = first;
        while !line.starts_with("-----END ") {
            line = lines.next().filter(|line| !line.starts_with("-----BEGIN "))?;
            block.extend([line, "\n"]);
        }
        pieces.push((label.strip_suffix("-----")?, block));
    }
    Some(pieces)
}
