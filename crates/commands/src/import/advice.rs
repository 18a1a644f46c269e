//! Turns a refusal into commands that work. Each is tried on the input before it is printed, and gets further flags
//! until nothing is in doubt. A command that gives up rows is printed only below one that does not. Calls block.

use std::time::Duration;

use meridian_env::Instant;
use meridian_tabular::{AmbiguousTime, FlagChoice, ImportOptions};
use serde_json::json;

use super::check::{CheckedTables, ImportInputs, ImportRefusal};
use super::file::measurement_by_name;
use super::tally::ImportTally;
use super::uploaded::print_event;
use crate::failure::CliError;

/// Most commands that are printed.
const COMMANDS_MAX: usize = 5;
/// Most flags that are added to a command.
const FLAGS_MAX: usize = 6;
/// Time after which no further trial begins. A flag is then advised untried.
const TRIALS_MAX: Duration = Duration::from_secs(60);

/// Flags with which the input passes its check.
struct Solution {
    flags: Vec<FlagChoice>,
    /// `None` if they were not tried.
    tally: Option<ImportTally>,
    /// The first labels that are not ASCII, as these flags read them.
    labels: Vec<String>,
    /// The sheet that is read, if the workbook has others.
    sheet: Option<String>,
}

/// Returns the error of a refusal, with the commands that would load the input. `arguments` are those of this process.
pub(super) fn with_commands(
    inputs: ImportInputs<'_>,
    options: &ImportOptions,
    refusal: ImportRefusal,
    arguments: &[String],
) -> CliError {
    let CliError::Failed { mut failure, help: Some(mut help) } = refusal.error else { return refusal.error };
    let solutions = solutions(inputs, options, &refusal.choices);
    failure.message += "; nothing was written";
    let keeps_rows = solutions.iter().any(|solution| !solution.gives_up_rows());
    help += match solutions.len() {
        0 => "",
        _ if !keeps_rows => "\nNo command keeps every row. Correct the file, or accept a loss by adding flags:",
        1 => "\nThis command loads it:",
        _ => "\nEach of these commands loads it:",
    };
    for solution in &solutions {
        let words = match keeps_rows {
            true => command(arguments, &solution.flags),
            false => Vec::from_iter(spelled(&solution.flags).map(|word| quoted(&word))).join(" "),
        };
        help += &format!("\n  {words}\n    {}", solution.describe());
    }
    CliError::with_help(failure, help)
}

/// Returns the error of a refusal, and prints the options that would load an upload, and their counts, as events.
pub(super) fn with_event(inputs: ImportInputs<'_>, options: &ImportOptions, refusal: ImportRefusal) -> CliError {
    let option = |flag: &FlagChoice| {
        let (name, value) = flag.spelling();
        json!({"name": name.trim_start_matches('-').replace('-', "_"), "value": value, "adds": flag.is_additive()})
    };
    let outcome = |solution: &Solution| {
        let text = solution.describe();
        json!({"text": text, "gives_up_rows": solution.gives_up_rows(), "counts": solution.tally})
    };
    let solutions = solutions(inputs, options, &refusal.choices);
    let choices = Vec::from_iter(solutions.iter().map(|solution| Vec::from_iter(solution.flags.iter().map(option))));
    let outcomes = Vec::from_iter(solutions.iter().map(outcome));
    print_event("choices", &choices).and_then(|()| print_event("outcomes", &outcomes)).err().unwrap_or(refusal.error)
}

/// Returns the ways to load the input, the one with the least loss first.
fn solutions(inputs: ImportInputs<'_>, options: &ImportOptions, choices: &[FlagChoice]) -> Vec<Solution> {
    let mut solutions = solve(inputs, options, choices, &[], inputs.env.clock.now() + TRIALS_MAX);
    let most = solutions.iter().filter_map(|solution| solution.tally).map(|tally| tally.series).max();
    for Solution { flags, tally, .. } in &mut solutions {
        if let Some(tally) = tally.as_mut().filter(|_| flags.contains(&FlagChoice::AllowOverwrites)) {
            tally.lost_series = most.unwrap_or_default().saturating_sub(tally.series);
        }
    }
    solutions
}

/// Returns the flags that each choice needs in all, after those that are `chosen`. Ways that lose rows come last.
fn solve(
    inputs: ImportInputs<'_>,
    options: &ImportOptions,
    choices: &[FlagChoice],
    chosen: &[FlagChoice],
    deadline: Instant,
) -> Vec<Solution> {
    let is_new = |choice: &&FlagChoice| !chosen.contains(choice) && chosen.len() < FLAGS_MAX;
    let mut solutions: Vec<Solution> = Vec::new();
    for choice in choices.iter().filter(is_new) {
        if !chosen.is_empty() && solutions.iter().any(|solution| loss_of(&solution.flags) <= loss_of(chosen)) {
            break;
        }
        // A flag that is chosen already has its other values tried beside it.
        if !choice.is_additive() && chosen.iter().any(|earlier| earlier.spelling().0 == choice.spelling().0) {
            continue;
        }
        let own_measurement = measurement_for_sheet(inputs, options, choice).filter(|_| choices.len() > 1);
        let added = Vec::from_iter([choice.clone()].into_iter().chain(own_measurement));
        let mut options = options.clone();
        added.iter().for_each(|flag| flag.apply(&mut options));
        let flags = [chosen, &added].concat();
        if inputs.env.clock.now() >= deadline {
            solutions.push(Solution { flags, tally: None, labels: Vec::new(), sheet: None });
            continue;
        }
        let checked = inputs.check(&options);
        let labels = checked.as_ref().map(encoded_labels).unwrap_or_default();
        let mut readers = checked.iter().flat_map(|checked| &checked.open);
        let sheet = readers.find_map(|(_, reader)| reader.mapping().sheet.clone());
        match checked.map(|checked| ImportTally::count(inputs, checked).ok()) {
            Ok(Some(tally)) if tally.refuses_many_rows() && *choice != FlagChoice::AllowOverwrites => {}
            Ok(tally) => solutions.push(Solution { flags, tally, labels, sheet }),
            Err(next) => solutions.extend(solve(inputs, &options, &next.choices, &flags, deadline).into_iter().take(1)),
        }
    }
    // Another zone than the given one is advised only if it alone keeps all rows.
    let replaces_zone = |solution: &Solution| {
        let mut added = solution.flags[chosen.len()..].iter();
        options.time.zone.is_some() && added.any(|flag| matches!(flag, FlagChoice::TimeZone(_)))
    };
    let zone_fits = solutions.iter().any(|solution| !replaces_zone(solution) && !solution.gives_up_rows());
    solutions.retain(|solution| !replaces_zone(solution) || !zone_fits && !solution.gives_up_rows());
    solutions.sort_by_key(|Solution { flags, tally, .. }| {
        (loss_of(flags), tally.map_or(u64::MAX, |tally| tally.lost_rows()))
    });
    // A choice that needs overwrites as well is left out if another needs none, or if it only moves the time.
    let has_better = solutions.iter().any(|solution| !solution.flags.contains(&FlagChoice::AllowOverwrites));
    let allows_directly = choices.contains(&FlagChoice::AllowOverwrites);
    solutions.retain(|solution| match &solution.flags[chosen.len()..] {
        [FlagChoice::TimeColumns(_), .., FlagChoice::AllowOverwrites] => !has_better && !allows_directly,
        [_, .., FlagChoice::AllowOverwrites] => !has_better,
        _ => true,
    });
    solutions.truncate(COMMANDS_MAX);
    solutions
}

/// Names a measurement for one of several tables of a file. They often have the same times and columns, so in one
/// measurement each advised command would replace rows of the one before.
fn measurement_for_sheet(inputs: ImportInputs<'_>, options: &ImportOptions, choice: &FlagChoice) -> Option<FlagChoice> {
    let FlagChoice::Sheet(sheet) = choice else { return None };
    let shared = match (&options.measurement, inputs.files) {
        (Some(given), _) => given.clone(),
        (None, [only]) => measurement_by_name(&only.path)?,
        // The flag would merge files that have a measurement each.
        (None, _) => return None,
    };
    Some(FlagChoice::Measurement(format!("{shared}_{sheet}")))
}

/// Quotes the first labels that show if the encoding is right.
fn encoded_labels(checked: &CheckedTables) -> Vec<String> {
    let columns = checked.open.iter().flat_map(|(_, reader)| &reader.mapping().columns);
    columns.filter(|column| !column.label.is_ascii()).take(2).map(|column| format!("{:?}", column.label)).collect()
}

impl Solution {
    /// True if the flags leave out valid rows.
    fn gives_up_rows(&self) -> bool {
        loss_of(&self.flags) > 0
    }

    fn describe(&self) -> String {
        let Some(tally) = self.tally else { return "was not counted, and may lose rows: try it with --dry-run".into() };
        let is_part = self.flags.iter().any(|flag| matches!(flag, FlagChoice::Sheet(_) | FlagChoice::Member(_)));
        let drops_columns = self.flags.iter().any(|flag| matches!(flag, FlagChoice::Ignore(_)));
        let part = match &self.sheet {
            _ if is_part => "reads only this part of the file, ".to_owned(),
            Some(sheet) => format!("reads only the sheet {sheet:?}, "),
            None => String::new(),
        };
        let columns = if drops_columns { "leaves out these columns, " } else { "" };
        let has_encoding = self.flags.iter().any(|flag| matches!(flag, FlagChoice::Encoding(_)));
        let names = match has_encoding && !self.labels.is_empty() {
            true => format!("reads names such as {}, ", self.labels.join(" and ")),
            false => String::new(),
        };
        let is_offset = |flag: &FlagChoice| matches!(flag, FlagChoice::TimeZone(zone) if zone.starts_with(['+', '-']));
        let clock = if self.flags.iter().any(is_offset) { "assumes that the clock never changes, " } else { "" };
        format!("{part}{names}{clock}{columns}{}", tally.describe())
    }
}

/// Ranks flags by the rows that they give up: none, those at a change of the clocks, or any that are overwritten.
fn loss_of(flags: &[FlagChoice]) -> u8 {
    let loss = |flag: &FlagChoice| match flag {
        FlagChoice::AllowOverwrites => 2,
        FlagChoice::AmbiguousTime(AmbiguousTime::Skip) => 1,
        _ => 0,
    };
    flags.iter().map(loss).max().unwrap_or_default()
}

/// Spells the command of this process with further flags, for a shell.
fn command(arguments: &[String], flags: &[FlagChoice]) -> String {
    let replaced = Vec::from_iter(flags.iter().filter(|flag| !flag.is_additive()).map(|flag| flag.spelling().0));
    let (options, paths) =
        arguments.split_at(arguments.iter().position(|word| word == "--").unwrap_or(arguments.len()));
    let mut words = vec!["meridian".to_owned()];
    let mut options = options.iter();
    while let Some(word) = options.next() {
        if replaced.contains(&&**word) {
            options.next();
        } else if !word.split_once('=').is_some_and(|(flag, _)| replaced.contains(&flag)) {
            words.push(word.clone());
        }
    }
    words.extend(spelled(flags));
    Vec::from_iter(words.iter().chain(paths).map(|word| quoted(word))).join(" ")
}

/// Returns the arguments that stand for flags.
fn spelled(flags: &[FlagChoice]) -> impl Iterator<Item = String> {
    flags.iter().map(FlagChoice::spelling).flat_map(|(flag, value)| match value {
        Some(value) if value.starts_with('-') => vec![format!("{flag}={value}")],
        value => Vec::from_iter([flag.to_owned()].into_iter().chain(value)),
    })
}

/// Quotes a word for a shell. Control characters, which come from the file, never reach the terminal as they are.
pub(super) fn quoted(word: &str) -> String {
    if !word.is_empty() && word.chars().all(|character| character.is_alphanumeric() || "_-+=,./:@%".contains(character))
    {
        return word.to_owned();
    }
    if !word.contains(char::is_control) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    let escaped = word.chars().map(|character| match character {
        '\'' | '\\' => format!("\\{character}"),
        _ if character.is_control() => character.to_string().bytes().map(|byte| format!("\\x{byte:02x}")).collect(),
        _ => character.to_string(),
    });
    format!("$'{}'", String::from_iter(escaped))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_solution_names_its_sheet() {
        let (tally, sheet) = (Some(ImportTally::default()), Some("Index".to_owned()));
        let solution = Solution { flags: Vec::new(), tally, labels: Vec::new(), sheet };
        assert!(solution.describe().starts_with("reads only the sheet \"Index\", stores"));
    }

    #[test]
    fn a_command_keeps_its_arguments_and_replaces_a_flag() {
        let arguments =
            ["import", "--time-column", "a", "--tags=t", "--time-column=b", "--", "my.csv"].map(String::from);
        let flags =
            [FlagChoice::TimeColumns(vec!["From (date)".into(), "it's".into()]), FlagChoice::Tags(vec!["-\n".into()])];
        assert_eq!(
            command(&arguments, &flags),
            r"meridian import --tags=t --time-column 'From (date),it'\''s' $'--tags=-\x0a' -- my.csv"
        );
    }
}
