//! Who and what loads a member: accounting in bounded memory, and the report made from it.
//!
//! Nothing here decides about a request.
//!
//! Each network thread feeds its [`Sample`]s to a [`Meter`]. A [`Summary`] merges the meters into the lists of a
//! [`report::Report`]. [`Sizes`] sums up a scan of the keys, and [`Stored`] one of all their revisions. They group keys by
//! [`prefix`]. [`trend`] keeps a member's recent figures for plots.

mod cost;
mod heavy_hitters;
mod meter;
pub mod prefix;
pub mod report;
mod sample;
mod sizes;
mod stored;
mod summary;
pub mod text;
pub mod trend;
mod window;

pub use meter::{Meter, Rates};
pub use sample::{Holding, Kind, Lag, Levels, Operation, Sample};
pub use sizes::Sizes;
pub use stored::Stored;
pub use summary::{Summary, lagging_watchers, set_lags};

/// The most rows in a list of a report.
pub const ROWS_MAX: usize = 32;
/// Rates cover at least this long, and at most a fifth more.
pub const WINDOW: std::time::Duration = std::time::Duration::from_secs(10);
