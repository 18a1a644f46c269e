//! Draws command lines from a help page, each with its meaning for the reference model. Some contain mistakes, as
//! people make them.

mod change; // delete, write and import
mod query;

use std::collections::BTreeSet;

use meridian_env::Rng;
use meridian_model::{Delete, Question, Row, TagTest, Text, one_of};
use meridian_types::{TimeRange, Timestamp};

use crate::commands::page::{Flag, Page};
use crate::commands::world::{HOUR, HOURS, KEPT_HOURS, MEASUREMENTS, TAG_VALUES, TAGS, hours_ago};

/// Probabilities that a flag is there, and that a typed word has a mistake.
const FLAG: f64 = 0.3;
const SLIP: f64 = 0.05;

/// Flags that need another one.
const NEEDS: [(&str, &str); 2] = [("--offset", "--every"), ("--every", "--agg")];

/// A command line, and its meaning.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) args: Vec<String>,
    pub(crate) stdin: Vec<u8>,
    pub(crate) flags: BTreeSet<String>,
    pub(crate) asks: Asks,
    /// Mistakes in the line, each as a word that its refusal contains.
    pub(crate) slips: Vec<String>,
}

/// Meaning of a command line.
#[derive(Debug)]
pub(crate) enum Asks {
    /// To print the help page.
    Help,
    Query(Question, Shown),
    Delete(Delete),
    Store(Vec<Row>),
}

/// Form in which an answer is printed.
#[derive(Clone, Debug)]
pub(crate) struct Shown {
    pub(crate) format: String,
    pub(crate) has_time: bool,
}

/// Context for which command lines are drawn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Here<'a> {
    pub(crate) rng: &'a Rng,
    pub(crate) now: Timestamp,
    pub(crate) database: &'a str,
    /// The address of a router.
    pub(crate) server: &'a str,
    /// Directory for files that the commands read.
    pub(crate) dir: &'a std::path::Path,
}

/// Draws a line with any flags, and perhaps with mistakes.
pub(crate) fn any(here: Here<'_>, page: &Page) -> Line {
    let is_there = |flag: &&Flag| match flag.is_required {
        true => !here.rng.chance(SLIP / 2.0),
        false => flag.name != "--help" && here.rng.chance(FLAG),
    };
    let mut names = page.flags.iter().filter(is_there).map(|flag| flag.name.clone()).collect();
    if !here.rng.chance(2.0 * SLIP) {
        complete(page, &mut names);
    }
    draw(here, page, names, true)
}

/// Draws a line without mistakes that has this flag.
pub(crate) fn with(here: Here<'_>, page: &Page, flag: &Flag) -> Line {
    if flag.name == "--help" {
        return draw(here, page, BTreeSet::from([flag.name.clone()]), false);
    }
    let is_there =
        |other: &&Flag| other.name == flag.name || other.is_required || other.name != "--help" && here.rng.chance(FLAG);
    let mut names = page.flags.iter().filter(is_there).map(|flag| flag.name.clone()).collect();
    complete(page, &mut names);
    draw(here, page, names, false)
}

/// Adds the flags that others need.
fn complete(page: &Page, names: &mut BTreeSet<String>) {
    for (name, needed) in NEEDS {
        if names.contains(name) {
            names.insert(needed.to_owned());
        }
    }
    if page.command == "delete" {
        // There is no terminal on which to ask for a confirmation.
        names.insert("--yes".to_owned());
    }
}

fn draw(here: Here<'_>, page: &Page, mut names: BTreeSet<String>, mut with_slips: bool) -> Line {
    if page.command == "import" && names.contains("--dry-run") {
        // It needs neither a server nor a database, so a wrong or missing one is no mistake.
        names.insert("--db".to_owned());
        with_slips = false;
    }
    let mut draft = Draft { here, names, with_slips, slips: Vec::new() };
    let mut typed = Vec::new();
    let asks = match page.command {
        _ if draft.has("--help") => {
            typed.push(vec!["--help".to_owned()]);
            (Asks::Help, Vec::new())
        }
        "query" => (draft.query(page, &mut typed), Vec::new()),
        "delete" => (draft.delete(page, &mut typed), Vec::new()),
        _ => draft.store(page, &mut typed),
    };
    if !draft.has("--help") {
        let missing = page.flags.iter().filter(|flag| flag.is_required && !draft.has(&flag.name));
        let missing: Vec<String> = missing.map(|flag| flag.name.clone()).collect();
        draft.slips.extend(missing);
    }
    typed.sort_by_cached_key(|_| here.rng.u64());
    let args = std::iter::once(vec![page.command.to_owned()]).chain(typed).flatten().collect();
    Line { args, stdin: asks.1, flags: draft.names, asks: asks.0, slips: draft.slips }
}

/// A line that is being drawn.
struct Draft<'a> {
    here: Here<'a>,
    names: BTreeSet<String>,
    with_slips: bool,
    slips: Vec<String>,
}

impl Draft<'_> {
    fn has(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Returns the intended text, or a mistake in its place.
    fn or_slip(&mut self, meant: impl ToString, slip: &str) -> String {
        if self.with_slips && self.here.rng.chance(SLIP) {
            self.slips.push(slip.to_owned());
            return slip.to_owned();
        }
        meant.to_string()
    }

    /// Draws the value of a flag that means the same to all commands.
    fn common(&mut self, flag: &Flag) -> String {
        let rng = self.here.rng;
        match &*flag.name {
            "--db" => self.or_slip(self.here.database, "nobody"),
            "--server" => self.or_slip(self.here.server, "nowhere"),
            "--timeout" => self.or_slip(one_of(rng, &["60s", "2m", "1m30s"]), "soon"),
            "--log" => (*one_of(rng, &["info", "warn", "meridian_client=debug"])).to_owned(),
            _ if !flag.values.is_empty() => self.or_slip(one_of(rng, &flag.values), "other"),
            unknown => panic!("the help page offers {unknown}: tell this test what it takes and what it means"),
        }
    }

    fn measurement(&mut self, typed: &mut Vec<Vec<String>>) -> String {
        let measurement = *one_of(self.here.rng, &MEASUREMENTS);
        if self.has("<MEASUREMENT>") {
            typed.push(vec![self.or_slip(measurement, "Weather")]);
        }
        measurement.to_owned()
    }

    /// Draws the values of `--start` and `--end`, as far as these flags are there. Times relative to the moment of the
    /// command are allowed only if that moment is not printed.
    fn range(&mut self, typed: &mut Vec<Vec<String>>, oldest: u64, may_count_back: bool) -> TimeRange {
        let rng = self.here.rng;
        let from = 1 + rng.below(oldest);
        let mut ends = [(from, "--start", Timestamp::MIN), (rng.below(from), "--end", Timestamp::END)];
        if self.with_slips && self.has("--start") && self.has("--end") && rng.chance(SLIP) {
            (ends[0].0, ends[1].0) = (ends[1].0, ends[0].0);
            self.slips.push("is empty".to_owned());
        }
        let [start, end] = ends.map(|(hours, name, open)| {
            if !self.has(name) {
                return open;
            }
            let time = hours_ago(self.here.now, hours);
            let text = match rng.below(if may_count_back { 5 } else { 3 }) {
                0 => time.to_string(),
                1 => format!("{}s", time.nanos() / 1_000_000_000),
                2 => format!("{}ms", time.nanos() / 1_000_000),
                _ if hours == 0 => "now".to_owned(),
                _ => format!("-{hours}h"),
            };
            typed.push(vec![name.to_owned(), self.or_slip(&text, "yesterday")]);
            time
        });
        TimeRange::new(start, end).unwrap_or(TimeRange::ALL)
    }

    /// Draws one or two conditions on tags.
    fn tag_tests(&mut self, with_patterns: bool) -> Vec<TagTest> {
        let rng = self.here.rng;
        let text = |kind| {
            let value = *one_of(rng, &TAG_VALUES);
            match kind {
                0..=5 => Text::Same(value.to_owned()),
                6 => Text::Same(String::new()),
                7 => Text::OneOf(vec![value.to_owned(), "web-2".to_owned()]),
                8 => Text::Begins(value.chars().take(3).collect()),
                _ => Text::Ends(value.chars().last().into_iter().collect()),
            }
        };
        let test = |_| TagTest {
            tag: (*one_of(rng, &TAGS)).to_owned(),
            holds: rng.chance(0.7),
            text: text(rng.below(if with_patterns { 10 } else { 7 })),
        };
        (0..1 + rng.below(2)).map(test).collect()
    }

    /// Types conditions as people write them: with or without spaces and quotes, in one `--where` or in several.
    fn conditions(
        &mut self,
        typed: &mut Vec<Vec<String>>,
        conditions: Vec<(&str, &str, String)>,
        slip: &str,
        named: &str,
    ) {
        let rng = self.here.rng;
        let written = |(name, sign, value): (&str, &str, String)| match rng.below(4) {
            0 => format!("{name} {sign} \"{value}\""),
            1 => format!("\"{name}\"{sign}'{value}'"),
            2 if !value.is_empty() => format!(" {name}  {sign} {value} "),
            _ => format!("{name}{sign}{value}"),
        };
        let mut all: Vec<String> = conditions.into_iter().map(written).collect();
        if self.with_slips && rng.chance(SLIP) {
            all.push(slip.to_owned());
            self.slips.push(named.to_owned());
        }
        if all.is_empty() {
            return;
        }
        let parts = if rng.chance(0.5) { vec![all.join(" and ")] } else { all };
        typed.extend(parts.into_iter().map(|part| vec!["--where".to_owned(), part]));
    }
}
