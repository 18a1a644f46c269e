//! Finds times that are split over columns of numbers, and the time of day that belongs to a bare date.
//!
//! A column of clock times or hours joins a date only if the date repeats within a series. Otherwise it is a value, as
//! the sunrise of a daily record is.

use super::SourceColumn;
use super::sample::CellContent;
use super::time_column::words_of;
use crate::time::parts::TimePart;
use crate::time::{compact_date, looks_like_time};

/// Columns with the parts of a time that they hold, from the largest to the smallest.
pub(super) type TimeColumns = Vec<(usize, TimePart)>;

const PART_NAMES: [(TimePart, &str); 8] = [
    (TimePart::Year, "year yr yy yyyy jahr année annee año ano anno jaar år rok год 年 년"),
    (TimePart::Month, "month mo mon mm mth monat mois mes mês mese maand månad måned месяц 月 월"),
    (TimePart::Day, "day dd dy da dom tag jour día dia giorno dag день 日 일"),
    (TimePart::DayOfYear, "doy dayofyear jday julian julianday yday"),
    (TimePart::Hour, "hour hh hr h he stunde std heure hora ora uur time timme час 時 时 시"),
    (TimePart::HourMinute, "hhmm hrmn hrmin hourminute time hour hora zeit"),
    (TimePart::Minute, "minute minutes min mm mn mi minuto minuut 分 분"),
    (TimePart::Second, "second seconds sec ss sekunde seconde segundo 秒 초"),
];

/// Words in the label of a number that names a thing.
const ID_WORDS: [&str; 6] = ["id", "station", "stn", "site", "sensor", "device"];

/// The columns of a table, as far as the search for its time needs them.
pub(super) struct TimeSearch<'a> {
    pub(super) sources: &'a [SourceColumn],
    pub(super) contents: Vec<CellContent>,
    /// The columns that have no other role.
    pub(super) free: Vec<usize>,
    pub(super) tags: &'a [usize],
}

impl TimeSearch<'_> {
    /// Returns the columns of year, month and day, as far as they exist.
    pub(super) fn split_date(&self) -> Option<TimeColumns> {
        let Some(year) = self.named(TimePart::Year, &[]) else { return self.unnamed_date() };
        let mut columns = vec![(year, TimePart::Year)];
        for part in [TimePart::Month, TimePart::Day] {
            let Some(at) = self.named(part, &columns) else { break };
            columns.push((at, part));
        }
        if columns.len() < 3 {
            let has_month = columns.len() == 2;
            let is_day =
                |at: &usize| !has_month && self.has_name(*at, TimePart::Day) && self.fits(*at, TimePart::DayOfYear);
            if let Some(at) =
                self.named(TimePart::DayOfYear, &columns).or_else(|| self.free.iter().copied().find(is_day))
            {
                columns = vec![columns[0], (at, TimePart::DayOfYear)];
            }
        }
        // Two digits alone are no evidence of a year.
        (columns.len() > 1 || matches!(self.contents[year], CellContent::Whole(1_678.., _))).then_some(columns)
    }

    /// Finds year, month and day side by side under any names. Their dates must be sorted. Without a day, all months
    /// must occur.
    fn unnamed_date(&self) -> Option<TimeColumns> {
        let parts = [TimePart::Year, TimePart::Month, TimePart::Day];
        let is_date = |columns: &&[usize]| {
            let number = |row, at: &usize| self.cell(*at, row).parse::<u16>().ok();
            let rows = 0..self.sources[columns[0]].sample.rows();
            let dates = rows.filter_map(|row| columns.iter().map(|at| number(row, at)).collect::<Option<Vec<_>>>());
            matches!(self.contents[columns[0]], CellContent::Whole(1_678.., _))
                && columns.iter().zip(parts).all(|(at, part)| self.fits(*at, part))
                && (columns.len() == 3 || self.contents[columns[1]] == CellContent::Whole(1, 12))
                && (dates.clone().is_sorted() || dates.rev().is_sorted())
        };
        let found = self.free.windows(3).find(is_date).or_else(|| self.free.windows(2).find(is_date))?;
        Some(found.iter().copied().zip(parts).collect())
    }

    /// Returns each way in which further columns give a date its time of day, the nearest first.
    pub(super) fn clocks_for(&self, date: &TimeColumns) -> Vec<TimeColumns> {
        let last = date.last().map_or(0, |column| column.0);
        let mut unused = Vec::from_iter(self.free.iter().copied().filter(|at| date.iter().all(|used| used.0 != *at)));
        unused.sort_by_key(|at| (at.abs_diff(last), *at < last));
        let clocks = unused.iter().filter(|at| self.contents[**at] == CellContent::Clocks);
        let mut found = Vec::from_iter(clocks.map(|at| vec![(*at, self.clock_part(*at))]));
        if found.is_empty() {
            let is_whole_day = |at: &usize| matches!(self.contents[*at], CellContent::Whole(0..=1, 23..=24));
            let unnamed = || unused.first().copied().filter(|at| *at == last + 1 && is_whole_day(at));
            if let Some(hour) = self.named(TimePart::Hour, date).or_else(unnamed) {
                let mut clock = vec![(hour, TimePart::Hour)];
                for part in [TimePart::Minute, TimePart::Second] {
                    // `min` is a minimum anywhere else.
                    let next = clock[clock.len() - 1].0 + 1;
                    if !(unused.contains(&next) && self.has_name(next, part) && self.fits(next, part)) {
                        break;
                    }
                    clock.push((next, part));
                }
                found.push(clock);
            } else if let Some(at) = self.named(TimePart::HourMinute, date) {
                found.push(vec![(at, TimePart::HourMinute)]);
            }
        }
        found
    }

    /// True if two rows of one series have the same date, and differ in these columns of the time of day.
    pub(super) fn tells_apart(&self, date: &TimeColumns, clock: &TimeColumns) -> bool {
        let cells = |columns: &TimeColumns, row| Vec::from_iter(columns.iter().map(|at| self.cell(at.0, row)));
        let is_beside = clock[0].0 == date[date.len() - 1].0 + 1 || clock[0].0 + 1 == date[0].0;
        let is_evident = is_beside && self.contents[clock[0].0] == CellContent::Clocks;
        // Until there are tags, any text may name the series. Only clock times next to their date need no such care.
        let may_name = |at: &&usize| match self.contents[**at] {
            CellContent::Text => !is_evident,
            CellContent::Whole(..) => words_of(&self.sources[**at].label).any(|word| ID_WORDS.contains(&&*word)),
            _ => false,
        };
        let names = self.free.iter().filter(may_name).filter(|at| self.tags.is_empty() && self.repeats(**at));
        let series = Vec::from_iter(self.tags.iter().chain(names));
        let mut seen = std::collections::BTreeMap::new();
        (0..self.sources[date[0].0].sample.rows()).any(|row| {
            let key = (cells(date, row), Vec::from_iter(series.iter().map(|at| self.cell(**at, row))));
            let clock = cells(clock, row);
            !key.0.contains(&"") && !clock.contains(&"") && *seen.entry(key).or_insert(clock.clone()) != clock
        })
    }

    /// Gives each of the columns of `--time-column` its part, by its content, its name and its place.
    pub(super) fn parts_of(&self, columns: &[usize]) -> TimeColumns {
        let mut parts: TimeColumns = Vec::new();
        for at in columns.iter().copied() {
            let candidates: &[TimePart] = match parts.last().map(|last| last.1) {
                None => &[TimePart::Year],
                Some(TimePart::Year) if self.has_name(at, TimePart::DayOfYear) => &[TimePart::DayOfYear],
                Some(TimePart::Year) => &[TimePart::Month, TimePart::DayOfYear],
                Some(TimePart::Month) => &[TimePart::Day],
                Some(TimePart::Date | TimePart::Day | TimePart::DayOfYear) => &[TimePart::Hour, TimePart::HourMinute],
                Some(TimePart::Hour) => &[TimePart::Minute],
                Some(TimePart::Minute | TimePart::HourMinute) => &[TimePart::Second],
                Some(_) => &[],
            };
            let is_alone = columns.len() == 1;
            let is_year =
                || self.has_name(at, TimePart::Year) || words_of(&self.sources[at].label).any(|w| w == "date");
            let part = match candidates.iter().copied().find(|part| self.fits(at, *part)) {
                Some(part) if !is_alone || is_year() => part,
                _ if is_alone && self.sources[at].sample.has_periods(true) => TimePart::Period,
                _ if is_alone && self.sources[at].looks_like_time && self.sources[at].sample.has_dated_ranges() => {
                    TimePart::DatedRange
                }
                _ if !is_alone && self.is_bare_date(at) => TimePart::Date,
                _ if !parts.is_empty() && self.contents[at] == CellContent::Clocks => self.clock_part(at),
                _ => TimePart::Text,
            };
            parts.push((at, part));
        }
        parts
    }

    /// True for dates without a time of day.
    pub(super) fn is_bare_date(&self, at: usize) -> bool {
        let is_compact = |cell: &str| cell.len() == 8 && compact_date(cell).is_some();
        self.contents[at] == CellContent::Dates || self.sources[at].sample.mostly(is_compact)
    }

    /// Returns a tag that seems to number the periods of a day, such as its 48 half hours.
    pub(super) fn period_tag(&self) -> Option<usize> {
        self.tags.iter().copied().find(|at| {
            let label = self.sources[*at].label.to_lowercase();
            let is_named = ["period", "interval", "slot", "hour"].iter().any(|word| label.contains(word));
            match self.contents[*at] {
                CellContent::Whole(0..=1, 23..=25 | 46..=50 | 92..=100) => true,
                CellContent::Whole(0.., ..=300) => is_named,
                _ => false,
            }
        })
    }

    /// False for a column with another value in each of many rows, such as the number of a record.
    fn repeats(&self, at: usize) -> bool {
        let values = self.sources[at].sample.values();
        values.clone().count() <= 8 || std::collections::BTreeSet::from_iter(values.clone()).len() < values.count()
    }

    /// Returns the column behind a time of day, if it says AM or PM.
    pub(super) fn half_of_day(&self, clock: usize) -> Option<(usize, TimePart)> {
        let is_half = |cell: &str| crate::value::is_any_of(cell, &["am", "pm", "a.m.", "p.m.", "a. m.", "p. m."]);
        let has_half = self.free.contains(&(clock + 1)) && self.sources[clock + 1].sample.mostly(is_half);
        // Beside a clock of 24 hours, such a column says nothing new.
        let hour = |cell: &str| cell.split(':').next()?.rsplit([' ', 'T']).next()?.parse::<u8>().ok();
        let is_short =
            |cell: &str| !cell.ends_with(['M', 'm']) && hour(cell).is_none_or(|hour| (1..=12).contains(&hour));
        let clocks = &self.sources[clock].sample;
        (has_half && clocks.mostly(|cell| cell.contains(':')) && clocks.values().all(is_short))
            .then_some((clock + 1, TimePart::Text))
    }

    fn cell(&self, at: usize, row: usize) -> &str {
        self.sources[at].sample.cell(row)
    }

    fn clock_part(&self, at: usize) -> TimePart {
        if self.sources[at].sample.has_clock_ranges() { TimePart::ClockRange } else { TimePart::Text }
    }

    /// Returns the first column that is not `used`, and has the name and the values of a part.
    fn named(&self, part: TimePart, used: &[(usize, TimePart)]) -> Option<usize> {
        let mut unused = self.free.iter().copied().filter(|at| used.iter().all(|used| used.0 != *at));
        unused.find(|at| self.has_name(*at, part) && self.fits(*at, part))
    }

    /// True if the label is a name of the part, or has a word of at least four letters that is.
    fn has_name(&self, at: usize, part: TimePart) -> bool {
        let label = self.sources[at].label.split(['(', '[']).next().unwrap_or_default();
        let words = Vec::from_iter(words_of(label));
        let mut names = PART_NAMES.iter().filter(|names| names.0 == part).flat_map(|names| names.1.split(' '));
        let is_word = |name: &str| name != "time" && name.len() >= 4 && words.iter().any(|word| word == name);
        names.any(|name| name == words.concat() || is_word(name))
    }

    fn fits(&self, at: usize, part: TimePart) -> bool {
        let sample = &self.sources[at].sample;
        match (part, self.contents[at]) {
            (TimePart::Month, CellContent::Text) => sample.mostly(|name| looks_like_time(&format!("2000 {name} 1"))),
            (TimePart::HourMinute, CellContent::Whole(0.., 100..=2_400)) => {
                sample.whole_numbers().all(|clock| clock % 100 < 60)
            }
            (TimePart::Year, CellContent::Whole(0.., ..100) | CellContent::Whole(1_678.., ..2_262))
            | (TimePart::Month, CellContent::Whole(1.., ..=12))
            | (TimePart::Day, CellContent::Whole(1.., ..=31))
            | (TimePart::DayOfYear, CellContent::Whole(1.., ..=366))
            | (TimePart::Hour, CellContent::Whole(0.., ..=24))
            | (TimePart::Minute, CellContent::Whole(0.., ..60))
            | (TimePart::Second, CellContent::Whole(0.., ..60) | CellContent::Numbers) => true,
            _ => false,
        }
    }
}
