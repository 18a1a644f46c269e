//! Sorts the responses of an endpoint: go on, try again, leave lines out, or stop. Pure.
//!
//! InfluxDB answers 400 both to bad lines and to wrong settings. Only its words tell them apart, and its own clients
//! look for the same ones.

use http::StatusCode;
use meridian_types::{Code, Failure};

use crate::to::format::EventFormat;

/// Characters of a response that a message quotes.
const QUOTED_CHARS_MAX: usize = 300;
/// InfluxDB's words for lines that it refuses.
const BAD_LINES: [&str; 3] = ["partial write", "unable to parse", "field type conflict"];
/// Phrases in a refusal that name a cause which an operator can fix.
const MENDABLE: [&str; 2] = ["field type conflict", "limit exceeded"];

/// The outcome of a request after which the pipeline goes on.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Answer {
    Taken,
    /// The same request would be refused again, for its size or for some of its lines.
    Refused {
        why: String,
        can_be_mended: bool,
        /// Number of the lines to blame, if the endpoint says it.
        lines: Option<usize>,
    },
    /// The same request may succeed later.
    Failed {
        why: String,
        is_rate_limit: bool,
    },
}

impl Answer {
    /// Reads the response to a body of `bytes`. Fails for a refusal that mostly means a wrong setting. No rows are
    /// dropped for one, because it would hit all of them.
    pub(super) fn read(status: StatusCode, text: &str, bytes: usize, format: EventFormat) -> Result<Self, Failure> {
        let quoted: String = text.chars().take(QUOTED_CHARS_MAX).collect();
        let why = format!("the endpoint answers {status}: {quoted:?}");
        let says = |phrases: &[&str]| phrases.iter().any(|phrase| quoted.contains(phrase));
        let (code, remedy) = match status.as_u16() {
            200..=299 => return Ok(Self::Taken),
            413 => {
                let why = format!("the endpoint answers 413 to {bytes} bytes: raise its limit");
                return Ok(Self::Refused { why, can_be_mended: false, lines: None });
            }
            400 | 422 if format.is_lines() && says(&BAD_LINES) => {
                return Ok(Self::Refused { why, can_be_mended: says(&MENDABLE), lines: dropped_lines(text) });
            }
            408 | 425 | 429 | 500.. => {
                return Ok(Self::Failed { why, is_rate_limit: status == StatusCode::TOO_MANY_REQUESTS });
            }
            300..=399 => (Code::BadRequest, "redirects are not followed: set url to the final address"),
            401 => (Code::Unauthenticated, "check the token or password of [to.http]"),
            403 => (Code::Forbidden, "check the token or password of [to.http]"),
            404 | 405 => (Code::NoSuchPath, "check the url of [to.http]"),
            _ => (Code::BadRequest, "the same lines are sent again when the pipeline is restarted"),
        };
        Err(Failure::new(code, format!("{why}; {remedy}")))
    }
}

/// Reads the `dropped=N` with which InfluxDB ends the text of a partial write.
fn dropped_lines(text: &str) -> Option<usize> {
    text.rsplit_once(" dropped=")?.1.trim_end_matches(['"', '}']).parse().ok()
}

#[cfg(test)]
mod tests {
    use meridian_client::JsonStyle;

    use super::*;

    const LINES: EventFormat = EventFormat::Lines { unsigned_as_integer: false };

    fn refusal(status: u16, text: &str, format: EventFormat) -> Option<(bool, Option<usize>)> {
        match Answer::read(StatusCode::from_u16(status).unwrap(), text, 9, format) {
            Ok(Answer::Refused { can_be_mended, lines, .. }) => Some((can_be_mended, lines)),
            Err(_) => None,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_the_words_for_bad_lines_leave_rows_out() {
        let conflict = r#"{"error":"partial write: field type conflict: input field \"v\" is type float dropped=12"}"#;
        assert_eq!(refusal(400, conflict, LINES), Some((true, Some(12))));
        assert_eq!(refusal(422, "partial write: points beyond retention policy", LINES), Some((false, None)));
        assert_eq!(refusal(400, r#"{"error":"database is required"}"#, LINES), None);
        assert_eq!(refusal(400, conflict, EventFormat::Json(JsonStyle::Nested)), None);
    }
}
