//! Tests of the settings of the cold tier.

use super::metric_settings::upgraded;
use super::*;
use crate::{COLD_STORE_DEFAULT, ColdChange};

fn set_after(database: u32, nanos: i64, store: &str) -> Command {
    Command::Cold(ColdChange::SetAfter { database: DatabaseId(database), after: span(nanos), store: store.into() })
}

fn add_store(name: &str, marker: u64) -> Command {
    Command::Cold(ColdChange::AddStore(name.into(), marker))
}

#[test]
fn rows_move_only_to_a_store_that_the_nodes_have_seen() {
    let mut catalogue = upgraded();
    catalogue.apply(&create("a", false));
    assert_eq!(apply_stored(&mut catalogue, &set_after(1, 5, COLD_STORE_DEFAULT)), Some(Code::NotReady));
    for command in [add_store(COLD_STORE_DEFAULT, 7), add_store(COLD_STORE_DEFAULT, 8), add_store("eu", 9)] {
        assert_eq!(apply_stored(&mut catalogue, &command), None);
    }
    assert_eq!(catalogue.cold_markers()[COLD_STORE_DEFAULT], 7);
    assert_eq!(apply_stored(&mut catalogue, &set_after(1, 5, "eu")), Some(Code::NotReady));
    assert_eq!(apply_stored(&mut catalogue, &set_after(2, 5, COLD_STORE_DEFAULT)), Some(Code::NoDatabase));
    assert_eq!(catalogue.cold_store_of(ShardId(1)), None);
    assert_eq!(apply_stored(&mut catalogue, &set_after(1, 5, COLD_STORE_DEFAULT)), None);
    assert_eq!(catalogue.cold_store_of(ShardId(1)), Some(COLD_STORE_DEFAULT));
}

#[test]
fn a_placement_keeps_its_store_after_its_databases_have_stopped_moving() {
    for end in [set_after(1, 0, COLD_STORE_DEFAULT), drop_("a")] {
        let mut catalogue = upgraded();
        for command in [create("a", false), add_store(COLD_STORE_DEFAULT, 7), set_after(1, 5, COLD_STORE_DEFAULT), end]
        {
            assert_eq!(apply_stored(&mut catalogue, &command), None);
        }
        assert!(catalogue.cold().after.is_empty());
        assert_eq!(catalogue.cold_store_of(ShardId(1)), Some(COLD_STORE_DEFAULT));
        let placement = catalogue.placement_of(ShardId(1)).to_owned();
        let choose = Command::Cold(ColdChange::ChooseStore { placement, store: "eu".into() });
        assert_eq!(apply_stored(&mut catalogue, &choose), Some(Code::BadRequest));
    }
}
