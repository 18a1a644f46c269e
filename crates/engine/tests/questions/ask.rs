//! Runs a question as a plan on each shard, encodes the results as if they were sent, and merges them.

use meridian_model::{AnswerRow, Overflow, Question};
use meridian_query::{
    Aggregate, CompareOp, Condition, ExecError, MatchOp, Matcher, Merge, NeededRange, Plan, Row, Window, execute,
};
use meridian_types::{Duration, FieldType};

use crate::shards::{DATABASE, Shards};
use crate::work;

/// Reads of the newest rows reach back eight times as far each time. This many reach the start of a series.
const READS_PER_SERIES: u64 = 16;

/// Returns the answer of all shards. Panics if it takes more work than the data allows.
pub(crate) fn ask(shards: &Shards, question: &Question) -> Result<Vec<AnswerRow>, Overflow> {
    let plan = plan(question);
    let (series, rows) = shards.size();
    let merged = work::at_most(READS_PER_SERIES * series, READS_PER_SERIES * rows, || merged(shards, &plan));
    let pair = |(tag, value): (&str, &str)| (tag.to_owned(), value.to_owned());
    let row = |row: Row| AnswerRow {
        time: row.time.nanos(),
        tags: row.tags.pairs(&plan).map(pair).collect(),
        values: row.values,
    };
    match merged {
        Ok(rows) => Ok(rows.into_iter().map(row).collect()),
        Err(ExecError::SumOverflow { column }) => Err(Overflow(column)),
        Err(other) => panic!("{other}"),
    }
}

fn merged(shards: &Shards, plan: &Plan) -> Result<Vec<Row>, ExecError> {
    let mut merge = Merge::new(plan.clone(), shards.len());
    for (shard, engine) in shards.engines.iter().enumerate() {
        let needed = NeededRange::of(plan);
        let series = engine.view(DATABASE, plan).series(&needed).map(|rows| rows.expect("whole files"));
        for batch in execute(plan, series, &needed)? {
            merge.push(shard, batch.bytes);
        }
        merge.finish_input(shard);
    }
    let rows = merge.take()?;
    assert!(merge.done(), "all inputs have ended");
    Ok(rows)
}

pub(crate) fn plan(question: &Question) -> Plan {
    let matcher = |test: &meridian_model::TagTest| {
        let op = MatchOp::ALL.into_iter().find(|op| op.sign() == test.sign()).expect("a sign that users write");
        Matcher::new(&test.tag, op, test.operand()).expect("a valid pattern")
    };
    let condition = |test: &meridian_model::ValueTest| -> (Condition, FieldType) {
        let op = CompareOp::ALL.into_iter().find(|op| op.sign() == test.compare.sign());
        let op = op.expect("a sign that users write");
        (Condition { field: test.field.clone(), op, value: test.value.clone() }, test.field_type)
    };
    let aggregate = |aggregate: &meridian_model::Aggregate| aggregate.name().parse::<Aggregate>();
    let span = |nanos| Duration::from_nanos(nanos).expect("not negative");
    let plan = Plan::builder(&question.measurement, question.range)
        .fields(question.fields.clone())
        .matchers(question.tags.iter().map(matcher))
        .conditions(question.values.iter().map(condition))
        .window(question.window.map(|window| Window { every: span(window.every), offset: span(window.offset) }))
        .aggregates(question.aggregates.iter().map(|one| aggregate(one).expect("a name that users write")))
        .group_by(question.group_by.clone())
        .descending(question.descending)
        .group_limit(question.group_limit)
        .limit(question.limit);
    plan.build().expect("a question that can be answered")
}
