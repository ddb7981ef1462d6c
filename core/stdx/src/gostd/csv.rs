//! List flags of etcd's tools, which Go parses with `encoding/csv`.

/// The fields of the first record in `text`; later lines are ignored.
///
/// # Errors
/// Go's description of a misplaced quote, without the position; `EOF` if there is no record.
pub fn parse_csv_record(text: &str) -> Result<Vec<String>, &'static str> {
    let text = text.strip_suffix('\r').unwrap_or(text).replace("\r\n", "\n");
    let mut rest = text.trim_start_matches('\n');
    if rest.is_empty() {
        return Err("EOF");
    }
    let mut fields = Vec::new();
    loop {
        let (field, after) = split_field(rest)?;
        fields.push(field);
        match after.as_bytes().first() {
            Some(b',') => rest = &after[1..],
            Some(b'\n') | None => return Ok(fields),
            Some(_) => return Err(BAD_QUOTE),
        }
    }
}

fn split_field(text: &str) -> Result<(String, &str), &'static str> {
    if !text.starts_with('"') {
        let (field, rest) = text.split_at(text.find([',', '\n']).unwrap_or(text.len()));
        return if field.contains('"') {
            Err("bare \" in non-quoted-field")
        } else {
            Ok((field.into(), rest))
        };
    }
    // A doubled quote looks like two adjacent quoted pieces.
    let (mut pieces, mut rest) = (Vec::new(), text);
    while let Some(opened) = rest.strip_prefix('"') {
        let (piece, after) = opened.split_once('"').ok_or(BAD_QUOTE)?;
        pieces.push(piece);
        rest = after;
    }
    Ok((pieces.join("\""), rest))
}

const BAD_QUOTE: &str = "extraneous or missing \" in quoted-field";
