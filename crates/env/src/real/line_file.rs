//! Files that only grow by whole lines, and that other processes may append to or move away meanwhile.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

/// Appends lines, and returns once they are on the disk. Makes the file if it is missing. The error names it.
pub fn append_lines(path: &Path, lines: &str) -> io::Result<()> {
    append(path, lines).map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

fn append(path: &Path, lines: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().read(true).append(true).create(true).mode(0o640).open(path)?;
    let (length, mut last) = (file.metadata()?.len(), *b"\n");
    if length > 0 {
        file.read_exact_at(&mut last, length - 1)?;
    }
    // A crash may have left a part of a line.
    let start = if last == *b"\n" { "" } else { "\n" };
    file.write_all([start, lines].concat().as_bytes())?;
    file.sync_data()?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if length == 0 { OpenOptions::new().read(true).open(folder)?.sync_all() } else { Ok(()) }
}
