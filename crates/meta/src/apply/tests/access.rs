//! Tokens, their switch, and the limits of databases.

use meridian_types::{Roles, Token, TokenHash};
use proptest::prelude::*;

use super::policies::upgraded;
use super::*;
use crate::LimitsChange;

fn token(name: &str, secret: u8, is_admin: bool, expires: Option<i64>) -> Command {
    let roles = if is_admin { Roles::ADMIN } else { Roles { read: ["a".into()].into(), ..Roles::default() } };
    let token = Token { name: name.into(), roles, created: at(0), expires: expires.map(at) };
    Command::CreateToken { hash: TokenHash([secret; 32]), token }
}

fn revoke(name: &str, now: i64) -> Command {
    Command::RevokeToken { name: name.into(), now: at(now) }
}

fn enable(admin: Option<u8>) -> Command {
    Command::SetAuthentication { is_enabled: true, admin: admin.map(|secret| TokenHash([secret; 32])), now: at(0) }
}

fn limit(database: &str, series: u64) -> Command {
    Command::SetLimits { database: database.into(), change: LimitsChange { series: Some(series), ..<_>::default() } }
}

fn report(database: &str, series: u64) -> Command {
    Command::ReportSeries { database: database.into(), epoch: EpochId(0), series }
}

#[test]
fn a_name_and_a_secret_belong_to_one_token() {
    assert_eq!(refused(formed(1).apply(&token("a", 1, false, None))).0, Code::WrongVersion);
    let mut catalogue = upgraded(&[]);
    for _ in 0..2 {
        assert_eq!(catalogue.apply(&token("a", 1, false, None)), Reply::Done);
    }
    for other in [
        token("a", 2, false, None),
        token("b", 1, false, None),
        token("a", 1, true, None),
        token("a", 1, false, Some(5)),
    ] {
        assert_eq!(refused(catalogue.apply(&other)).0, Code::TokenExists, "{other:?}");
    }
    assert_eq!(refused(catalogue.apply(&token("no name", 3, false, None))).0, Code::BadRequest);
    assert_eq!(refused(catalogue.apply(&revoke("b", 0))).0, Code::NoToken);
}

#[test]
fn nobody_can_lock_the_operators_out() {
    let mut catalogue = upgraded(&[]);
    assert_eq!(catalogue.apply(&enable(None)), Reply::Refused(Refused::NoAdmin));
    catalogue.apply(&token("root", 1, true, None));
    catalogue.apply(&token("brief", 2, true, Some(10)));
    assert_eq!(catalogue.apply(&enable(None)), Reply::Done);
    assert_eq!(catalogue.apply(&revoke("root", 10)), Reply::Refused(Refused::LastAdmin("root".into())));
    assert_eq!(catalogue.apply(&revoke("brief", 10)), Reply::Done);
}

#[test]
fn a_new_secret_replaces_that_of_the_first_admin() {
    let mut catalogue = upgraded(&[]);
    catalogue.apply(&enable(Some(1)));
    catalogue.apply(&enable(Some(2)));
    assert_eq!(catalogue.authentication().tokens.keys().collect::<Vec<_>>(), [&TokenHash([2; 32])]);
}

#[test]
fn a_limit_on_series_covers_all_policies_and_ends_with_its_database() {
    let mut catalogue = upgraded(&["plant", "plant.week"]);
    assert_eq!(catalogue.apply(&limit("plant/week", 5)), Reply::Refused(Refused::LimitsOfPolicy("plant".into())));
    for (command, reached) in [
        (limit("plant", 5), None),
        (report("plant", 5), Some(5)),
        (limit("plant", 3), Some(3)),
        (limit("plant", 9), None),
        (report("plant", 12), Some(9)),
        (report("plant", 8), None),
    ] {
        catalogue.apply(&command);
        assert_eq!(
            catalogue.reached_series_limit(DatabaseId(2), ShardId(1)),
            reached.map(|limit| ("plant", limit)),
            "{command:?}"
        );
    }
    catalogue.apply(&drop_("plant"));
    assert!(catalogue.limits().is_empty());
}

fn any_access_command() -> impl Strategy<Value = Command> {
    prop_oneof![
        ("[ab]|admin", 0_u8..4, any::<bool>(), prop::option::of(0_i64..3))
            .prop_map(|(name, secret, is_admin, expires)| token(&name, secret, is_admin, expires)),
        ("[ab]|admin", 0_i64..3).prop_map(|(name, now)| revoke(&name, now)),
        prop::option::of(0_u8..4).prop_map(enable),
        ("[ab]", 0_u64..3).prop_map(|(database, series)| limit(&database, series)),
        ("[ab]", 0_u64..3).prop_map(|(database, series)| report(&database, series)),
        "[ab]".prop_map(|database| drop_(&database)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn a_store_follows_tokens_and_limits(commands in prop::collection::vec(any_access_command(), 0..16)) {
        let mut catalogue = upgraded(&["a", "b"]);
        let mut store: BTreeMap<_, _> = catalogue.sections().into_iter().collect();
        catalogue.take_changes();
        for command in commands {
            let before = (catalogue.authentication().clone(), catalogue.limits().clone());
            if let Reply::Refused(_) = catalogue.apply(&Command::decode(&command.encode()).unwrap()) {
                prop_assert_eq!((catalogue.authentication(), catalogue.limits()), (&before.0, &before.1));
            }
            for (key, value) in catalogue.take_changes() {
                match value {
                    Some(value) => store.insert(key, value),
                    None => store.remove(&key),
                };
            }
        }
        let read = Catalogue::from_sections(store).unwrap();
        prop_assert_eq!((read.authentication(), read.limits()), (catalogue.authentication(), catalogue.limits()));
    }
}
