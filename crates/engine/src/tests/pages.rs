//! Compares the pages of the change feed with the rows that a query finds.

use meridian_query::Selection;

use super::*;
use crate::RowCursor;

/// Returns the points of all pages, and the number of pages.
pub(super) fn paged(
    engine: &Engine,
    database: DatabaseId,
    selection: &Selection,
    ranges: &[TimeRange],
) -> (BTreeMap<Point, Value>, usize) {
    let (mut all, mut pages) = (BTreeMap::new(), 0);
    let mut next = Some(RowCursor::START);
    while let Some(from) = next {
        let page = engine.begin_page(database, selection, ranges.to_vec(), from).unwrap().read(usize::MAX).unwrap();
        assert!(page.next.is_none_or(|next| next > from), "{:?} after {from:?}", page.next);
        (next, pages) = (page.next, pages + 1);
        let Some(frame) = page.frame else { continue };
        for table in Frame::check(frame).unwrap().tables() {
            for run in table.runs() {
                let named = engine.name_series(database, run.series.number().into_iter(), 1).unwrap();
                let (measurement, key) = named[0].clone().expect("it has rows");
                assert_eq!(measurement, table.measurement());
                for (row, field) in run.rows.clone().flat_map(|row| table.fields().iter().map(move |one| (row, one))) {
                    let point = (measurement.clone(), key.clone(), field.name.to_string(), table.times()[row]);
                    let before = field.get(row).and_then(|value| all.insert(point, value.to_value()));
                    assert_eq!(before, None, "each point comes once");
                }
            }
        }
    }
    (all, pages)
}

pub(super) fn check(engine: &Engine, database: DatabaseId) {
    let range = |start, end| TimeRange::new(at(start), at(end)).unwrap();
    let stored: BTreeMap<_, _> =
        (0..2).map(everything).flat_map(|plan| points(&plan, engine.view(database, &plan))).collect();
    let host = Matcher::new("host", MatchOp::NotEq, "h1").unwrap();
    for (selection, ranges) in [
        (Selection::builder(TimeRange::ALL), vec![TimeRange::ALL]),
        (Selection::builder(TimeRange::ALL).measurement(Some("m1".into())), vec![range(-7, -2), range(3, 9)]),
        (Selection::builder(range(-3, 5)).matchers([host]), vec![range(-9, 0), range(1, 2), range(4, 99)]),
    ] {
        let selection = selection.build().unwrap();
        let mut expected = stored.clone();
        expected.retain(|(measurement, key, _, time), _| {
            selection.matches(measurement, |tag| key.tag(tag))
                && selection.range.contains(at(*time))
                && ranges.iter().any(|range| range.contains(at(*time)))
        });
        assert_eq!(paged(engine, database, &selection, &ranges).0, expected, "{selection:?}");
    }
}

#[test]
fn a_row_that_is_larger_than_a_frame_comes_in_parts() {
    let (mut engine, text) = (Engine::new(7), "x".repeat(limits::STRING_VALUE_BYTES_MAX));
    for field in 0..40 {
        engine.write(D1, &frame(&[("m", "a", 1, &[(&format!("f{field}"), ValueRef::Str(&text))])])).unwrap();
    }
    let (all, pages) = paged(&engine, D1, &Selection::builder(TimeRange::ALL).build().unwrap(), &[TimeRange::ALL]);
    assert!(all.len() == 40 && pages >= 3, "{} points in {pages} pages", all.len());
}

#[test]
fn a_series_of_another_database_or_of_a_dropped_measurement_has_no_name() {
    let mut engine = Engine::new(7);
    for (database, measurement) in [(D1, "kept"), (D2, "other"), (D1, "dropped")] {
        engine.write(database, &frame(&[(measurement, "a", 1, &[("v", ValueRef::I64(1))])])).unwrap();
    }
    engine.drop_measurement(9, D1, "dropped");
    let named = engine.name_series(D1, (0..4).map(SeriesNumber), usize::MAX).unwrap();
    assert_eq!(named, [Some(("kept".into(), key("a"))), None, None, None]);
}
