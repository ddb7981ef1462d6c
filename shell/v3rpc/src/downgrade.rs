//! Maintenance: Downgrade.

use crate::handlers::messages;
use proto::etcdserverpb::{DowngradeRequest, DowngradeResponse};

messages! { downgrade:
    downgrade(DowngradeRequest) -> DowngradeResponse;
}
