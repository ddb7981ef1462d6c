//! Continuous backup and point-in-time restore, with real processes.

mod acceptance;
mod corruption;
mod encryption;
pub mod fixture;
mod log;
mod outages;
mod recover;
mod restore;
mod site_losses;
mod standby;
mod timelines;
