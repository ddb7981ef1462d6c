//! Continuous backup and point-in-time restore, with real processes.

mod acceptance;
mod corruption;
mod deleted;
mod encryption;
pub mod fixture;
mod killed;
mod lineage;
mod log;
mod outages;
mod ownership;
mod recover;
mod restore;
mod shutdown;
mod site_losses;
mod standby;
mod switchover;
mod switchover_clients;
mod switchover_load;
mod timelines;
mod upgrade;
