//! Tables that series of several measurements share store the same as a table for each measurement.

use meridian_frame::series_check;

use super::*;

/// Numbers of series, by measurement and host.
type Numbers = BTreeMap<(u8, u8), SeriesNumber>;

fn row(measurement: u8, time: i64, fields: impl IntoIterator<Item = u8>) -> Row {
    Row {
        measurement,
        host: 0,
        time,
        fields: fields.into_iter().map(|field| (field, field / 5 + measurement)).collect(),
    }
}

/// Encodes rows as a router does. Series with a number share one table.
fn shared(rows: &[Row], numbers: &Numbers) -> Frame {
    let (mut builder, mut places) = (FrameBuilder::new(), BTreeMap::new());
    for row in rows {
        let (measurement, key) = (format!("m{}", row.measurement), key(&format!("h{}", row.host)));
        let series = (row.measurement, row.host);
        let place = *places.entry(series).or_insert_with(|| match numbers.get(&series) {
            Some(number) => builder.by_number_shared(1, &measurement, *number, series_check(&key)),
            None => builder.by_key(&measurement, key).expect("a name"),
        });
        let named = row.named();
        let fields: Vec<_> = named.iter().map(|(name, value)| (name.as_str(), value.as_ref())).collect();
        builder.push_at(place, at(row.time), &fields).expect("valid");
    }
    Frame::check_shared(builder.finish()).expect("valid")
}

/// Writes rows one by one with keys, and records the numbers of their series.
fn write_keyed(engine: &mut Engine, rows: &[Row], numbers: &mut Numbers) {
    for row in rows {
        let written = engine.write(D1, &encode(std::slice::from_ref(row))).expect("valid");
        numbers.insert((row.measurement, row.host), written.series[0]);
    }
}

/// Draws rows of which many have all of the same three numbers, so that their table is transposed.
fn rows() -> impl Strategy<Value = Vec<Row>> {
    let some = prop::collection::btree_map(0_u8..6, any::<u8>(), 1..4);
    let all = any::<[u8; 3]>().prop_map(|values| (0..).zip(values).collect());
    let rows = |fields| {
        let row = (0_u8..4, 0_u8..2, -9_i64..15, fields);
        let row = row.prop_map(|(measurement, host, time, fields)| Row { measurement, host, time, fields });
        prop::collection::vec(row, 1..16)
    };
    prop_oneof![rows(some.boxed()), rows(all.boxed())]
}

proptest! {
    #[test]
    fn answers_are_those_of_the_model(
        frames in prop::collection::vec(rows(), 1..20),
        chunk_rows in prop::sample::select(vec![2, 7, 1_024]),
    ) {
        let (mut engine, mut model) = (Engine::with_chunk_rows(7, chunk_rows), Model::default());
        let mut numbers = Numbers::new();
        for rows in &frames {
            let (before, stored) = (hash_of(&engine), model.clone());
            let has_column = |row: &Row, field: &u8| {
                let point = |(_, (measurement, _, name, _)): &(_, Point)| {
                    *measurement == format!("m{}", row.measurement) && *name == field_name(*field)
                };
                stored.0.keys().any(point)
            };
            let mut numbered = rows.iter().filter(|row| numbers.contains_key(&(row.measurement, row.host)));
            let fits = numbered.all(|row| row.fields.keys().all(|field| has_column(row, field)));
            let written = engine.write(D1, &shared(rows, &numbers)).map(drop).map_err(|refused| refused.code());
            prop_assert_eq!(written, if fits { Ok(()) } else { Err(Code::SendKeys) });
            if !fits {
                prop_assert_eq!(hash_of(&engine), before);
                write_keyed(&mut engine, rows, &mut numbers);
            }
            model.write(D1, rows);
        }
        for plan in (0..4).map(everything) {
            prop_assert_eq!(points(&plan, engine.view(D1, &plan)), model.answer(D1, &plan));
        }
    }
}

#[test]
fn a_number_of_another_measurement_or_database_is_refused() {
    let (mut engine, mut numbers) = (Engine::new(7), Numbers::new());
    let rows = [row(0, 1, [0]), row(1, 1, [0])];
    write_keyed(&mut engine, &rows, &mut numbers);
    let elsewhere = engine.write(D2, &encode(&rows)).expect("valid").series;
    let [first, second] = [0, 1].map(SeriesNumber);
    let hash = hash_of(&engine);
    for (database, [a, b], why) in [
        (D1, [second, first], "the same keys in other measurements"),
        (D1, [elsewhere[0], elsewhere[1]], "another database"),
        (D1, [first, SeriesNumber(4)], "not given yet"),
        (DatabaseId(3), [first, second], "no such database"),
    ] {
        let frame = shared(&[row(0, 2, [0]), row(1, 2, [0])], &[((0, 0), a), ((1, 0), b)].into());
        assert_eq!(engine.write(database, &frame).expect_err(why).code(), Code::SendKeys);
    }
    assert_eq!(hash_of(&engine), hash);
    assert_eq!(engine.write(D1, &shared(&rows, &numbers)).expect("right").series, [first, second]);
}

/// Frames are accepted before the rows of earlier ones are stored.
#[test]
fn a_later_frame_may_widen_one_measurement_of_a_table() {
    for widened in [0, 1] {
        let (mut engine, mut model, mut numbers) = (Engine::new(7), Model::default(), Numbers::new());
        let both = |times: std::ops::Range<i64>| -> Vec<Row> {
            times.flat_map(|time| [row(0, time, 0..3), row(1, time, 0..3)]).collect()
        };
        let frames = [both(0..1), both(1..4), vec![row(widened, 4, 0..100)], both(5..8)];
        write_keyed(&mut engine, &frames[0], &mut numbers);
        let encoded = [shared(&frames[1], &numbers), encode(&frames[2]), shared(&frames[3], &numbers)];
        let accepted = encoded.map(|frame| engine.accept(D1, frame).expect("valid"));
        accepted.iter().for_each(|accepted| engine.insert(accepted));
        frames.iter().for_each(|rows| model.write(D1, rows));
        for plan in [0, 1].map(everything) {
            assert_eq!(points(&plan, engine.view(D1, &plan)), model.answer(D1, &plan));
        }
    }
}
