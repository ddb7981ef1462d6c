//! The server as clients meet it: honest ones, and those who want to bring it down.
#![allow(clippy::unwrap_used)]

mod attacks;
mod backpressure;
mod calls;
mod common;
mod connections;
mod encrypted;
mod ends;
mod floods;
mod flow_control;
mod gzip;
mod http_streams;
mod moved;
mod streams;
