//! How long the hub may keep compacted history for synced watchers whose clients are slow.
//!
//! etcd queues their events in memory for any time. A retained view instead keeps pages from being reused, so it is
//! released before that harms other clients.

use super::WatchHost;
use apply::Quota;
use std::time::Duration;
use stdx::Instant;

const AGE_MAX: Duration = Duration::from_secs(120);
const GROWTH_BYTES_MAX: u64 = 16 << 20;
/// Room for that growth, WAL segments and the commits until the next check.
const DISK_MARGIN_BYTES: u64 = 256 << 20;

#[derive(Default)]
pub(super) struct Retention(Option<Start>);

#[derive(Clone, Copy)]
struct Start {
    /// See [`mvcc::watch::Hub::retained_history`].
    revision: i64,
    at: Instant,
    file_bytes: u64,
}

impl Retention {
    /// Releases the retained history if it is due. Otherwise returns the time that it has left, if there is any.
    pub fn limit(&mut self, host: &impl WatchHost) -> Option<Duration> {
        let mut hub = host.sessions().hub.borrow_mut();
        let hub = hub.as_mut()?;
        self.0.take_if(|start| Some(start.revision) != hub.retained_history());
        let (revision, file_bytes) = (hub.retained_history()?, hub.view()?.data().file().size_bytes());
        let start = *self.0.get_or_insert(Start { revision, at: host.now(), file_bytes });
        let space =
            Space { file_bytes, free_disk_bytes: host.free_disk_bytes(), quota: host.settings().quota };
        let rest = time_left(host.since(start.at), start.file_bytes, space);
        if rest.is_none() {
            hub.release_history();
        }
        rest
    }
}

#[derive(Clone, Copy)]
struct Space {
    file_bytes: u64,
    free_disk_bytes: u64,
    quota: Quota,
}

fn time_left(age: Duration, file_bytes_before: u64, space: Space) -> Option<Duration> {
    let Space { file_bytes, free_disk_bytes, quota } = space;
    let has_grown = file_bytes > file_bytes_before + GROWTH_BYTES_MAX;
    // The next writes may need the pages that the compaction has freed, and NOSPACE would stop all clients.
    let is_near_quota = !quota.allows(file_bytes, file_bytes / 4);
    // The view also keeps a file that a defragmentation has replaced, and the next defragmentation needs a third.
    let is_disk_tight = free_disk_bytes < file_bytes + DISK_MARGIN_BYTES;
    (age < AGE_MAX && !has_grown && !is_near_quota && !is_disk_tight).then(|| AGE_MAX - age)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_is_kept_until_it_is_old_or_costs_space() {
        let seconds_left = |age, [before, file_bytes, free_disk_bytes]: [u64; 3]| {
            let quota = Quota::from_flag(1000 << 20);
            let space = Space { file_bytes: file_bytes << 20, free_disk_bytes: free_disk_bytes << 20, quota };
            time_left(Duration::from_secs(age), before << 20, space).map(|rest| rest.as_secs())
        };
        assert_eq!([[100, 116, 400], [100, 1, 400]].map(|mib| seconds_left(40, mib)), [Some(80); 2]);
        assert_eq!(seconds_left(120, [100, 100, 400]), None);
        assert_eq!(
            [[100, 117, 400], [801, 801, 4000], [100, 100, 300]].map(|mib| seconds_left(0, mib)),
            [None; 3]
        );
    }
}
