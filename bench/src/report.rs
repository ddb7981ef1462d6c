//! Turns the figures of runs into saved results, tables and plots, and checks them against the budgets.

pub(crate) mod budgets;
mod chart;
pub(crate) mod data;
pub(crate) mod overload;
pub(crate) mod page;
pub(crate) mod progress;
pub(crate) mod results;
pub(crate) mod shapes;
mod sustained;
