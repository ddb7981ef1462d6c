//! Maintenance: Downgrade.

use crate::v3rpc::handlers::messages;
use proto::etcdserverpb::{DowngradeRequest, DowngradeResponse};

messages! { downgrade:
    downgrade(DowngradeRequest) -> DowngradeResponse;
}
