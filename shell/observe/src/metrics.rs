//! Counting without holding anybody up, and the text that Prometheus reads.
//!
//! There is no registry: whoever counts owns its [`Counter`]s and
//! [`Histogram`]s, which one thread changes at the price of a plain addition. Whoever writes a [`Page`] reads them all and
//! adds up what belongs together.

mod counter;
mod histogram;
mod in_flight;
mod page;
mod process;
mod series;

pub use counter::Counter;
pub use histogram::{Distribution, Histogram, doubling};
pub use in_flight::{InFlight, Operation};
pub use page::{Family, Label, Number, Page};
pub use process::write_process;
pub use series::Series;
