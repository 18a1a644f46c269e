//! Steps whose windows cross the borders between epochs.

use proptest::sample::Index;

use super::*;
use crate::ExecError;

/// Cuts data at some borders. Each epoch has three shards, and shares nodes with other epochs.
fn spread(data: &Data, borders: &[i64], slots: &[usize]) -> Vec<Data> {
    let epochs = borders.len() + 1;
    let mut shards = vec![Data::new(); 3 * epochs];
    for (number, (key, samples)) in data.iter().enumerate() {
        for (second, value) in samples {
            let epoch = borders.partition_point(|border| *border <= second * SECOND);
            let shard = slots[(number * epochs + epoch) % slots.len()] * epochs + epoch;
            shards[shard].entry(key.clone()).or_default().insert(*second, *value);
        }
    }
    shards
}

/// Borders at the times of samples and steps, and a nanosecond beside them.
fn borders() -> impl Strategy<Value = Vec<i64>> {
    let border = (-10..110_i64, -1..=2_i64).prop_map(|(second, nanos)| second * SECOND + nanos);
    prop::collection::btree_set(border, 0..5).prop_map(Vec::from_iter)
}

/// Counters of many hosts, and the sum of their rates at steps that all cross a border.
fn counters(hosts: usize) -> (Data, StepQuery) {
    let data = (0..hosts).map(|host| {
        let samples = (0..100).map(|second| (second, (second + host as i64) as f64 % 70.0));
        ((0, vec![("host", &*format!("{host:04}").leak())]), samples.collect())
    });
    let grid = Grid { first: 50 * SECOND, every: SECOND, count: 40, reach: 50 * SECOND };
    (data.collect(), StepQuery { epochs: vec![50 * SECOND], ..plan(grid, SeriesFunction::Rate, Some(Across::Sum)) })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_500))]

    #[test]
    fn no_spread_over_shards_and_epochs_changes_the_answer(
        data in series_data(),
        query in step_query(),
        epochs in borders(),
        slots in prop::collection::vec(0..3_usize, 30),
        rows_max in 1..50_usize,
    ) {
        let whole = run(&query, std::slice::from_ref(&data), 1_000);
        let shards = spread(&data, &epochs, &slots);
        prop_assert_eq!(bits(&run(&StepQuery { epochs, ..query }, &shards, rows_max)), bits(&whole));
    }

    #[test]
    fn all_steps_inside_one_epoch_are_left_to_the_shards(query in step_query(), borders in borders()) {
        let grid = query.grid;
        let crossing = (0..grid.count).filter(|step| {
            let [oldest, newest] = [grid.start(*step) + 1, grid.time(*step)];
            borders.iter().any(|border| oldest < *border && *border <= newest)
        });
        prop_assert_eq!(grid.crossing(&borders), crossing.collect::<Vec<_>>());
    }

    #[test]
    fn a_damaged_fragment_never_panics(data in series_data(), query in step_query(), at: Index, byte: u8) {
        let plan = Arc::new(StepPlan::new(StepQuery { epochs: vec![query.grid.first], ..query }).expect("valid"));
        let mut bytes = NodeRun::new(&plan, &[data], 1_000).next_batch();
        *at.get_mut(&mut bytes) = byte;
        let mut merge = StepMerge::new(Arc::clone(&plan), 2);
        for input in 0..2 {
            StepBatch::decode(&plan, &bytes).into_iter().for_each(|batch| merge.push(input, batch));
            merge.finish_input(input);
        }
        prop_assert!(merge.take().is_err() || merge.done());
    }
}

#[test]
fn memory_does_not_grow_with_the_series() {
    let (data, query) = counters(1_000);
    let found = run_inspected(&query, &spread(&data, &query.epochs, &[0, 1, 2]), 1_000, |nodes, merge| {
        let bytes = merge.crossing_bytes() + nodes.iter().map(|node| node.answer.bytes()).sum::<usize>();
        assert!(bytes < 256 << 10, "{bytes} bytes, and all fragments have 1.4 MB");
    });
    assert_eq!(found, run(&StepQuery { epochs: Vec::new(), ..query }, &[data], 1_000));
}

#[test]
fn a_series_may_have_more_states_than_a_batch_holds() {
    let (mut data, query) = counters(2);
    data.values_mut().for_each(|samples| samples.retain(|second, _| second % 20 == 10));
    let grid = Grid { every: SECOND / 500, count: limits::QUERY_STEPS_MAX, ..query.grid };
    let whole = plan(grid, SeriesFunction::Slope, None);
    let shards = spread(&data, &query.epochs, &[0]);
    assert_eq!(run(&StepQuery { epochs: query.epochs, ..whole.clone() }, &shards, 30), run(&whole, &[data], 1_000));
}

#[test]
fn a_shard_sends_the_smaller_of_samples_and_states() {
    let (data, query) = counters(1);
    let shards = spread(&data, &query.epochs, &[0]);
    for (count, bytes_max) in [(1, 200), (100, 1_000), (10_000, 1_000)] {
        let grid = Grid { every: 1, count, ..query.grid };
        let query = StepQuery { epochs: query.epochs.clone(), ..plan(grid, query.function, query.across) };
        let plan = Arc::new(StepPlan::new(query).expect("valid"));
        let mut node = NodeRun::new(&plan, &shards, 1_000);
        let bytes = node.next_batch().len();
        assert!(node.answer.is_done() && bytes <= bytes_max, "{bytes} bytes for {count} steps");
    }
}

#[test]
fn a_batch_of_few_samples_stands_for_a_bounded_number_of_steps() {
    let (data, query) = counters(100);
    let grid = Grid { every: 1, count: 10_000, ..query.grid };
    let query = StepQuery { epochs: query.epochs, ..plan(grid, query.function, query.across) };
    let plan = Arc::new(StepPlan::new(query).expect("valid"));
    let batch =
        StepBatch::decode(&plan, &NodeRun::new(&plan, &[data], 1 << 20).next_batch()).expect("what was encoded");
    assert_eq!(batch.fragments.len(), answer::BATCH_STEPS_MAX.div_ceil(grid.count));
}

/// The samples are dense on one side of the border. Short parts make a shard choose anew every few steps.
#[test]
fn the_samples_of_one_shard_join_the_states_of_another() {
    for (dense, rows_max) in [(0..50, 1_000), (50..100, 1_000), (0..50, 2), (50..100, 8), (45..70, 4)] {
        let (mut data, query) = counters(2);
        data.values_mut().for_each(|samples| samples.retain(|second, _| dense.contains(second) || second % 9 == 0));
        let shards = spread(&data, &query.epochs, &[0, 1]);
        let grid = Grid { first: 40 * SECOND, every: 6 * SECOND, count: 12, ..query.grid };
        for function in SeriesFunction::ALL {
            let whole = plan(grid, function, None);
            let found = run(&StepQuery { epochs: query.epochs.clone(), ..whole.clone() }, &shards, rows_max);
            assert_eq!(bits(&found), bits(&run(&whole, std::slice::from_ref(&data), 1_000)), "{function:?} {dense:?}");
        }
    }
}

#[test]
fn fragments_out_of_order_fail_the_answer() {
    let (data, query) = counters(2);
    let plan = Arc::new(StepPlan::new(query).expect("valid"));
    let bytes = NodeRun::new(&plan, &[data], 1_000).next_batch();
    let mut merge = StepMerge::new(Arc::clone(&plan), 1);
    for _ in 0..2 {
        merge.push(0, StepBatch::decode(&plan, &bytes).expect("what was encoded"));
    }
    assert_eq!(merge.take(), Err(ExecError::OutOfOrder { input: 0 }));
}

/// Routers of 0.2 name it if a window reaches back that far, and cannot read fragments.
#[test]
fn the_start_of_time_is_no_border() {
    let grid = Grid { first: 0, every: SECOND, count: 1, reach: i64::MAX };
    assert!(grid.crossing(&[Timestamp::MIN.nanos()]).is_empty());
}
