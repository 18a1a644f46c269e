//! Loads and drops rule files for a caller that is an admin, and lists their groups for those that may read them.

use std::collections::BTreeMap;

use meridian_env::{Class, run};
use meridian_proto::v1;
use meridian_rules::{CertainOverlap, FileDefaults, GroupStatus, RuleGroup, RuleKind, ShownGroup};
use meridian_types::limits::RULE_LOAD_BYTES_MAX;
use meridian_types::{Access, ClusterVersion, Code, Failure, name_is_valid};

use super::{RuleService, group_id};
use crate::auth::RequestContext;
use crate::budget::parsed_bytes;
use crate::clip::clip;
use crate::lookup::{database_in, needs_version};

/// Prometheus' default.
pub(super) const INTERVAL_MS: i64 = 60_000;
/// Samples of remote write mostly arrive within this time.
pub(super) const QUERY_OFFSET_MS: i64 = 30_000;
const FILE_NAME_BYTES_MAX: usize = 255;
/// Further warnings of a load would add nothing.
const WARNINGS_MAX: usize = 20;

impl RuleService {
    /// Checks and stores files, and returns once this router knows of them.
    pub(crate) async fn load(
        &self,
        context: &RequestContext,
        request: v1::LoadRulesRequest,
    ) -> Result<v1::LoadRulesReply, Failure> {
        let object = described(&request.database, request.files.keys());
        match request.dry_run {
            true => self.check_and_load(context, request).await,
            false => {
                self.auth.audited(&context.caller, "load rules", &object, self.check_and_load(context, request)).await
            }
        }
    }

    /// Removes files, and returns once this router knows of that.
    pub(crate) async fn drop_files(
        &self,
        context: &RequestContext,
        request: v1::DropRulesRequest,
    ) -> Result<(), Failure> {
        let v1::DropRulesRequest { database, files } = request;
        let object = described(&database, files.iter());
        let dropping = async {
            self.check_database(context, &database).await?;
            let change = v1::RuleFilesChange { database, drop: files, ..<_>::default() };
            self.process.cluster.change_rule_files(context, change).await
        };
        self.auth.audited(&context.caller, "drop rules", &object, dropping).await
    }

    /// Returns the groups of a database or policy, or without a name those of all that the caller may read.
    pub(crate) async fn groups<T: Send + 'static>(
        &self,
        context: &RequestContext,
        name: &str,
        describe: fn(ShownGroup) -> T,
    ) -> Result<Vec<T>, Failure> {
        let map = match name {
            "" => self.process.cluster.refresh(context).await?,
            _ => self.auth.newest_map(context, name, &[Access::Read]).await?,
        };
        let stored = database_in(&map, name);
        let database = match &stored {
            _ if map.rules_version() == 0 => return Ok(Vec::new()),
            _ if name.is_empty() => "",
            Ok(stored) => map.policies().owner_of(&stored.name),
            Err(_) => return Ok(Vec::new()),
        };
        let roles = self.auth.roles_of(&context.caller, &map)?;
        let (mut all, mut after) = (Vec::new(), String::new());
        loop {
            let database = database.to_owned();
            let request =
                v1::ReadRuleFilesRequest { database, with_status: true, in_pages: true, after, ..<_>::default() };
            let v1::RuleFiles { mut files, status, has_more, .. } =
                self.process.cluster.rule_files(context, request).await?;
            let last = files.last().filter(|_| has_more).map(|file| file.database.clone());
            files.retain(|file| roles.allow(Access::Read, &file.database));
            let page = move || shown(&files, &status).map(|groups| Vec::from_iter(groups.into_iter().map(describe)));
            all.extend(run(&*self.process.env.work, Class::LongScan, page).await?);
            let Some(last) = last else { return Ok(all) };
            after = last;
        }
    }

    /// Answers `ListRules`.
    pub(crate) async fn list(&self, context: &RequestContext, database: &str) -> Result<v1::ListRulesReply, Failure> {
        if !database.is_empty() {
            self.auth.newest_database(context, database, &[Access::Read]).await?;
        }
        Ok(v1::ListRulesReply { groups: self.groups(context, database, summary).await? })
    }

    async fn check_and_load(
        &self,
        context: &RequestContext,
        request: v1::LoadRulesRequest,
    ) -> Result<v1::LoadRulesReply, Failure> {
        let (database, is_dry_run) = (request.database.clone(), request.dry_run);
        self.check_database(context, &database).await?;
        let text_bytes = request.files.values().map(|text| text.len()).sum();
        let _held = self.process.budget.queries.reserve(parsed_bytes(text_bytes))?;
        let parsed = run(&*self.process.env.work, Class::LongScan, move || parse_all(request)).await?;
        let load = parsed.iter().map(|(name, groups)| (name.clone(), meridian_rules::encode_groups(groups)));
        let change = v1::RuleFilesChange { database: database.clone(), load: load.collect(), ..<_>::default() };
        check_size(change.load.iter())?;
        let request = v1::ReadRuleFilesRequest { database, ..<_>::default() };
        let before = self.process.cluster.rule_files(context, request).await?.files;
        if !is_dry_run {
            self.process.cluster.change_rule_files(context, change).await?;
        }
        let mut rules = parsed.values().flatten().flat_map(|group| &group.rules);
        let has_alerts = rules.any(|rule| rule.kind != RuleKind::Recording);
        let lacks_alertmanager = has_alerts && self.process.config.alerting.alertmanagers.is_empty();
        let describing = move || v1::LoadRulesReply {
            files: parsed.iter().map(|(name, groups)| compared(name, groups, &before)).collect(),
            lacks_alertmanager,
            warnings: overlap_warnings(&parsed, &before),
        };
        Ok(run(&*self.process.env.work, Class::LongScan, describing).await)
    }

    pub(super) async fn check_database(&self, context: &RequestContext, name: &str) -> Result<(), Failure> {
        let (map, stored) = self.auth.newest_database(context, name, &[Access::Read]).await?;
        match map.policies().owner_of(&stored.name) {
            _ if map.cluster_version() < ClusterVersion::V0_4 => {
                Err(needs_version("a rule file", ClusterVersion::V0_4))
            }
            owner if owner == name => Ok(()),
            owner => {
                let text = format!("rules belong to a database, and use its default retention policy: name {owner:?}");
                Err(Failure::new(Code::BadRequest, text))
            }
        }
    }
}

fn parse_all(request: v1::LoadRulesRequest) -> Result<BTreeMap<String, Vec<RuleGroup>>, Failure> {
    let refused = |text: String| Failure::new(Code::BadRequest, text);
    check_size(request.files.iter())?;
    if request.files.is_empty() {
        return Err(refused("the request has no rule file: give at least one".into()));
    }
    if let Some(name) = request.external_labels.keys().find(|name| !name_is_valid(name)) {
        return Err(refused(format!("{:?} is not a valid label name", clip(name, 80))));
    }
    let millis = |given: u64| i64::try_from(given).unwrap_or(i64::MAX);
    let defaults = FileDefaults {
        interval_ms: if request.interval_ms == 0 { INTERVAL_MS } else { millis(request.interval_ms) },
        query_offset_ms: request.query_offset_ms.map_or(QUERY_OFFSET_MS, millis),
        external_labels: request.external_labels.into_iter().collect(),
    };
    let parse = |(name, text): (String, String)| {
        check_name(&name)?;
        let groups = meridian_rules::parse_rule_file(&text, &defaults);
        let groups = groups.map_err(|error| refused(format!("{name}:{}", clip(&error.to_string(), 1_000))))?;
        Ok((name, groups))
    };
    request.files.into_iter().map(parse).collect()
}

pub(super) fn check_name(name: &str) -> Result<(), Failure> {
    if !name_is_valid(name) || name.len() > FILE_NAME_BYTES_MAX {
        let text = format!("{:?} is not a valid file name: use 1 to {FILE_NAME_BYTES_MAX} bytes", clip(name, 80));
        return Err(Failure::new(Code::BadRequest, text));
    }
    Ok(())
}

fn check_size<'a>(files: impl Iterator<Item = (&'a String, &'a String)>) -> Result<(), Failure> {
    let bytes: usize = files.map(|(name, text)| name.len() + text.len() + 8).sum();
    if bytes > RULE_LOAD_BYTES_MAX {
        let text = format!("the rules have {bytes} bytes, over the limit of {RULE_LOAD_BYTES_MAX}: load them in parts");
        return Err(Failure::new(Code::OverLimit, text));
    }
    Ok(())
}

fn compared(name: &str, groups: &[RuleGroup], before: &[v1::StoredRuleFile]) -> v1::LoadedRuleFile {
    let old = before.iter().find(|file| file.name == name).map(|file| decoded(file).unwrap_or_default());
    let removed = old.iter().flatten().filter(|old| groups.iter().all(|group| group.name != old.name));
    v1::LoadedRuleFile {
        name: name.to_owned(),
        groups: groups.len() as u32,
        rules: groups.iter().map(|group| group.rules.len() as u32).sum(),
        existed: old.is_some(),
        has_changed: old.as_ref().is_some_and(|old| old != groups),
        removed_groups: removed.map(|group| group.name.clone()).collect(),
    }
}

/// Describes the rules of `loaded` files that are certain to record the series of another rule.
fn overlap_warnings(loaded: &BTreeMap<String, Vec<RuleGroup>>, before: &[v1::StoredRuleFile]) -> Vec<String> {
    let stored = in_load_order(before).into_iter().map(|file| (&file.name, decoded(file).unwrap_or_default()));
    // A file that has not changed keeps its place.
    let kept = Vec::from_iter(stored.filter(|(name, groups)| loaded.get(*name).is_none_or(|new| new == groups)));
    let changed = loaded.iter().filter(|(name, _)| kept.iter().all(|(known, _)| known != name));
    let files = kept.iter().map(|(name, groups)| (*name, groups)).chain(changed);
    let (names, groups): (Vec<_>, Vec<_>) =
        files.flat_map(|(name, groups)| groups.iter().map(move |group| (name, group))).unzip();
    let place = |index: usize| format!("the group {:?} of {:?}", groups[index].name, names[index]);
    let overlaps = meridian_rules::certain_overlaps(&groups).into_iter();
    let overlaps = overlaps.filter(|overlap| loaded.contains_key(names[overlap.later])).take(WARNINGS_MAX);
    let warnings = overlaps.map(|CertainOverlap { metric, earlier, later }| {
        format!(
            "a rule in {} records the same series {metric:?} as an earlier one in {}, whose samples stay: give one of \
             them another name or other labels",
            place(later),
            place(earlier)
        )
    });
    warnings.collect()
}

/// Sorts the files of a database so that a file that is loaded takes no series from those that are there.
pub(super) fn in_load_order(files: &[v1::StoredRuleFile]) -> Vec<&v1::StoredRuleFile> {
    let mut files = Vec::from_iter(files);
    files.sort_by_key(|file| file.loaded);
    files
}

pub(super) fn decoded(file: &v1::StoredRuleFile) -> Result<Vec<RuleGroup>, Failure> {
    meridian_rules::decode_groups(&file.groups).map_err(|error| {
        let text = format!("this router cannot read the rule file {:?}: {error}: upgrade it", file.name);
        Failure::new(Code::WrongVersion, text)
    })
}

fn shown(files: &[v1::StoredRuleFile], status: &[v1::RuleGroupStatus]) -> Result<Vec<ShownGroup>, Failure> {
    let status = BTreeMap::from_iter(status.iter().map(|group| (group.id, &group.json)));
    let mut all = Vec::new();
    for file in files {
        all.extend(decoded(file)?.into_iter().map(|group| ShownGroup {
            database: file.database.clone(),
            file: file.name.clone(),
            status: status.get(&group_id(file, &group.name)).map(|json| GroupStatus::decode(json)).unwrap_or_default(),
            group,
        }));
    }
    Ok(all)
}

fn summary(shown: ShownGroup) -> v1::RuleGroupSummary {
    let (pending, firing) = shown.alert_counts();
    v1::RuleGroupSummary {
        errors: shown.errors().map(|(rule, error)| format!("{rule}: {error}")).collect(),
        evaluated: shown.status.evaluated.map(|(time_ms, _)| time_ms.saturating_mul(1_000_000)),
        interval_ms: shown.group.interval_ms.unsigned_abs(),
        rules: shown.group.rules.len() as u32,
        database: shown.database,
        file: shown.file,
        name: shown.group.name,
        pending,
        firing,
    }
}

/// Describes some files for the audit log.
fn described<'a>(database: &str, files: impl Iterator<Item = &'a String>) -> String {
    clip(&format!("{database}: {:?}", Vec::from_iter(files)), 2_000).to_string()
}
