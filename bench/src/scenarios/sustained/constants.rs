//! The scenario's name and the layout of its cluster.

pub(crate) const NAME: &str = "sustained";
/// Also the number of API servers.
pub(super) const MEMBERS: usize = 3;
pub(super) const LEADER: usize = 0;
