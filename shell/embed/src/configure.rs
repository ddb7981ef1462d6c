//! From flags to validated options.

pub(crate) mod boot;
pub(crate) mod data_dir;
pub(crate) mod descriptors;
pub mod dry_run;
pub(crate) mod from_config;
pub(crate) mod options;
pub(crate) mod overload;
pub(crate) mod security;
