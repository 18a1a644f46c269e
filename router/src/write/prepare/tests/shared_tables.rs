//! Lines of measurements with the same fields share a table, once their series have numbers.

use super::*;

/// Twenty measurements of one float, and `text` with a string of the same name.
fn many() -> Rules {
    let names: Vec<String> = (0..20).map(|n| format!("m{n}")).collect();
    let floats = names.iter().map(|name| (&**name, "v", FieldType::F64));
    rules_of(7, &floats.chain([("text", "v", FieldType::Str)]).collect::<Vec<_>>())
}

/// Prepares lines, and tells the cache a number for each of their series.
fn written(rules: &Rules, cache: &SeriesCache, text: &str) -> Prepared {
    let prepared = crate::write::prepare::prepare(rules, cache, &lines(text)).expect("no failure of the whole");
    let numbers: Vec<_> = (0..100).map(SeriesNumber).collect();
    prepared.frames.iter().for_each(|(shard, all)| all.iter().for_each(|frame| frame.learn(*shard, &numbers)));
    prepared
}

/// Returns the rows in shared tables, and the number of the other tables.
fn tables(prepared: &Prepared) -> (usize, usize) {
    let frames = prepared.frames.values().flatten();
    let frames: Vec<_> = frames.map(|frame| Frame::check_shared(frame.bytes.clone()).expect("valid")).collect();
    let (shared, named): (Vec<_>, Vec<_>) = frames.iter().flat_map(Frame::tables).partition(|table| table.is_shared());
    (shared.iter().map(|table| table.rows()).sum(), named.len())
}

#[test]
fn numbered_series_share_a_table_and_go_by_key_again_if_they_must() {
    let (rules, cache) = (many(), empty_cache());
    let text: String = (0..40).map(|n| format!("m{},host=a v={n}i {n}\n", n % 20)).collect();
    let text = text + "text,host=a v=\"x\" 1";
    let first = written(&rules, &cache, &text);
    assert_eq!(tables(&first), (0, 21));
    let mut second = written(&rules, &cache, &text);
    assert_eq!(tables(&second), (36, 3), "the first measurement in each of two shards has its own, and so has `text`");
    for (shard, frames) in &mut second.frames {
        *frames = frames.iter().flat_map(|frame| frame.by_keys(*shard).expect("it has numbers")).collect();
    }
    assert_eq!(rows(&second), rows(&first));
}

#[test]
fn nothing_is_shared_with_an_id_of_the_client_or_while_nodes_of_the_first_release_may_run() {
    let (rules, cache) = (many(), empty_cache());
    let text: String = (0..20).map(|n| format!("m{n} v=1 1\n")).collect();
    written(&rules, &cache, &text);
    assert_eq!(tables(&written(&Rules { by_number: false, ..rules.clone() }, &cache, &text)), (0, 20));
    let old = v1::CatalogueUpdate { version: 7, cluster_version: ClusterVersion::V0_1.number(), ..<_>::default() };
    let map = rules.map.updated(old).expect("a valid update");
    assert_eq!(tables(&written(&Rules { map: Arc::new(map), ..rules }, &cache, &text)), (0, 20));
}

#[test]
fn each_line_is_checked_against_the_present_fields_of_its_own_measurement() {
    let (cache, text) = (empty_cache(), "a n=1i 1\nb n=1i 1\nc n=1i 1\nunknown n=1i 1");
    let of = |version, b| rules_of(version, &[("a", "n", FieldType::I64), ("b", "n", b), ("c", "n", FieldType::Str)]);
    let first = written(&of(7, FieldType::I64), &cache, text);
    assert_eq!(first.refused.first().iter().map(|refusal| refusal.number).collect::<Vec<_>>(), [3]);
    assert_eq!(first.new_fields.iter().collect::<Vec<_>>(), [("unknown", "n", FieldType::I64)]);
    let changed = written(&of(8, FieldType::F64), &cache, "a n=1i 1\nb n=1i 1");
    assert_eq!(rows(&changed), ["a{} n=I64(1) @1", "b{} n=F64(1.0) @1"]);
}
