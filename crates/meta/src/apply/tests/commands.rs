//! Tests of encoded commands, and of any commands in any order.

use proptest::prelude::*;

use super::*;

/// Golden bytes of log entries. Existing logs hold such entries: a difference here needs a new version number.
#[test]
fn commands_are_written_as_they_were() {
    let node =
        NodeSpec { addr_raft: "b".into(), addr_http: "c".into(), addr_data: "a".into(), nonce: 300, ..node(1, 0) };
    let settings = Command::CreateDatabase {
        name: "x".into(),
        shard_by: Some(vec!["h".into()]),
        retention: span(1),
        future: span(2),
        if_absent: true,
    };
    let one_node = Command::Init { cluster: ClusterId(300), nodes: 1, shards: 8, replication: 1 };
    for (command, bytes) in [
        (Command::Form, "0300"),
        (Command::RegisterNode(node.clone()), "030101027231016101620163ac02"),
        (settings, "0302017801010168020401"),
        (drop_("x"), "03030178"),
        (confirm(1, 2), "03040102"),
        (register(1, &[("m", "f", FieldType::F64), ("m", "g", FieldType::Str)]), "03050102016d016600016d016704"),
        (one_node, "0306ac02010801"),
        (join(node), "0307ac02027231016101620163"),
        (Command::ReplaceReplica { shard: ShardId(1), replica: ReplicaId(300) }, "030801ac02"),
        (alter("x", Some(1), None, 3), "030901780102000600"),
        (make_float("x", &[("m", "f")]), "0309017800000001016d0166"),
        (raise(&[1, 2]), "030a020201020202"),
        (runs(1, ClusterVersion::V0_2), "030b01027231076e313a37313732076e313a37313733076e313a3731373401000002"),
        (Command::Drain { node: NodeId(1), until: at(300) }, "030c01d804"),
        (Command::Undrain { node: NodeId(1), begun: Some(300) }, "030d0101ac02"),
        (Command::ConfirmFormed { shard: ShardId(300) }, "030eac02"),
        (move_(1, 2, 3), "030f01010201030000"),
        (step(1, MoveStep::Finish([ReplicaId(300)].into())), "0310010101ac0200"),
        (remove(&[1, 300], Some(Departure::IsLost)), "03110201ac02010100"),
        (forget(300), "0312ac02"),
        (apply("x", &[("a", 1), ("b", 2)], &["b"], &[Apart::Provider]), "031301780001020161010162020101620101"),
        (create_in("p", "x"), "03140170017800000a00"),
        (Command::PreferLeaders(vec![(ShardId(1), ReplicaId(300))]), "03150101ac02"),
        (Command::DropPlacement { name: "x".into() }, "03160178"),
    ] {
        let hex: String = command.encode().iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(hex, bytes, "{command:?}");
    }
}

fn any_field_type() -> impl Strategy<Value = FieldType> {
    prop::sample::select(FieldType::ALL.to_vec())
}

fn any_rules() -> impl Strategy<Value = Rules> {
    let regions = prop::collection::btree_map("r[123]", 0_u8..3, 0..3).prop_map(Voters::In);
    let voters = prop_oneof![(0_u8..5).prop_map(Voters::Anywhere), regions];
    let apart = prop::collection::btree_set(prop::sample::select(vec![Apart::Zone, Apart::Provider]), 0..2);
    let lead = prop::collection::vec("r[123]", 0..3);
    (voters, lead, apart).prop_map(|(voters, lead, apart)| Rules { voters, lead, apart })
}

/// Commands with few different names, so that they affect each other.
pub(crate) fn any_command() -> impl Strategy<Value = Command> {
    let name = || prop::sample::select(vec!["a", "b", "c", "no name"]).prop_map(String::from);
    let field = ("[mn]?", "[fgh]", any_field_type());
    let shard_by = prop::option::of(prop::collection::vec("[xy]", 0..3));
    prop_oneof![
        1 => (0_u128..3, 1_u32..4).prop_map(|(cluster, shards)| init(cluster, shards)),
        1 => (0_u32..5, 1_u16..3).prop_map(|(id, port)| join(node(id, port))),
        1 => Just(Command::Form),
        1 => (0_u32..5, 1_u16..3).prop_map(|(id, port)| Command::RegisterNode(node(id, port))),
        4 => (name(), shard_by, -1_i64..9, any::<bool>()).prop_map(|(name, shard_by, future, if_absent)| {
            let future = Duration::from_nanos(future).unwrap_or_else(negative_duration);
            Command::CreateDatabase { name, shard_by, retention: span(0), future, if_absent }
        }),
        3 => name().prop_map(|name| Command::DropDatabase { name }),
        2 => (name(), prop::option::of(0_i64..9), 0_i64..99)
            .prop_map(|(name, retention, now)| alter(&name, retention, None, now)),
        3 => (0_u32..6, 0_u32..4).prop_map(|(database, shard)| confirm(database, shard)),
        1 => (0_u32..5, 1..=ClusterVersion::NEWEST.number())
            .prop_map(|(id, newest)| runs(id, ClusterVersion::from_number(newest))),
        1 => (1..=ClusterVersion::NEWEST.number())
            .prop_map(|to| Command::RaiseVersion { to: ClusterVersion::from_number(to), nodes: vec![] }),
        1 => (0_u32..5, 0_i64..3).prop_map(|(id, until)| Command::Drain { node: NodeId(id), until: at(until) }),
        1 => (1_u32..4).prop_map(|shard| Command::ConfirmFormed { shard: ShardId(shard) }),
        3 => (1_u32..4, 0_u32..6, 0_u32..6).prop_map(|(shard, from, to)| move_(shard, from, to)),
        3 => (1_u64..4, prop_oneof![
            Just(MoveStep::Switch),
            Just(MoveStep::Cancel),
            prop::collection::btree_set((1_u64..9).prop_map(ReplicaId), 3).prop_map(MoveStep::Finish),
        ]).prop_map(|(id, one)| step(id, one)),
        2 => (prop::collection::vec(0_u32..6, 1..3), 0_usize..3).prop_map(|(nodes, how)| {
            remove(&nodes, [None, Some(Departure::Leaves), Some(Departure::IsLost)][how])
        }),
        2 => (0_u32..6).prop_map(forget),
        1 => (1_u32..4, 1_u64..9).prop_map(|(shard, id)| Command::PreferLeaders(vec![(ShardId(shard), ReplicaId(id))])),
        2 => ("[pq]", any_rules()).prop_map(|(name, rules)| Command::ApplyPlacement { name, shards: None, rules }),
        1 => "[pq]".prop_map(|name| Command::DropPlacement { name }),
        2 => ("[pq]", "[ab]").prop_map(|(placement, name)| create_in(&placement, &name)),
        1 => (1_u32..4, 1_u64..9)
            .prop_map(|(shard, id)| Command::ReplaceReplica { shard: ShardId(shard), replica: ReplicaId(id) }),
        1 => (0_u32..5, prop::option::of(0_u64..30))
            .prop_map(|(id, begun)| Command::Undrain { node: NodeId(id), begun }),
        6 => (0_u32..6, prop::collection::vec(field, 0..6))
            .prop_map(|(database, fields)| Command::RegisterFields { database: DatabaseId(database), fields }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn replicas_agree_and_refusals_change_nothing(commands in prop::collection::vec(any_command(), 0..24)) {
        let (mut one, mut two) = (formed(2), formed(2));
        let mut types = std::collections::BTreeMap::new();
        let mut ids = BTreeSet::new();
        for command in &commands {
            let before = one.clone();
            let reply = one.apply(command);
            // The other replica restarts before each command, and reads the command from its log.
            two = Catalogue::decode(&two.encode()).unwrap();
            prop_assert_eq!(&reply, &two.apply(&Command::decode(&command.encode()).unwrap()));
            prop_assert_eq!(Reply::decode(&reply.encode()), Ok(reply.clone()));
            prop_assert_eq!(one.encode(), two.encode());
            prop_assert_eq!(one.version() == before.version(), one.encode() == before.encode());
            if let Reply::Refused(_) = &reply {
                prop_assert_eq!(one.version(), before.version());
            }
            if let Reply::Database(database) = &reply && !before.databases().contains_key(&database.id) {
                prop_assert!(ids.insert(database.id), "{} is given twice", database.id);
            }
            for record in one.fields_since(0).0 {
                let name = (record.database, record.measurement.clone(), record.field.clone());
                prop_assert_eq!(*types.entry(name).or_insert(record.field_type), record.field_type);
                let found = one.field_type(record.database, &record.measurement, &record.field);
                prop_assert_eq!(found, Some(record.field_type));
            }
        }
    }

    #[test]
    fn any_bytes_are_a_command_or_an_error(mut bytes: Vec<u8>, version in prop::bool::weighted(0.9)) {
        if version && !bytes.is_empty() {
            bytes[0] = crate::codec::VERSION;
        }
        if let Ok(command) = Command::decode(&bytes) {
            prop_assert_eq!(Command::decode(&command.encode()), Ok(command.clone()));
            let _ = formed(1).apply(&command);
        }
    }

    #[test]
    fn a_damaged_command_is_a_command_or_an_error(command in any_command(), at: prop::sample::Index, byte: u8) {
        let mut bytes = command.encode();
        let at = at.index(bytes.len());
        bytes[at] = byte;
        if let Ok(command) = Command::decode(&bytes) {
            let _ = formed(1).apply(&command);
        }
        prop_assert!(Command::decode(&bytes[..at]).is_err(), "a part of a command is none");
    }
}
