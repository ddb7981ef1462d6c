//! Sizes as etcd's log fields show them.

/// `bytes` in decimal units, such as "25 kB" or "2.1 GB".
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    let power = bytes.max(1).ilog(1000);
    let value = (bytes as f64 / 1000_u64.pow(power) as f64 * 10.0).round() / 10.0;
    let decimals = usize::from(power > 0 && value < 10.0);
    format!("{value:.decimals$} {}", UNITS[power as usize])
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_small_multiples_have_a_decimal() {
        let sizes = [0, 999, 1000, 24_576, 2 << 30, u64::MAX].map(super::size);
        assert_eq!(sizes, ["0 B", "999 B", "1.0 kB", "25 kB", "2.1 GB", "18 EB"]);
    }
}
