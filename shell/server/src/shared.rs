//! What all threads of a running member share: its newest view, the queue to its Raft thread, its logins and its counters.

mod logins;
mod member;
mod pod;
mod proposer;
mod self_check;
pub mod stats;

pub use logins::{Abandoned, LoginSettings, Logins, TokenKind};
pub use member::{Limits, LocalMember, Memory};
pub use pod::PodStatus;
pub use proposer::{Proposer, ToNode};
pub use self_check::{SelfCheck, TlsFiles};
