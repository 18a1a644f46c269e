//! Adds rows for the windows in which a group has none. Pure.

use meridian_query::{Aggregate, BORDERS_MAX, Plan, Row, Tags};
use meridian_types::{Code, Failure, Timestamp, Value};

/// The windows of an answer, and the group that its rows have reached.
#[derive(Debug)]
pub(super) struct EmptyWindows {
    /// Times of the rows of a whole group, in the answer's order.
    times: Vec<Timestamp>,
    /// Values of a row without any.
    values: Vec<Option<Value>>,
    group: Option<Tags>,
    /// Number of rows of the group so far.
    next: usize,
}

impl EmptyWindows {
    /// Finds the windows of a plan. There must not be more than a plan may have of unequal length.
    pub(super) fn new(plan: &Plan) -> Result<Self, Failure> {
        let (start, end) = (plan.range.start(), plan.range.end());
        let mut times = Vec::new();
        if let Some(window) = plan.window {
            // The first window may begin before the first timestamp that there is.
            let (every, offset) = (i128::from(window.every.nanos()), i128::from(window.offset.nanos()));
            let mut time = (i128::from(start.nanos()) - offset).div_euclid(every) * every + offset;
            while time < end.nanos().into() {
                if times.len() >= BORDERS_MAX {
                    let text =
                        format!("the range has more than {BORDERS_MAX} windows: use longer ones, or a shorter range");
                    return Err(Failure::new(Code::OverLimit, text));
                }
                let nanos = i64::try_from(time).unwrap_or(i64::MIN);
                times.push(Timestamp::default().saturating_add(nanos));
                time += every;
            }
        } else {
            let starts = plan.borders.split_last().map_or(&[][..], |(_, starts)| starts);
            times.extend(starts.iter().map(|time| Timestamp::default().saturating_add(*time)));
        }
        if plan.descending {
            times.reverse();
        }
        let empty = |aggregate: &Aggregate| (*aggregate == Aggregate::Count).then_some(Value::U64(0));
        let values = plan.fields.iter().flat_map(|_| plan.aggregates.iter().map(empty)).collect();
        Ok(Self { times, values, group: None, next: 0 })
    }

    fn row(&self, tags: &Tags, number: usize) -> Row {
        Row { time: self.times[number], tags: tags.clone(), values: self.values.clone() }
    }

    /// Returns the rows with those of the empty windows before them.
    pub(super) fn with(&mut self, rows: Vec<Row>) -> Vec<Row> {
        let mut all = Vec::new();
        for row in rows {
            if self.group.as_ref().is_none_or(|group| *group != row.tags) {
                all.extend(self.rest());
                (self.group, self.next) = (Some(row.tags.clone()), 0);
            }
            while self.next < self.times.len() && self.times[self.next] != row.time {
                all.push(self.row(&row.tags, self.next));
                self.next += 1;
            }
            self.next += 1;
            all.push(row);
        }
        all
    }

    /// Returns the rows of the empty windows behind the last row of the group.
    pub(super) fn rest(&mut self) -> Vec<Row> {
        let Some(tags) = self.group.take() else { return Vec::new() };
        let rows = (self.next..self.times.len()).map(|number| self.row(&tags, number)).collect();
        self.next = self.times.len();
        rows
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use meridian_query::Window;
    use meridian_types::{Duration, FieldType, TimeRange};

    use super::*;

    #[test]
    fn every_group_has_every_window() {
        let (time, span) = (|n| Timestamp::new(n).expect("in range"), |n| Duration::from_nanos(n).expect("positive"));
        let plan = |descending| {
            Plan::builder("m", TimeRange::new(time(5), time(40)).expect("not empty"))
                .fields([("f".to_owned(), FieldType::F64)])
                .aggregates([Aggregate::Count, Aggregate::Mean])
                .window(Some(Window { every: span(10), offset: span(0) }))
                .descending(descending)
                .build()
                .expect("valid")
        };
        let tags = |host: &str| Tags::Group(Arc::new([host.to_owned()]));
        let row = |host, at| Row {
            time: time(at),
            tags: tags(host),
            values: vec![Some(Value::U64(1)), Some(Value::F64(2.0))],
        };
        let all = |plan: &Plan, rows: Vec<Row>| {
            let mut windows = EmptyWindows::new(plan).expect("few");
            let mut all = windows.with(rows);
            all.extend(windows.rest());
            let text = |row: Row| format!("{:?} {}", row.time, row.values[1].is_some());
            all.into_iter().map(text).collect::<Vec<_>>()
        };
        let expected = ["0 false", "10 true", "20 false", "30 false", "0 true", "10 false", "20 false", "30 true"];
        assert_eq!(all(&plan(false), vec![row("a", 10), row("b", 0), row("b", 30)]), expected);
        assert_eq!(all(&plan(true), vec![row("a", 30), row("a", 0)]), ["30 true", "20 false", "10 false", "0 true"]);
        assert!(all(&plan(false), Vec::new()).is_empty());
    }
}
