//! Counts the rows that a delete would remove, and describes them. Without an answer to the count, the delete still
//! goes on; the text then says that the rows were not counted.

use meridian_proto::v1;
use meridian_proto::v1::data_client::DataClient;
use meridian_types::{Code, Failure, Kind, Timestamp};

use crate::query::written;
use crate::server::{RouterChannel, Server};
use crate::terminal::output::{counted, grouped};

/// The count, or the failure because of which nothing was counted.
pub(super) type Count = Result<v1::CountReply, Failure>;

/// Asks the router for the count, and waits up to `--timeout`. The outer error means that the delete would be refused,
/// too.
pub(super) async fn count(
    server: &Server,
    mut data: DataClient<RouterChannel>,
    asked: v1::CountRequest,
) -> Result<Count, Failure> {
    match server.ask(data.count(asked)).await {
        // A router of an earlier release does not have this call.
        Err(failure) if failure.code == Code::NoSuchPath => Ok(Err(failure)),
        Err(failure) if matches!(failure.kind(), Kind::Fix | Kind::NotFound) => Err(failure),
        counted => Ok(counted.map(tonic::Response::into_inner)),
    }
}

/// Describes the counted rows: their number, their series, and the first and the last time.
pub(super) fn rows(count: &Count) -> String {
    let at = |nanos: Option<i64>| Timestamp::default().saturating_add(nanos.unwrap_or_default());
    match count {
        Ok(found) => {
            let (rows, series) = (counted(found.rows, "row"), grouped(found.series));
            format!("{rows} of {series} series, from {} to {}", at(found.first), at(found.last))
        }
        Err(failure) => format!("rows that were not counted ({failure})"),
    }
}

/// Explains that no row matched. Names the conditions that no series fulfils at any time.
pub(super) fn nothing<'a>(
    measurement: &str,
    matchers: impl Iterator<Item = &'a v1::Matcher>,
    unfulfilled: &[u32],
) -> String {
    let conditions: Vec<String> = matchers.map(written).collect();
    let has = if conditions.is_empty() { "is".into() } else { format!("has {}", conditions.join(" and ")) };
    let blamed: Vec<&str> =
        unfulfilled.iter().filter_map(|n| conditions.get(*n as usize)).map(String::as_str).collect();
    let blamed = match &*blamed {
        [] => String::new(),
        blamed => format!(", and no series has {} at any time", blamed.join(" or ")),
    };
    format!("nothing was deleted: no row of {measurement} {has} in the range{blamed}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn people_are_told_how_much_goes() {
        let found =
            v1::CountReply { rows: 1_200, series: 3, first: Some(0), last: Some(5_000_000_000), ..Default::default() };
        assert_eq!(rows(&Ok(found)), "1,200 rows of 3 series, from 1970-01-01T00:00:00Z to 1970-01-01T00:00:05Z");
        let late = Failure::new(Code::Unreachable, "no answer within 5s");
        assert_eq!(rows(&Err(late)), "rows that were not counted (no answer within 5s)");
    }

    #[test]
    fn people_are_told_why_nothing_goes() {
        let matcher =
            |tag: &str, value: &str| v1::Matcher { tag: tag.into(), op: v1::MatchOp::Eq.into(), value: value.into() };
        assert_eq!(nothing("web", [].into_iter(), &[]), "nothing was deleted: no row of web is in the range");
        let two = [matcher("host", "a"), matcher("city", "Rome")];
        let none = "nothing was deleted: no row of web has host=\"a\" and city=\"Rome\" in the range";
        assert_eq!(nothing("web", two.iter(), &[]), none);
        assert_eq!(nothing("web", two.iter(), &[1]), format!("{none}, and no series has city=\"Rome\" at any time"));
    }
}
