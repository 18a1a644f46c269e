//! Follows the rename of a database in the script of a task. All else in the script stays as it is.

use meridian_types::split_policy;

use super::{plain_text, string_literal};
use crate::token::{Token, tokens};

/// The script of a task after a database was renamed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RenamedScript {
    /// The script.
    pub text: String,
    /// True if it names a bucket by an expression, and has the old name in a string that was left as it is.
    pub is_in_doubt: bool,
}

impl RenamedScript {
    /// Replaces the name of a database in each string that `bucket:` takes, directly or through a variable that is used
    /// for nothing else.
    pub fn new(script: &str, from: &str, to: &str) -> Self {
        let all = tokens(script, 0..script.len()).unwrap_or_default();
        let token = |index: usize| all.get(index).map(|(_, token)| token);
        let is_sign =
            |index: usize, signs: &[&str]| matches!(token(index), Some(Token::Sign(sign)) if signs.contains(sign));
        let is_bucket = |index: usize| matches!(token(index), Some(Token::Name(name)) if name == "bucket");
        let follows_bucket = |index: usize| index >= 2 && is_bucket(index - 2) && is_sign(index - 1, &[":"]);
        // `from(bucket)` is short for `from(bucket: bucket)`.
        let is_argument = |index: usize| {
            let is_short = index > 0 && is_bucket(index) && is_sign(index - 1, &["(", ","]);
            (follows_bucket(index) || is_short) && is_sign(index + 1, &[",", ")", "}"])
        };
        let is_only_for_buckets = |index: usize| {
            let Some(name @ Token::Name(_)) = index.checked_sub(2).and_then(token) else { return false };
            let is_use = |at: &usize| *at != index - 2 && token(*at) == Some(name) && !is_sign(at + 1, &[":"]);
            let uses = Vec::from_iter((0..all.len()).filter(is_use));
            is_sign(index - 1, &["="])
                && !is_sign(index + 1, &["+"])
                && !uses.is_empty()
                && uses.into_iter().all(is_argument)
        };
        let (mut text, mut has_old_name) = (script.to_owned(), false);
        for (index, (at, literal)) in all.iter().enumerate().rev() {
            let Some(bucket) = plain_text(literal).filter(|bucket| split_policy(bucket).0 == from) else { continue };
            let old = string_literal(&bucket);
            if script[*at..].starts_with(&old) && (is_argument(index) || is_only_for_buckets(index)) {
                text.replace_range(*at..at + old.len(), &string_literal(&format!("{to}{}", &bucket[from.len()..])));
            } else {
                has_old_name = true;
            }
        }
        let is_plain = |index: usize| is_argument(index) && token(index).and_then(plain_text).is_some();
        let has_expression =
            (0..all.len()).any(|index| (follows_bucket(index) || is_argument(index)) && !is_plain(index));
        Self { text, is_in_doubt: has_expression && (has_old_name || script.contains(&format!("\"{from}/$"))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_buckets_get_the_new_name() {
        let renamed = |script| RenamedScript::new(script, "iot", "plant");
        for (script, expected) in [
            (
                r#"from(bucket: "iot") |> filter(fn: (r) => r.a == "iot") |> to(bucket:"iot/1h") // "iot""#,
                r#"from(bucket: "plant") |> filter(fn: (r) => r.a == "iot") |> to(bucket:"plant/1h") // "iot""#,
            ),
            (r#"src = "iot" from(bucket: src)"#, r#"src = "plant" from(bucket: src)"#),
            (r#"bucket = "iot" from(bucket: bucket)"#, r#"bucket = "plant" from(bucket: bucket)"#),
            (
                r#"option v = {bucket: "iot"} from(bucket: v.bucket)"#,
                r#"option v = {bucket: "plant"} from(bucket: v.bucket)"#,
            ),
            (r#"from(bucket: "iot2")"#, r#"from(bucket: "iot2")"#),
        ] {
            assert_eq!(renamed(script), RenamedScript { text: expected.into(), is_in_doubt: false });
        }
        for script in [
            r#"from(bucket: "iot" + suffix)"#,
            r#"from(bucket: "iot/${policy}")"#,
            r#"src = "iot" from(bucket: src) |> set(key: "origin", value: src)"#,
        ] {
            assert_eq!(renamed(script), RenamedScript { text: script.into(), is_in_doubt: true });
        }
    }
}
