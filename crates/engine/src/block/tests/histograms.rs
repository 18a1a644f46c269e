//! Tests texts that are lists of numbers, as native histograms are.

use super::*;

#[test]
fn histograms_come_back_from_a_fraction_of_their_text() {
    let (rng, mut counts) = (Rng::from_seed(1), vec![1_000; 20]);
    let column = (0..5).find(|column| type_of(*column) == FieldType::Str).unwrap();
    let row = |at: i64| {
        counts.iter_mut().for_each(|count| *count += rng.below(4));
        counts.extend((at % 100 == 50).then_some(1));
        let buckets = String::from_iter(counts.iter().map(|count| format!(" {count}")));
        (at, BTreeMap::from([(column, Value::Str(format!("0 3 1e-9 {:?}{buckets}", at as f64 + 0.25)))]))
    };
    let series: Series = Series::from_iter([(7, vec![(0..400).map(row).collect()])]);
    let [(old, _), (new, meta)] = FileFormat::ALL.map(|format| written(format, NUMBER, &series));
    assert!(old.len() > 8 * new.len(), "{} and {} bytes", old.len(), new.len());
    let chunks = chunks_of(&open(&new, &meta).unwrap(), 7, TimeRange::ALL).unwrap();
    assert_eq!(Series::from_iter([(7, all_rows(&chunks))]), series);
}
