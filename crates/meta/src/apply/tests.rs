//! Tests of `apply`: commands in, replies and state out.

mod access;
mod cold;
mod commands;
mod continuous;
mod left;
mod metric_settings;
mod moved;
mod names;
mod policies;
mod raised;
mod recovered;
mod replaced;
mod restored;
mod rule_files;
mod series_settings;
mod tasks;

use std::collections::BTreeMap;

use meridian_types::limits::FIELDS_MAX;
use meridian_types::{Code, FieldType, MoveId};

pub(crate) use self::commands::any_command;
use super::*;
use crate::{Apart, ClusterId, Move, MovePhase, MoveReason, MoveStep, Voters};

fn node(id: u32, port: u16) -> NodeSpec {
    let addr = |n: u16| format!("n{id}:{}", port + n);
    let region = format!("r{}", id % 3);
    NodeSpec { id: NodeId(id), region, addr_data: addr(0), addr_raft: addr(1), addr_http: addr(2), nonce: id.into() }
}

fn init(cluster: u128, shards: u32) -> Command {
    Command::Init { cluster: ClusterId(cluster), nodes: 3, shards, replication: 3 }
}

fn join(node: NodeSpec) -> Command {
    let NodeSpec { region, addr_data, addr_raft, addr_http, nonce, .. } = node;
    Command::Join { nonce, region, addr_data, addr_raft, addr_http }
}

fn span(nanos: i64) -> Duration {
    Duration::from_nanos(nanos).unwrap()
}

fn create(name: &str, if_absent: bool) -> Command {
    Command::CreateDatabase { name: name.into(), shard_by: None, retention: span(0), future: span(5), if_absent }
}

fn at(nanos: i64) -> Timestamp {
    Timestamp::default().saturating_add(nanos)
}

fn alter(name: &str, retention: Option<i64>, future: Option<i64>, now: i64) -> Command {
    Command::AlterDatabase {
        name: name.into(),
        retention: retention.map(span),
        future: future.map(span),
        now: at(now),
        floats: vec![],
    }
}

fn make_float(name: &str, fields: &[(&str, &str)]) -> Command {
    let floats = fields.iter().map(|(m, f)| ((*m).into(), (*f).into())).collect();
    Command::AlterDatabase { name: name.into(), retention: None, future: None, now: Timestamp::default(), floats }
}

fn drop_(name: &str) -> Command {
    Command::DropDatabase { name: name.into() }
}

fn register(database: u32, fields: &[(&str, &str, FieldType)]) -> Command {
    let fields = fields.iter().map(|(m, f, t)| ((*m).into(), (*f).into(), *t)).collect();
    Command::RegisterFields { database: DatabaseId(database), fields }
}

fn confirm(database: u32, shard: u32) -> Command {
    Command::ConfirmDropped { database: DatabaseId(database), shard: ShardId(shard) }
}

fn formed(shards: u32) -> Catalogue {
    let mut catalogue = Catalogue::default();
    assert_eq!(catalogue.apply(&init(7, shards)), Reply::Initialised);
    for id in 1..=3 {
        assert_eq!(catalogue.apply(&join(node(id, 7_172))), Reply::Joined(NodeId(id)));
    }
    assert_eq!(catalogue.apply(&raise(&[1, 2, 3])), Reply::Raised(ClusterVersion::V0_2));
    assert_eq!(catalogue.apply(&Command::Form), Reply::Formed);
    catalogue
}

/// A cluster of version 0.3 with five nodes, whose shards are on the first three.
fn current(shards: u32) -> Catalogue {
    let mut catalogue = formed(shards);
    for id in 1..=5 {
        catalogue.apply(&join(node(id, 7_172)));
        catalogue.apply(&runs(id, ClusterVersion::V0_3));
        catalogue.apply(&Command::ConfirmFormed { shard: ShardId(id) });
    }
    let raised = catalogue.apply(&Command::RaiseVersion { to: ClusterVersion::V0_3, nodes: vec![] });
    assert_eq!(raised, Reply::Raised(ClusterVersion::V0_3));
    catalogue
}

/// Applies a command, and checks that a store which gets only the changes has the same catalogue. Returns the refusal.
fn apply_stored(catalogue: &mut Catalogue, command: &Command) -> Option<Code> {
    catalogue.take_changes();
    let before = catalogue.sections();
    let mut store: BTreeMap<_, _> = before.iter().cloned().collect();
    let reply = catalogue.apply(&Command::decode(&command.encode()).unwrap());
    for (key, value) in catalogue.take_changes() {
        store.remove(&key);
        store.extend(value.map(|value| (key, value)));
    }
    assert!(Catalogue::from_sections(store).unwrap().sections() == catalogue.sections(), "after {command:?}");
    let Reply::Refused(refused) = reply else { return None };
    assert!(catalogue.sections() == before, "a refusal has changed something: {command:?}");
    Some(refused.code())
}

fn raise(nodes: &[u32]) -> Command {
    let to = ClusterVersion::V0_2;
    Command::RaiseVersion { to, nodes: nodes.iter().map(|id| (NodeId(*id), to)).collect() }
}

fn move_(shard: u32, from: u32, to: u32) -> Command {
    Command::MoveReplica {
        shard: ShardId(shard),
        from: Some(NodeId(from)),
        to: Some(NodeId(to)),
        reason: MoveReason::Asked,
        now: at(0),
    }
}

fn step(id: u64, step: MoveStep) -> Command {
    Command::StepMove { id: MoveId(id), step, now: at(0) }
}

fn remove(nodes: &[u32], how: Option<Departure>) -> Command {
    Command::RemoveNodes { nodes: nodes.iter().copied().map(NodeId).collect(), how, now: at(0) }
}

fn forget(id: u32) -> Command {
    Command::ForgetNode { node: NodeId(id) }
}

fn apply(name: &str, voters: &[(&str, u8)], lead: &[&str], apart: &[Apart]) -> Command {
    let voters = Voters::In(voters.iter().map(|(region, copies)| ((*region).to_owned(), *copies)).collect());
    let lead = lead.iter().map(|region| (*region).to_owned()).collect();
    let rules = Rules { voters, lead, apart: apart.iter().copied().collect() };
    Command::ApplyPlacement { name: name.into(), shards: None, rules }
}

fn create_in(placement: &str, name: &str) -> Command {
    let (placement, name) = (placement.into(), name.into());
    let (retention, future) = (span(0), span(5));
    Command::CreatePlacedDatabase { placement, name, shard_by: None, retention, future, if_absent: false }
}

/// Begins to move a copy and ends that.
fn moved(catalogue: &mut Catalogue, shard: u32, from: u32, to: u32) {
    let Reply::Moving(moving) = catalogue.apply(&move_(shard, from, to)) else { panic!("{shard}: {from} to {to}") };
    let members = moving.voters_of(&catalogue.shards()[&ShardId(shard)]).into_keys().collect();
    for next in [MoveStep::Switch, MoveStep::Finish(members)] {
        assert!(matches!(catalogue.apply(&step(moving.id.0, next)), Reply::Moving(_)));
    }
}

/// A known node that has started with another release.
fn runs(id: u32, newest: ClusterVersion) -> Command {
    with_zone(node(id, 7_172), "", newest)
}

fn with_zone(node: NodeSpec, zone: &str, newest: ClusterVersion) -> Command {
    Command::Register { node, location: Location { zone: zone.into(), provider: String::new() }, newest }
}

fn created(reply: Reply) -> DatabaseId {
    let Reply::Database(database) = reply else { panic!("{reply:?}") };
    database.id
}

fn refused(reply: Reply) -> (Code, String) {
    let Reply::Refused(refused) = reply else { panic!("{reply:?}") };
    (refused.code(), refused.to_string())
}

#[test]
fn forming_places_every_shard_and_gives_every_slot() {
    let catalogue = formed(6);
    assert_eq!(catalogue.cluster(), Some(ClusterId(7)));
    assert_eq!(catalogue.shards().len(), 6);
    let ids: Vec<_> = catalogue.shards().values().flat_map(|s| &s.replicas).map(|r| r.id.0).collect();
    assert_eq!(ids, (1..=18).collect::<Vec<_>>(), "replica ids are fresh");
    for node in catalogue.nodes().keys() {
        let leads = |s: &&Shard| s.replicas.iter().any(|r| r.id == s.preferred && r.node == *node);
        assert_eq!(catalogue.shards().values().filter(leads).count(), 2);
    }
    let epoch = &catalogue.epochs()[&EpochId(0)];
    assert_eq!(epoch.range, TimeRange::ALL);
    assert!(epoch.table.shards().iter().all(|s| catalogue.shards().contains_key(s)));
    assert_eq!(catalogue.placements()[PLACEMENT_DEFAULT].replication, 3);
}

#[test]
fn a_cluster_is_begun_once() {
    let mut catalogue = Catalogue::default();
    for command in [create("a", false), join(node(1, 1)), Command::Form] {
        assert_eq!(refused(catalogue.apply(&command)).0, Code::NotReady, "{command:?}");
    }
    let with = |nodes, shards, replication| Command::Init { cluster: ClusterId(7), nodes, shards, replication };
    for (command, code, says) in [
        (
            with(0, 1, 1),
            Code::OverLimit,
            "0 nodes: a cluster begins with 1 to 256, and others can join until it has 512",
        ),
        (with(257, 1, 1), Code::OverLimit, "257 nodes"),
        (with(3, 0, 1), Code::OverLimit, "0 shards"),
        (with(3, 1_025, 1), Code::OverLimit, "1025 shards"),
        (with(1, 1, 3), Code::BadRequest, "3 replicas of each shard need as many nodes"),
        (with(3, 1, 0), Code::BadRequest, "0 replicas"),
    ] {
        let (found, message) = refused(catalogue.apply(&command));
        assert!(found == code && message.starts_with(says), "{found} {message}");
    }
    assert_eq!(catalogue.encode(), Catalogue::default().encode(), "a refusal changes nothing");

    assert_eq!(catalogue.apply(&init(7, 2)), Reply::Initialised);
    assert_eq!(catalogue.apply(&init(7, 2)), Reply::Initialised, "the same again");
    for other in [init(7, 3), init(8, 2)] {
        let (code, message) = refused(catalogue.apply(&other));
        assert_eq!(code, Code::ClusterExists);
        assert!(message.ends_with("7 is already initialized: further nodes only need --join"));
    }
    assert_eq!(catalogue.version(), 1);
}

#[test]
fn shards_wait_for_their_nodes() {
    let mut catalogue = Catalogue::default();
    catalogue.apply(&init(7, 2));
    catalogue.apply(&join(node(1, 1)));
    catalogue.apply(&join(node(2, 1)));
    for command in [Command::Form, create("a", false)] {
        let (code, message) = refused(catalogue.apply(&command));
        assert_eq!(code, Code::NotReady);
        assert!(message.contains("2 of 3 nodes have joined"), "{message}");
    }
    assert!(!catalogue.is_formed());
    catalogue.apply(&join(node(3, 1)));
    assert_eq!(catalogue.apply(&Command::Form), Reply::Formed);
    let version = catalogue.version();
    assert_eq!(catalogue.apply(&Command::Form), Reply::Formed);
    assert_eq!(catalogue.apply(&join(node(4, 1))), Reply::Joined(NodeId(4)), "a formed cluster takes nodes, too");
    assert_eq!((catalogue.version(), catalogue.shards().len()), (version + 1, 2));
}

#[test]
fn a_directory_joins_once_and_an_address_is_one_directory() {
    let mut catalogue = formed(1);
    let version = catalogue.version();
    assert_eq!(catalogue.apply(&join(node(2, 7_172))), Reply::Joined(NodeId(2)), "asked again, the same id");
    assert_eq!(catalogue.version(), version);
    assert_eq!(catalogue.apply(&join(node(2, 9_000))), Reply::Joined(NodeId(2)), "and its new addresses");
    assert_eq!(catalogue.nodes()[&NodeId(2)].addr_raft, "n2:9001");

    let wiped = NodeSpec { nonce: 77, ..node(2, 9_000) };
    let (code, message) = refused(catalogue.apply(&join(wiped.clone())));
    assert_eq!(code, Code::LostDisk);
    assert!(message.starts_with("n2 of this cluster is registered at n2:9000"), "{message}");
    let one_port = NodeSpec { addr_data: "x:1".into(), addr_http: "x:2".into(), ..wiped.clone() };
    assert!(refused(catalogue.apply(&join(one_port))).1.contains("registered at n2:9001"));
    let (code, _) = refused(catalogue.apply(&Command::RegisterNode(wiped)));
    assert_eq!(code, Code::LostDisk, "its id does not help it");
    let elsewhere = NodeSpec { region: "far".into(), ..node(2, 9_000) };
    assert_eq!(refused(catalogue.apply(&join(elsewhere))).0, Code::WrongCluster);
    assert_eq!(catalogue.nodes().len(), 3);
    let fourth = catalogue.apply(&join(NodeSpec { nonce: 78, ..node(2, 7_172) }));
    assert_eq!(fourth, Reply::Joined(NodeId(4)), "an address that nobody has any more");
}

#[test]
fn a_node_may_change_its_addresses_and_nothing_else() {
    let mut catalogue = formed(1);
    let version = catalogue.version();
    let moved = node(2, 9_000);
    assert_eq!(catalogue.apply(&Command::RegisterNode(moved.clone())), Reply::NodeRegistered);
    assert_eq!((&catalogue.nodes()[&NodeId(2)], catalogue.version()), (&moved, version + 1));
    assert_eq!(catalogue.apply(&Command::RegisterNode(moved.clone())), Reply::NodeRegistered);
    assert_eq!(catalogue.version(), version + 1, "nothing changed");
    let elsewhere = NodeSpec { region: "far".into(), ..moved };
    assert_eq!(refused(catalogue.apply(&Command::RegisterNode(elsewhere))).0, Code::WrongCluster);
    assert_eq!(refused(catalogue.apply(&Command::RegisterNode(node(4, 1)))).0, Code::NoGroup);
}

#[test]
fn a_name_gets_a_new_id_each_time() {
    let mut catalogue = formed(2);
    let first = created(catalogue.apply(&create("a", false)));
    assert_eq!(refused(catalogue.apply(&create("a", false))).0, Code::DatabaseExists);
    assert_eq!(created(catalogue.apply(&create("a", true))), first);
    catalogue.apply(&register(first.0, &[("m", "f", FieldType::I64)]));

    assert_eq!(catalogue.apply(&drop_("a")), Reply::Dropped(first));
    assert_eq!(refused(catalogue.apply(&drop_("a"))).0, Code::NoDatabase);
    assert_eq!(refused(catalogue.apply(&register(first.0, &[]))).0, Code::NoDatabase);
    let second = created(catalogue.apply(&create("a", true)));
    assert!(second > first);
    assert_eq!(catalogue.database("a").map(|d| d.id), Some(second));
    assert_eq!(catalogue.field_type(second, "m", "f"), None, "types go with the id, not with the name");
    assert_eq!(catalogue.field_type(first, "m", "f"), None);
}

#[test]
fn a_drop_is_remembered_until_every_shard_has_confirmed() {
    let mut catalogue = formed(2);
    let id = created(catalogue.apply(&create("a", false)));
    assert_eq!(refused(catalogue.apply(&confirm(id.0, 1))).1, "database d1 is not dropped");
    assert_eq!(refused(catalogue.apply(&confirm(9, 1))).0, Code::NoDatabase);
    catalogue.apply(&drop_("a"));
    for (shard, left) in [(2, 1), (2, 1), (77, 1), (1, 0), (1, 0)] {
        assert_eq!(catalogue.apply(&confirm(id.0, shard)), Reply::Confirmed);
        assert_eq!(catalogue.dropped().get(&id).map_or(0, |d| d.waiting.len()), left);
    }
    assert!(catalogue.dropped().is_empty());
    assert_eq!(catalogue.version(), 10, "init, three joins, raise, form, create, drop, two confirmations");
}

#[test]
fn integers_become_floats_and_nothing_else_does() {
    let mut catalogue = formed(1);
    let id = created(catalogue.apply(&create("a", false)));
    let fields = [
        ("m", "i", FieldType::I64),
        ("m", "u", FieldType::U64),
        ("m", "f", FieldType::F64),
        ("m", "s", FieldType::Str),
    ];
    catalogue.apply(&register(id.0, &fields));
    let (known, cursor) = (catalogue.clone(), catalogue.fields_since(0).1);
    let told = |reply| refused(reply).1;
    assert_eq!(
        told(catalogue.apply(&make_float("a", &[("m", "i"), ("m", "s")]))),
        "field \"s\" of measurement \"m\" is string: only integers can become floats"
    );
    assert_eq!(told(catalogue.apply(&make_float("a", &[("m", "x")]))), "measurement \"m\" has no field \"x\"");
    assert_eq!(catalogue.encode(), known.encode(), "a refusal changes nothing");
    catalogue.take_changes();
    created(catalogue.apply(&make_float("a", &[("m", "i"), ("m", "u"), ("m", "f")])));
    assert_eq!(["i", "u", "f"].map(|f| catalogue.field_type(id, "m", f)), [Some(FieldType::F64); 3]);
    let news: Vec<_> = catalogue.fields_since(cursor).0.iter().map(|record| &*record.field).collect();
    assert_eq!(news, ["i", "u"], "what those hear who follow");
    let reread = Catalogue::decode(&catalogue.encode()).expect("what was encoded");
    assert_eq!(reread.fields(id), catalogue.fields(id));
    let mut store: BTreeMap<_, _> = known.sections().into_iter().collect();
    for (key, value) in catalogue.take_changes() {
        match value {
            Some(value) => drop(store.insert(key, value)),
            None => drop(store.remove(&key)),
        }
    }
    assert_eq!(store, catalogue.sections().into_iter().collect(), "a store that follows");
    let version = catalogue.version();
    created(catalogue.apply(&make_float("a", &[("m", "i")])));
    assert_eq!(catalogue.version(), version, "nothing is new");
}

#[test]
fn a_longer_retention_brings_nothing_back() {
    const DAY: i64 = 86_400_000_000_000;
    let mut catalogue = formed(1);
    let id = created(catalogue.apply(&create("a", false)));
    let mut kept_from = |retention: i64, now: i64| {
        created(catalogue.apply(&alter("a", Some(retention), None, now)));
        let reread = Catalogue::decode(&catalogue.encode()).expect("what was encoded");
        assert_eq!(reread.kept_from(id), catalogue.kept_from(id));
        catalogue.kept_from(id).map(Timestamp::nanos)
    };
    assert_eq!(kept_from(7 * DAY, 100 * DAY), None, "for ever before");
    assert_eq!(kept_from(DAY, 100 * DAY), None, "shorter");
    let gone = Some(99 * DAY + CUTOFF_AHEAD_NANOS);
    assert_eq!(kept_from(30 * DAY, 100 * DAY), gone, "the day before is kept");
    assert_eq!(kept_from(0, 100 * DAY), gone, "what is gone stays gone");
    let version = catalogue.version();
    created(catalogue.apply(&alter("a", Some(0), Some(5), 0)));
    assert_eq!(catalogue.version(), version, "nothing is new");
    assert_eq!(refused(catalogue.apply(&alter("b", None, None, 0))).0, Code::NoDatabase);
    catalogue.apply(&drop_("a"));
    assert_eq!(catalogue.kept_from(id), None);
}

#[test]
fn bad_settings_are_refused() {
    let mut catalogue = formed(1);
    let with = |shard_by: Option<Vec<String>>, retention| Command::CreateDatabase {
        name: "a".into(),
        shard_by,
        retention,
        future: span(0),
        if_absent: false,
    };
    let negative = negative_duration();
    for (command, says) in [
        (create("-a", true), "invalid database name"),
        (with(Some(vec![]), span(0)), "`shard_by` needs"),
        (with(Some(vec!["a\0".into()]), span(0)), "`shard_by` needs"),
        (with(None, negative), "retention is -1 ns"),
    ] {
        let (code, message) = refused(catalogue.apply(&command));
        assert_eq!(code, Code::BadRequest);
        assert!(message.contains(says), "{message}");
    }
    let unsorted = with(Some(["b", "a", "b"].map(String::from).into()), span(0));
    catalogue.apply(&unsorted);
    assert_eq!(catalogue.database("a").unwrap().shard_by, Some(vec!["a".to_owned(), "b".to_owned()]));
}

/// Makes a duration that only malicious bytes can contain.
fn negative_duration() -> Duration {
    postcard::from_bytes(&postcard::to_vec(&-1_i64).unwrap()).unwrap()
}

#[test]
fn a_field_keeps_its_first_type() {
    let mut catalogue = formed(1);
    catalogue.apply(&create("a", false));
    let reply = catalogue.apply(&register(
        1,
        &[
            ("m", "f", FieldType::F64),
            ("m", "f", FieldType::Str),
            ("m", "g", FieldType::Bool),
            ("m", "f", FieldType::F64),
        ],
    ));
    let Reply::Fields { conflicts, over_limit } = reply else { panic!("{reply:?}") };
    assert_eq!(conflicts.len(), 1);
    assert_eq!(conflicts[0].to_string(), "field \"f\" of measurement \"m\" is float, not string");
    assert!(over_limit.is_empty());
    assert_eq!(catalogue.field_type(DatabaseId(1), "m", "f"), Some(FieldType::F64));
    assert_eq!(catalogue.field_type(DatabaseId(1), "m", "g"), Some(FieldType::Bool));
    assert_eq!(catalogue.fields(DatabaseId(1)).map(|m| m["m"].len()), Some(2));

    let version = catalogue.version();
    catalogue.apply(&register(1, &[("m", "g", FieldType::Bool), ("m", "g", FieldType::I64)]));
    assert_eq!(catalogue.version(), version, "nothing new");
    let (code, _) = refused(catalogue.apply(&register(1, &[("m", "h", FieldType::Bool), ("", "i", FieldType::Bool)])));
    assert_eq!(code, Code::BadRequest);
    assert_eq!(catalogue.field_type(DatabaseId(1), "m", "h"), None, "a refused command changes nothing");
}

#[test]
fn a_full_measurement_refuses_one_field_at_a_time() {
    let mut catalogue = formed(1);
    catalogue.apply(&create("a", false));
    let names: Vec<_> = (0..=FIELDS_MAX).map(|i| format!("f{i}")).collect();
    let mut fields: Vec<_> = names.iter().map(|f| ("m", f.as_str(), FieldType::U64)).collect();
    fields.push(("other", "f", FieldType::U64));
    let Reply::Fields { conflicts, over_limit } = catalogue.apply(&register(1, &fields)) else { panic!() };
    assert!(conflicts.is_empty());
    assert_eq!(over_limit.iter().map(|f| f.field.as_str()).collect::<Vec<_>>(), ["f1024"]);
    assert_eq!(over_limit[0].code(), Code::OverLimit);
    assert_eq!(catalogue.fields(DatabaseId(1)).map(|m| (m["m"].len(), m["other"].len())), Some((FIELDS_MAX, 1)));
}

#[test]
fn watchers_follow_the_log_of_fields() {
    let mut catalogue = formed(1);
    for name in ["a", "b"] {
        catalogue.apply(&create(name, false));
    }
    catalogue.apply(&register(1, &[("m", "x", FieldType::I64)]));
    catalogue.apply(&register(2, &[("m", "y", FieldType::I64), ("m", "z", FieldType::I64)]));
    let names = |from: &Catalogue, cursor| {
        let (records, next) = from.fields_since(cursor);
        (records.iter().map(|r| r.field.clone()).collect::<Vec<_>>(), next)
    };
    assert_eq!(names(&catalogue, 0), (vec!["x".into(), "y".into(), "z".into()], 3));
    catalogue.apply(&drop_("a"));
    catalogue.apply(&register(2, &[("m", "w", FieldType::I64)]));
    assert_eq!(names(&catalogue, 3), (vec!["w".into()], 4));
    assert_eq!(names(&catalogue, 0), (vec!["y".into(), "z".into(), "w".into()], 4));
    assert_eq!(names(&catalogue, 99), (vec![], 4), "a watcher from further on is brought back");
    assert_eq!(names(&Catalogue::decode(&catalogue.encode()).unwrap(), 2), (vec!["z".into(), "w".into()], 4));
}

#[test]
fn a_drain_ends_by_itself_or_when_it_is_ended() {
    let mut catalogue = formed(2);
    let drain = |until| Command::Drain { node: NodeId(2), until: at(until) };
    assert_eq!(catalogue.apply(&drain(100)), Reply::Drained);
    assert!(catalogue.is_drained(NodeId(2), at(99)) && !catalogue.is_drained(NodeId(2), at(100)));
    assert!(!catalogue.is_drained(NodeId(1), at(0)));
    let first = catalogue.drains()[&NodeId(2)].begun;
    assert_eq!((catalogue.apply(&drain(100)), catalogue.version()), (Reply::Drained, first), "asked again");
    assert_eq!(catalogue.apply(&drain(200)), Reply::Drained);
    // A node that is back ends the drain before its start, and no later one.
    assert_eq!(catalogue.apply(&Command::Undrain { node: NodeId(2), begun: Some(first) }), Reply::Drained);
    assert!(catalogue.is_drained(NodeId(2), at(150)));
    assert_eq!(catalogue.apply(&Command::Undrain { node: NodeId(2), begun: None }), Reply::Drained);
    assert!(catalogue.drains().is_empty());
    let unknown = Command::Drain { node: NodeId(9), until: at(1) };
    assert_eq!(refused(catalogue.apply(&unknown)).1, "n9 is not a node of this cluster");
}
