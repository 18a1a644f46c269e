//! Names of stored data in a Flux program: measurements, fields, tags and their values.

use std::collections::BTreeSet;

use super::pipeline::PipelineSetup;
use super::source::Source;
use super::stream::{ChunkQueue, Interrupt, Pulled, RunContext, StreamEvent, TableStream};
use crate::budget::Budget;
use crate::catalogue::{Catalogue, NamesLeaf, NamesOf};
use crate::fault::Result;
use crate::query_run::RunRequest;
use crate::scalar::{Kind as Type, Scalar};
use crate::table::{Column, Name, Table};

/// Names that a program lists.
#[derive(Clone, Debug)]
pub(crate) struct Names {
    pub(crate) kind: Kind,
    /// The data whose names are listed.
    pub(crate) source: Source,
}

/// Kind of names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Measurements,
    Fields,
    Tags,
    /// Values of one tag.
    Values(Name),
}

/// Columns that every stored table has besides its tags.
const OTHER_COLUMNS: [&str; 4] = ["_field", "_measurement", "_start", "_stop"];

impl Names {
    /// Returns the names that the catalogue knows, and what the shards must be asked for the others.
    fn plan(&self, catalogue: &dyn Catalogue, budget: &Budget) -> Result<(BTreeSet<String>, Vec<NamesLeaf>)> {
        let leaves = self.source.leaves(catalogue, budget)?;
        let mut known = BTreeSet::new();
        let of = match &self.kind {
            Kind::Measurements => {
                known.extend(leaves.iter().map(|leaf| leaf.measurement.to_string()));
                return Ok((known, Vec::new()));
            }
            Kind::Fields => {
                known.extend(leaves.iter().flat_map(|leaf| leaf.fields.iter().map(|(name, _)| name.to_string())));
                return Ok((known, Vec::new()));
            }
            Kind::Tags => NamesOf::Tags,
            Kind::Values(tag) => NamesOf::Values(tag.to_string()),
        };
        if self.kind == Kind::Tags && !leaves.is_empty() {
            known.extend(OTHER_COLUMNS.map(str::to_owned));
        }
        Ok((known, leaves.iter().map(|leaf| self.source.names(leaf, of.clone())).collect::<Result<_>>()?))
    }
}

/// The table of some names. It takes one request, however many measurements there are.
pub(crate) struct NamesStream {
    /// Names that the catalogue knows, until the table is made.
    known: Option<BTreeSet<String>>,
    leaves: Vec<NamesLeaf>,
    out: ChunkQueue,
}

impl NamesStream {
    pub(crate) fn new(names: &Names, setup: &PipelineSetup) -> Result<Self> {
        let (known, leaves) = names.plan(&*setup.graph.catalogue, &setup.held.scratch())?;
        Ok(Self { known: Some(known), leaves, out: ChunkQueue::new(&setup.held) })
    }
}

impl TableStream for NamesStream {
    fn pull(&mut self, context: &mut RunContext) -> Pulled<StreamEvent> {
        if !self.leaves.is_empty() {
            return Err(Interrupt::Request(RunRequest::Names(std::mem::take(&mut self.leaves))));
        }
        if let Some(mut names) = self.known.take() {
            names.extend(context.names.take().into_iter().flatten().flatten());
            let values = names.iter().map(|name| Scalar::text(name)).collect();
            self.out.push_whole(Table::new(vec![Column::each("_value", Type::Text, values)], names.len()))?;
        }
        self.out.pull(context)
    }
}
