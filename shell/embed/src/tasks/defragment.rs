//! `--bootstrap-defrag-threshold-megabytes`. etcd defragments before it serves; oxetcd does so while it serves.

use server::v3rpc::Local;
use std::rc::Rc;

/// Defragments once if that frees at least `threshold_bytes`. 0 disables it.
pub(crate) fn at_start(local: &Rc<Local>, threshold_bytes: u64) {
    let Ok(view) = local.view() else { return };
    if threshold_bytes == 0 {
        return;
    }
    let file = view.state.store.data().file();
    let (size, in_use) = (file.size_bytes(), file.in_use_bytes);
    if size.saturating_sub(in_use) < threshold_bytes {
        tracing::info!(
            "current-db-size-bytes" = size,
            "current-db-size-in-use-bytes" = in_use,
            "defrag-threshold-bytes" = threshold_bytes,
            "Skipping defragmentation"
        );
        return;
    }
    let local = local.clone();
    os::unwind::spawn_local(async move {
        match local.defragment().await {
            Ok(()) => tracing::info!("current-db-size-bytes" = size, "defragmented at startup"),
            Err(status) => tracing::warn!(error = &*status.message, "failed to defragment at startup"),
        }
    });
}
