//! Keeps the data of a process from the other users of its machine.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::limits::make_files_private;

/// Makes all new files and folders of this process private, unless `dir` exists and is open to other users. Whoever has
/// opened it may rely on reading the new files too, so these follow the umask.
pub fn make_files_private_unless_shared(dir: &Path) {
    let is_shared = std::fs::metadata(dir).is_ok_and(|found| found.permissions().mode() & 0o077 != 0);
    if !is_shared {
        make_files_private();
    }
}
