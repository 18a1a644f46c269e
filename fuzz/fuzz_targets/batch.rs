//! Fuzzes the merge of batches, which nodes send to routers. The first byte chooses the plan.
#![no_main]

use meridian_query::{Aggregate, Merge, Plan};
use meridian_types::{FieldType, TimeRange};

fn plan(choice: u8) -> Plan {
    let types = [FieldType::F64, FieldType::I64, FieldType::U64, FieldType::Bool, FieldType::Str];
    let (types, aggregates) = match choice % 3 {
        0 => (&types[..], vec![]),
        1 => (&types[..3], vec![Aggregate::Sum, Aggregate::Max]),
        _ => (&types[..], vec![Aggregate::Count, Aggregate::Last]),
    };
    let fields = types.iter().map(|field_type| (field_type.to_string(), *field_type));
    let builder = Plan::builder("m", TimeRange::ALL).fields(fields).aggregates(aggregates);
    builder.descending(choice >= 128).build().expect("these fields have these aggregates")
}

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some((choice, batch)) = bytes.split_first() else { return };
    let mut merge = Merge::new(plan(*choice), 2);
    for input in 0..2 {
        merge.push(input, batch.to_vec().into());
        merge.finish_input(input);
    }
    drop(merge.take());
});
