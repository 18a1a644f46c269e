//! Decides which measurements a condition lists. As in InfluxDB, each comparison is about the whole measurement: `=`
//! holds if some series has the value, and `!=` if the measurement has the tag and no series has the value.

use meridian_query::{MatchOp, Matcher, Predicate};

use crate::fault::Result;
use crate::influxql::source::failed;

/// Conditions of which it is asked if any series fulfils them all.
type SeriesSearch = Vec<Predicate>;

/// A condition over the outcomes of searches, which it takes in their order.
#[derive(Debug)]
pub(super) enum MeasurementTest {
    All(Vec<MeasurementTest>),
    Any(Vec<MeasurementTest>),
    Found,
    NotFound,
}

impl MeasurementTest {
    /// If the test `is_by_series`, as that of a cardinality is, one series must fulfil all conditions.
    pub(super) fn new(conditions: Vec<Predicate>, is_by_series: bool) -> Result<(Self, Vec<SeriesSearch>)> {
        if is_by_series {
            return Ok((Self::Found, vec![conditions]));
        }
        // The first search is for any series in the range of time.
        let mut searches = vec![Vec::new()];
        let test = Self::of(Predicate::All(conditions), &mut searches)?;
        Ok((Self::All(vec![Self::Found, test]), searches))
    }

    fn of(condition: Predicate, searches: &mut Vec<SeriesSearch>) -> Result<Self> {
        let (matcher, is_negative) = match condition {
            Predicate::All(parts) => return Self::of_each(parts, searches).map(Self::All),
            Predicate::Any(parts) => return Self::of_each(parts, searches).map(Self::Any),
            Predicate::Tag(ref matcher) => (matcher, matches!(matcher.op(), MatchOp::NotEq | MatchOp::NotRe)),
            Predicate::Not(ref inner) => match &**inner {
                Predicate::Tag(list) => (list, true),
                _ => unreachable!("only lists of tag values are negated"),
            },
            Predicate::Field(..) | Predicate::Text(_) => unreachable!("listings know no fields"),
        };
        let has_tag = Predicate::Tag(Matcher::new(matcher.tag(), MatchOp::NotEq, "").map_err(failed)?);
        if is_negative {
            searches.extend([vec![has_tag.clone()], vec![has_tag, Predicate::Not(Box::new(condition))]]);
            return Ok(Self::All(vec![Self::Found, Self::NotFound]));
        }
        searches.push(vec![has_tag, condition]);
        Ok(Self::Found)
    }

    fn of_each(conditions: Vec<Predicate>, searches: &mut Vec<SeriesSearch>) -> Result<Vec<Self>> {
        conditions.into_iter().map(|condition| Self::of(condition, searches)).collect()
    }

    /// Takes the series that each search has found, even where the outcome is certain before.
    pub(super) fn holds(&self, found: &mut std::vec::IntoIter<Vec<String>>) -> bool {
        match self {
            Self::All(tests) => tests.iter().fold(true, |all, test| all & test.holds(found)),
            Self::Any(tests) => tests.iter().fold(false, |any, test| any | test.holds(found)),
            Self::Found => found.next().is_some_and(|series| !series.is_empty()),
            Self::NotFound => found.next().is_none_or(|series| series.is_empty()),
        }
    }
}
