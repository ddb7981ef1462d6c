//! The member's policy for its clients, as the gRPC transport asks for it.

use crate::v3rpc::accounting::count_rejected;
use crate::v3rpc::caller::token_of;
use crate::v3rpc::local::{Local, status};
use admission::{Account, Origin, Rejection};
use grpc::{Admission, Peer, Status};
use service::overload;
use std::rc::Rc;

pub(crate) struct Policy(pub Rc<Local>);

impl Admission for Policy {
    fn user(&self, token: &[u8]) -> Option<String> {
        token_of(token).known_user(&*self.0)
    }

    fn open(&self, peer: &Peer, user: Option<&str>, is_translated: bool) -> Rc<Account> {
        let common_name = peer.common_name.as_deref().filter(|name| !name.is_empty());
        let origin = Origin { user, common_name, address: peer.address, is_translated };
        self.0.member().overload.clients.open(origin, self.0.member().now())
    }

    #[inline]
    fn admit(&self, account: &Account, path: &str, in_flight: usize) -> Result<(), Status> {
        overload::admit(&*self.0, account, path, in_flight).map_err(|error| {
            count_rejected(&self.0, account, path);
            let status = status(error);
            crate::v3rpc::audited::rejected(&self.0, account, path, &status);
            status
        })
    }

    fn count_failure(&self, account: &Account, path: &str, status: &Status) {
        crate::v3rpc::rejections::count(account, path, status);
    }

    fn reject(&self, account: &Account, rejection: Rejection) -> Status {
        count_rejected(&self.0, account, "");
        status(overload::reject(&*self.0, account, rejection))
    }
}
