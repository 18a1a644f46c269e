//! `meridian shell`: reads statements and commands from a terminal or a pipe, and runs one after the other.

mod chart; // draws CSV as lines of Braille dots, pure
mod completion; // the names and words that Tab offers
mod editor; // the line editor and its history
mod influx; // INSERT and PRECISION of the command `influx`, pure
mod pager; // shows large tables
mod session; // the settings, and the commands that change them
mod statements; // finds where a statement ends, pure

use std::io::{self, IsTerminal as _, Read as _};
use std::sync::Arc;

use meridian_dialect::encoding::{Utf16, is_utf16};
use meridian_env::Class;
use meridian_proto::v1;

use self::editor::{LineEditor, TypedInput};
use self::session::{ShellFormat, ShellSession};
use self::statements::{InputSource, ShellInput, is_unbounded_delete, next_input};
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output;
use crate::until_interrupt;

/// Start an interactive shell for SQL, InfluxQL, Flux and PromQL
#[derive(clap::Args, Debug)]
#[command(after_help = "\
End a statement with a semicolon. Tab completes names, Ctrl-R searches the history, Ctrl-C cancels
a query, and Ctrl-D quits. \\? lists the commands.

Piped input runs as a script, which stops at the first error and exits with its code.

Examples:
  meridian shell --db metrics
  meridian shell --db prometheus --language promql
  meridian shell --db metrics --format csv < report.sql")]
pub struct Args {
    /// Database to use; \c switches to another
    #[arg(long)]
    db: Option<String>,
    /// Query language
    #[arg(long, value_enum, ignore_case = true, default_value_t = ShellLanguage::Sql)]
    language: ShellLanguage,
    /// Output format
    #[arg(long, value_enum, ignore_case = true, default_value_t = ShellFormat::Table)]
    format: ShellFormat,
}

/// A query language.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, clap::ValueEnum)]
enum ShellLanguage {
    #[default]
    Sql,
    Influxql,
    Flux,
    Promql,
}

impl From<ShellLanguage> for v1::Language {
    fn from(language: ShellLanguage) -> Self {
        match language {
            ShellLanguage::Sql => Self::Sql,
            ShellLanguage::Influxql => Self::Influxql,
            ShellLanguage::Flux => Self::Flux,
            ShellLanguage::Promql => Self::Promql,
        }
    }
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    let is_interactive = io::stdin().is_terminal();
    let mut session = ShellSession::new(server, args.language, args.format, is_interactive);
    until_interrupt(session.connect(args.db)).await?;
    if is_interactive { converse(session, server).await } else { until_interrupt(run_script(session, server)).await }
}

async fn run_script(mut session: ShellSession<'_>, server: &Server) -> Result<(), CliError> {
    let read = || {
        let mut bytes = Vec::new();
        io::stdin().read_to_end(&mut bytes)?;
        if is_utf16(&bytes) { io::read_to_string(Utf16::new(&*bytes)) } else { io::read_to_string(&*bytes) }
    };
    let script = meridian_env::run(&*server.env.work, Class::Scan, read).await;
    let script =
        script.map_err(|error| CliError::usage(format!("cannot read the script: {error}"), "save it as UTF-8"))?;
    let mut rest = script.trim_start_matches('\u{feff}');
    while !session.has_quit
        && let Some((input, after)) = next_input(rest, session.language, InputSource::Script)
    {
        if let Err(error) = session.run(input).await {
            let line = script[..input.text().as_ptr().addr() - script.as_ptr().addr()].matches('\n').count() + 1;
            if !matches!(error, CliError::ReaderGone) {
                output::say(&format!("the script stopped at the statement that begins in line {line}"));
            }
            return Err(error);
        }
        rest = after;
    }
    Ok(())
}

async fn converse(mut session: ShellSession<'_>, server: &Server) -> Result<(), CliError> {
    let mut editor = LineEditor::open()?;
    output::say(&format!("Meridian {}. End a statement with ; and type \\? for help.", env!("CARGO_PKG_VERSION")));
    while !session.has_quit {
        // Completion must not keep anybody waiting, so a failure or Ctrl-C only leaves it with fewer names.
        drop(until_interrupt(session.refresh_names()).await);
        editor.prepare(session.language, Arc::clone(&session.names));
        let prompt = session.prompt();
        let typed;
        (typed, editor) =
            meridian_env::run(&*server.env.work, Class::Scan, move || (editor.read(&prompt), editor)).await;
        let text = match typed? {
            TypedInput::Text(text) => text,
            TypedInput::Discarded => continue,
            TypedInput::End => break,
        };
        session.screen = editor.screen_size();
        let mut rest = &*text;
        while !session.has_quit
            && let Some((input, after)) = next_input(rest, session.language, InputSource::Terminal)
        {
            rest = after;
            if let ShellInput::Statement(statement) | ShellInput::Unfinished(statement) = input
                && !session.explains
                && is_unbounded_delete(statement, session.language)
            {
                let ask = move || (editor.confirm("Without WHERE, this deletes all rows. Go on?"), editor);
                let is_confirmed;
                (is_confirmed, editor) = meridian_env::run(&*server.env.work, Class::Scan, ask).await;
                if !is_confirmed {
                    output::say("Nothing was deleted.");
                    break;
                }
            }
            let outcome = until_interrupt(session.run(input)).await;
            // Ctrl-C belongs to the pager while that runs.
            if let Some(text) = session.for_pager.take() {
                meridian_env::run(&*server.env.work, Class::Scan, move || pager::show(&text)).await?;
            }
            match outcome {
                Ok(()) => continue,
                Err(CliError::Interrupted) => output::say("\nCancelled. Changes that it had made are not undone."),
                Err(error @ (CliError::ReaderGone | CliError::Output(_))) => return Err(error),
                Err(error) => output::say(&error.render()),
            }
            break;
        }
    }
    Ok(())
}
