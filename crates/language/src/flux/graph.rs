//! The tables of a Flux program as a graph: each node says how its tables are made from those of earlier nodes. Nothing
//! is computed before a result needs it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::names::Names;
use super::source::Source;
use super::value::{Origin, Tables};
use crate::budget::{Budget, QueryHandle};
use crate::catalogue::Catalogue;
use crate::fault::{Fault, Result};
use crate::table::{Name, Table};

/// Limit on the nodes of a program.
const NODES_MAX: usize = 10_000;
/// Limit on the results of a program.
const RESULTS_MAX: usize = 1_000;

/// Makes tables of one table.
pub(crate) type EachTable = Arc<dyn Fn(Table) -> Result<Vec<Table>> + Send + Sync>;
/// Makes tables of all tables of some nodes. The budget has counted what the query holds besides them.
pub(crate) type AllTables = Arc<dyn Fn(Vec<Vec<Table>>, &Budget) -> Result<Vec<Table>> + Send + Sync>;

/// Description of some tables.
#[derive(Clone)]
pub(crate) enum Node {
    /// Stored data.
    Source(Arc<Source>),
    /// Names of stored data.
    Names(Arc<Names>),
    /// Tables that the program itself contains.
    Tables(Arc<Vec<Table>>),
    /// Tables that a function makes of each table of another node.
    Each(usize, EachTable),
    /// Tables that a function makes of all tables of some nodes.
    All(Vec<usize>, AllTables),
}

/// All tables of a program.
#[derive(Debug)]
pub(crate) struct Graph {
    /// Time at which the query began, in nanoseconds since 1970.
    pub(crate) now: i64,
    pub(crate) handle: QueryHandle,
    /// Counts what the nodes hold.
    budget: Budget,
    /// True if shards only return rows.
    pub(crate) is_plain: bool,
    /// Options that the client has set.
    pub(crate) options: BTreeSet<Name>,
    pub(crate) catalogue: Arc<dyn Catalogue>,
    /// Each node uses earlier ones only.
    pub(crate) nodes: Vec<Node>,
    /// Names and nodes of the results.
    pub(crate) results: Vec<(Name, usize)>,
    /// Tables that the program itself looks into, in the order in which it asks for them.
    pub(crate) looked_into: Vec<Arc<Vec<Table>>>,
    asked: usize,
    /// The node whose tables the program needs before it can go on.
    pub(crate) wanted: Option<usize>,
}

impl Graph {
    pub(crate) fn new(
        catalogue: Arc<dyn Catalogue>,
        (now, handle): (i64, QueryHandle),
        looked_into: Vec<Arc<Vec<Table>>>,
    ) -> Self {
        Self {
            now,
            budget: Budget::new(&handle),
            handle,
            is_plain: false,
            options: BTreeSet::new(),
            catalogue,
            nodes: Vec::new(),
            results: Vec::new(),
            looked_into,
            asked: 0,
            wanted: None,
        }
    }

    fn add(&mut self, node: Node) -> Result<usize> {
        if self.nodes.len() >= NODES_MAX {
            return Err(Fault::limit(format!("the query has more than {NODES_MAX} steps: split it")));
        }
        match &node {
            Node::Tables(tables) => self.budget.hold(tables.iter().map(Table::bytes).sum())?,
            Node::Source(source) => self.budget.hold(source.bytes())?,
            Node::Names(_) | Node::Each(..) | Node::All(..) => {}
        }
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }

    /// Adds a node and returns its tables.
    pub(crate) fn tables(&mut self, node: Node) -> Result<Tables> {
        Ok(Tables { from: Origin::Node(self.add(node)?), is_yielded: false })
    }

    /// Returns the node of some tables. What is stored is read as it is described by now.
    pub(crate) fn node(&mut self, tables: &Tables) -> Result<usize> {
        match &tables.from {
            Origin::Node(node) | Origin::Plain(node) | Origin::Timed(node) => Ok(*node),
            Origin::Source(source) => {
                source.check()?;
                let (source, regroup) = Source::split(source);
                let node = self.add(Node::Source(source))?;
                regroup.map_or(Ok(node), |regroup| self.add(Node::All(vec![node], regroup)))
            }
        }
    }

    /// Applies a function to each table.
    pub(crate) fn each(
        &mut self,
        tables: &Tables,
        function: impl Fn(Table) -> Result<Vec<Table>> + Send + Sync + 'static,
    ) -> Result<Tables> {
        let node = self.node(tables)?;
        self.tables(Node::Each(node, Arc::new(function)))
    }

    /// Applies a function to all tables together.
    pub(crate) fn all(
        &mut self,
        inputs: &[Tables],
        function: impl Fn(Vec<Vec<Table>>, &Budget) -> Result<Vec<Table>> + Send + Sync + 'static,
    ) -> Result<Tables> {
        let nodes = inputs.iter().map(|tables| self.node(tables)).collect::<Result<_>>()?;
        self.tables(Node::All(nodes, Arc::new(function)))
    }

    /// Makes some tables a result.
    pub(crate) fn add_result(&mut self, name: &str, tables: &Tables) -> Result<()> {
        if self.results.iter().any(|(known, _)| **known == *name) {
            return Err(Fault::new(format!("two results have the name {name:?}: add |> yield(name: \"…\") to them")));
        }
        if self.results.len() >= RESULTS_MAX {
            return Err(Fault::limit(format!("the query has more than {RESULTS_MAX} results: split it")));
        }
        let node = self.node(tables)?;
        self.results.push((name.into(), node));
        Ok(())
    }

    /// Returns the tables themselves, because the program looks into them. If they are not computed yet, the program
    /// ends with an error, and is run again once they are.
    pub(crate) fn look_into(&mut self, tables: &Tables) -> Result<Arc<Vec<Table>>> {
        self.asked += 1;
        if let Some(known) = self.looked_into.get(self.asked - 1) {
            return Ok(Arc::clone(known));
        }
        self.wanted = Some(self.node(tables)?);
        Err(Fault::new("these tables are not computed yet"))
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Source(source) => f.debug_tuple("Source").field(source).finish(),
            Self::Names(names) => f.debug_tuple("Names").field(names).finish(),
            Self::Tables(tables) => f.debug_tuple("Tables").field(tables).finish(),
            Self::Each(node, _) => f.debug_tuple("Each").field(node).finish(),
            Self::All(nodes, _) => f.debug_tuple("All").field(nodes).finish(),
        }
    }
}
