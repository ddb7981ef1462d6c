//! Who and what loads a member: accounting in bounded memory, and the report made from it.
//!
//! Layer: core, below the request path. Nothing here decides about a request.

pub mod report;
