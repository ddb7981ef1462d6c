//! The encodings of a configuration file.

/// How much of a configuration file needs to be read: [`decode_file`] rejects one of this size.
pub const FILE_BYTES_MAX: u64 = 16 << 20;

/// Decodes a configuration file as Go does: UTF-16 if it starts with that byte order mark, else UTF-8.
///
/// # Errors
/// That the file is too large, or what is malformed, with the remedy.
pub fn decode_file(bytes: &[u8]) -> Result<String, String> {
    if bytes.len() as u64 >= FILE_BYTES_MAX {
        return Err(format!(
            "a configuration file must be smaller than {} MiB; check the path",
            FILE_BYTES_MAX >> 20
        ));
    }
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
        text.ok()
            .filter(|_| rest.is_empty())
            .ok_or_else(|| "invalid UTF-16; save the file as UTF-8".to_owned())
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
            let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
            format!("line {line}: invalid UTF-8; save the file as UTF-8")
        }),
    }
}
