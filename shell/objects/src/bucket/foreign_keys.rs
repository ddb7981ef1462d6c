//! Removes the keys from a listing that `object_store` cannot represent. It would reject the whole page for one of them.

/// The elements that list an object or a directory on S3, Google Cloud Storage and Azure, each with the element of its key.
const ENTRIES: [(&str, &str); 4] =
    [("Contents", "Key"), ("CommonPrefixes", "Prefix"), ("Blob", "Name"), ("BlobPrefix", "Name")];

/// `listing`, the response to a request with `query`, without the entries whose keys no archive can have.
pub(super) fn remove(listing: &str, query: &str) -> String {
    let mut parameters = url::form_urlencoded::parse(query.as_bytes());
    let prefix = parameters.find(|(name, _)| name == "prefix").unwrap_or_default().1;
    let mut listing = listing.to_owned();
    for (entry, key) in ENTRIES {
        let (open, close) = (format!("<{entry}>"), format!("</{entry}>"));
        let pieces = listing.split_inclusive(&close).map(|piece| match piece.split_once(&open) {
            Some((before, content)) if content.ends_with(&close) && is_foreign(content, key, &prefix) => {
                before
            }
            _ => piece,
        });
        listing = pieces.collect();
    }
    listing
}

/// Whether the `element` of `entry` has a key that is invalid after `prefix`. An entry of unknown form is left to the parser.
fn is_foreign(entry: &str, element: &str, prefix: &str) -> bool {
    let Some(escaped) = super::response::element(entry, element) else {
        // Azure's form for a name with characters that XML forbids.
        return entry.contains("<Name Encoded=\"true\">");
    };
    // It fails for references to such characters.
    let Ok(key) = quick_xml::escape::unescape(escaped) else { return true };
    let name = key.strip_prefix(prefix).unwrap_or(&key);
    if name.is_empty() {
        return false;
    }
    let mut components = name.strip_suffix('/').unwrap_or(name).split('/');
    // A key that is not UTF-8, or that the parser trims, would continue a listing at the wrong place.
    name.contains(|it: char| it.is_control() || it == char::REPLACEMENT_CHARACTER)
        || name.ends_with(' ')
        || components.any(|component| matches!(component, "" | "." | ".."))
}

#[cfg(test)]
mod tests {
    use super::remove;

    #[test]
    fn only_the_name_after_the_prefix_is_judged() {
        let listing = |keys: &[&str]| {
            let entries =
                keys.iter().map(|key| format!("<Contents><Key>a&amp;\u{fffd}/{key}</Key></Contents>"));
            format!("<R>{}</R>", entries.collect::<String>())
        };
        let all = listing(&["", "/", "t/", "t/\u{fffd}", "t/x"]);
        assert_eq!(remove(&all, "list-type=2&prefix=a%26%EF%BF%BD%2F"), listing(&["", "t/", "t/x"]));
    }

    #[test]
    fn an_encoded_name_is_removed_and_a_truncated_entry_is_not() {
        assert_eq!(remove("<R><Blob><Name Encoded=\"true\">%EF%BF%BF</Name></Blob></R>", ""), "<R></R>");
        let truncated = "<R><Contents><Key>a//b</Key>";
        assert_eq!(remove(truncated, ""), truncated);
    }
}
