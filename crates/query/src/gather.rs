//! Merges rows of several sources column by column. Their order is found first, as a list of picks. Then each column is
//! copied in one loop.

use meridian_types::FieldType;

use crate::rows::column_of_type;
use crate::{Column, Values};

/// One row of one source.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pick {
    pub(crate) source: u32,
    pub(crate) row: u32,
}

/// Returns the picked values of one field. `sources` has its column in each source, or `None` if that has no values.
pub(crate) fn gather<'c>(
    field_type: FieldType,
    sources: impl Iterator<Item = Option<&'c Column>>,
    picks: &[Pick],
) -> Column {
    macro_rules! values {
        ($variant:ident) => {{
            let typed = sources.map(|column| if let Column::$variant(values) = column? { Some(values) } else { None });
            picked(&typed.collect::<Vec<_>>(), picks)
        }};
    }
    column_of_type!(field_type, values)
}

fn picked<T: Clone + Default>(sources: &[Option<&Values<T>>], picks: &[Pick]) -> Values<T> {
    let picks = picks.iter().map(|pick| (pick.source as usize, pick.row as usize));
    match sources.iter().map(|values| (*values)?.as_dense()).collect::<Option<Vec<_>>>() {
        Some(dense) => Values::dense(picks.map(|(source, row)| dense[source][row].clone()).collect()),
        None => picks.map(|(source, row)| sources[source]?.get(row).cloned()).collect(),
    }
}
