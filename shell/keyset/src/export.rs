//! A stream as an export file.

use crate::{Leases, Output, Stream, format, keys_text};
use cli::{Failure, Progress, warn, warning};
use stdx::gostd::quote;

/// Writes `keys`, which are those of `prefix`, to `output`, and says on stderr what that holds.
///
/// # Errors
/// The keys cannot be read or written. The output then lacks its last line, and a file is discarded.
pub fn export(keys: Stream<'_>, prefix: &[u8], leases: Leases, mut output: Output) -> Result<(), Failure> {
    let (total, revision) = (keys.total(), keys.revision());
    let (mut line, mut leased, mut progress) = (String::new(), 0, Progress::new("exporting keys"));
    output.write(&format::header(prefix))?;
    for (kv, done) in keys.zip(0..) {
        let mut kv = kv?;
        progress.show(done, total);
        leased += u64::from(kv.lease != 0);
        match leases {
            Leases::Skip if kv.lease != 0 => continue,
            Leases::Drop => kv.lease = 0,
            _ => {}
        }
        line.clear();
        format::push_line(&mut line, &kv);
        output.write(&line)?;
    }
    drop(progress);
    output.write(&format!("{}\n", format::END))?;
    output.finish()?;
    let (written, note) = match leases {
        _ if leased == 0 => (total, String::new()),
        Leases::Skip => (total - leased, format!(", and skipped {leased} with a lease")),
        Leases::Drop => (total, format!(", and dropped the lease of {leased}")),
        Leases::Keep | Leases::KeepOrDrop => (total, format!(", {leased} with a lease")),
    };
    warn(format!("Exported {} at revision {revision}{note}.", keys_text(written)));
    if total == 0 && !prefix.is_empty() {
        warning(format!("no key has the prefix {}", quote(prefix)));
    }
    Ok(())
}
