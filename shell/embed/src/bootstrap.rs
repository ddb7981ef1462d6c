//! What precedes boot: the I/O for [`node::start`], which decides how a member starts.

pub(crate) mod directory;
pub(crate) mod founders;
pub(crate) mod peers;
pub(crate) mod replace;
pub(crate) mod starter;
