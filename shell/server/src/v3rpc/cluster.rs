//! Cluster: listing and changing the membership.

use crate::v3rpc::handlers::messages;
use proto::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest,
    MemberUpdateResponse,
};

messages! { cluster:
    member_add(MemberAddRequest) -> MemberAddResponse;
    member_remove(MemberRemoveRequest) -> MemberRemoveResponse;
    member_update(MemberUpdateRequest) -> MemberUpdateResponse;
    member_promote(MemberPromoteRequest) -> MemberPromoteResponse;
    member_list(MemberListRequest) -> MemberListResponse;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v3rpc::harness::Harness;
    use grpc::Code;

    #[tokio::test]
    async fn a_learner_is_added_with_sorted_urls_and_listed() {
        let mut harness = Harness::new(0);
        let caller = harness.caller.clone();
        let add = |urls: &[&str]| MemberAddRequest {
            peer_ur_ls: urls.iter().map(ToString::to_string).collect(),
            is_learner: true,
        };
        for bad in [&[][..], &["nonsense"], &["http://a:1", "http://b"]] {
            let refused = harness.run(member_add(add(bad), caller.clone())).await.unwrap_err();
            assert_eq!(refused.code, Code::InvalidArgument, "{bad:?}");
        }
        let added =
            harness.run(member_add(add(&["http://b:1", " http://a:1"]), caller.clone())).await.unwrap();
        let member = added.member.unwrap();
        assert_eq!(member.peer_ur_ls, ["http://a:1", "http://b:1"]);
        assert!(member.is_learner && added.header.unwrap().revision == 0);
        let listed =
            harness.run(member_list(MemberListRequest { linearizable: true }, caller)).await.unwrap();
        assert!(listed.members.contains(&member) && listed.members == added.members);
        assert_eq!(listed.members.len(), 2);
    }
}
