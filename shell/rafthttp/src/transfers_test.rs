//! Snapshot transfers that are of no use any more.

use std::path::Path;
use std::time::Duration;

use proto::raftpb::{Message, MessageType};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{sleep, timeout};
use vfs::OpenMode;

use crate::page_transfer::PartialFileLock;
use crate::snapshots::outdated;
use crate::transport::ToPeers;
use crate::transport::tests::transport_to;

const MINUTE: Duration = Duration::from_secs(60);

#[tokio::test(start_paused = true)]
async fn a_transfer_ends_with_its_term() {
    let test = async {
        let (transport, _told) = transport_to(Vec::new());
        let ends_after = async |kind: MessageType, term, of_snapshot| {
            transport.obey(ToPeers::Send(vec![Message {
                r#type: kind as i32,
                to: 3,
                term,
                ..Message::default()
            }]));
            timeout(MINUTE, outdated(&transport, of_snapshot)).await.is_ok()
        };
        assert!(!ends_after(MessageType::MsgHeartbeat, 5, 5).await);
        assert!(!ends_after(MessageType::MsgPreVote, 6, 5).await);
        assert!(ends_after(MessageType::MsgAppResp, 6, 5).await);
        assert!(!ends_after(MessageType::MsgAppResp, 7, 0).await, "it is for a repair");
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn an_unfinished_file_is_removed_ten_minutes_after_its_last_sender() {
    let test = async {
        let (transport, _told) = transport_to(Vec::new());
        let (disk, path) = (transport.snapshots().0, Path::new("/snap/db.tmp.partial"));
        disk.create_dir_all(Path::new("/snap"), 0o700).unwrap();
        disk.open(path, OpenMode::Create { mode: 0o600 }).unwrap();
        spawn_local(transport.expire_transfers());
        sleep(9 * MINUTE).await;
        let sender = PartialFileLock::for_sender(&transport);
        sleep(20 * MINUTE).await;
        drop(sender);
        sleep(8 * MINUTE).await;
        assert!(disk.exists(path).unwrap());
        sleep(4 * MINUTE).await;
        assert!(!disk.exists(path).unwrap());
    };
    LocalSet::new().run_until(test).await;
}
