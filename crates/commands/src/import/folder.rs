//! Finds the files of an import. Calls block.

use std::io;
use std::path::{Path, PathBuf};

use meridian_env::{Disk, Env};
use meridian_tabular::{FileFormat, INCOMPLETE_FILE};
use meridian_types::{Code, Failure};

use super::file::InputFile;
use crate::failure::CliError;
use crate::terminal::input::{self, unreadable};
use crate::terminal::output;
use crate::write::FILES_MAX;

/// Endings of files that are still being written or downloaded.
const UNFINISHED: [&str; 5] = [".tmp", ".part", ".partial", ".crdownload", ".inprogress"];

/// Returns the files that `paths` name, in that order. A folder stands for the data files below it, sorted by name.
pub(super) fn find_files(env: &Env, paths: &[PathBuf], format: Option<FileFormat>) -> Result<Vec<InputFile>, CliError> {
    if paths.iter().filter(|path| path.as_os_str() == "-").count() > 1 {
        return Err(CliError::usage("stdin can be read only once", "name - once"));
    }
    let mut files = Vec::new();
    for path in paths {
        if input::is_stream(path) || !is_folder(&*env.disk, path) {
            files.push(InputFile::inspect(env, path, format)?);
            continue;
        }
        let before = files.len();
        walk(env, path, format, &mut files)?;
        if files.len() == before {
            output::say(&format!("{} has no data files: was that meant?", path.display()));
        }
    }
    if files.len() > FILES_MAX {
        let message = format!("the input has {} files, over the limit of {FILES_MAX}", files.len());
        return Err(CliError::with_help(Failure::new(Code::OverLimit, message), "import its subfolders one by one"));
    }
    Ok(files)
}

fn walk(env: &Env, folder: &Path, format: Option<FileFormat>, files: &mut Vec<InputFile>) -> Result<(), CliError> {
    let names = env.disk.list(folder).map_err(|error| unreadable(&input::name_of(folder), error))?;
    if names.iter().any(|name| name == INCOMPLETE_FILE) {
        let message = format!("{} is an export that has not ended, so rows are missing", folder.display());
        let help = format!("export again, or remove {} to import a part", folder.join(INCOMPLETE_FILE).display());
        return Err(CliError::with_help(Failure::new(Code::BadRequest, message), help));
    }
    for name in names.iter().filter(|name| !name.starts_with(['.', '_'])) {
        let path = folder.join(name);
        if is_folder(&*env.disk, &path) {
            walk(env, &path, format, files)?;
        } else if UNFINISHED.iter().any(|ending| name.ends_with(ending)) || input::is_stream(&path) {
            output::say(&format!("warning: skipped {}, which is no complete file", path.display()));
        } else {
            match InputFile::inspect(env, &path, format)? {
                file if file.is_data => files.push(file),
                file => output::say(&format!("warning: skipped {}, which is of no known format", file.name)),
            }
        }
    }
    Ok(())
}

fn is_folder(disk: &dyn Disk, path: &Path) -> bool {
    disk.status(path).is_err_and(|error| error.kind() == io::ErrorKind::IsADirectory)
}
