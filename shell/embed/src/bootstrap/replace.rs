//! `--auto-rejoin`: changes to the membership that a member makes for itself.

pub(crate) mod rejoin_client;
pub(crate) mod survivor;
