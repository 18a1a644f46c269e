//! Cuts the graph of a Flux program into stages. Each reads stored data, or the tables of earlier stages, and passes
//! table after table through functions that need only one at a time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::graph::{EachTable, Node};
use crate::budget::Budget;
use crate::fault::Result;
use crate::table::{Name, Table};

/// A node with the functions behind it that need one table at a time.
pub(super) struct Stage {
    pub(super) from: usize,
    pub(super) each: Vec<EachTable>,
    pub(super) to: usize,
    /// Results that these tables are.
    pub(super) results: Vec<Name>,
    /// Number of later stages that need these tables.
    pub(super) uses: usize,
}

impl std::fmt::Debug for Stage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stage").field("from", &self.from).field("to", &self.to).finish_non_exhaustive()
    }
}

/// Returns the stages that some results need, in the order in which they run. A result without a name is one that the
/// program looks into.
pub(super) fn stages(nodes: &[Node], results: &[(Name, usize)]) -> VecDeque<Stage> {
    let (mut uses, mut by_each) = (vec![0_usize; nodes.len()], vec![false; nodes.len()]);
    let is_result = |node: usize| results.iter().any(|(_, result)| *result == node);
    let is_needed = |uses: &[usize], node: usize| uses[node] > 0 || is_result(node);
    // Each node uses earlier ones only.
    for node in (0..nodes.len()).rev() {
        if !is_needed(&uses, node) {
            continue;
        }
        match &nodes[node] {
            Node::Each(input, _) => {
                by_each[*input] = uses[*input] == 0;
                uses[*input] += 1;
            }
            Node::All(inputs, _) => {
                for input in inputs {
                    by_each[*input] = false;
                    uses[*input] += 1;
                }
            }
            Node::Source(_) | Node::Names(_) | Node::Tables(_) => {}
        }
    }
    let ends = |node: usize| is_needed(&uses, node) && (is_result(node) || uses[node] != 1 || !by_each[node]);
    let mut stages = VecDeque::new();
    for to in (0..nodes.len()).filter(|node| ends(*node)) {
        let (mut from, mut each) = (to, Vec::new());
        while let Node::Each(input, function) = &nodes[from] {
            each.push(Arc::clone(function));
            from = *input;
            if ends(from) {
                break;
            }
        }
        each.reverse();
        let of_stage = results.iter().filter(|(_, node)| *node == to);
        let results: Vec<_> = of_stage.map(|(name, _)| Arc::clone(name)).collect();
        let is_looked_into = results.iter().any(|name| name.is_empty());
        stages.push_back(Stage { from, each, to, results, uses: uses[to] + usize::from(is_looked_into) });
    }
    stages
}

/// Tables of earlier stages that later ones need.
#[derive(Default, Debug)]
pub(super) struct Stored {
    by_node: BTreeMap<usize, StoredTables>,
    bytes: usize,
}

#[derive(Debug)]
struct StoredTables {
    tables: Vec<Table>,
    bytes: usize,
    /// Number of stages that still need them.
    uses: usize,
}

impl Stored {
    /// Returns about how many bytes all tables take.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has(&self, node: usize) -> bool {
        self.by_node.contains_key(&node)
    }

    /// Adds tables that a stage has made.
    pub(super) fn add(&mut self, stage: &Stage, tables: Vec<Table>) {
        let none = || StoredTables { tables: Vec::new(), bytes: 0, uses: stage.uses };
        let (stored, bytes) =
            (self.by_node.entry(stage.to).or_insert_with(none), tables.iter().map(Table::bytes).sum::<usize>());
        stored.tables.extend(tables);
        stored.bytes += bytes;
        self.bytes += bytes;
    }

    /// Returns the tables of a node. If later stages need them too, these are copies, which `copies` counts.
    pub(super) fn take(&mut self, node: usize, copies: &mut Budget) -> Result<Vec<Table>> {
        let Some(stored) = self.by_node.get_mut(&node) else { return Ok(Vec::new()) };
        stored.uses -= 1;
        if stored.uses > 0 {
            return copies.hold(stored.bytes).map(|()| stored.tables.clone());
        }
        self.bytes -= stored.bytes;
        Ok(self.by_node.remove(&node).map(|stored| stored.tables).unwrap_or_default())
    }
}
