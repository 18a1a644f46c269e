//! `--dry-run`, `--yes` and the question of commands that discard rows or replicas. Only a terminal is asked.

use std::io::IsTerminal as _;

use meridian_env::{Class, Env};

use crate::failure::CliError;
use crate::terminal::{input, output};

/// Flags of a command that discards something.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Confirmation {
    /// Show what would happen, without changing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not prompt for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
}

impl Confirmation {
    /// Refuses a script that gives neither flag. `action` is the subject of the message, such as "a delete".
    pub(crate) fn require_yes_in_scripts(self, action: &str) -> Result<(), CliError> {
        if self.yes || self.dry_run || std::io::stdin().is_terminal() {
            return Ok(());
        }
        let message = format!("{action} needs --yes when stdin is not a terminal");
        Err(CliError::usage(message, "run the same command with --yes"))
    }

    /// Prints `loss`, a sentence that says what is discarded, and on a terminal has `answer` typed. Returns false for
    /// a dry run, true if the command may go on, and an error for another answer.
    pub(crate) async fn confirm(self, env: &Env, loss: &str, answer: &str) -> Result<bool, CliError> {
        output::say(loss);
        if self.dry_run {
            output::say("dry run: nothing was changed");
            return Ok(false);
        }
        if self.yes || !std::io::stdin().is_terminal() {
            return Ok(true);
        }
        output::say(&format!("Type {answer} to continue:"));
        let typed = meridian_env::run(&*env.work, Class::Scan, input::line).await.map_err(CliError::Start)?;
        if typed.trim() != answer {
            let message = format!("the input did not match {answer:?}: nothing was changed");
            return Err(CliError::usage(message, format!("type {answer}, or add --yes")));
        }
        Ok(true)
    }
}
