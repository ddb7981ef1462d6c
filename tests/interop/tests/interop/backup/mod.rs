//! Continuous backup and point-in-time restore, with real processes.

mod acceptance;
mod corruption;
mod fixture;
mod outages;
mod recover;
mod restore;
mod timelines;
