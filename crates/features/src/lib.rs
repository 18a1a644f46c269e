//! Gives every test build the same features. This crate has no code, and never ships.
//!
//! Cargo turns on the features that the selected packages ask for, so `cargo test -p` would compile most libraries
//! again for each package. All tests depend on this crate, and it depends on each library that turns on a feature of a
//! shared one, or turns that feature on itself. `crates/tidy` fails if one is missing.
