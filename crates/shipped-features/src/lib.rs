//! Gives the libraries of the server and of `meridian-connect` the same features in every build, with SQL or without,
//! and in tests. This crate has no code, and never turns on `sim` or `mutants`.
//!
//! Cargo turns on the features that the selected packages ask for, and one more feature of `serde` or `tokio` compiles
//! nearly everything again. `crates/tidy` fails if one is missing here.
