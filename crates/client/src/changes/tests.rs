//! Tests the JSON of events, and the reader against a scripted router.
