//! The decoders of `meridian-connect` for binary messages. They are pure, and are a library so that fuzzers reach them.
//! The program begins in `main.rs`.

pub mod avro;
pub mod sparkplug;
