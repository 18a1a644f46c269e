//! The names in a store. A name of any other shape is foreign, and is never read or deleted.

use crate::BackupId;
pub(crate) use meridian_store::final_name;

pub(crate) const BACKUPS: &str = "backups";
pub(crate) const FILES: &str = "files";
pub(crate) const LOCKS: &str = "locks";
pub(crate) const POINTS: &str = "points";

pub(crate) fn index(id: &BackupId) -> String {
    format!("{BACKUPS}/{id}")
}

pub(crate) fn files_of(cluster: &str) -> String {
    format!("{FILES}/{cluster}")
}

pub(crate) fn file(cluster: &str, hash: u128) -> String {
    format!("{FILES}/{cluster}/{hash:032x}")
}

pub(crate) fn points_of(cluster: &str) -> String {
    format!("{POINTS}/{cluster}")
}

/// Returns the folder with the restore points of one hour.
pub(crate) fn points_in(cluster: &str, hour: &str) -> String {
    format!("{POINTS}/{cluster}/{hour}")
}

/// Returns the key of a restore point, or of one of its further parts, which count from 1.
pub(crate) fn point(cluster: &str, (id, previous): (&BackupId, &BackupId), part: u32) -> String {
    let suffix = if part == 0 { String::new() } else { format!(".{part}") };
    format!("{}/{id}_{previous}{suffix}", points_in(cluster, &id.hour()))
}

/// Reads the id of a restore point and that of the one before it, and whether the name is that of a further part.
pub(crate) fn parse_point(name: &str) -> Option<(BackupId, BackupId, bool)> {
    let (ids, part) = name.split_once('.').map_or((name, None), |(ids, part)| (ids, Some(part)));
    let (id, previous) = ids.split_once('_')?;
    let (id, previous) = (BackupId::parse(id)?, BackupId::parse(previous)?);
    (previous < id && part.is_none_or(|part| part.parse::<u32>().is_ok())).then_some((id, previous, part.is_some()))
}

pub(crate) fn is_hour(text: &str) -> bool {
    BackupId::parse(&format!("{text}0000Z-0000")).is_some()
}

pub(crate) fn parse_hash(text: &str) -> Option<u128> {
    u128::from_str_radix(text, 16).ok().filter(|_| is_hex(text, 32))
}

pub(crate) fn is_cluster(text: &str) -> bool {
    is_hex(text, 32)
}

pub(crate) fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
