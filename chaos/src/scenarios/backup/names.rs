//! An operator renames, swaps, drops and undrops databases under faults, while clients write, read and list by name.
//! Each change must take effect in one step, exactly once, and for every router by the time that it is confirmed.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, TryStreamExt as _};
use meridian_proto::v1;
use meridian_proto::v1::operations_client::OperationsClient;
use meridian_trial::call::call;
use meridian_types::{ClusterVersion, Code, Failure};
use tonic::transport::Channel;

use super::clients::{SERIES, read, send, write_lines};
use super::history::{COMMON_FIELD, Mutation, Points, RowKey};
use crate::checks::{Checked, violation};
use crate::cluster::HostFault;
use crate::scenarios::testbed::{ClusterPlan, TestCluster, Testbed, must_succeed};

/// Situations that a sweep must meet.
pub(crate) const REQUIRED: &[&str] = &["rename", "swap", "drop", "undrop", "repeated request", "purge", "fault"];
/// One more than there are databases, so one is always free.
const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const CHANGES: usize = 7;
const SECOND: i64 = 1_000_000_000;

/// The id of the database that has each name.
type Naming = BTreeMap<String, u32>;

#[derive(Clone, Debug)]
enum NameChange {
    Rename(v1::RenameDatabaseRequest),
    Drop(String),
    Undrop(v1::UndropDatabaseRequest),
}

/// A write of one row, whose time is its serial number.
struct NamedWrite {
    name: &'static str,
    /// The last naming that was confirmed when it was sent.
    first: usize,
    /// The last one that was asked for when it was acknowledged; `None` if its outcome is unknown.
    last: Option<usize>,
}

struct NamedCluster<'a> {
    bed: &'a Testbed,
    cluster: TestCluster<'a>,
    /// The naming after each change that was asked for.
    namings: RefCell<Vec<Naming>>,
    /// The index of the last one that is confirmed.
    confirmed: Cell<usize>,
    writes: RefCell<BTreeMap<i64, NamedWrite>>,
}

pub(crate) async fn play(bed: &Testbed) -> Checked {
    let plan = ClusterPlan::draw(bed, bed.pick(&[3, 4, 5]), 3, ClusterVersion::NEWEST);
    let cluster = TestCluster::start(bed, "names", plan).await?;
    let named = NamedCluster { bed, cluster, namings: <_>::default(), confirmed: 0.into(), writes: <_>::default() };
    named.create_databases().await?;
    let ticks = futures::stream::iter(1..).then(async |serial| {
        bed.sleep_ms(10..60).await;
        Ok(serial)
    });
    tokio::select! {
        biased;
        changed = named.change_names() => changed?,
        sent = ticks.try_for_each_concurrent(None, |serial| named.send_request(serial)) => sent?,
    }
    named.cluster.restart().await?;
    while let Some(id) = named.dropped().pop() {
        named.apply(named.undrop(id), 1).await?;
    }
    named.check_writes().await?;
    named.cluster.compare_replicas().await?;
    named.check_purge().await
}

impl NamedCluster<'_> {
    /// Gives each database a row with a field of its own, by which readers recognise it.
    async fn create_databases(&self) -> Checked {
        for name in &NAMES[1..] {
            self.cluster.create_database(v1::CreateDatabaseRequest { name: (*name).into(), ..<_>::default() }).await?;
            self.set_grace(name, 3_600 * SECOND).await?;
        }
        let naming = self.cluster.databases().await?;
        for (name, id) in &naming {
            let rows = (0..SERIES).map(|series| RowKey { series, time: 0 }).collect();
            let write = Mutation::Write { serial: 0, rows, fields: vec![COMMON_FIELD.into(), format!("id{id}")] };
            self.bed.retry("a first write", async || send(&self.cluster, 0, name, &write).await).await?;
        }
        self.namings.borrow_mut().push(naming);
        Ok(())
    }

    async fn change_names(&self) -> Checked {
        let (bed, cluster) = (self.bed, &self.cluster);
        for _ in 0..CHANGES {
            let router = bed.pick(&[0, 1]);
            // The other router may then miss the change, and still reach some shards.
            let late_news = HostFault::Pause(cluster.routers[1 - router].clone(), vec![bed.pick(&cluster.nodes)]);
            let fault = async {
                if bed.rng.chance(0.5) {
                    late_news.last_ms(bed, 500..1_000).await;
                } else {
                    bed.sleep_ms(0..200).await;
                    HostFault::draw(cluster).last_ms(bed, 100..2_500).await;
                }
            };
            let change = async {
                bed.sleep_ms(50..150).await;
                self.apply(self.draw_change(), router).await
            };
            tokio::join!(change, fault).0?;
            cluster.wait_healthy().await?;
            let listed = BTreeSet::from_iter(self.list_dropped().await?.iter().map(|dropped| dropped.id));
            if listed != BTreeSet::from_iter(self.dropped()) {
                return Err(violation(format!("{listed:?} are listed as dropped, instead of {:?}", self.dropped())));
            }
        }
        Ok(())
    }

    fn draw_change(&self) -> NameChange {
        let (bed, names, dropped) = (self.bed, Vec::from_iter(self.naming().into_keys()), self.dropped());
        if !dropped.is_empty() && (names.len() < 2 || bed.rng.chance(0.5)) {
            return self.undrop(bed.pick(&dropped));
        }
        let from = bed.pick(&names);
        let (to, swap) = match bed.rng.below(3) {
            0 => return NameChange::Drop(from),
            1 => (self.free_name(), false),
            _ => (bed.pick(&Vec::from_iter(names.into_iter().filter(|name| *name != from))), true),
        };
        NameChange::Rename(v1::RenameDatabaseRequest { request: bed.rng.u64(), from, to, swap, ..<_>::default() })
    }

    fn undrop(&self, id: u32) -> NameChange {
        let (request, name) = (self.bed.rng.u64(), self.free_name());
        NameChange::Undrop(v1::UndropDatabaseRequest { request, id, name, ..<_>::default() })
    }

    /// Sends a change until it is confirmed, and sometimes once more.
    async fn apply(&self, change: NameChange, router: usize) -> Checked {
        let (bed, mut naming) = (self.bed, self.naming());
        tracing::info!(?change, ?naming);
        match &change {
            NameChange::Rename(v1::RenameDatabaseRequest { from, to, swap, .. }) => {
                bed.count(if *swap { "swap" } else { "rename" });
                let displaced = naming.remove(from).and_then(|id| naming.insert(to.clone(), id));
                naming.extend(displaced.map(|id| (from.clone(), id)));
            }
            NameChange::Drop(name) => {
                bed.count("drop");
                naming.remove(name);
            }
            NameChange::Undrop(request) => {
                bed.count("undrop");
                naming.insert(request.name.clone(), request.id);
            }
        }
        self.namings.borrow_mut().push(naming);
        let is_confirmed = bed.retry("a change of names", async || self.send_change(&change, router).await).await?;
        if !is_confirmed {
            self.cluster.wait_healthy().await?;
        }
        self.confirmed.set(self.confirmed.get() + 1);
        if bed.rng.chance(0.3) {
            bed.count("repeated request");
            bed.retry("a repeated change", async || self.send_change(&change, router).await).await?;
        }
        Ok(())
    }

    /// Returns false if an earlier try of a drop has taken effect, which the shards may not know yet.
    async fn send_change(&self, change: &NameChange, router: usize) -> Result<bool, Failure> {
        let (env, mut client) = (&self.bed.env, self.operations(router));
        match change.clone() {
            NameChange::Rename(request) => call(env, client.rename_database(request)).await.map(|_| true),
            NameChange::Undrop(request) => call(env, client.undrop_database(request)).await.map(|_| true),
            NameChange::Drop(name) => match send(&self.cluster, router, &name, &Mutation::DropDatabase).await {
                Err(failure) if failure.code == Code::NoDatabase => Ok(false),
                outcome => outcome.map(|_| true),
            },
        }
    }

    /// Writes, reads or lists, and checks that the answer fits a naming of that time.
    async fn send_request(&self, serial: i64) -> Checked {
        let (bed, name, first) = (self.bed, self.bed.pick(&NAMES), self.confirmed.get());
        let expect = |seen: String, fits: &dyn Fn(&Naming) -> bool| {
            let possible = &self.namings.borrow()[first..];
            let broken = || violation(format!("{seen}, but the names were {possible:?}"));
            possible.iter().any(fits).then_some(()).ok_or_else(broken)
        };
        if bed.rng.chance(0.05) {
            let listed = self.cluster.databases().await?;
            return expect(format!("{listed:?} are listed"), &|naming| *naming == listed);
        }
        if bed.rng.chance(0.15) {
            let id = read(&self.cluster, name).await?.as_ref().map(id_of).transpose()?;
            return expect(format!("{name} reads as {id:?}"), &|naming| naming.get(name) == id.as_ref());
        }
        let (rows, router) = ([RowKey { series: bed.rng.below(SERIES), time: serial }].into(), bed.pick(&[0, 1]));
        self.writes.borrow_mut().insert(serial, NamedWrite { name, first, last: None });
        let outcome = if bed.rng.chance(0.5) {
            write_lines(&self.cluster, router, name, &rows, &format!("{COMMON_FIELD}={serial}i")).await
        } else {
            let write = Mutation::Write { serial, rows, fields: vec![COMMON_FIELD.into()] };
            send(&self.cluster, router, name, &write).await.map(drop)
        };
        match outcome {
            Ok(()) => {
                let last = Some(self.namings.borrow().len() - 1);
                self.writes.borrow_mut().insert(serial, NamedWrite { name, first, last });
                expect(format!("a write to {name} is acknowledged"), &|naming| naming.contains_key(name))
            }
            Err(failure) if failure.code == Code::NoDatabase => {
                expect(format!("a write does not find {name}"), &|naming| !naming.contains_key(name))
            }
            Err(_) => Ok(()),
        }
    }

    /// Checks that each acknowledged row is there, and each row in a database that had the name of its write.
    async fn check_writes(&self) -> Checked {
        let mut owners = BTreeMap::<i64, Vec<u32>>::new();
        for (name, id) in self.naming() {
            let points = read(&self.cluster, &name).await?.unwrap_or_default();
            if id_of(&points)? != id {
                return Err(violation(format!("{name} does not have the rows of database {id}")));
            }
            points.into_values().for_each(|serial| owners.entry(serial).or_default().push(id));
        }
        let namings = self.namings.borrow();
        for (serial, NamedWrite { name, first, last }) in &*self.writes.borrow() {
            let possible = &namings[*first..=last.unwrap_or(namings.len() - 1)];
            let found = owners.get(serial).map_or(&[][..], Vec::as_slice);
            let had_name = |id| possible.iter().any(|naming| naming.get(*name) == Some(id));
            if found.len() > 1 || found.is_empty() && last.is_some() || !found.iter().all(had_name) {
                return Err(violation(format!("write {serial} to {name} is in {found:?}, under {possible:?}")));
            }
        }
        Ok(())
    }

    /// Checks that a grace period ends by itself, whichever node leads then.
    async fn check_purge(&self) -> Checked {
        let (bed, (name, id)) = (self.bed, self.bed.pick(&Vec::from_iter(self.naming())));
        self.set_grace(&name, SECOND).await?;
        self.apply(NameChange::Drop(name), 0).await?;
        HostFault::draw(&self.cluster).last_ms(bed, 100..2_500).await;
        let is_purged = async || match self.try_list_dropped().await?.is_empty() {
            true => Ok(()),
            false => Err(Failure::new(Code::NotReady, "the database is still kept")),
        };
        bed.retry("the end of a grace period", is_purged).await?;
        bed.count("purge");
        self.cluster.wait_healthy().await?;
        match self.send_change(&self.undrop(id), 0).await {
            Err(failure) if failure.code == Code::NoDatabase => self.cluster.compare_replicas().await,
            outcome => {
                must_succeed("a late undrop", outcome).and(Err(violation("a purged database is undropped".into())))
            }
        }
    }

    async fn set_grace(&self, database: &str, grace: i64) -> Checked {
        let request = v1::SetDropGraceRequest { database: database.into(), grace };
        let set = async || call(&self.bed.env, self.operations(1).set_drop_grace(request.clone())).await;
        self.bed.retry("db alter", set).await.map(drop)
    }

    async fn list_dropped(&self) -> Checked<Vec<v1::DroppedDatabase>> {
        self.bed.retry("db list --dropped", async || self.try_list_dropped().await).await
    }

    async fn try_list_dropped(&self) -> Result<Vec<v1::DroppedDatabase>, Failure> {
        Ok(call(&self.bed.env, self.operations(0).list_dropped(v1::ListDroppedRequest::default())).await?.databases)
    }

    fn operations(&self, router: usize) -> OperationsClient<Channel> {
        OperationsClient::new(self.cluster.channels[router].clone())
    }

    fn naming(&self) -> Naming {
        self.namings.borrow().last().cloned().unwrap_or_default()
    }

    fn dropped(&self) -> Vec<u32> {
        let named = BTreeSet::from_iter(self.naming().into_values());
        self.namings.borrow()[0].values().copied().filter(|id| !named.contains(id)).collect()
    }

    fn free_name(&self) -> String {
        let naming = self.naming();
        self.bed.pick(&Vec::from_iter(NAMES.into_iter().filter(|name| !naming.contains_key(*name)))).into()
    }
}

/// Returns the id of the database whose first rows these are.
fn id_of(points: &Points) -> Checked<u32> {
    let ids = Vec::from_iter(points.keys().filter_map(|key| key.field.strip_prefix("id")?.parse().ok()));
    match ids.as_slice() {
        [id, ..] if ids.len() as u64 == SERIES && ids.iter().all(|other| other == id) => Ok(*id),
        _ => Err(violation(format!("a database has the first rows of {ids:?}"))),
    }
}
