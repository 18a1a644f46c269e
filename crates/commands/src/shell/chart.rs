//! Draws the answer to a query as lines of Braille dots, two across and four down in each character. Pure.

use std::collections::BTreeMap;

use meridian_types::{Timestamp, parse_time};

use crate::terminal::output::whole_seconds;
use crate::terminal::table::visible;

const ROWS: usize = 13;
/// ANSI colours of the lines, and so their largest number.
const COLORS: [u8; 6] = [34, 33, 32, 31, 35, 36];
/// The bit of each dot in a Braille character, by row and column.
const DOTS: [[u8; 2]; 4] = [[0x01, 0x08], [0x02, 0x10], [0x04, 0x20], [0x40, 0x80]];
/// Columns of Flux that tell no lines apart.
const UNNAMED: [&str; 5] = ["", "result", "table", "_start", "_stop"];

/// Points by the parts of their line's name.
type Lines = BTreeMap<Vec<String>, Vec<(i64, f64)>>;

/// The round numbers between which values are drawn.
struct ValueAxis {
    low: f64,
    high: f64,
    /// From the top down.
    labels: [String; 3],
}

/// Draws the numbers of an answer in CSV. Returns `None` if it has no numbers over time.
pub(super) fn render(csv: &[u8], columns: usize, is_colored: bool) -> Option<String> {
    let mut all = Lines::new();
    String::from_utf8_lossy(csv).replace("\r\n", "\n").split("\n\n").for_each(|table| add_lines(table, &mut all));
    let shown = Vec::from_iter(all.iter().take(COLORS.len()));
    let points = || shown.iter().flat_map(|(_, points)| points.iter().copied());
    let (start, end) = (points().map(|point| point.0).min()?, points().map(|point| point.0).max()?);
    let (low, high) =
        (points().map(|point| point.1).reduce(f64::min)?, points().map(|point| point.1).reduce(f64::max)?);
    let ValueAxis { low, high, labels } = ValueAxis::around(low, high);
    let margin = labels.iter().map(String::len).max().unwrap_or_default();
    let width = columns.clamp(40, 200).saturating_sub(margin + 3);

    let mut cells = vec![vec![(0, 0); width]; ROWS];
    for (color, (_, points)) in COLORS.into_iter().zip(&shown) {
        let dot = |(time, value): &(i64, f64)| {
            let x = share(*time as f64, start as f64, end as f64) * (2 * width - 1) as f64;
            (x, (1.0 - share(*value, low, high)) * (4 * ROWS - 1) as f64)
        };
        for (from, to) in points.iter().take(1).chain(*points).map(dot).zip(points.iter().map(dot)) {
            draw_segment(&mut cells, from, to, color);
        }
    }

    let paint = |text: String, color: u8| if is_colored { format!("\u{1b}[{color}m{text}\u{1b}[0m") } else { text };
    let mut text = String::new();
    for (row, cells) in cells.iter().enumerate() {
        let label = (row % (ROWS / 2) == 0).then(|| &*labels[row / (ROWS / 2)]);
        let dots = cells.iter().map(|(bits, color)| match char::from_u32(0x2800 + u32::from(*bits)) {
            Some(character) if *bits != 0 => paint(character.to_string(), *color),
            _ => " ".to_owned(),
        });
        let axis = if label.is_some() { '┤' } else { '│' };
        text += format!("{:>margin$} {axis}{}", label.unwrap_or_default(), String::from_iter(dots)).trim_end();
        text += "\n";
    }
    text += &format!("{:margin$} └{}\n", "", "─".repeat(width));
    text += &format!("{:margin$}  {}\n", "", time_labels(start, end, width));
    for (color, (name, _)) in COLORS.into_iter().zip(&shown) {
        text += &format!("{:margin$}  {} {}\n", "", paint("━".to_owned(), color), visible(&short_name(name, &all)));
    }
    if all.len() > shown.len() {
        text += &format!("Showing {} of {} series.\n", shown.len(), all.len());
    }
    Some(text)
}

impl ValueAxis {
    /// Widens a range to multiples of the power of ten that fits it two to twenty times.
    fn around(low: f64, high: f64) -> Self {
        let exponent = (high / 2.0 - low / 2.0).log10().floor();
        if !(-9.0..12.0).contains(&exponent) {
            return Self { low, high, labels: [high, high / 2.0 + low / 2.0, low].map(number) };
        }
        let unit = 10_f64.powf(exponent);
        let (low, high) = ((low / unit).floor() * unit, (high / unit).ceil() * unit);
        // Adding zero turns -0 into 0.
        let label = |value: f64| trimmed(&format!("{:.*}", (1.0 - exponent).max(1.0) as usize, value + 0.0));
        Self { low, high, labels: [high, high.midpoint(low), low].map(label) }
    }
}

/// Returns the first and the last time at both ends of a line, and the one between them if there is room.
fn time_labels(start: i64, end: i64, width: usize) -> String {
    let label = |nanos| whole_seconds(Timestamp::default().saturating_add(nanos)).to_string();
    let [first, middle, last] = [start, start.midpoint(end), end].map(label);
    let room = width.saturating_sub(first.len() + last.len()).max(1);
    format!("{first}{:^room$}{last}", if room >= middle.len() + 4 { &*middle } else { "" })
}

/// Makes a line of each column of numbers, for each combination of the texts in a row.
fn add_lines(table: &str, lines: &mut Lines) {
    let mut reader = csv::Reader::from_reader(table.as_bytes());
    let Ok(names) = reader.headers().cloned() else { return };
    let rows = Vec::from_iter(reader.into_records().flatten());
    let all_cells =
        |column: usize, fits: fn(&str) -> bool| rows.iter().all(|row| row[column].is_empty() || fits(&row[column]));
    let named = Vec::from_iter((0..names.len()).filter(|column| !UNNAMED.contains(&&names[*column])));
    let by_name = named.iter().find(|column| matches!(&names[**column], "time" | "_time"));
    let by_content =
        || named.iter().find(|column| all_cells(**column, |cell| cell.contains('T') && nanos(cell).is_some()));
    let Some(time) = by_name.or_else(by_content).copied() else { return };
    // Flux and PromQL have one column of values, and their labels may look like numbers.
    let is_sample = names.iter().any(|name| name == "_value") || names.iter().next_back() == Some("value");
    let (values, labels): (Vec<usize>, Vec<usize>) =
        named.iter().filter(|column| **column != time).partition(|column| {
            (!is_sample || names[**column].ends_with("value"))
                && all_cells(**column, |cell| cell.parse::<f64>().is_ok())
        });
    for row in &rows {
        let label = |column: &usize| match &names[*column] {
            "name" | "tags" | "__name__" | "_field" | "_measurement" => row[*column].to_owned(),
            name => format!("{name}={}", &row[*column]),
        };
        for column in &values {
            let value = row[*column].parse::<f64>().ok().filter(|value| value.is_finite());
            let Some(point) = nanos(&row[time]).zip(value) else { continue };
            lines.entry(labels.iter().map(label).chain([names[*column].to_owned()]).collect()).or_default().push(point);
        }
    }
    lines.values_mut().for_each(|points| points.sort_by_key(|(time, _)| *time));
}

/// InfluxQL writes a time as a number, and SQL may leave out the zone.
fn nanos(cell: &str) -> Option<i64> {
    let parsed = |text: &str| parse_time(text, Timestamp::default()).ok().map(Timestamp::nanos);
    cell.parse().ok().or_else(|| parsed(cell)).or_else(|| parsed(&format!("{cell}Z")))
}

/// Leaves out the parts that all names have.
fn short_name(parts: &[String], all: &Lines) -> String {
    let is_telling = |part: &&String| all.len() == 1 || !all.keys().all(|name| name.contains(part));
    Vec::from_iter(parts.iter().filter(|part| !part.is_empty()).filter(is_telling).map(String::as_str)).join(" ")
}

fn draw_segment(cells: &mut [Vec<(u8, u8)>], from: (f64, f64), to: (f64, f64), color: u8) {
    let steps = (to.0 - from.0).abs().max((to.1 - from.1).abs()).ceil().max(1.0);
    for step in 0..=steps as usize {
        let along = |from: f64, to: f64| (from + (to - from) * step as f64 / steps).round() as usize;
        let (x, y) = (along(from.0, to.0), along(from.1, to.1));
        let cell = &mut cells[y / 4][x / 2];
        *cell = (cell.0 | DOTS[y % 4][x % 2], color);
    }
}

/// Returns the place of a value between two others, from 0 to 1. Differences of halves cannot overflow.
fn share(value: f64, low: f64, high: f64) -> f64 {
    let share = (value / 2.0 - low / 2.0) / (high / 2.0 - low / 2.0);
    if share.is_finite() { share.clamp(0.0, 1.0) } else { 0.5 }
}

fn number(value: f64) -> String {
    if value != 0.0 && !(1e-3..1e12).contains(&value.abs()) {
        return format!("{value:.3e}");
    }
    let decimals = if value.abs() < 1.0 { 5 } else { 2 };
    trimmed(&format!("{value:.decimals$}"))
}

/// Removes the zeros at the end of a number with decimals.
fn trimmed(number: &str) -> String {
    number.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_runs_from_corner_to_corner_and_each_series_is_named() {
        let csv = "name,tags,time,mean\r\nm,city=a,0,0\r\nm,city=a,60000000000,10\r\nm,city=\u{1b}b,0,5\r\n";
        let chart = render(csv.as_bytes(), 60, false).unwrap();
        let lines = Vec::from_iter(chart.lines());
        assert!(lines[0].starts_with("10 ┤ ") && lines[0].chars().count() == 59, "{chart}");
        assert!(lines[12].starts_with(" 0 ┤⣀") || lines[12].starts_with(" 0 ┤⡠"), "{chart}");
        assert!(lines[14].contains("1970-01-01T00:00:00Z") && lines[14].ends_with("00:01:00Z"), "{chart}");
        assert_eq!(lines[15..], ["    ━ city=\\u{1b}b", "    ━ city=a"]);
    }

    #[test]
    fn labels_are_round() {
        let labels = |low, high| ValueAxis::around(low, high).labels;
        assert_eq!(labels(0.1234, 0.56213), ["0.6", "0.35", "0.1"]);
        assert_eq!(labels(-23.3, -0.2), ["0", "-15", "-30"]);
        assert_eq!(labels(1_013.251_2, 1_013.258_7), ["1013.259", "1013.255", "1013.251"]);
        assert!(time_labels(0, 60_000_000_000, 80).contains("  1970-01-01T00:00:30Z  "));
    }

    #[test]
    fn extreme_and_constant_values_are_drawn_and_text_is_not() {
        for values in ["1e308\n1,-1e308", "5e-324\n1,0", "7\n0,7", "NaN\n1,1"] {
            assert!(render(format!("time,v\n0,{values}\n").as_bytes(), 0, true).is_some(), "{values}");
        }
        for csv in ["", "time,v\n0,text\n", "a,b\n1,2\n", "time,v\n0\n"] {
            assert_eq!(render(csv.as_bytes(), 80, false), None, "{csv}");
        }
    }
}
