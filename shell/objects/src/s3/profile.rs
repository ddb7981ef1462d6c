//! The syntax of AWS's shared credentials file.

/// The last value of `key` in the section `[profile]`, unless it is empty.
pub(crate) fn value<'a>(file: &'a str, profile: &str, key: &str) -> Option<&'a str> {
    let (mut is_inside, mut found) = (false, None);
    for line in file.lines().map(str::trim) {
        if let Some(section) = line.strip_prefix('[') {
            is_inside = section.split_once(']').is_some_and(|(name, _)| name.trim() == profile);
        } else if let Some((name, value)) = line.split_once('=')
            && is_inside
            && name.trim().eq_ignore_ascii_case(key)
        {
            found = Some(value.trim());
        }
    }
    found.filter(|value| !value.is_empty())
}
