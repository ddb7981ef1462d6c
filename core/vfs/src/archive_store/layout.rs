//! The outline of an archive's names (`docs/internals/formats/archive.md`), by which a store tells them from foreign ones.

/// Whether `name` may be an object of a timeline, or a directory that holds such objects. It has no final slash.
///
/// A store that cannot read such a name must fail, since the archive would otherwise seem to end early.
pub fn is_archive_name(name: &str) -> bool {
    let components = Vec::from_iter(name.split('/'));
    let [timeline, rest @ ..] = &components[..] else { return false };
    let is_object = |name: &str| name.split_once('-').is_some_and(|(index, _)| is_hex(index, 16));
    is_timeline(timeline)
        && match *rest {
            [] | ["base" | "log" | "note"] => true,
            ["base", object] => is_object(object),
            ["log", high] => is_hex(high, 10),
            ["log", high, low] => is_hex(high, 10) && is_hex(low, 3),
            ["log", high, low, object] => is_hex(high, 10) && is_hex(low, 3) && is_object(object),
            // `note` has no subdirectories, and no reader opens a note.
            _ => false,
        }
}

fn is_timeline(name: &str) -> bool {
    matches!(
        Vec::from_iter(name.split('-'))[..],
        [number, cluster, nonce] if number.parse::<u64>().is_ok() && is_hex(cluster, 16) && is_hex(nonce, 8)
    )
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
