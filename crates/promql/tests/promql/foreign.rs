//! Finds the test files of other products, which are not part of this repository.

use std::path::{Path, PathBuf};

/// Returns a product's folder in the one that `MERIDIAN_CONFORMANCE` names, or in `conformance` near the repository.
pub(crate) fn folder(product: &str) -> Option<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    if let Some(named) = std::env::var_os("MERIDIAN_CONFORMANCE") {
        return Some(root.join(named).join(product));
    }
    let parent = root.join("..");
    let neighbours = std::fs::read_dir(&parent).ok()?.flatten().map(|entry| entry.path());
    let candidates = neighbours.chain([parent]).map(|folder| folder.join("conformance").join(product));
    candidates.filter(|folder| folder.is_dir()).min()
}
