//! Maintenance: Status, Hash, HashKV, Alarm, Defragment, MoveLeader.

use crate::v3rpc::handlers::{encoded, messages};
use proto::etcdserverpb::{
    AlarmRequest, DefragmentRequest, DefragmentResponse, HashKvRequest, HashKvResponse, HashRequest,
    HashResponse, MoveLeaderRequest, MoveLeaderResponse, StatusRequest, StatusResponse,
};

encoded! { maintenance:
    alarm(AlarmRequest);
}

messages! { maintenance:
    status(StatusRequest) -> StatusResponse;
    hash(HashRequest) -> HashResponse;
    hash_kv(HashKvRequest) -> HashKvResponse;
    defragment(DefragmentRequest) -> DefragmentResponse;
    move_leader(MoveLeaderRequest) -> MoveLeaderResponse;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v3rpc::harness::Harness;
    use crate::v3rpc::kv;
    use mvcc::{DbHash, Skips};
    use proto::etcdserverpb::{CompactionRequest, PutRequest};

    #[tokio::test(start_paused = true)]
    async fn the_file_is_hashed_as_it_is_after_all_writes_and_made_anew_without_a_change() {
        let mut harness = Harness::new(0);
        let caller = harness.caller.clone();
        for number in 0..1500 {
            let key = format!("k{}", number % 9).into();
            let put = PutRequest { key, value: vec![7; 900].into(), ..PutRequest::default() };
            harness.run(kv::put(put, caller.clone())).await.unwrap();
        }
        let compaction = CompactionRequest { revision: 1400, physical: true };
        harness.run(kv::compact(compaction, caller.clone())).await.unwrap();
        let before = harness.run(hash(HashRequest {}, caller.clone())).await.unwrap();
        assert_eq!(before.header.unwrap().revision, 1501);
        let root = caller.view().unwrap().state.store.data().file().root.clone();
        let mut expected = DbHash::new(Skips::MemberOwn);
        for name in root.bucket_names() {
            expected.bucket(name);
            let mut cursor = root.bucket(name).unwrap().cursor(b"");
            while let Some((key, value)) = cursor.next().unwrap() {
                expected.feed(key, value);
            }
        }
        assert_eq!(before.hash, expected.finish());

        let answer = harness.run(defragment(DefragmentRequest {}, caller.clone())).await.unwrap();
        assert_eq!(answer, DefragmentResponse::default(), "without a header, as in etcd");
        let file = caller.view().unwrap().state.store.data().file().clone();
        assert!(file.size_bytes() < root.size_bytes() / 5);
        assert_eq!(harness.run(hash(HashRequest {}, caller.clone())).await.unwrap(), before);
    }
}
