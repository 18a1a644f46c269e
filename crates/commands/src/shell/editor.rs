//! The line editor of the shell, and the file with its history. Calls block.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{Behavior, CompletionType, Config, Context, Editor, Helper};

use super::ShellLanguage;
use super::completion::KnownNames;
use super::pager::ScreenSize;
use super::statements::is_complete;
use crate::failure::CliError;
use crate::terminal::output;

const HISTORY_ENTRIES_MAX: usize = 2_000;
/// Names the history file. If it is empty, none is kept.
const HISTORY_VARIABLE: &str = "MERIDIAN_HISTORY";

/// Reads statements from the terminal.
pub(super) struct LineEditor {
    editor: Editor<StatementHelper, FileHistory>,
    history: Option<PathBuf>,
}

/// The outcome of a prompt.
pub(super) enum TypedInput {
    Text(String),
    /// Ctrl-C.
    Discarded,
    /// Ctrl-D.
    End,
}

/// Completes names, and tells the editor when a statement has ended.
struct StatementHelper {
    language: ShellLanguage,
    names: Arc<KnownNames>,
}

impl LineEditor {
    pub(super) fn open() -> Result<Self, CliError> {
        // Prompts go to the terminal even if the results are redirected.
        let config = Config::builder().behavior(Behavior::PreferTerm).completion_type(CompletionType::List);
        let config = config.history_ignore_space(true).max_history_size(HISTORY_ENTRIES_MAX).map_err(failed)?;
        let mut editor = Editor::with_config(config.build()).map_err(failed)?;
        let in_home = || Some(std::env::home_dir()?.join(".meridian_history"));
        let history = std::env::var_os(HISTORY_VARIABLE).map(PathBuf::from).or_else(in_home);
        let history = history.filter(|path| !path.as_os_str().is_empty());
        if let Some(path) = &history {
            // The first shell finds no file.
            drop(editor.load_history(path));
        }
        Ok(Self { editor, history })
    }

    pub(super) fn prepare(&mut self, language: ShellLanguage, names: Arc<KnownNames>) {
        self.editor.set_helper(Some(StatementHelper { language, names }));
    }

    pub(super) fn read(&mut self, prompt: &str) -> Result<TypedInput, CliError> {
        match self.editor.readline(prompt) {
            Ok(text) => {
                self.remember(text.trim_end());
                Ok(TypedInput::Text(text))
            }
            Err(ReadlineError::Interrupted) => Ok(TypedInput::Discarded),
            Err(ReadlineError::Eof) => Ok(TypedInput::End),
            Err(ReadlineError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
                output::say("error: the input is not UTF-8, and was discarded");
                Ok(TypedInput::Discarded)
            }
            Err(error) => Err(failed(error)),
        }
    }

    /// Asks a question whose answer is no unless it is `y` or `yes`. The history gets none of it.
    pub(super) fn confirm(&mut self, question: &str) -> bool {
        self.editor.set_helper(None);
        let answer = self.editor.readline(&format!("{question} [y/N] ")).unwrap_or_default();
        ["y", "yes"].contains(&&*answer.trim().to_ascii_lowercase())
    }

    pub(super) fn screen_size(&mut self) -> ScreenSize {
        let size = |(columns, rows): (u16, u16)| ScreenSize { columns: columns.into(), rows: rows.into() };
        self.editor.dimensions().map_or(ScreenSize::USUAL, size)
    }

    /// Saves each entry at once, so that a shell that is killed loses none. One that may have a secret is not kept.
    fn remember(&mut self, text: &str) {
        let is_secret = ["password", "token:", "mrd_"].iter().any(|mark| text.to_ascii_lowercase().contains(mark));
        if !is_secret
            && self.editor.add_history_entry(text).is_ok_and(|is_new| is_new)
            && let Some(path) = &self.history
            && let Err(error) = self.editor.append_history(path)
        {
            output::say(&format!("warning: cannot save the history to {}: {error}", path.display()));
            self.history = None;
        }
    }
}

fn failed(error: ReadlineError) -> CliError {
    CliError::usage(format!("cannot read from the terminal: {error}"), "pipe the statements into `meridian shell`")
}

impl Completer for StatementHelper {
    type Candidate = String;

    fn complete(&self, line: &str, cursor: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        // A pasted line may be indented by tabs.
        if line[..cursor].rsplit('\n').next().is_none_or(|typed| typed.trim().is_empty()) {
            return Ok((cursor, Vec::new()));
        }
        let (start, mut found) = self.names.complete(&line[..cursor], self.language);
        // The editor prints candidates as they are, and a name could move the terminal's cursor.
        found.retain(|name| !name.contains(char::is_control));
        Ok((start, found))
    }
}

impl Validator for StatementHelper {
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        let is_complete = is_complete(context.input(), self.language);
        Ok(if is_complete { ValidationResult::Valid(None) } else { ValidationResult::Incomplete })
    }
}

impl Hinter for StatementHelper {
    type Hint = String;

    fn hint(&self, line: &str, _: usize, _: &Context<'_>) -> Option<String> {
        line.ends_with("\n\n").then(|| "(; runs the statement, and Ctrl-C discards it)".to_owned())
    }
}

impl Highlighter for StatementHelper {}

impl Helper for StatementHelper {}
