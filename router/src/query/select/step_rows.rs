//! Turns the answer to a query for functions of series into rows: one for each group and step, with a value for each
//! field.

use std::sync::Arc;

use meridian_env::Env;
use meridian_proto::v1;
use meridian_query::{Across, Row, StepPlan, StepSeries, Tags};
use meridian_types::{Failure, Timestamp, Value, Witness};

use crate::query::merged::MergedSteps;

/// The rows of several scans by one plan.
#[derive(Debug)]
pub(super) struct StepRows {
    merged: MergedSteps,
    groups: GroupRows,
    /// True once the last group has become rows.
    is_merged: bool,
}

impl StepRows {
    pub(super) fn new(merged: MergedSteps, select: &v1::Select) -> Self {
        Self { groups: GroupRows::new(Arc::clone(merged.plan()), select), merged, is_merged: false }
    }

    /// True if all rows have been returned.
    pub(super) fn is_done(&self) -> bool {
        self.is_merged || self.groups.left == 0
    }

    /// Returns the positions up to which the shards see their logs.
    pub(super) fn witnesses(&self) -> impl Iterator<Item = &Witness> {
        self.merged.witnesses()
    }

    /// Waits for a batch if one is needed, and returns the rows that are certain then. There may be none yet.
    pub(super) async fn next(&mut self, env: &Env) -> Result<Vec<Row>, Failure> {
        let series = self.merged.next(env).await?;
        let mut rows: Vec<Row> = series.into_iter().flat_map(|series| self.groups.push(series)).collect();
        if self.merged.is_done() {
            rows.extend(self.groups.finish());
            self.is_merged = true;
        }
        Ok(rows)
    }
}

/// Makes rows of the fields of a group, which come one after the other.
#[derive(Debug)]
struct GroupRows {
    plan: Arc<StepPlan>,
    descending: bool,
    with_empty: bool,
    group_limit: u64,
    /// Number of rows that the answer may still have.
    left: u64,
    /// Tags of the rows of the group whose fields are coming.
    tags: Option<Arc<[String]>>,
    /// By field, the value at each step. Empty if the group has no values of the field.
    fields: Vec<Vec<Option<f64>>>,
}

impl GroupRows {
    fn new(plan: Arc<StepPlan>, select: &v1::Select) -> Self {
        Self {
            descending: select.descending,
            with_empty: select.with_empty,
            group_limit: select.group_limit.unwrap_or(u64::MAX),
            left: select.limit.unwrap_or(u64::MAX),
            tags: None,
            fields: vec![Vec::new(); plan.sources.len()],
            plan,
        }
    }

    /// Adds the values of a field. Returns the rows of the group before it, if that is complete.
    fn push(&mut self, series: StepSeries) -> Vec<Row> {
        let tags = self.named(series.tags, series.counted);
        let rows = if self.tags.as_ref().is_some_and(|last| *last != tags) { self.finish() } else { Vec::new() };
        self.fields[series.source] = series.values;
        self.tags = Some(tags);
        rows
    }

    /// Returns the rows of the last group.
    fn finish(&mut self) -> Vec<Row> {
        let Some(tags) = self.tags.take() else { return Vec::new() };
        let (tags, grid) = (Tags::Group(tags), self.plan.grid);
        let row = |number: usize| {
            let step = if self.descending { grid.count - 1 - number } else { number };
            let value = |field: &Vec<Option<f64>>| field.get(step).copied().flatten().map(Value::F64);
            let values: Vec<_> = self.fields.iter().map(value).collect();
            let time = Timestamp::default().saturating_add(grid.time(step));
            (self.with_empty || values.iter().any(Option::is_some)).then(|| Row { time, tags: tags.clone(), values })
        };
        let limit = usize::try_from(self.group_limit.min(self.left)).unwrap_or(usize::MAX);
        let rows: Vec<Row> = (0..grid.count).filter_map(row).take(limit).collect();
        self.left -= rows.len() as u64;
        self.fields.fill(Vec::new());
        rows
    }

    /// Returns names and values of the tags that a row shows. A tag to group by is there even if the series lack it. A
    /// value that was counted is the tag `value`.
    fn named(&self, tags: Arc<[String]>, counted: Option<f64>) -> Arc<[String]> {
        if matches!(self.plan.across, None | Some(Across::Top(_) | Across::Bottom(_))) {
            return tags;
        }
        let value =
            |tag: &String| tags.as_chunks::<2>().0.iter().find(|pair| pair[0] == *tag).map(|pair| pair[1].clone());
        let named = self.plan.group_by.iter().flat_map(|tag| [tag.clone(), value(tag).unwrap_or_default()]);
        named.chain(counted.into_iter().flat_map(|value| ["value".to_owned(), value.to_string()])).collect()
    }
}

#[cfg(test)]
mod tests {
    use meridian_query::{Grid, Plan, SeriesFunction, StepQuery};
    use meridian_types::FieldType;

    use super::*;

    /// Returns the rows of two groups, of which the first has values of both fields.
    fn rows(select: &v1::Select) -> Vec<String> {
        let grid = Grid { first: 0, every: 10, count: 3, reach: 10 };
        let source = |field: &str| {
            let plan = Plan::builder("m", grid.range()).fields([(field.to_owned(), FieldType::F64)]);
            Arc::new(plan.build().expect("valid"))
        };
        let query = StepQuery {
            sources: vec![source("a"), source("b")],
            grid,
            function: SeriesFunction::Rate,
            ahead: 0.0,
            across: Some(Across::Sum),
            group_by: vec!["host".into(), "job".into()],
            without: false,
            by_source: true,
            order: Vec::new(),
            epochs: Vec::new(),
        };
        let mut groups = GroupRows::new(Arc::new(StepPlan::new(query).expect("valid")), select);
        let series = |source, host: &str, values: [Option<f64>; 3]| StepSeries {
            source,
            tags: ["host".to_owned(), host.to_owned()].into(),
            counted: None,
            values: values.to_vec(),
        };
        let mut rows = groups.push(series(0, "x", [Some(1.0), None, Some(3.0)]));
        rows.extend(groups.push(series(1, "x", [Some(4.0), None, None])));
        rows.extend(groups.push(series(1, "y", [None, Some(5.0), None])));
        rows.extend(groups.finish());
        let text = |row: Row| {
            let Tags::Group(tags) = &row.tags else { panic!("{row:?}") };
            let value = |value: &Option<Value>| match value {
                Some(Value::F64(value)) => value.to_string(),
                _ => "-".to_owned(),
            };
            let values: Vec<_> = row.values.iter().map(value).collect();
            format!("{} {} {}", tags.join(","), row.time.nanos(), values.join(" "))
        };
        rows.into_iter().map(text).collect()
    }

    #[test]
    fn a_row_has_all_fields_of_a_group_at_a_step() {
        let all = ["host,x,job, 0 1 4", "host,x,job, 20 3 -", "host,y,job, 10 - 5"];
        let (select, limited) = (v1::Select::default(), |limit| v1::Select { limit, ..v1::Select::default() });
        assert_eq!(rows(&select), all);
        assert_eq!(rows(&limited(Some(2))), all[..2]);
        assert_eq!(rows(&limited(Some(0))), all[..0]);
        assert_eq!(rows(&v1::Select { group_limit: Some(1), ..select.clone() }), [all[0], all[2]]);
        assert_eq!(rows(&v1::Select { descending: true, ..select.clone() }), [all[1], all[0], all[2]]);
        let whole = rows(&v1::Select { with_empty: true, ..select });
        assert_eq!((whole.len(), &*whole[1]), (6, "host,x,job, 10 - -"));
    }
}
