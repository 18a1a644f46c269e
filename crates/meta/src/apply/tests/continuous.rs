//! Tests of continuous queries in the catalogue.

use meridian_types::limits::{CONTINUOUS_QUERIES_MAX, CONTINUOUS_QUERY_BYTES_MAX};
use meridian_types::{ContinuousDefinition, ContinuousQueryId};

use super::policies::upgraded;
use super::*;
use crate::ContinuousChange;

pub(super) fn definition(database: &str, name: &str, statement: &str) -> ContinuousDefinition {
    ContinuousDefinition { database: database.into(), name: name.into(), statement: statement.into() }
}

fn add(database: &str, name: &str, statement: &str, checked_against: u64) -> Command {
    let definition = definition(database, name, statement);
    Command::Continuous(ContinuousChange::Create { definition, checked_against: ContinuousQueryId(checked_against) })
}

fn remove_query(database: &str, name: &str) -> Command {
    Command::Continuous(ContinuousChange::Drop { database: database.into(), name: name.into() })
}

fn save(progress: &[u8]) -> Command {
    Command::Continuous(ContinuousChange::SaveProgress(progress.to_vec()))
}

#[test]
fn a_query_is_created_once_and_only_beside_those_that_it_was_compared_with() {
    assert_eq!(apply_stored(&mut formed(2), &add("a", "q", "x", 0)), Some(Code::WrongVersion));
    let mut catalogue = upgraded(&["a", "b"]);
    for (command, refusal) in [
        (add("a", "q", "x", 0), None),
        (add("a", "q", "x", 0), None),
        (add("a", "q", "y", 1), Some(Code::DatabaseExists)),
        (add("b", "q", "y", 0), Some(Code::StaleCatalogue)),
        (add("b", "q", "y", 1), None),
        (add("c", "q", "y", 2), Some(Code::NoDatabase)),
        (add("a", "long", &"x".repeat(CONTINUOUS_QUERY_BYTES_MAX + 1), 2), Some(Code::OverLimit)),
        (remove_query("b", "q"), None),
        (remove_query("b", "q"), None),
        (add("b", "q", "z", 1), None),
    ] {
        assert_eq!(apply_stored(&mut catalogue, &command), refusal, "{command:?}");
    }
    assert!(catalogue.continuous_queries().keys().map(|id| id.0).eq([1, 3]), "no id is given twice");
    for number in 2..CONTINUOUS_QUERIES_MAX {
        assert_eq!(catalogue.apply(&add("a", &number.to_string(), "x", u64::MAX)), Reply::Done);
    }
    assert_eq!(apply_stored(&mut catalogue, &add("a", "more", "x", u64::MAX)), Some(Code::OverLimit));
}

#[test]
fn queries_go_with_their_database_and_the_progress_with_the_last_of_them() {
    let mut catalogue = upgraded(&["a", "a.week", "b"]);
    for command in [add("a", "q", "x", 0), add("b", "q", "x", 1), save(&[7]), drop_("a/week"), drop_("b")] {
        assert_eq!(apply_stored(&mut catalogue, &command), None);
    }
    assert!(catalogue.continuous_queries().values().eq([&definition("a", "q", "x")]));
    assert_eq!(catalogue.continuous_progress(), [7]);
    let saved = Catalogue::decode(&catalogue.clone().encode_for_backup()).unwrap();
    assert_eq!((saved.continuous_queries().len(), saved.continuous_progress()), (1, &[][..]));
    for command in [drop_("a"), save(&[8])] {
        assert_eq!(apply_stored(&mut catalogue, &command), None);
    }
    assert!(catalogue.continuous_queries().is_empty() && catalogue.continuous_progress().is_empty());
}
