//! Turns a refusal into commands that work. Each is tried on the input before it is printed, and gets further flags
//! until nothing is in doubt. Calls block.

use std::time::Duration;

use meridian_env::Instant;
use meridian_tabular::{AmbiguousTime, FlagChoice, ImportOptions};
use serde_json::json;

use super::check::{CheckedTables, ImportInputs, ImportRefusal};
use super::uploaded::print_event;
use crate::failure::CliError;

/// Most commands that are printed, and most choices that are tried for each further doubt.
const COMMANDS_MAX: usize = 5;
/// Most flags that are added to a command.
const FLAGS_MAX: usize = 6;
/// Time after which no further trial begins. A flag is then advised untried.
const TRIALS_MAX: Duration = Duration::from_secs(60);

/// Returns the error of a refusal, with the commands that would load the input. `arguments` are those of this process.
pub(super) fn with_commands(
    inputs: ImportInputs<'_>,
    options: &ImportOptions,
    refusal: ImportRefusal,
    arguments: &[String],
) -> CliError {
    let CliError::Failed { mut failure, help: Some(mut help) } = refusal.error else { return refusal.error };
    let solutions = solve(inputs, options, &refusal.choices, &[], inputs.env.clock.now() + TRIALS_MAX);
    failure.message += "; nothing was written";
    help += match solutions.len() {
        0 => "",
        1 => "\nThis command loads it:",
        _ => "\nEach of these commands loads it:",
    };
    help.extend(solutions.iter().map(|flags| format!("\n  {}", command(arguments, flags))));
    CliError::with_help(failure, help)
}

/// Returns the error of a refusal, and prints the options that would load an upload as an event.
pub(super) fn with_event(inputs: ImportInputs<'_>, options: &ImportOptions, refusal: ImportRefusal) -> CliError {
    let option = |flag: &FlagChoice| {
        let (name, value) = flag.spelling();
        json!({"name": name.trim_start_matches('-').replace('-', "_"), "value": value, "adds": flag.is_additive()})
    };
    let solutions = solve(inputs, options, &refusal.choices, &[], inputs.env.clock.now() + TRIALS_MAX);
    let choices = Vec::from_iter(solutions.iter().map(|flags| Vec::from_iter(flags.iter().map(option))));
    print_event("choices", &choices).err().unwrap_or(refusal.error)
}

/// Returns the flags that each choice needs in all, after those that are `chosen`. Ways that lose rows come last.
fn solve(
    inputs: ImportInputs<'_>,
    options: &ImportOptions,
    choices: &[FlagChoice],
    chosen: &[FlagChoice],
    deadline: Instant,
) -> Vec<Vec<FlagChoice>> {
    let is_new = |choice: &&FlagChoice| !chosen.contains(choice) && chosen.len() < FLAGS_MAX;
    let mut solutions: Vec<Vec<FlagChoice>> = Vec::new();
    for choice in choices.iter().filter(is_new) {
        let is_lossless = |flags: &Vec<FlagChoice>| loss_of(flags) <= loss_of(chosen);
        if solutions.len() == COMMANDS_MAX || !chosen.is_empty() && solutions.iter().any(is_lossless) {
            break;
        }
        // A flag that is chosen already has its other values tried beside it.
        if !choice.is_additive() && chosen.iter().any(|earlier| earlier.spelling().0 == choice.spelling().0) {
            continue;
        }
        let mut options = options.clone();
        choice.apply(&mut options);
        let flags = [chosen, std::slice::from_ref(choice)].concat();
        let is_certain = *choice == FlagChoice::AllowOverwrites || inputs.env.clock.now() >= deadline;
        match if is_certain { Ok(false) } else { inputs.check(&options).map(CheckedTables::refuses_many_rows) } {
            Ok(true) => {}
            Ok(false) => solutions.push(flags),
            Err(next) => solutions.extend(solve(inputs, &options, &next.choices, &flags, deadline).into_iter().take(1)),
        }
    }
    solutions.sort_by_key(|flags| loss_of(flags));
    // A choice that needs overwrites as well is left out if another needs none, or if it only moves the time.
    let has_better = solutions.iter().any(|flags| !flags.contains(&FlagChoice::AllowOverwrites));
    let allows_directly = choices.contains(&FlagChoice::AllowOverwrites);
    solutions.retain(|flags| match &flags[chosen.len()..] {
        [FlagChoice::TimeColumns(_), .., FlagChoice::AllowOverwrites] => !has_better && !allows_directly,
        [_, .., FlagChoice::AllowOverwrites] => !has_better,
        _ => true,
    });
    solutions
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
    for (flag, value) in flags.iter().map(FlagChoice::spelling) {
        match value {
            Some(value) if value.starts_with('-') => words.push(format!("{flag}={value}")),
            value => words.extend([flag.to_owned()].into_iter().chain(value)),
        }
    }
    Vec::from_iter(words.iter().chain(paths).map(|word| quoted(word))).join(" ")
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
