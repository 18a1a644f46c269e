//! Identifiers for measurements, tags and fields. Pure. PostgreSQL cuts long identifiers silently, so none is longer
//! than it allows.

pub(super) const IDENTIFIER_BYTES_MAX: usize = 63;

/// Quotes an identifier.
pub(super) fn quote(identifier: &str) -> String {
    format!("\"{}\"", identifier.replace('"', "\"\""))
}

/// Returns identifiers for a name, in the order in which they are tried, without end: the name if it fits, then with
/// `_KIND`, `_KIND_2` and so on, and cut to leave room for that.
///
/// A long name never gets its own first 63 bytes: SQL with another long name that begins alike would read it.
pub(super) fn candidates<'a>(name: &'a str, kind: &'a str) -> impl Iterator<Item = String> + 'a {
    let suffixed = (1_u64..).map(move |number| {
        let suffix = if number == 1 { format!("_{kind}") } else { format!("_{kind}_{number}") };
        format!("{}{suffix}", &name[..name.floor_char_boundary(IDENTIFIER_BYTES_MAX - suffix.len())])
    });
    (name.len() <= IDENTIFIER_BYTES_MAX).then(|| name.to_owned()).into_iter().chain(suffixed)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_name_that_fits_comes_first() {
        assert_eq!(candidates("time", "tag").take(3).collect::<Vec<_>>(), ["time", "time_tag", "time_tag_2"]);
        assert_eq!(candidates(&"é".repeat(32), "field").next(), Some("é".repeat(28) + "_field"));
        assert_eq!(quote("a\"; DROP"), "\"a\"\"; DROP\"");
    }

    proptest! {
        #[test]
        fn candidates_fit_and_differ(name in "\\PC{1,80}") {
            let all: BTreeSet<String> = candidates(&name, "field").take(120).collect();
            prop_assert!(all.len() >= 119, "only the name itself may equal another");
            prop_assert!(all.iter().all(|identifier| identifier.len() <= IDENTIFIER_BYTES_MAX));
        }
    }
}
