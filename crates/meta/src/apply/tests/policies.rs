//! Retention policies, dropped measurements and their fences.

use meridian_types::{PolicyAction, PolicyChange};
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

/// Returns a catalogue of two shards that had these databases when it was raised to 0.3.
pub(super) fn upgraded(databases: &[&str]) -> Catalogue {
    let mut catalogue = formed(2);
    databases.iter().for_each(|name| _ = catalogue.apply(&create(name, false)));
    let to = ClusterVersion::V0_3;
    catalogue.versions.nodes.clear();
    let nodes = catalogue.nodes().keys().map(|node| (*node, to)).collect();
    assert_eq!(catalogue.apply(&Command::RaiseVersion { to, nodes }), Reply::Raised(to));
    catalogue
}

fn change(action: PolicyAction, database: &str, policy: &str, is_default: bool) -> Command {
    let change = PolicyChange { is_default, ..PolicyChange::new(action, database, policy) };
    Command::ChangePolicy { change, now: at(0) }
}

fn names(catalogue: &Catalogue) -> Vec<&str> {
    catalogue.databases().values().map(|database| &*database.name).collect()
}

#[test]
fn a_database_takes_its_policies_along_and_no_namesakes() {
    let mut catalogue = upgraded(&["plant", "plant.week", "plant.old"]);
    catalogue.apply(&create("plant.new", false));
    catalogue.apply(&change(PolicyAction::Detach, "plant", "old", false));
    assert_eq!(catalogue.apply(&drop_("plant")), Reply::Pending(vec![DatabaseId(1), DatabaseId(2)]));
    assert_eq!(names(&catalogue), ["plant.old", "plant.new"]);
}

#[test]
fn the_name_of_a_database_follows_its_default_behind_a_fence() {
    let mut catalogue = upgraded(&["plant", "plant.week"]);
    catalogue.apply(&change(PolicyAction::Alter, "plant", "week", true));
    for (name, id) in [("plant", 2), ("plant.week", 2), ("plant/week", 2), ("plant/autogen", 1), ("plant.autogen", 1)] {
        assert_eq!(catalogue.database(name).map(|found| found.id), Some(DatabaseId(id)), "{name}");
    }
    assert!(catalogue.is_pending(DatabaseId(1)));
}

#[test]
fn a_policy_has_the_settings_of_its_database_even_if_that_had_none_left() {
    let mut catalogue = upgraded(&["plant"]);
    catalogue.apply(&change(PolicyAction::Drop, "plant", "autogen", false));
    assert!(names(&catalogue).is_empty());
    catalogue.apply(&change(PolicyAction::Create, "plant", "week", true));
    assert_eq!(catalogue.database("plant").map(|found| found.future), Some(span(5)));
}

#[test]
fn a_dropped_measurement_takes_new_types_once_every_shard_has_confirmed() {
    let mut catalogue = upgraded(&["plant"]);
    catalogue.apply(&register(1, &[("m", "v", FieldType::I64), ("n", "v", FieldType::I64)]));
    catalogue.apply(&Command::DropMeasurement { databases: vec![DatabaseId(1)], measurement: "m".into() });
    let version = catalogue.version();
    let text = register(1, &[("m", "v", FieldType::Str)]);
    for shard in [1, 1, 2].map(ShardId) {
        assert_eq!(catalogue.apply(&text), Reply::Refused(Refused::Dropping("m".into())));
        catalogue.apply(&Command::ConfirmFence { version, shard });
    }
    catalogue.apply(&text);
    let types = ["m", "n"].map(|measurement| catalogue.field_type(DatabaseId(1), measurement, "v"));
    assert_eq!(types, [Some(FieldType::Str), Some(FieldType::I64)]);
}

/// Names that collide in every way.
const DATABASES: &[&str] = &["a", "a.b", "a.b.c", "a.autogen", "a.autogen.c", "a.default", "a/b", "1"];

fn any_change() -> impl Strategy<Value = Command> {
    use PolicyAction::{Alter, Create, CreateDatabase, CreateMissing, Detach, Drop, NameDefault};
    let actions = select(&[Alter, Create, Create, CreateDatabase, CreateMissing, Detach, Drop, NameDefault][..]);
    let policies = select(&["", "autogen", "default", "b", "c", "b.c", "x y", "."][..]);
    let databases = prop_oneof![Just("a"), select(DATABASES)];
    prop_oneof![
        12 => (actions, databases, policies, any::<bool>())
            .prop_map(|(a, d, p, is_default)| change(a, d, p, is_default)),
        2 => select(DATABASES).prop_map(|name| create(name, false)),
        1 => select(DATABASES).prop_map(drop_),
        1 => (1..4_u32).prop_map(|id| register(id, &[("m", "v", FieldType::I64)])),
        1 => (1..4_u32)
            .prop_map(|id| Command::DropMeasurement { databases: vec![DatabaseId(id)], measurement: "m".into() }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases / 4, ..ProptestConfig::default() })]

    #[test]
    fn every_stored_database_stays_one_policy_and_answers_to_its_name(
        before in proptest::sample::subsequence(DATABASES, 0..5),
        commands in proptest::collection::vec(any_change(), 0..300),
    ) {
        let mut catalogue = upgraded(&before);
        let mut store = BTreeMap::from_iter(catalogue.take_changes());
        for command in commands {
            let version = catalogue.version();
            let is_refused = matches!(catalogue.apply(&command), Reply::Refused(_));
            prop_assert!(!is_refused || catalogue.version() == version);
            prop_assert_eq!(catalogue.wrong_policy(), None);
            for stored in catalogue.databases().values() {
                prop_assert_eq!(catalogue.database(&stored.name), Some(stored));
            }
            store.extend(catalogue.take_changes());
        }
        let read = Catalogue::from_sections(store.into_iter().filter_map(|(key, value)| Some((key, value?))));
        prop_assert!(read.expect("it is consistent").encode() == catalogue.encode());
    }
}
