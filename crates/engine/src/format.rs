//! The formats in which blocks and the series table are written. Files of both are always read.

/// The format of a file. A replica writes the newer one only once every node can read it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FileFormat {
    /// Headers of fixed size and bit-packed values, as releases before 0.4 write them. The memtable has these chunks
    /// too.
    V2 = 2,
    /// Headers of variable length, dense values, shared times and compressed pages of series.
    V3 = 3,
}

impl FileFormat {
    pub(crate) const ALL: [Self; 2] = [Self::V2, Self::V3];

    pub(crate) fn from_stored(version: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|format| *format as u8 == version)
    }
}
