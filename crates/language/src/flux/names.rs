//! Names of stored data in a Flux program: measurements, fields, tags and their values.

use std::collections::BTreeSet;

use super::source::Source;
use crate::budget::Budget;
use crate::catalogue::{Catalogue, NamesLeaf, NamesOf};
use crate::fault::Result;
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
    pub(crate) fn plan(
        &self,
        catalogue: &dyn Catalogue,
        budget: &Budget,
    ) -> Result<(BTreeSet<String>, Vec<NamesLeaf>)> {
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
        let leaf = |leaf: super::source::SourceLeaf| NamesLeaf {
            limit: None,
            database: leaf.leaf.database,
            of: of.clone(),
            plan: leaf.leaf.plan,
        };
        Ok((known, leaves.into_iter().map(leaf).collect()))
    }
}

/// Makes the table of some names.
pub(crate) fn table(names: &BTreeSet<String>) -> Table {
    let values = names.iter().map(|name| Scalar::text(name)).collect();
    Table::new(vec![Column::each("_value", Type::Text, values)], names.len())
}
