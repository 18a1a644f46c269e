//! Numbers for the lists of columns that measurements have. Measurements with the same columns in the same order have
//! the same layout, so a shared table looks its fields up once for all of them.

use std::collections::BTreeMap;

use meridian_types::FieldType;
use smol_str::SmolStr;

/// A list of columns. The default is the empty list. Valid in one database of one engine, and never stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Layout(u32);

/// All layouts of a database, each by the one before its last column, and by that column.
#[derive(Debug, Default)]
pub(crate) struct Layouts(BTreeMap<(Layout, SmolStr, FieldType), Layout>);

impl Layouts {
    /// Returns the layout that has one more column.
    pub(crate) fn extended(&mut self, layout: Layout, name: &str, field_type: FieldType) -> Layout {
        let new = Layout(self.0.len() as u32 + 1); // no memory holds more columns
        *self.0.entry((layout, name.into(), field_type)).or_insert(new)
    }
}
