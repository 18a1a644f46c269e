//! Applies changes of the files of recording and alerting rules, and keeps their progress. Reads neither: routers check
//! the files, and the progress is theirs.

use std::collections::BTreeMap;

use meridian_types::limits::RULES_BYTES_MAX;
use meridian_types::{Code, RestoreId, RuleFile, RuleFileName, Timestamp};
use serde::{Deserialize, Serialize};

use crate::catalogue::Catalogue;
use crate::reply::{Refused, Reply};
use crate::sections::Section;

/// A change of the rule files. The order of variants and fields is stored: only append, never reorder.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RuleFileChange {
    /// Adds files to a database, or replaces those of the same names. Idempotent.
    Load {
        /// Name of the database.
        database: String,
        /// The groups of each file, by its name.
        files: BTreeMap<String, String>,
        /// Time of the request.
        now: Timestamp,
    },
    /// Removes files of a database, unless one of them does not exist.
    Drop {
        /// Name of the database.
        database: String,
        /// Names of the files.
        files: Vec<String>,
    },
    /// Replaces the progress of all groups.
    SaveProgress(Vec<u8>),
}

/// Reason why rule files are not changed. The order of variants is stored: only append.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum RuleFileRefusal {
    /// All files would have so many bytes.
    #[error("the rules of the cluster would have {0} bytes, over the limit of {RULES_BYTES_MAX}: drop some")]
    Size(usize),
    /// There is no file of this name.
    #[error("the database has no rule file {0:?}: see `meridian rules list`")]
    Missing(String),
}

impl RuleFileRefusal {
    pub(crate) fn code(&self) -> Code {
        match self {
            Self::Size(_) => Code::OverLimit,
            Self::Missing(_) => Code::NoRuleFile,
        }
    }
}

/// The section of the catalogue with the rule files.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) struct StoredRuleFiles {
    changes: u64,
    all: BTreeMap<RuleFileName, RuleFile>,
    /// Those of restores that are under way. [`crate::PendingRestore`] has the format of 0.3.
    staged: BTreeMap<RestoreId, BTreeMap<RuleFileName, RuleFile>>,
}

impl Catalogue {
    /// Returns the rule files of all databases.
    pub fn rule_files(&self) -> &BTreeMap<RuleFileName, RuleFile> {
        &self.rule_files.all
    }

    /// Returns a number that grows with each change of the rule files, or 0 while there are none.
    pub fn rules_version(&self) -> u64 {
        if self.rule_files.all.is_empty() { 0 } else { self.rule_files.changes }
    }

    /// Returns the progress of the rules as a router has last saved it. Empty if none has.
    pub fn rule_progress(&self) -> &[u8] {
        &self.rule_progress
    }

    pub(crate) fn change_rule_files(&mut self, change: &RuleFileChange) -> Result<Reply, Refused> {
        let named = |database: &String, file: &String| RuleFileName { database: database.clone(), file: file.clone() };
        match change {
            RuleFileChange::Load { database, files, now } => {
                let file = |groups: &String| RuleFile { groups: groups.clone(), loaded: *now };
                self.load_rule_files(
                    files.iter().map(|(name, groups)| (named(database, name), file(groups))).collect(),
                )?;
            }
            RuleFileChange::Drop { database, files } => {
                if let Some(file) = files.iter().find(|file| !self.rule_files().contains_key(&named(database, file))) {
                    return Err(Refused::RuleFiles(RuleFileRefusal::Missing(file.clone())));
                }
                self.drop_rule_files(|name| name.database == *database && files.contains(&name.file));
            }
            RuleFileChange::SaveProgress(_) if self.rule_files.all.is_empty() => {}
            RuleFileChange::SaveProgress(progress) => {
                self.rule_progress.clone_from(progress);
                self.change([Section::RuleProgress]);
            }
        }
        Ok(Reply::Done)
    }

    pub(crate) fn load_rule_files(&mut self, mut files: BTreeMap<RuleFileName, RuleFile>) -> Result<(), Refused> {
        if let Some(name) = files.keys().find(|name| !self.policies().0.contains_key(&name.database)) {
            return Err(Refused::NoDatabase(name.database.clone()));
        }
        let all = &mut self.rule_files.all;
        files.retain(|name, file| all.get(name).is_none_or(|known| known.groups != file.groups));
        let next = all.iter().filter(|(name, _)| !files.contains_key(name)).chain(&files);
        let bytes = next.map(|(name, file)| name.database.len() + name.file.len() + file.groups.len()).sum();
        if bytes > RULES_BYTES_MAX {
            return Err(Refused::RuleFiles(RuleFileRefusal::Size(bytes)));
        }
        if !files.is_empty() {
            all.append(&mut files);
            self.rule_files.changes += 1;
            self.change([Section::RuleFiles]);
        }
        Ok(())
    }

    /// Drops the files that `is_meant` names. The progress goes with the last of all.
    pub(crate) fn drop_rule_files(&mut self, is_meant: impl Fn(&RuleFileName) -> bool) {
        let before = self.rule_files.all.len();
        self.rule_files.all.retain(|name, _| !is_meant(name));
        if self.rule_files.all.len() < before {
            if self.rule_files.all.is_empty() {
                self.rule_progress.clear();
            }
            self.rule_files.changes += 1;
            self.change([Section::RuleFiles, Section::RuleProgress]);
        }
    }

    pub(crate) fn stage_rule_file(&mut self, restore: RestoreId, name: &RuleFileName, file: &RuleFile) {
        self.rule_files.staged.entry(restore).or_default().insert(name.clone(), file.clone());
        self.changed.insert(Section::RuleFiles);
    }

    /// Removes the files that a restore has staged, and returns them.
    pub(crate) fn take_staged_rule_files(&mut self, restore: RestoreId) -> BTreeMap<RuleFileName, RuleFile> {
        let staged = self.rule_files.staged.remove(&restore);
        self.changed.extend(staged.is_some().then_some(Section::RuleFiles));
        staged.unwrap_or_default()
    }
}
