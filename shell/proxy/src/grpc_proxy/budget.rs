//! The memory budget that the proxy's clients share (`--memory-budget-bytes`).

use admission::{
    Account, BUDGET_BYTES_MIN, Charge, ClientRules, Clients, MemoryBudget, Origin, Rejection, Reservation,
};
use grpc::{Admission, Admitted, Code, Peer, Status};
use proto::etcdserverpb as pb;
use std::rc::Rc;
use stdx::Instant;

/// A client is a certificate CN or an IP address: only members know whose a token is.
pub(super) struct Budget(Clients);

/// The budget that the flag asks for; `None` is no limit.
pub(super) fn bytes_of_flag(value: i64) -> Result<Option<u64>, String> {
    match u64::try_from(value) {
        Err(_negative) => Ok(None),
        Ok(0) => Ok(Some(MemoryBudget::default_bytes(os::memory::limit_bytes()))),
        Ok(bytes) if bytes >= BUDGET_BYTES_MIN => Ok(Some(bytes)),
        Ok(bytes) => Err(format!(
            "--memory-budget-bytes={bytes} is too small; set at least {BUDGET_BYTES_MIN}, 0 for the default, or -1 for no limit"
        )),
    }
}

/// Charges a request until the member has responded to it.
pub(super) async fn forwarding<T>(admitted: Admitted, rpc: impl Future<Output = T>) -> T {
    let _memory = Charge::intake(admitted.account, REQUEST_COPIES * admitted.request_bytes as u64);
    rpc.await
}

/// As [`forwarding`]. A write that `has_prev_kv` first waits for room for its response, since it cannot once it is applied.
pub(super) async fn returning_values<T>(
    has_prev_kv: bool,
    admitted: Admitted,
    rpc: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let mut memory = Reservation::new(&admitted.account);
    forwarding(admitted, async {
        memory.wait_for(if has_prev_kv { LIST_BYTES } else { 0 }).await.map_err(rejected)?;
        rpc.await
    })
    .await
}

/// Waits until the client has room for the response to a read, whose size only the member knows. So a client that leaves
/// responses unread, or asks for many at once, is slowed down.
pub(super) async fn reserve_read(
    account: &Rc<Account>,
    request: &pb::RangeRequest,
) -> Result<Reservation, Status> {
    let is_list = !request.range_end.is_empty() && !request.count_only && request.limit != 1;
    let mut memory = Reservation::new(account);
    memory.wait_for(if is_list { LIST_BYTES } else { GET_BYTES }).await.map_err(rejected)?;
    Ok(memory)
}

/// Waits for `bytes`. A response that is larger than any client's share waits for over half of one instead, so that a client
/// holds one such response at a time.
pub(super) async fn reserve_nearly(memory: &mut Reservation, mut bytes: u64) -> Result<(), Status> {
    loop {
        match memory.wait_for(bytes).await {
            Err(Rejection::TooLarge { .. }) if bytes > LIST_BYTES => bytes /= 2,
            outcome => return outcome.map_err(rejected),
        }
    }
}

fn rejected(rejection: Rejection) -> Status {
    Status::new(Code::ResourceExhausted, rejection.to_string())
}

impl Budget {
    pub(super) fn new(bytes: Option<u64>) -> Rc<Self> {
        Rc::new(Self(Clients::new(bytes, ClientRules::default(), None)))
    }

    /// For what belongs to no single client.
    pub(super) fn common_account(&self) -> Rc<Account> {
        self.0.open(Origin { user: Some("grpc-proxy"), ..Origin::default() }, Instant::ZERO)
    }

    /// Makes it the default for `memory_bytes`, and returns that if it is a change.
    pub(super) fn follow(&self, memory_bytes: u64) -> Option<u64> {
        let (budget, bytes) = (self.0.budget(), MemoryBudget::default_bytes(memory_bytes));
        (budget.bytes() != Some(bytes)).then(|| {
            budget.resize(bytes);
            bytes
        })
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.0.budget().used_bytes()
    }
}

impl Admission for Budget {
    fn user(&self, _token: &[u8]) -> Option<String> {
        None
    }

    fn open(&self, peer: &Peer, _user: Option<&str>, _is_translated: bool) -> Rc<Account> {
        let common_name = peer.common_name.as_deref().filter(|name| !name.is_empty());
        // Only rate limits need the time.
        self.0.open(Origin { common_name, address: peer.address, ..Origin::default() }, Instant::ZERO)
    }

    fn admit(&self, account: &Account, path: &str, in_flight: usize) -> Result<(), Status> {
        let keeps_leases = path == "/etcdserverpb.Lease/LeaseKeepAlive" && in_flight < IN_FLIGHT_MAX;
        if keeps_leases || !account.is_flooding() {
            return Ok(());
        }
        let status = self.reject(account, Rejection::Memory);
        // On any other code Go's client gives its watchers up instead of resuming them.
        Err(if path == "/etcdserverpb.Watch/Watch" {
            Status { code: Code::Unavailable, ..status }
        } else {
            status
        })
    }

    fn reject(&self, account: &Account, rejection: Rejection) -> Status {
        tracing::debug!(
            client = &**account.client().name(),
            reason = rejection.reason(),
            "rejected a request"
        );
        rejected(rejection)
    }
}

/// Estimates of a response with its decoded copy.
const GET_BYTES: u64 = 64 << 10;
const LIST_BYTES: u64 = 2 << 20;
/// As received, as encoded for the member, and in the send buffer.
const REQUEST_COPIES: u64 = 3;
/// RPCs of a connection without memory, beyond which even keep-alives are rejected.
const IN_FLIGHT_MAX: usize = 1024;
