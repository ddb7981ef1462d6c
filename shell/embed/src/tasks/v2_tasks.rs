//! The background tasks of the v2 store, and the file that remembers which peers have one.

use os::unwind;
use server::v3rpc::Local;
use service::v2::{V2Host, expire_keys, track_peers};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::rc::Rc;

const FILE_BYTES_MAX: u64 = 64 << 10;

/// Starts the tasks on this thread; `serves` is `--enable-v2`.
pub(crate) fn spawn(local: Rc<Local>, data_dir: &Path, serves: bool) {
    let path = vfs::PrivateFile::V2Peers.path(data_dir);
    let mut text = String::new();
    // Without the file, peers are unknown until they respond.
    if File::open(&path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text)).is_ok() {
        local.capabilities().load(&text);
    }
    let save = async move |text: String| {
        let target = path.clone();
        let saved = unwind::spawn_blocking(move || replace(&target, &text)).await;
        if let Ok(Err(error)) = saved {
            tracing::warn!(path = %path.display(), %error, "failed to save which peers support the v2 API");
        }
    };
    let tracker = local.clone();
    unwind::spawn_local(async move { track_peers(&*tracker, serves, save).await });
    unwind::spawn_local(async move { expire_keys(&*local).await });
}

fn replace(path: &Path, text: &str) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut file = File::create(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_data()?;
    fs::rename(&temporary, path)?;
    path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}
