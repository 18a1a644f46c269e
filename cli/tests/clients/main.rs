//! Tests our own clients against real clusters. They share a binary, which saves a link and lets them run side by side.

mod commands; // the command line
mod writer; // the Rust client
