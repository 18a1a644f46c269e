//! Lists commands as they may be typed, and settings as files and variables name them.
//!
//! Each command is listed with its required arguments. A new required argument thus changes the line, and shows that
//! earlier command lines would break.

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, Command, CommandFactory as _};

use super::Lines;
use crate::serve::node::Node;
use crate::serve::router::Router;
use crate::serve::settings::{Program, Shape};

/// Builds the whole tree of commands, with the global options.
fn root() -> Command {
    let mut root = crate::Cli::command();
    root.build();
    root
}

/// Lists every command, and each of its flags and arguments.
pub(super) fn typed() -> Lines {
    let (root, mut lines) = (root(), Lines::new());
    let of_all = root.get_arguments().filter(|arg| arg.is_global_set());
    lines.extend(of_all.flat_map(forms).map(|form| format!("meridian ... {form}")));
    list("meridian", &root, &mut lines);
    lines
}

fn list(path: &str, command: &Command, lines: &mut Lines) {
    let own = command.get_arguments().filter(|arg| !arg.is_global_set() && arg.get_id() != "help");
    let (needed, free): (Vec<&Arg>, Vec<&Arg>) = own.partition(|arg| arg.is_required_set());
    let mut shortest = vec![path.to_owned()];
    for arg in &needed {
        shortest =
            shortest.iter().flat_map(|line| forms(arg).into_iter().map(move |form| format!("{line} {form}"))).collect();
    }
    // Some arguments are needed unless another one is there, and clap does not tell which.
    lines.extend(shortest.into_iter().filter(|line| !lacks_argument(line)));
    lines.extend(free.into_iter().flat_map(forms).map(|form| format!("{path} [{form}]")));
    for inner in command.get_subcommands().filter(|inner| inner.get_name() != "help") {
        for name in std::iter::once(inner.get_name()).chain(inner.get_all_aliases()) {
            list(&format!("{path} {name}"), inner, lines);
        }
    }
}

fn parse(line: &str) -> Result<(), ErrorKind> {
    root().try_get_matches_from(line.split(' ')).map(drop).map_err(|error| error.kind())
}

fn lacks_argument(line: &str) -> bool {
    parse(line) == Err(ErrorKind::MissingRequiredArgument)
}

/// True if this whole command line is taken as it stands.
pub(super) fn works(line: &str) -> bool {
    !line.contains(['[', '.']) && parse(line).is_ok()
}

/// Lists the forms in which an argument may be typed: each of its names, with each of its listed values.
fn forms(arg: &Arg) -> Vec<String> {
    let longs = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
    let shorts = arg.get_short().into_iter().chain(arg.get_all_short_aliases().unwrap_or_default());
    let mut names: Vec<String> =
        longs.map(|name| format!("--{name}")).chain(shorts.map(|name| format!("-{name}"))).collect();
    if names.is_empty() {
        names.push(String::new());
    }
    let range = arg.get_num_args().expect("a built command knows it");
    let listed = arg.get_possible_values();
    let mut values: Vec<String> =
        listed.iter().flat_map(|value| value.get_name_and_aliases()).map(str::to_owned).collect();
    if range.takes_values() && values.is_empty() {
        values.push(vec!["VALUE"; range.min_values().max(1)].join(" "));
    }
    let between = if arg.is_require_equals_set() { "=" } else { " " };
    let again = if matches!(arg.get_action(), ArgAction::Append) { " ..." } else { "" };
    let mut forms: Vec<String> = Vec::new();
    for name in names {
        if range.min_values() == 0 {
            forms.push(name.clone());
        }
        forms.extend(values.iter().map(|value| format!("{name}{between}{value}{again}").trim_start().to_owned()));
    }
    forms
}

/// Lists the keys of files and the variables.
pub(super) fn settings() -> Lines {
    fn variables(command: &Command, lines: &mut Lines) {
        let named = command.get_arguments().filter_map(Arg::get_env);
        lines.extend(named.map(|name| format!("variable {}", name.to_string_lossy())));
        command.get_subcommands().for_each(|inner| variables(inner, lines));
    }
    let mut lines = Lines::new();
    variables(&root(), &mut lines);
    lines.extend(settings_of::<Node>().chain(settings_of::<Router>()));
    lines
}

fn settings_of<P: Program>() -> impl Iterator<Item = String> {
    let needed: Vec<&str> = P::SETTINGS.iter().filter(|one| one.default.is_none()).map(|one| one.key).collect();
    let each = P::SETTINGS.iter().flat_map(|setting| {
        let value = match setting.shape {
            Shape::One(value) => value.to_owned(),
            Shape::Many(value) => format!("[{value}, ...]"),
            Shape::Switch => "true or false".to_owned(),
        };
        [format!("{}: {} = {value}", P::NAME, setting.key), format!("{}: variable {}", P::NAME, setting.variable())]
    });
    each.chain([format!("{}: nothing must be given but {}", P::NAME, needed.join(", "))])
}
