//! Applies commands to the catalogue. Deterministic: the same commands give the same state, the same bytes and the same
//! replies on every replica. No command that decodes may cause a panic, and a refused command changes nothing.

mod field_types;

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::limits::{FIRST_NODES_MAX, FIRST_SHARDS_MAX, NODES_MAX, SHARD_BY_TAGS_MAX};
use meridian_types::{
    ClusterVersion, DatabaseId, Duration, Epoch, EpochId, Incarnation, Mutant, NodeId, ReplicaId, ShardId, TimeRange,
    Timestamp, database_name_is_valid, identifier_is_valid, name_is_valid,
};

use crate::assignment::{Load, ReplicaNodes};
use crate::catalogue::{Catalogue, Database, Dropped, Formation, Placement, Replica, Shard, Versions};
use crate::command::{Command, Location, NodeSpec};
use crate::departures::Departure;
use crate::placement::{PLACEMENT_DEFAULT, Rules};
use crate::reply::{Refused, Reply};
use crate::ring::slot_table;
use crate::sections::Section;
use crate::topology::Topology;

/// Limit on how far a shard's cutoff may be ahead of the one that the retention gives.
const CUTOFF_AHEAD_NANOS: i64 = 60 * 1_000_000_000;

impl Catalogue {
    /// Applies one command of the log.
    pub fn apply(&mut self, command: &Command) -> Reply {
        self.try_apply(command).unwrap_or_else(Reply::Refused)
    }

    fn try_apply(&mut self, command: &Command) -> Result<Reply, Refused> {
        if let Command::Init { cluster, nodes, shards, replication } = command {
            let (cluster, nodes, shards, replication) = (*cluster, *nodes, *shards, *replication);
            return self.init(Formation { cluster, nodes, shards, replication });
        }
        let formation = self.formation.ok_or(Refused::NotInitialised)?;
        let (since, written) = (command.since(), self.versions.written);
        if since > written && !matches!(command, Command::RaiseVersion { .. }) {
            return Err(Refused::NotYet { since, written });
        }
        self.dispatch(command, formation)
    }

    fn dispatch(&mut self, command: &Command, formation: Formation) -> Result<Reply, Refused> {
        match command {
            Command::Join { nonce, region, addr_data, addr_raft, addr_http } => {
                let (addr_data, addr_raft, addr_http) = (addr_data.clone(), addr_raft.clone(), addr_http.clone());
                let (id, region, nonce) = (NodeId(self.counters.next_node), region.clone(), *nonce);
                self.join(NodeSpec { id, region, addr_data, addr_raft, addr_http, nonce }).map(Reply::Joined)
            }
            Command::RegisterNode(node) => self.register_node(node),
            Command::RaiseVersion { to, nodes } => self.raise_version(*to, nodes.iter().copied().collect()),
            Command::Register { node, location, newest } => self.register(node, location, *newest),
            Command::Form => self.form(formation),
            Command::SetAuthentication { is_enabled, admin, now } => self.set_authentication(*is_enabled, *admin, *now),
            _ if !self.is_formed() => Err(self.not_formed(formation)),
            Command::Init { .. } => unreachable!("answered by `try_apply`"),
            Command::CreateDatabase { name, shard_by, retention, future, if_absent } => {
                self.create_database(PLACEMENT_DEFAULT, name, (shard_by.as_deref(), *retention, *future), *if_absent)
            }
            Command::CreatePlacedDatabase { placement, name, shard_by, retention, future, if_absent } => {
                self.create_database(placement, name, (shard_by.as_deref(), *retention, *future), *if_absent)
            }
            Command::AlterDatabase { name, retention, future, now, floats } => {
                self.alter_database(name, (*retention, *future), *now, floats)
            }
            Command::ChangePolicy { change, now } => self.change_policy(change, *now),
            Command::DropMeasurement { databases, measurement } => Ok(self.drop_measurement(databases, measurement)),
            Command::ConfirmFence { version, shard } => Ok(self.confirm_fence(*version, *shard)),
            Command::DropDatabase { name } if self.has_policies() => self.drop_with_policies(name, None),
            Command::DropDatabase { name } => self.drop_database(name),
            Command::ConfirmDropped { database, shard } => self.confirm_dropped(*database, *shard),
            Command::RegisterFields { database, fields } => self.register_fields(*database, fields),
            Command::DeclareTable(table, fields) => self.declare_table(table, fields),
            Command::ReplaceReplica { shard, replica } => self.replace_replica(*shard, *replica),
            Command::Drain { node, until } => self.drain(*node, *until),
            Command::Undrain { node, begun } => self.undrain(*node, *begun),
            Command::ConfirmFormed { shard } => self.confirm_formed(*shard),
            Command::MoveReplica { shard, from, to, reason, now } => {
                self.move_replica(*shard, (*from, *to), *reason, *now)
            }
            Command::StepMove { id, step, now } => self.step_move(*id, step, *now),
            Command::RemoveNodes { nodes, how, now } => self.remove_nodes(nodes, *how, *now),
            Command::PreferLeaders(leaders) => Ok(self.prefer_leaders(leaders)),
            Command::ForgetNode { node } => self.forget_node(*node),
            Command::ApplyPlacement { name, shards, rules } => self.apply_placement(name, *shards, rules),
            Command::DropPlacement { name } => self.drop_placement(name),
            Command::CreateToken { hash, token } => self.create_token(*hash, token),
            Command::RevokeToken { name, now } => self.revoke_token(name, *now),
            Command::SetLimits { database, change } => self.set_limits(database, *change),
            Command::ReportSeries { database, epoch, series } => Ok(self.report_series(database, *epoch, *series)),
            Command::RecordBackup(time) => Ok(self.record_backup(*time)),
            Command::Restore(id, step) => self.step_restore(*id, step),
            Command::Recover { lost, stalled, now } => self.recover(lost, stalled, *now),
            Command::StepRecovery(shard, step) => Ok(self.step_recovery(*shard, *step)),
            Command::ChangePlacement(change) => self.change_placement(change),
            Command::StepResize { placement, attempt, step } => self.step_resize(placement, *attempt, step),
            Command::ExpireEpoch { epoch, now } => self.expire_epoch(*epoch, *now),
            Command::MoveReader { shard, from, to } => self.move_reader(*shard, *from, *to),
            Command::ConfirmReader(shard, replica) => Ok(self.confirm_reader(*shard, *replica)),
            Command::Continuous(change) => self.change_continuous(change),
            Command::SetMetricSettings(database, change) => self.change_metric_settings(database, change),
            Command::RuleFiles(change) => self.change_rule_files(change),
            Command::ProtectWindows(added) => Ok(self.protect_all_windows(added)),
            Command::Cold(change) => self.change_cold(change),
            Command::SeriesSettings(database, change) => self.change_series(*database, change),
            Command::History(change) => Ok(self.change_history(change)),
            Command::Names(change) => self.change_names(change),
            Command::Overrides(change, now) => self.change_overrides(change, *now),
            Command::Tokens(change) => self.change_tokens(change),
            Command::Tasks(change) => self.change_tasks(change),
            Command::RepairCutoffs { now } => Ok(self.repair_cutoffs(*now)),
            Command::WithdrawBorder { placement, epoch } => self.begin_withdrawal(placement, *epoch),
        }
    }

    fn init(&mut self, formation: Formation) -> Result<Reply, Refused> {
        if let Some(begun) = self.formation {
            return if begun == formation {
                Ok(Reply::Initialised)
            } else {
                Err(Refused::AlreadyInitialised(begun.cluster))
            };
        }
        let Formation { nodes, shards, replication, .. } = formation;
        if !(1..=FIRST_NODES_MAX).contains(&nodes) {
            return Err(Refused::NodeCount(nodes));
        }
        if !(1..=FIRST_SHARDS_MAX).contains(&shards) {
            return Err(Refused::ShardCount(shards));
        }
        if !(1..=nodes).contains(&replication.into()) {
            return Err(Refused::Replication { replication, nodes });
        }
        self.formation = Some(formation);
        self.change([Section::Formation]);
        Ok(Reply::Initialised)
    }

    fn not_formed(&self, formation: Formation) -> Refused {
        Refused::NotFormed { joined: self.nodes.len(), wanted: formation.nodes }
    }

    fn form(&mut self, formation: Formation) -> Result<Reply, Refused> {
        if self.is_formed() {
            return Ok(Reply::Formed);
        }
        if self.nodes.len() < formation.nodes as usize {
            return Err(self.not_formed(formation));
        }
        let Formation { nodes, shards, replication, .. } = formation;
        let topology = Topology::of(self);
        let (load, demand) =
            (Load::empty(&topology, self.nodes.keys().copied()), topology.demand(&Rules::anywhere(replication)));
        let seats = self.assign(load, &demand, shards, &[]).ok_or(Refused::Replication { replication, nodes })?;
        for (id, seats) in (1..=shards).map(ShardId).zip(seats) {
            let shard = self.seat_shard(id, &seats);
            self.shards.insert(id, shard);
        }
        let ids: Vec<_> = self.shards.keys().copied().collect();
        let epoch = Epoch { id: EpochId(0), range: TimeRange::ALL, table: slot_table(&ids) };
        self.epochs.insert(epoch.id, epoch);
        let placement = Placement { name: PLACEMENT_DEFAULT.to_owned(), replication };
        self.placements.insert(placement.name.clone(), placement);
        self.change([Section::Placements, Section::Shards, Section::Epochs]);
        Ok(Reply::Formed)
    }

    /// Makes a new shard with fresh replica ids, on the nodes of `seats`.
    pub(crate) fn seat_shard(&mut self, id: ShardId, seats: &ReplicaNodes) -> Shard {
        let first = self.counters.next_replica;
        self.counters.next_replica += seats.nodes.len() as u64;
        let replicas: Vec<_> =
            (first..).map(ReplicaId).zip(&seats.nodes).map(|(id, node)| Replica { id, node: *node }).collect();
        let preferred = replicas.iter().find(|r| r.node == seats.preferred).expect("a shard's leader has a seat").id;
        Shard { id, incarnation: Incarnation(1), replicas, preferred, former: Some(preferred) }
    }

    fn join(&mut self, node: NodeSpec) -> Result<NodeId, Refused> {
        if let Some(known) = self.nodes.values().find(|known| known.nonce == node.nonce) {
            let id = known.id;
            return self.register_node(&NodeSpec { id, ..node }).map(|_| id);
        }
        if let Some((id, _)) = self.forgotten.iter().find(|(_, nonce)| **nonce == node.nonce) {
            return Err(Refused::Removed(*id));
        }
        let stays = |known: &&NodeSpec| self.departure(known.id) != Some(Departure::IsLost);
        let mut others = self.nodes.values().filter(stays);
        if let Some((known, address)) = others.find_map(|known| Some((known.id, shared(known, &node)?))) {
            if Mutant::ReuseNodeId.is_planted() {
                self.nodes.insert(known, NodeSpec { id: known, ..node });
                return Ok(known);
            }
            return Err(Refused::AnotherDirectory { node: known, address: address.to_owned() });
        }
        let (id, given) = (node.id, self.counters.next_node);
        // The limit on nodes is reached long before the ids are used up.
        let most = if self.versions.written > ClusterVersion::V0_1 { NODES_MAX } else { FIRST_NODES_MAX };
        let next = given.checked_add(1).filter(|_| self.nodes.len() < most as usize);
        self.counters.next_node = next.ok_or(Refused::NodeCount(self.nodes.len() as u32 + 1))?;
        let before = self.nodes.insert(id, node);
        assert!(before.is_none(), "{id} is given twice");
        self.change([Section::Nodes]);
        if self.versions.written > ClusterVersion::V0_1 {
            // Before it may join, a node is asked whether it can read this version.
            self.versions.nodes.insert(id, self.versions.written);
            self.changed.insert(Section::Versions);
        }
        Ok(id)
    }

    fn register_node(&mut self, node: &NodeSpec) -> Result<Reply, Refused> {
        if self.is_forgotten(node.id) {
            return Err(Refused::Removed(node.id));
        }
        let known = self.nodes.get_mut(&node.id).ok_or(Refused::UnknownNode(node.id))?;
        if known.nonce != node.nonce {
            return Err(Refused::AnotherDirectory { node: known.id, address: known.addr_data.clone() });
        }
        if known.region != node.region {
            let (stored, given) = (known.region.clone(), node.region.clone());
            return Err(Refused::RegionChanged { node: node.id, stored, given });
        }
        // Two nodes may swap their addresses, one after the other: every connection checks which node answers.
        if known != node {
            *known = node.clone();
            self.change([Section::Nodes]);
        }
        Ok(Reply::NodeRegistered)
    }

    /// A node's recorded version takes precedence over its answer in the command, which may be older than the record.
    fn raise_version(&mut self, to: ClusterVersion, told: BTreeMap<NodeId, ClusterVersion>) -> Result<Reply, Refused> {
        if to <= self.versions.written {
            return Ok(Reply::Raised(self.versions.written));
        }
        let newest = |id: &NodeId| self.versions.nodes.get(id).or(told.get(id)).copied();
        let nodes: BTreeMap<_, _> =
            self.nodes.keys().map(|id| (*id, newest(id).unwrap_or(ClusterVersion::V0_1))).collect();
        if let Some((node, newest)) = nodes.iter().find(|(_, newest)| **newest < to) {
            return Err(Refused::TooOld { node: *node, newest: *newest, to });
        }
        if !self.has_policies() && to >= ClusterVersion::V0_3 {
            self.adopt_policies();
        }
        self.versions = Versions { written: to, nodes };
        self.rewrite_rule_sections();
        self.change([Section::Versions]);
        Ok(Reply::Raised(to))
    }

    fn register(&mut self, node: &NodeSpec, location: &Location, newest: ClusterVersion) -> Result<Reply, Refused> {
        if newest < self.versions.written {
            return Err(Refused::TooOld { node: node.id, newest, to: self.versions.written });
        }
        let id = match node.id {
            NodeId(0) => self.join(NodeSpec { id: NodeId(self.counters.next_node), ..node.clone() })?,
            id => self.register_node(node).map(|_| id)?,
        };
        if self.versions.nodes.insert(id, newest) != Some(newest) {
            self.change([Section::Versions]);
        }
        if self.location(id) != location {
            self.locations.insert(id, location.clone());
            self.locations.retain(|_, location| *location != Location::default());
            self.change([Section::Locations]);
        }
        Ok(Reply::Joined(id))
    }

    fn create_database(
        &mut self,
        placement: &str,
        name: &str,
        (shard_by, retention, future): (Option<&[String]>, Duration, Duration),
        if_absent: bool,
    ) -> Result<Reply, Refused> {
        let is_ascii_only = self.versions.written < ClusterVersion::V0_2;
        if is_ascii_only && !name.is_ascii() && identifier_is_valid(name) {
            return Err(Refused::NotYet { since: ClusterVersion::V0_2, written: self.versions.written });
        }
        if !database_name_is_valid(name) {
            return Err(Refused::DatabaseName(name.to_owned()));
        }
        if self.versions.written < ClusterVersion::V0_3 && !identifier_is_valid(name) {
            return Err(Refused::NotYet { since: ClusterVersion::V0_3, written: self.versions.written });
        }
        let shard_by = shard_by.map(checked_shard_by).transpose()?;
        check_spans(Some(retention), Some(future))?;
        if let Some(database) = self.database(name) {
            return if if_absent {
                Ok(Reply::Database(database.clone()))
            } else {
                Err(Refused::DatabaseExists(name.to_owned()))
            };
        }
        let database = self.insert_database(placement, name, (shard_by, retention, future))?;
        if self.has_policies() {
            self.list_as_default(name);
        }
        Ok(Reply::Database(database))
    }

    /// Adds a stored database whose name is free and whose settings are checked.
    pub(crate) fn insert_database(
        &mut self,
        placement: &str,
        name: &str,
        (shard_by, retention, future): (Option<Vec<String>>, Duration, Duration),
    ) -> Result<Database, Refused> {
        self.check_not_restoring(Some(name))?;
        if !self.placements.contains_key(placement) {
            return Err(Refused::NoPlacement(placement.to_owned()));
        }
        let number = self.counters.next_database;
        self.counters.next_database = number.checked_add(1).ok_or(Refused::DatabaseIds(number))?;
        let (id, name, placement) = (DatabaseId(number), name.to_owned(), placement.to_owned());
        let database = Database { id, name, shard_by, retention, future, placement };
        let before = self.databases.insert(id, database.clone());
        assert!(before.is_none() && !self.dropped.contains_key(&id), "{id} is given twice");
        self.change([Section::Databases]);
        Ok(database)
    }

    pub(crate) fn alter_database(
        &mut self,
        name: &str,
        (retention, future): (Option<Duration>, Option<Duration>),
        now: Timestamp,
        floats: &[(String, String)],
    ) -> Result<Reply, Refused> {
        check_spans(retention, future)?;
        let id = self.database(name).ok_or_else(|| Refused::NoDatabase(name.to_owned()))?.id;
        self.make_floats(id, floats)?;
        let database = self.databases.get_mut(&id).expect("it was just found");
        let before = database.clone();
        database.retention = retention.unwrap_or(before.retention);
        database.future = future.unwrap_or(before.future);
        let database = database.clone();
        if database == before {
            return Ok(Reply::Database(database));
        }
        self.change([Section::Databases]);
        let (old, new) = (before.retention.nanos(), database.retention.nanos());
        if old > 0 && (new == 0 || new > old) {
            // Leaders that have not heard of this yet, or whose clocks are ahead, may still delete a little more.
            let gone = now.saturating_add(-old).saturating_add(CUTOFF_AHEAD_NANOS).min(now);
            let kept_from = self.kept_from.entry(id).or_insert(gone);
            *kept_from = gone.max(*kept_from);
            self.changed.insert(Section::KeptFrom);
        }
        Ok(Reply::Database(database))
    }

    fn drop_database(&mut self, name: &str) -> Result<Reply, Refused> {
        let id = self.database(name).ok_or_else(|| Refused::NoDatabase(name.to_owned()))?.id;
        self.remove_database(id);
        Ok(Reply::Dropped(id))
    }

    pub(crate) fn remove_database(&mut self, id: DatabaseId) {
        let Some(dropped) = self.databases.remove(&id) else { return };
        self.remove_fences(id);
        self.forget_cold_database(id);
        self.forget_declarations(id, None);
        self.forget_series_settings(id);
        if self.kept_from.remove(&id).is_some() {
            self.changed.insert(Section::KeptFrom);
        }
        let waiting = self.all_shards_of(&dropped.placement);
        self.dropped.insert(id, Dropped { id, name: dropped.name, waiting });
        let records = self.fields.forget(id);
        self.counters.fields = self.fields.len() as u64;
        self.changed.extend(records.into_iter().map(Section::Field));
        self.change([Section::Databases, Section::Dropped]);
    }

    fn confirm_dropped(&mut self, database: DatabaseId, shard: ShardId) -> Result<Reply, Refused> {
        if self.databases.contains_key(&database) {
            return Err(Refused::NotDropped(database));
        }
        if database.0 == 0 || database.0 >= self.counters.next_database {
            return Err(Refused::NoDatabaseId(database));
        }
        // All shards have confirmed, perhaps this one too: a shard repeats itself until it gets the reply.
        let Some(dropped) = self.dropped.get_mut(&database) else { return Ok(Reply::Confirmed) };
        if dropped.waiting.remove(&shard) {
            if dropped.waiting.is_empty() {
                self.dropped.remove(&database);
            }
            self.change([Section::Dropped]);
        }
        Ok(Reply::Confirmed)
    }

    fn replace_replica(&mut self, shard: ShardId, replica: ReplicaId) -> Result<Reply, Refused> {
        let id = ReplicaId(self.counters.next_replica);
        let known = self.shards.get(&shard).ok_or(Refused::NoShard(shard))?;
        let at = known.replicas.iter().position(|known| known.id == replica);
        self.check_not_recovering(shard)?;
        if at.is_some() && known.replicas.len() == 1 || known.is_seed(replica) {
            return Err(Refused::LastReplica { shard, replica });
        }
        let is_replaced = self.replace_moving(shard, replica, id) || self.replace_reader(shard, replica, id);
        let known = self.shards.get_mut(&shard).expect("it was just found");
        let Some(at) = at else {
            if is_replaced {
                self.counters.next_replica += 1;
                self.change([]);
            }
            // Otherwise it was replaced before, and the sender has not heard of it yet.
            return Ok(Reply::Replaced);
        };
        known.replicas[at].id = id;
        if known.preferred == replica {
            // The lowest id is the oldest replica, which has the most data. While an original replica is left, no new
            // one is chosen.
            let others = known.replicas.iter().map(|replica| replica.id).filter(|other| *other != id);
            known.preferred = others.min().expect("a shard whose copy gives way has more than one");
        }
        known.former = known.former.filter(|former| *former != replica);
        // Where the placement names regions for leaders, the new replica leads once it has everything.
        self.choose_leader(shard);
        self.counters.next_replica += 1;
        self.change([Section::Shards]);
        Ok(Reply::Replaced)
    }

    /// Records that a command changed these sections, and counts it.
    pub(crate) fn change(&mut self, sections: impl IntoIterator<Item = Section>) {
        self.counters.version += 1;
        self.changed.insert(Section::Counters);
        self.changed.extend(sections);
    }
}

/// Refuses negative durations: those decoded from bytes have not passed `Duration::from_nanos`.
pub(crate) fn check_spans(retention: Option<Duration>, future: Option<Duration>) -> Result<(), Refused> {
    let spans = [("retention", retention), ("future", future)];
    match spans.into_iter().find_map(|(what, span)| Some((what, span.filter(|span| span.nanos() < 0)?))) {
        Some((what, span)) => Err(Refused::NegativeDuration { what: what.to_owned(), nanos: span.nanos() }),
        None => Ok(()),
    }
}

/// Returns an address that both nodes have, if there is one.
fn shared<'a>(one: &'a NodeSpec, other: &NodeSpec) -> Option<&'a str> {
    let addresses =
        [(&one.addr_data, &other.addr_data), (&one.addr_raft, &other.addr_raft), (&one.addr_http, &other.addr_http)];
    addresses.into_iter().find(|(one, other)| one == other).map(|(one, _)| one.as_str())
}

/// Checks and sorts the tag names and removes duplicates, so that the order in which they were given does not matter.
fn checked_shard_by(names: &[String]) -> Result<Vec<String>, Refused> {
    let names: BTreeSet<_> = names.iter().collect();
    if !(1..=SHARD_BY_TAGS_MAX).contains(&names.len()) || !names.iter().all(|n| name_is_valid(n)) {
        return Err(Refused::ShardBy);
    }
    Ok(names.into_iter().cloned().collect())
}

#[cfg(test)]
pub(crate) mod tests;
