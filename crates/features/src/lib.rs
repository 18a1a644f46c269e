//! Gives every test build the same features. This crate has no code, and never ships.
//!
//! Cargo turns on the features that the selected packages ask for, so `cargo test -p` would compile most libraries
//! again for each package. All tests depend on this crate. It adds the simulation, the planted faults and the libraries
//! of tests to `crates/shipped-features`. `crates/tidy` fails if a library is missing.
