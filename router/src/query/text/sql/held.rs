//! The changes of tables that wait for the end of their transaction, and what its statements see of them. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use meridian_query::{MatchOp, Matcher, Plan, Predicate, Selection};
use meridian_sql_wire::{SqlError, TableAction, TableChange, TableEntry, check_distinct};
use meridian_sql_wire::{decode_rows_of_insert, encode_rows_of_insert};
use meridian_types::{Code, Failure, Reservation, TimeRange};
use parking_lot::Mutex;

/// Memory of a change beside its names and its rows.
const CHANGE_BYTES: usize = 256;

/// Shared by a session and its running statement.
pub(crate) type SharedChanges = Arc<Mutex<HeldChanges>>;

/// See the module.
#[derive(Debug)]
pub(crate) struct HeldChanges {
    pub(super) changes: Vec<HeldChange>,
    /// A transaction has either these or other changes.
    pub(super) deletes: Vec<HeldDelete>,
    /// The places of the changes of each table: first those that create or drop it, and then its inserts.
    places: BTreeMap<(String, String), [Vec<usize>; 2]>,
    held: Reservation,
    /// True if something of this transaction has or may have taken effect, which no rollback undoes.
    pub(crate) has_stored: bool,
}

#[derive(Clone, Debug)]
pub(super) struct HeldChange {
    /// An insert has no rows here.
    pub(super) change: TableChange,
    /// The rows, which take a fraction of the memory in this form.
    pub(super) rows: Bytes,
}

#[derive(Clone, Debug)]
pub(super) struct HeldDelete {
    pub(super) database: String,
    pub(super) selection: Selection,
}

impl HeldChange {
    pub(super) fn new(mut change: TableChange) -> Self {
        let rows =
            if let TableAction::Insert { rows, .. } = &mut change.action { std::mem::take(rows) } else { Vec::new() };
        Self { change, rows: encode_rows_of_insert(&rows).into() }
    }

    fn bytes(&self) -> usize {
        let TableChange { database, table, action } = &self.change;
        let declared = if let TableAction::Create { declaration, .. } = action { 3 * declaration.len() } else { 0 };
        CHANGE_BYTES + 2 * (database.len() + table.len()) + declared + self.rows.len()
    }
}

impl HeldChanges {
    pub(crate) fn new(held: Reservation) -> SharedChanges {
        let (changes, deletes, places) = <_>::default();
        Arc::new(Mutex::new(Self { changes, deletes, places, held, has_stored: false }))
    }

    pub(crate) fn len(&self) -> usize {
        self.changes.len() + self.deletes.len()
    }

    /// Discards all but the first changes.
    pub(crate) fn truncate(&mut self, count: usize) {
        if count < self.len() {
            self.changes.truncate(count);
            self.deletes.truncate(count);
            self.places.values_mut().flatten().for_each(|places| places.retain(|place| *place < count));
            self.places.retain(|_, kinds| kinds.iter().any(|places| !places.is_empty()));
            let sizes = self.changes.iter().map(HeldChange::bytes).chain(self.deletes.iter().map(HeldDelete::bytes));
            self.held.shrink_to(sizes.sum());
        }
    }

    /// Returns an error as the client gets it. A plain failure promises that nothing has changed.
    pub(crate) fn outcome_of(&self, error: SqlError) -> SqlError {
        if !self.has_stored {
            return error;
        }
        let text = format!("the outcome is unknown, because a part of the changes is or may be stored: {error}");
        Failure::new(Code::Unknown, text).into()
    }

    /// Refuses a delete beside other changes, since a commit that broke off between them would lose rows.
    pub(super) fn check_fits(&self, is_delete: bool) -> Result<(), SqlError> {
        let fits = if is_delete { self.changes.is_empty() && !self.has_stored } else { self.deletes.is_empty() };
        let text = "DELETE cannot share a message or a batch with other changes: send it alone";
        if fits { Ok(()) } else { Err(SqlError::unsupported(text)) }
    }

    /// Fails if the budget has no room.
    pub(super) fn push_delete(&mut self, delete: HeldDelete) -> Result<(), Failure> {
        self.held.add(delete.bytes())?;
        self.deletes.push(delete);
        Ok(())
    }

    /// Fails if the budget has no room.
    pub(super) fn push(&mut self, held: &HeldChange) -> Result<(), Failure> {
        self.held.add(held.bytes())?;
        let TableChange { database, table, action } = &held.change;
        let places = self.places.entry((database.clone(), table.clone())).or_default();
        places[usize::from(matches!(action, TableAction::Insert { .. }))].push(self.changes.len());
        self.changes.push(held.clone());
        Ok(())
    }

    /// Makes a plan leave out the rows of the deletes that wait. Fails if one plan cannot express the rest.
    pub(super) fn hide_deleted(&self, database: &str, plan: &mut Plan) -> Result<(), SqlError> {
        let mut hidden = Vec::new();
        for delete in &self.deletes {
            if !delete.may_touch(database, plan) {
                continue;
            }
            let Selection { matchers, range, .. } = &delete.selection;
            let before = TimeRange::new(plan.range.start(), range.start()).ok();
            match (before, TimeRange::new(range.end(), plan.range.end()).ok()) {
                (None, None) => hidden.push(Predicate::All(matchers.iter().cloned().map(Predicate::Tag).collect())),
                (Some(rest), None) | (None, Some(rest)) if matchers.is_empty() && plan.borders.is_empty() => {
                    plan.range = rest;
                }
                _ => {
                    let text = "the statement reads rows of which a DELETE of its message has removed a part: send it \
                                in a message of its own";
                    return Err(SqlError::unsupported(text));
                }
            }
        }
        if !hidden.is_empty() {
            let is_kept = Predicate::Not(Box::new(Predicate::Any(hidden)));
            plan.predicate = Some(Predicate::All(plan.predicate.take().into_iter().chain([is_kept]).collect()));
        }
        Ok(())
    }

    /// Makes the stored tables of a retention policy, or the one with this name, what the transaction sees.
    pub(super) fn apply_to(&self, tables: &mut Vec<TableEntry>, database: &str, only: Option<&str>) {
        let changed =
            self.places.iter().filter(|((own, name), _)| own == database && only.is_none_or(|only| only == name));
        for ((_, name), [definitions, inserts]) in changed {
            if let Some(place) = definitions.last() {
                tables.retain(|table| table.name != *name);
                if let TableAction::Create { declaration, fields } = &self.changes[*place].change.action {
                    let (name, declaration) = (name.clone(), Some(declaration.clone()));
                    let fields = Vec::from_iter(BTreeMap::from_iter(fields.clone()));
                    tables.push(TableEntry { name, fields, declaration, is_uncommitted: true, ..<_>::default() });
                }
            }
            for table in tables.iter_mut().filter(|table| table.name == *name) {
                table.has_held_rows = inserts.last() > definitions.last();
            }
        }
    }

    /// Returns the rows that were inserted into a table since it was last created.
    pub(super) fn rows_of(&self, database: String, table: String) -> Vec<u8> {
        let Some([definitions, inserts]) = self.places.get(&(database, table)) else { return Vec::new() };
        let since = inserts.iter().filter(|place| Some(*place) > definitions.last());
        Vec::from_iter(since.map(|place| &*self.changes[*place].rows)).concat()
    }
}

impl HeldDelete {
    fn bytes(&self) -> usize {
        CHANGE_BYTES + self.database.len() + 4 * self.selection.encode().len()
    }

    /// False if it certainly covers none of the rows that a plan reads.
    fn may_touch(&self, database: &str, plan: &Plan) -> bool {
        let is_unread = |tag: &str, value: &String| {
            plan.matchers.iter().any(|read| read.tag() == tag && !read.matches_value(value))
        };
        let is_apart = |own: &Matcher| {
            own.op() != MatchOp::NotEq
                && own.texts().is_some_and(|values| values.iter().all(|value| is_unread(own.tag(), value)))
        };
        self.selection.range.overlaps(plan.range)
            && self.database == database
            && self.selection.is_of(&plan.measurement)
            && !self.selection.matchers.iter().any(is_apart)
    }
}

/// Refuses changes that would lose a row, before any of them is made.
pub(super) fn check_rows_differ(changes: &[HeldChange]) -> Result<(), SqlError> {
    let mut seen: BTreeMap<_, BTreeSet<u128>> = BTreeMap::new();
    for HeldChange { change: TableChange { database, table, action }, rows } in
        changes.iter().filter(|_| changes.len() > 1)
    {
        match action {
            TableAction::Insert { must_differ: true, .. } => {
                check_distinct(table, decode_rows_of_insert(rows).iter(), seen.entry((database, table)).or_default())?;
            }
            TableAction::Insert { .. } => {}
            TableAction::Create { .. } | TableAction::Drop => drop(seen.remove(&(database, table))),
        }
    }
    Ok(())
}
