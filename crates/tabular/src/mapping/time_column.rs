//! Finds the columns of the time. Their values decide, and names only choose among columns that could all be right.

use super::sample::CellContent;
use super::split_time::{TimeColumns, TimeSearch};
use super::{ColumnMapping, ColumnRole, SourceColumn, find_columns, labels, list, rejoin, unknown_column};
use crate::reader::excerpt;
use crate::time::parts::{self, TimePart};
use crate::time::zone::{find_zone, zone_in_label, zones_to_choose};
use crate::time::{fits_format, has_zone, show_same_clock};
use crate::{DateOrder, FlagChoice, TableReadError, TimeOptions};

/// Names of a time or a time of day, the most likely first.
const TIME_NAMES: &str = "time timestamp datetime ts epoch unixtime unixtimestamp timeofday zeit zeitstempel uhrzeit \
                          heure horodatage hora ora tijd tid время 时间 時刻 日時 시간 시각 일시";
const DATE_NAMES: &str = "date day datum fecha dato дата 日期 日付 날짜";

/// Most ways to read the time that a refusal offers.
const CHOICES_MAX: usize = 4;

/// The way in which the time columns of a row make its time.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct TimeLayout {
    /// One for each time column.
    parts: Vec<TimePart>,
    /// A column that names the zone of each row. It is a field as well.
    pub(crate) zone_column: Option<usize>,
    /// The zone or the offset that the header names.
    pub(crate) offset: Option<String>,
    /// The order that the header names, as in `Date (MM/DD/YYYY)`.
    pub(crate) date_order: Option<DateOrder>,
}

impl TimeLayout {
    /// True if the time is one cell as it stands.
    pub(crate) fn is_one_cell(&self) -> bool {
        self.parts == [TimePart::Text] && self.zone_column.is_none()
    }

    /// Replaces `text` by the time that the cells of the time columns and then of the zone column spell.
    pub(crate) fn join<'a>(&self, mut cells: impl Iterator<Item = &'a str>, text: &mut String) {
        parts::join(&self.parts, cells.by_ref().take(self.parts.len()), text);
        if let Some(zone) = cells.next().filter(|_| !text.is_empty()) {
            text.extend([" ", zone]);
        }
    }
}

/// Enters the columns that spell the time into `mapping`. A column with another role is never chosen.
pub(super) fn find(
    sources: &[SourceColumn],
    roles: &[Option<ColumnRole>],
    tags: &[usize],
    options: &TimeOptions,
    mapping: &mut ColumnMapping,
) -> Result<(), TableReadError> {
    let labels = labels(sources);
    let contents = sources.iter().map(|source| source.sample.content()).collect();
    let is_free = |at: &usize| roles[*at].is_none() || roles[*at] == Some(ColumnRole::Time);
    let search = TimeSearch { sources, contents, free: (0..sources.len()).filter(is_free).collect(), tags };
    let columns = if !options.columns.is_empty() {
        let found = rejoin(&labels, &options.columns).into_iter().map(|name| match find_columns(&labels, &name)[..] {
            [] => Err(unknown_column("--time-column", &name, &labels)),
            [at] => Ok(at),
            _ => Err(repeated(&name)),
        });
        search.read_as(&found.collect::<Result<Vec<_>, _>>()?, options)
    } else if let Some(declared) = roles.iter().position(|role| *role == Some(ColumnRole::Time)) {
        vec![(declared, TimePart::Text)]
    } else {
        let found = search.infer(options)?;
        let half = search.half_of_day(found[found.len() - 1].0).filter(|_| options.format.is_none());
        let found = found.into_iter().chain(half).collect();
        search.prefer_instants(found, options, &mut mapping.notes)
    };
    if let Some((at, _)) = columns.iter().find(|(at, _)| find_columns(&labels, labels[*at]).len() > 1) {
        return Err(repeated(labels[*at]));
    }
    let others = search
        .complete_times()
        .into_iter()
        .filter(|other| !other.iter().map(|at| at.0).eq(columns.iter().map(|at| at.0)));
    mapping.time_choices = others.take(CHOICES_MAX).map(|other| search.choice(&other)).collect();
    mapping.time_layout.date_order = order_in_label(labels[columns[0].0]);
    if options.zone.is_none() {
        search.find_zone(&columns, options, mapping)?;
    }
    if options.columns.is_empty() && columns.len() > 1 && !is_time_name(labels[columns[columns.len() - 1].0]) {
        let joined = list(&Vec::from_iter(columns.iter().map(|column| labels[column.0])));
        mapping.notes.push(format!("the time is made of the columns {joined}; --time-column changes that"));
    }
    mapping.has_only_dates = match columns[..] {
        [.., (_, TimePart::Day | TimePart::DayOfYear)] => true,
        [(at, _)] => search.is_bare_date(at),
        _ => false,
    };
    if let Some(at) = search.period_tag().filter(|_| mapping.has_only_dates) {
        let label = excerpt(labels[at]);
        mapping.notes.push(format!("each row has only its date as time: the tag {label} is not read as a time of day"));
        mapping.omits_time_of_day = true;
    }
    let is_clock = |at: &usize| search.contents[*at] == CellContent::Clocks && roles[*at] != Some(ColumnRole::Ignored);
    let clocks = (0..sources.len()).filter(is_clock).filter(|_| mapping.has_only_dates);
    if let Some(at) = clocks.min_by_key(|at| (at.abs_diff(columns[columns.len() - 1].0), *at < columns[0].0)) {
        let joined = Vec::from_iter(columns.iter().map(|column| labels[column.0]).chain([labels[at]])).join(",");
        mapping.notes.push(format!(
            "each row has only its date as time; if column {} has its time of day, give --time-column {joined:?}",
            excerpt(labels[at])
        ));
        mapping.omits_time_of_day = true;
    }
    (mapping.time_columns, mapping.time_layout.parts) = columns.into_iter().unzip();
    Ok(())
}

impl TimeSearch<'_> {
    /// Finds the time without a flag that names its columns.
    fn infer(&self, options: &TimeOptions) -> Result<TimeColumns, TableReadError> {
        let dated = Vec::from_iter(self.free.iter().copied().filter(|at| self.sources[*at].looks_like_time));
        let date = match dated[..] {
            [] => best_named(DATE_NAMES, &self.free, self.sources),
            [only] => Some(only),
            _ => best_named(DATE_NAMES, &dated, self.sources).or_else(|| self.only_one_that_counts(&dated)),
        };
        let named = match (date, best_named(TIME_NAMES, &self.free, self.sources)) {
            (_, Some(time)) if self.sources[time].looks_like_time || options.unit_nanos.is_some() => vec![time],
            (Some(date), Some(time)) if !self.is_whole_time(date, time, options) => vec![date, time],
            (Some(only), _) => vec![only],
            (None, Some(only)) if dated.is_empty() => vec![only],
            (None, _) => Vec::new(),
        };
        if options.format.is_some() || options.unit_nanos.is_some() {
            let fits = |at: &usize| options.format.as_ref().is_some_and(|format| self.fits_format(*at, format));
            let found =
                if named.is_empty() { Vec::from_iter(self.free.iter().copied().filter(fits).take(1)) } else { named };
            return if found.is_empty() { Err(self.not_found(&dated)) } else { Ok(self.read_as(&found, options)) };
        }
        let by_name = self.parts_of(&named);
        let is_readable = |(at, part): &(usize, TimePart)| {
            *part != TimePart::Text || self.sources[*at].looks_like_time || self.sources[*at].sample.has_compact_dates()
        };
        let found = match by_name.first() {
            Some(first) if is_readable(first) => by_name,
            _ if dated.len() > 1 => return Err(self.not_found(&dated)),
            _ => self.by_content().unwrap_or(by_name),
        };
        if found.is_empty() { Err(self.not_found(&dated)) } else { self.with_clock(found) }
    }

    /// Replaces local times by a column that has the same times with their offsets. Mentions one that has other times.
    fn prefer_instants(&self, local: TimeColumns, options: &TimeOptions, notes: &mut Vec<String>) -> TimeColumns {
        let is_zoned = |at: &usize| self.sources[*at].sample.mostly(has_zone);
        let has_flags = options.zone.is_some() || options.format.is_some() || options.unit_nanos.is_some();
        if has_flags || local.iter().any(|(at, _)| is_zoned(at)) {
            return local;
        }
        let mut readings = self.complete_times();
        readings.retain(|columns| columns[0].0 == local[0].0);
        readings.push(local.clone());
        let agrees = |at: &usize| readings.iter().any(|columns| self.show_same_clocks(columns, *at));
        let mut zoned = self.free.iter().copied().filter(|at| self.sources[*at].looks_like_time && is_zoned(at));
        if let Some(at) = zoned.clone().find(agrees) {
            let label = excerpt(&self.sources[at].label);
            notes.push(format!("the time is column {label}, because it has offsets; --time-column changes that"));
            return vec![(at, TimePart::Text)];
        }
        notes.extend(zoned.find(|at| self.sources[*at].sample.varies()).map(|at| {
            let label = excerpt(&self.sources[at].label);
            format!("column {label} has other times, with offsets, and is a field; --time-column changes that")
        }));
        local
    }

    /// True if a column has the dates and times of day that others spell. A row of units may stand among them.
    fn show_same_clocks(&self, columns: &TimeColumns, other: usize) -> bool {
        let parts = Vec::from_iter(columns.iter().map(|column| column.1));
        let (sample, mut text) = (&self.sources[other].sample, String::new());
        let same = (0..sample.rows()).filter(|row| {
            parts::join(&parts, columns.iter().map(|(at, _)| self.sources[*at].sample.cell(*row)), &mut text);
            show_same_clock(&text, sample.cell(*row))
        });
        10 * same.count() >= 9 * self.sources[columns[0].0].sample.values().count().max(1)
    }

    /// Gives the columns their parts. A pattern or a unit describes the cells as they are.
    fn read_as(&self, columns: &[usize], options: &TimeOptions) -> TimeColumns {
        if options.format.is_some() || options.unit_nanos.is_some() {
            return columns.iter().map(|at| (*at, TimePart::Text)).collect();
        }
        self.parts_of(columns)
    }

    /// True if the column `date` needs no help from the one that is named like a `time`.
    fn is_whole_time(&self, date: usize, time: usize, options: &TimeOptions) -> bool {
        match &options.format {
            Some(format) => self.fits_format(date, format),
            // Timestamps at midnight alone do not tell, but the values of the other column do.
            None if self.sources[date].sample.mostly(|cell| cell.contains(':')) => {
                self.contents[date] == CellContent::Timestamps || self.contents[time] == CellContent::Numbers
            }
            None => false,
        }
    }

    fn fits_format(&self, at: usize, format: &str) -> bool {
        self.sources[at].sample.mostly(|cell| fits_format(cell, format))
    }

    /// Returns the only one of several columns of dates that varies and has a value in each row.
    fn only_one_that_counts(&self, dated: &[usize]) -> Option<usize> {
        let samples = dated.iter().map(|at| (*at, &self.sources[*at].sample));
        let fullest = samples.clone().map(|(_, sample)| sample.values().count()).max()?;
        let mut counting = samples.filter(|(_, sample)| sample.varies() && 2 * sample.values().count() > fullest);
        let (only, _) = counting.next().filter(|_| counting.next().is_none())?;
        // A short file may have one day, on which intervals begin and end.
        (fullest > 24 && self.contents[only] == CellContent::Timestamps).then_some(only)
    }

    /// Finds a time in a table that has no dates: as compact dates, counts since 1970, parts of a date, or periods.
    fn by_content(&self) -> Option<TimeColumns> {
        let find = |part, is_time: &dyn Fn(usize, &SourceColumn) -> bool| {
            Some(vec![(self.free.iter().copied().find(|at| is_time(*at, &self.sources[*at]))?, part)])
        };
        let is_recent =
            |number: i64| (0..4).any(|unit| (900_000_000..2_300_000_000).contains(&(number / 1_000_i64.pow(unit))));
        let has_counts = |source: &SourceColumn| {
            source
                .sample
                .mostly(|cell| cell.split('.').next().and_then(|whole| whole.parse().ok()).is_some_and(is_recent))
        };
        find(TimePart::Text, &|_, source| {
            source.sample.has_compact_dates() && (has_time_word(&source.label) || source.sample.varies())
        })
        .or_else(|| find(TimePart::Text, &|_, source| has_time_word(&source.label) && has_counts(source)))
        .or_else(|| self.split_date().filter(|columns| columns.len() > 1))
        .or_else(|| find(TimePart::Period, &|_, source| source.sample.has_periods(has_time_word(&source.label))))
        .or_else(|| self.split_date())
        .or_else(|| find(TimePart::Text, &|at, source| at == 0 && has_counts(source) && source.sample.is_sorted()))
        .or_else(|| {
            find(TimePart::Text, &|_, source| {
                has_time_word(&source.label)
                    && source.sample.mostly(|cell| cell.len() == 6 && fits_format(cell, "%y%m%d"))
            })
        })
    }

    /// Adds the time of day to a bare date, if its rows need one.
    fn with_clock(&self, mut date: TimeColumns) -> Result<TimeColumns, TableReadError> {
        match date[..] {
            [(at, TimePart::Text)] if self.is_bare_date(at) => date[0].1 = TimePart::Date,
            [.., (_, TimePart::Day | TimePart::DayOfYear)] => {}
            // A number is an hour only if it is named so, or the date repeats.
            [(day, _), (at, TimePart::Hour)] if !self.tells_apart(&vec![(day, TimePart::Date)], &date[1..].into()) => {
                let message = format!("column {} may be the hour, or a value", excerpt(&self.sources[at].label));
                let choices = [self.choice(&date), self.choice(&date[..1])];
                return Err(TableReadError::ambiguous(message, "choose with --time-column", choices));
            }
            _ => return Ok(date),
        }
        let last = date[date.len() - 1].0;
        let mut clocks = self.clocks_for(&date);
        let is_own = |clock: &&TimeColumns| date.len() == 1 && self.is_clock_of(last, clock[0].0);
        if let [own] = Vec::from_iter(clocks.iter().filter(is_own))[..] {
            return Ok([&date[..], own].concat());
        }
        clocks.retain(|clock| {
            let follows_parts = date.len() > 1 && clock[0].0 == last + 1;
            !self.tags.contains(&clock[0].0) && (follows_parts || self.tells_apart(&date, clock))
        });
        // Beside the date stands its own time of day. Others are those of extremes or events.
        let is_end_of_interval = |clock: &TimeColumns| clock[0].0 == last + 2;
        match &clocks[..] {
            [] if date.len() == 1 => Ok(vec![(last, TimePart::Text)]),
            [] => Ok(date),
            [only] => Ok([&date[..], only].concat()),
            [first, second, ..] if first[0].0 == last + 1 && !is_end_of_interval(second) => {
                Ok([&date[..], first].concat())
            }
            several => {
                let labels = Vec::from_iter(several.iter().map(|clock| &*self.sources[clock[0].0].label));
                let choices = several.iter().take(CHOICES_MAX).map(|clock| self.choice(&[&date[..], clock].concat()));
                let message = format!("the columns {} all hold times of day", list(&labels));
                Err(TableReadError::ambiguous(message, "name the date and one of them with --time-column", choices))
            }
        }
    }

    /// True if each date has a time of day in a column with the same stem, as `StartDate` has in `StartTime`.
    fn is_clock_of(&self, date: usize, clock: usize) -> bool {
        let (dates, clocks) = (&self.sources[date], &self.sources[clock]);
        let date_stems = stems(DATE_NAMES, &dates.label);
        self.contents[clock] == CellContent::Clocks
            && !self.tags.contains(&clock)
            && stems(TIME_NAMES, &clocks.label).iter().any(|stem| date_stems.contains(stem))
            && clocks.sample.values().count() >= dates.sample.values().count()
    }

    /// Returns each column of times, with the nearest time of day if it has none of its own.
    fn complete_times(&self) -> Vec<TimeColumns> {
        let dated = self.free.iter().filter(|at| self.sources[**at].looks_like_time || self.is_bare_date(**at));
        let dates = dated.take(2 * CHOICES_MAX).map(|at| vec![(*at, TimePart::Text)]).chain(self.split_date());
        Vec::from_iter(dates.map(|date| {
            let needs_clock = date.len() > 1 || self.is_bare_date(date[0].0);
            let clock = self.clocks_for(&date).into_iter().next().filter(|_| needs_clock);
            [date, clock.unwrap_or_default()].concat()
        }))
    }

    fn not_found(&self, dated: &[usize]) -> TableReadError {
        if dated.is_empty() {
            let message = format!("found no time column among {}", list(&labels(self.sources)));
            return TableReadError::refused(message, "name it with --time-column; if no column has the time, add one");
        }
        let labels = Vec::from_iter(dated.iter().map(|at| &*self.sources[*at].label));
        let choices = self.complete_times().into_iter().take(CHOICES_MAX).map(|columns| self.choice(&columns));
        TableReadError::ambiguous(
            format!("the columns {} all hold times", list(&labels)),
            "choose with --time-column",
            choices,
        )
    }

    fn choice(&self, columns: &[(usize, TimePart)]) -> FlagChoice {
        FlagChoice::TimeColumns(columns.iter().map(|(at, _)| self.sources[*at].label.clone()).collect())
    }

    /// Finds the zone of local times in their labels, or in a column of its own.
    fn find_zone(
        &self,
        columns: &TimeColumns,
        options: &TimeOptions,
        mapping: &mut ColumnMapping,
    ) -> Result<(), TableReadError> {
        let (first, last) = (columns[0].0, columns[columns.len() - 1].0);
        let has_clock = columns.len() > 1 && columns[columns.len() - 1].1 != TimePart::Day
            || self.sources[first].sample.mostly(|cell| cell.contains(':'));
        let is_range = matches!(columns[columns.len() - 1].1, TimePart::ClockRange | TimePart::DatedRange);
        let has_own_zone = !is_range && self.sources[last].sample.mostly(crate::time::has_zone);
        if has_own_zone || matches!(self.contents[first], CellContent::Whole(100_000_000.., _) | CellContent::Numbers) {
            return Ok(());
        }
        let own_labels = || columns.iter().map(|(at, _)| &*self.sources[*at].label);
        if let Some((label, offset)) = own_labels().find_map(|label| Some((label, zone_in_label(label)?))) {
            mapping
                .notes
                .push(format!("times are read at {offset}, as in {}; --time-zone changes that", excerpt(label)));
            mapping.time_layout.offset = Some(offset);
            return Ok(());
        }
        let is_zone_word = |word: String| ["tz", "zone", "timezone", "zeitzone", "offset"].contains(&&*word);
        let is_zone = |at: &usize| {
            let source = &self.sources[*at];
            (*at == last + 1 || words_of(&source.label).any(is_zone_word)) && source.sample.has_zones()
        };
        let says_utc = own_labels().flat_map(words_of).any(|word| word == "utc" || word == "gmt");
        let takes_zone = has_clock && !says_utc && options.format.is_none();
        if let Some(at) = (0..self.sources.len()).find(is_zone).filter(|_| takes_zone) {
            let label = excerpt(&self.sources[at].label);
            mapping.notes.push(format!("times are read in the zones of column {label}; --time-zone changes that"));
            mapping.time_layout.zone_column = Some(at);
            return Ok(());
        }
        if let Some(label) = own_labels().find(|label| !says_utc && !zones_to_choose(label).is_empty()) {
            let message = format!("the zone that column {} names is ambiguous", excerpt(label));
            let remedy = "give --time-zone a place if the clock follows its summer time, and an offset if it does not";
            return Err(TableReadError::ambiguous(
                message,
                remedy,
                zones_to_choose(label).into_iter().map(FlagChoice::TimeZone),
            ));
        }
        // Such a column may as well say where a device stands, beside times in UTC.
        let is_place = |cell: &str| cell.contains('/') && find_zone(cell).is_ok();
        if let Some(source) =
            self.sources.iter().find(|source| takes_zone && source.sample.values().next().is_some_and(is_place))
        {
            let (label, zone) = (excerpt(&source.label), source.sample.values().next().unwrap_or_default());
            mapping
                .notes
                .push(format!("column {label} is not applied to the times; if they are local, add --time-zone {zone}"));
        }
        Ok(())
    }
}

/// Returns the rest of a label without its unit, for each of the names that it contains.
fn stems(names: &str, label: &str) -> Vec<String> {
    let letters = String::from_iter(words_of(label.split(['(', '[']).next().unwrap_or_default()));
    names.split(' ').filter_map(|name| letters.split_once(name)).map(|(start, end)| [start, end].concat()).collect()
}

fn order_in_label(label: &str) -> Option<DateOrder> {
    let initials = String::from_iter(words_of(label).map(|word| match &*word {
        "d" | "dd" | "tt" => 'd',
        "m" | "mm" => 'm',
        "yy" | "yyyy" | "jj" | "jjjj" => 'y',
        _ => ' ',
    }));
    initials.trim_start().get(..3)?.parse().ok()
}

/// Returns the words of a label in lower case.
pub(super) fn words_of(label: &str) -> impl Iterator<Item = String> {
    label.split(|character: char| !character.is_alphanumeric()).filter(|word| !word.is_empty()).map(str::to_lowercase)
}

/// True if a part of the label hints at a time, as in `open_time` or `MESS_DATUM`.
pub(crate) fn has_time_word(label: &str) -> bool {
    const STEMS: [&str; 10] = ["yymm", "time", "date", "datum", "epoch", "unix", "yyyy", "month", "period", "created"];
    let folded = label.to_lowercase();
    STEMS.iter().any(|stem| folded.contains(stem)) || words_of(label).any(|word| is_time_name(&word) || word == "dt")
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

/// Looks up a label without its letter case, punctuation, unit and offset, so that `Date/Time (UTC)` is `datetime`.
fn rank(names: &str, label: &str) -> Option<usize> {
    let folded = label.split(['(', '[']).next()?.to_lowercase();
    let offset =
        ["gmt+", "gmt-", "utc+", "utc-", "gmt +", "gmt -", "utc +", "utc -"].iter().find_map(|zone| folded.find(zone));
    let words = folded[..offset.unwrap_or(folded.len())].split(|character: char| !character.is_alphanumeric());
    let name = String::from_iter(words.filter(|word| !matches!(*word, "utc" | "gmt" | "s" | "ms" | "us" | "ns")));
    names.split(' ').position(|known| known == name)
}
