//! Tests docs/reference/cli.md: it has a row for every command that says what it prints and how it ends, and its second
//! half equals the current help pages. Every help page must show an example. Test code only.

use std::path::Path;

use clap::{Command, CommandFactory as _};
use meridian_env::real;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/cli.md");
const PAGE_BYTES_MAX: u64 = 1 << 20;
/// Everything above this line of the page is written by people.
const MARK: &str = "<!-- What follows is generated: MERIDIAN_BLESS=1 cargo test -p meridian-cli -->\n";
const WIDTH: usize = 100;

/// Lists every command with its full name, parents before their subcommands.
fn commands() -> Vec<(String, Command)> {
    fn wide(command: Command) -> Command {
        command.term_width(WIDTH).mut_subcommands(wide)
    }
    fn collect(path: &str, command: &Command, found: &mut Vec<(String, Command)>) {
        found.push((path.to_owned(), command.clone()));
        for inner in command.get_subcommands().filter(|inner| inner.get_name() != "help") {
            collect(&format!("{path} {}", inner.get_name()), inner, found);
        }
    }
    let mut root = wide(crate::Cli::command());
    root.build();
    let mut found = Vec::new();
    collect("meridian", &root, &mut found);
    found
}

fn help(command: &Command) -> String {
    let text = command.clone().render_long_help().to_string();
    let lines = text.lines().map(|line| line.trim_end().to_owned() + "\n");
    lines.collect::<String>().trim_end().to_owned() + "\n"
}

/// Returns the section of a help page that lists the options that all commands have.
fn global_options(help: &str) -> &str {
    let start = help.find("Global options:\n").unwrap_or(help.len());
    let is_next_section = |at: &usize| help[at + 2..].starts_with(|first: char| !first.is_whitespace());
    let ends = help[start..].match_indices("\n\n").map(|(at, _)| start + at);
    &help[start..ends.into_iter().find(is_next_section).map_or(help.len(), |end| end + 2)]
}

/// Returns all help pages. The global options are printed once, in the first one.
fn generated() -> String {
    let commands = commands();
    let first = help(&commands[0].1);
    let global = global_options(&first);
    let page = |(path, command): &(String, Command)| {
        let help = help(command);
        let help = if help == first { help } else { help.replace(global, "") };
        format!("\n### {path}\n\n```text\n{}\n```\n", help.trim_end())
    };
    let intro = "\n## Help pages\n\nEvery command also has the global options that the first page lists.\n";
    intro.to_owned() + &commands.iter().map(page).collect::<String>()
}

fn page() -> (String, String) {
    let bytes = real::disk().read(Path::new(PAGE), PAGE_BYTES_MAX).expect("the page is there");
    let text = String::from_utf8(bytes).expect("the page is text");
    let (written, generated) = text.split_once(MARK).expect("the page has its mark");
    (written.to_owned(), generated.to_owned())
}

#[test]
fn the_help_pages_in_the_manual_are_current() {
    let (written, found) = page();
    let expected = generated();
    if std::env::var_os("MERIDIAN_BLESS").is_some() {
        let text = written + MARK + &expected;
        real::disk().replace(Path::new(PAGE), text.as_bytes()).expect("written");
        return;
    }
    assert!(found == expected, "docs/reference/cli.md is old: MERIDIAN_BLESS=1 cargo test -p meridian-cli");
}

#[test]
fn every_help_page_has_an_example() {
    for (path, command) in commands() {
        assert!(help(&command).contains("Example"), "`{path} --help` shows no example");
    }
}

#[test]
fn the_manual_says_what_every_command_prints_and_how_it_ends() {
    let (written, _) = page();
    let rows: Vec<Vec<&str>> =
        written.lines().filter(|line| line.starts_with("| `meridian ")).map(|line| line.split('|').collect()).collect();
    let leaves: Vec<_> = commands().into_iter().filter(|(_, command)| !command.has_subcommands()).collect();
    for (path, _) in &leaves {
        let row = rows.iter().find(|row| row[1].trim() == format!("`{path}`"));
        let row = row.unwrap_or_else(|| panic!("docs/reference/cli.md has no row for `{path}`"));
        assert!(row.len() == 5 && row[2..4].iter().all(|cell| !cell.trim().is_empty()), "`{path}`: an empty cell");
    }
    assert_eq!(rows.len(), leaves.len(), "docs/reference/cli.md has a row for a command that is not there");
}

/// clap wraps a longer line, which leaves its last word on a line of its own.
#[test]
fn paragraphs_of_help_pages_fit_their_width() {
    let texts = commands().into_iter().filter_map(|(_, command)| command.get_after_help().map(ToString::to_string));
    let text = texts.collect::<Vec<_>>().join("\n");
    let long: Vec<_> = text.lines().filter(|line| line.chars().count() > WIDTH).collect();
    assert!(long.is_empty(), "{long:#?}");
}
