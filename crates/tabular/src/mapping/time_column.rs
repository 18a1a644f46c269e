//! Finds the column of the time, or the two columns of the date and the time of day.

use super::{ColumnRole, SourceColumn, find_columns, labels, list, unknown_column};
use crate::{TableReadError, TimeOptions};

/// Names of a time or a time of day, the most likely first.
const TIME_NAMES: &str = "time timestamp datetime ts epoch unixtime unixtimestamp timeofday zeit zeitstempel uhrzeit \
                          heure horodatage hora ora tijd tid время 时间 時刻 日時 시간 시각 일시";
const DATE_NAMES: &str = "date day datum fecha dato дата 日期 日付 날짜";

/// Returns the columns that spell the time. A column with another role is never chosen.
pub(super) fn find(
    sources: &[SourceColumn],
    roles: &[Option<ColumnRole>],
    options: &TimeOptions,
) -> Result<Vec<usize>, TableReadError> {
    let labels = labels(sources);
    if !options.columns.is_empty() {
        let found = options.columns.iter().map(|name| match find_columns(&labels, name)[..] {
            [] => Err(unknown_column("--time-column", name, &labels)),
            [at] => Ok(at),
            _ => Err(repeated(name)),
        });
        return found.collect();
    }
    if let Some(declared) = roles.iter().position(|role| *role == Some(ColumnRole::Time)) {
        return Ok(vec![declared]);
    }
    let free = Vec::from_iter((0..sources.len()).filter(|at| roles[*at].is_none()));
    let dated = Vec::from_iter(free.iter().copied().filter(|at| sources[*at].looks_like_time));
    let date = match dated[..] {
        [] => best_named(DATE_NAMES, &free, sources),
        [only] => Some(only),
        _ => best_named(DATE_NAMES, &dated, sources),
    };
    let found = match (date, best_named(TIME_NAMES, &free, sources)) {
        (_, Some(time)) if sources[time].looks_like_time || options.unit_nanos.is_some() => vec![time],
        (Some(date), Some(time)) => vec![date, time],
        (Some(only), None) | (None, Some(only)) => vec![only],
        (None, None) if dated.is_empty() => {
            let message = format!("found no time column among {}", list(&labels));
            return Err(TableReadError::refused(message, "name it with --time-column"));
        }
        (None, None) => {
            let message =
                format!("the columns {} all hold times", list(&Vec::from_iter(dated.iter().map(|at| labels[*at]))));
            return Err(TableReadError::refused(message, "choose one with --time-column"));
        }
    };
    let twice = found.iter().map(|at| labels[*at]).find(|label| find_columns(&labels, label).len() > 1);
    twice.map_or(Ok(found), |label| Err(repeated(label)))
}

/// True if the label is a usual name of a time or a date.
pub(crate) fn is_time_name(label: &str) -> bool {
    rank(TIME_NAMES, label).or_else(|| rank(DATE_NAMES, label)).is_some()
}

fn repeated(label: &str) -> TableReadError {
    TableReadError::refused(format!("two columns hold the time {}", list(&[label])), "rename one")
}

fn best_named(names: &str, among: &[usize], sources: &[SourceColumn]) -> Option<usize> {
    let ranked = among.iter().filter_map(|at| {
        let SourceColumn { label, looks_like_time, .. } = &sources[*at];
        Some((!looks_like_time, rank(names, label)?, label.len(), *at))
    });
    ranked.min().map(|(.., at)| at)
}

/// Looks up a label without its letter case, punctuation and unit, so that `Date/Time (UTC)` is `datetime`.
fn rank(names: &str, label: &str) -> Option<usize> {
    let folded = label.split(['(', '[']).next()?.to_lowercase();
    let words = folded.split(|character: char| !character.is_alphanumeric());
    let name = String::from_iter(words.filter(|word| !matches!(*word, "utc" | "gmt" | "s" | "ms" | "us" | "ns")));
    names.split(' ').position(|known| known == name)
}
