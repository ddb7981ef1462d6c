//! What concerns the members of a cluster together.

use std::time::{Duration, Instant};

use anyhow::ensure;

use crate::harness::server::Server;
use crate::harness::target::runtime;

/// The member whose metrics say that it leads.
pub(crate) fn leader(members: &[Server]) -> anyhow::Result<usize> {
    let began = Instant::now();
    let runtime = runtime()?;
    loop {
        for (index, member) in members.iter().enumerate() {
            if runtime.block_on(member.metric("etcd_server_is_leader")).is_ok_and(|leads| leads == 1.0) {
                return Ok(index);
            }
        }
        ensure!(began.elapsed() < Duration::from_secs(30), "nobody leads");
        std::thread::sleep(Duration::from_millis(20));
    }
}
