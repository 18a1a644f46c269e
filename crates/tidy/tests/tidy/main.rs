//! One binary for all rules, so that the workspace is compiled and read once. A rule is a pure function from a text to
//! the violations in it. Each is tried on a text that breaks it, and then on the repository.

mod comments;
mod dependencies;
mod docs;
mod edges;
mod features;
mod imports;
mod source;
mod supply;
mod text;
mod tree;

/// Fails with all violations at once, so that one run shows them all.
#[track_caller]
fn assert_none(rule: &str, violations: &[String]) {
    assert!(violations.is_empty(), "{rule}:\n  {}", violations.join("\n  "));
}
