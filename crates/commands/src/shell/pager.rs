//! Shows a table that does not fit the terminal in a pager. Calls block.

use std::io::{self, Write as _};
use std::process::{Command, Stdio};

use crate::failure::CliError;
use crate::terminal::output;

/// Variables that name the pager, in the order in which they count. An empty one turns it off.
const PAGER_VARIABLES: [&str; 2] = ["MERIDIAN_PAGER", "PAGER"];
/// Options of `less`: end at once if all fits, scroll sideways, and leave the text on the screen.
const LESS_OPTIONS: &str = "FSX";
/// Exit codes of `sh` for a command that it cannot run or find.
const NOT_RUN: [i32; 2] = [126, 127];

/// Size of a terminal, in characters.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScreenSize {
    pub(super) columns: usize,
    pub(super) rows: usize,
}

impl ScreenSize {
    /// The size that counts where the real one is unknown.
    pub(super) const USUAL: Self = Self { columns: 80, rows: 24 };

    /// True if the text needs no wrapping, and leaves a line each for the time and the prompt.
    pub(super) fn has_room_for(self, text: &str) -> bool {
        text.lines().count() + 2 <= self.rows && text.lines().all(|line| line.chars().count() <= self.columns)
    }
}

/// Returns when the reader has left the pager. Without one, prints the text.
pub(super) fn show(text: &str) -> Result<(), CliError> {
    let command = PAGER_VARIABLES.iter().find_map(|name| std::env::var(name).ok()).unwrap_or_else(|| "less".into());
    if !command.trim().is_empty() && run(&command, text).is_ok_and(|was_shown| was_shown) {
        return Ok(());
    }
    output::print(text)
}

/// Returns false if there is no such program.
fn run(command: &str, text: &str) -> io::Result<bool> {
    // With `exec`, no shell is left that Ctrl-C would end while the pager still has the terminal.
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec {command}")]).stdin(Stdio::piped()).stderr(Stdio::null());
    let mut pager = shell.env("LESS", std::env::var_os("LESS").unwrap_or_else(|| LESS_OPTIONS.into())).spawn()?;
    // The reader may leave before the end.
    drop(pager.stdin.take().map(|mut input| input.write_all(text.as_bytes())));
    Ok(!pager.wait()?.code().is_some_and(|code| NOT_RUN.contains(&code)))
}
