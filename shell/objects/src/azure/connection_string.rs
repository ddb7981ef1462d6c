//! The syntax of Azure Storage connection strings: `Key=value;Key=value`.

/// The last value of `key`, unless it is empty.
pub(crate) fn value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let mut settings = text.rsplit(';').filter_map(|setting| setting.split_once('='));
    let (_, value) = settings.find(|(name, _)| name.trim().eq_ignore_ascii_case(key))?;
    Some(value.trim()).filter(|value| !value.is_empty())
}
