//! Numbers the lines of several files in one sequence, so that a request can carry rows of many small files. A position
//! has the index of the file in its high bits. In the first file it is therefore the number of the line.

use std::fmt;

use serde::Serialize;

/// Bits of a position that number the line.
const LINE_BITS: u32 = 40;
/// Most files of one run.
pub(crate) const FILES_MAX: usize = usize::MAX >> LINE_BITS;

/// Returns the position of a line of the file with this index.
pub(crate) fn position(file: usize, line: usize) -> usize {
    file << LINE_BITS | line
}

/// A line as a report names it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct FileLine {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) file: Option<String>,
    pub(super) line: usize,
}

impl FileLine {
    /// Resolves a position. `files` is empty if the input is a single file, which needs no name.
    pub(crate) fn at(position: usize, files: &[String]) -> Self {
        Self { file: files.get(position >> LINE_BITS).cloned(), line: position & ((1 << LINE_BITS) - 1) }
    }
}

impl fmt::Display for FileLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.file {
            Some(file) => write!(f, "{file}, line {}", self.line),
            None => write!(f, "line {}", self.line),
        }
    }
}
