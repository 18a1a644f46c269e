//! Runs random commands, made of the flags that the help pages offer, on a small cluster. Each must do what a plain
//! reference model says, or be refused with a code and the cause.
//!
//! `MERIDIAN_TEST_SEED` draws other commands, and `MERIDIAN_TEST_COMMANDS` sets their number, which is 150 by default.

mod answer; // what a query printed
mod floats; // integers that become floats
mod line; // command lines, and what they mean
mod page; // what a help page offers
mod steps; // functions of series
mod world; // rows

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use meridian_env::{Rng, real};
use meridian_model::{Database, Delete, Row, Step, one_of};
use meridian_trial::DATABASE;
use meridian_trial::real::{form, on_a_cluster, say};
use meridian_types::Timestamp;

use self::line::{Asks, Here, Line};
use self::page::Page;

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{variable} is no number")))
}

/// Runs `meridian` with these arguments, for a cluster behind the router at `server`.
fn run(server: &str, args: &[String], stdin: &[u8]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_meridian"));
    command.args(args).env("MERIDIAN_SERVER", server).env_remove("RUST_LOG").env_remove("MERIDIAN_LOG_FORMAT");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary runs");
    // A command that refuses its arguments reads nothing.
    drop(child.stdin.take().expect("piped").write_all(stdin));
    child.wait_with_output().expect("it ends")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_the_help_offers_works_in_any_combination() {
    let env = real::env().expect("the real world");
    let rng = Rng::from_seed(number("MERIDIAN_TEST_SEED", 1));
    let dir = tempfile::tempdir().expect("a directory");
    let done = on_a_cluster(&env, Path::new(env!("CARGO_BIN_EXE_meridian")), &[], async |cluster| {
        form(&env, cluster).await?;
        let now = env.clock.wall();
        // Times are typed in whole seconds.
        let now = now.saturating_add(-now.nanos().rem_euclid(1_000_000_000));
        let server = &cluster.fronts()[0];
        let here = Here { rng: &rng, now, database: DATABASE, server, dir: dir.path() };
        combine(here, number("MERIDIAN_TEST_COMMANDS", 150));
        floats::integers_become_floats(&cluster.fronts());
        steps::rates_are_summed_over_shards(&rng, server, now);
        cluster.check_alive()
    });
    done.await.unwrap_or_else(|broken| panic!("{broken}"));
}

fn combine(here: Here<'_>, count: u64) {
    let pages = ["query", "delete", "import", "write"].map(|command| {
        let output = run(here.server, &[command.to_owned(), "--help".to_owned()], b"");
        Page::read(command, String::from_utf8(output.stdout).expect("text"))
    });
    let mut judge = Judge { server: here.server, database: Database::default(), offered: BTreeSet::new() };
    judge.store_first(here.rng, here.now);
    for page in &pages {
        for flag in &page.flags {
            let line = line::with(here, page, flag);
            assert!(judge.holds(page, &line), "{:?} has no slip", line.args);
        }
    }
    let succeeded = (0..count).filter(|_| {
        let page = if here.rng.chance(0.6) { &pages[0] } else { one_of(here.rng, &pages) };
        judge.holds(page, &line::any(here, page))
    });
    let succeeded = succeeded.count() as u64;
    say(&format!("{succeeded} of {count} commands with any flags succeeded"));
    assert!(succeeded * 2 >= count, "{succeeded} of {count} commands succeeded");
    for (page, flag) in pages.iter().flat_map(|page| page.flags.iter().map(move |flag| (page, flag))) {
        assert!(judge.offered.contains(&(page.command, flag.name.clone())), "{} {} never did", page.command, flag.name);
    }
}

/// Runs commands, and compares their effects with a model of the database.
struct Judge<'a> {
    server: &'a str,
    database: Database,
    /// The flags that a successful command had.
    offered: BTreeSet<(&'static str, String)>,
}

impl Judge<'_> {
    /// Stores the first rows, so that every name exists from the start.
    fn store_first(&mut self, rng: &Rng, now: Timestamp) {
        let rows = world::first_rows(rng, now);
        let args = ["write", "--db", DATABASE].map(str::to_owned);
        let output = run(self.server, &args, world::lines(&rows, 1).as_bytes());
        assert!(output.status.success(), "{output:?}");
        self.database.apply(&Step::Write(rows));
    }

    /// Runs a command, and returns true if it succeeded, as it must without a mistake. Panics if it did anything else
    /// than what the line means.
    fn holds(&mut self, page: &Page, line: &Line) -> bool {
        let output = run(self.server, &line.args, &line.stdin);
        let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"));
        say(&format!("{:?} {:?}", output.status.code(), line.args));
        if !line.slips.is_empty() {
            refused(line, output.status.code(), &err);
            return false;
        }
        assert!(output.status.success(), "{:?}: {err}", line.args);
        match &line.asks {
            Asks::Help => assert_eq!(out, page.text),
            Asks::Query(question, shown) => {
                let rows = self.database.answer(question).expect("small sums");
                answer::check(&out, question, shown, &rows);
            }
            // Later queries find the rows.
            Asks::Delete(_) if line.args.iter().any(|arg| arg == "--dry-run") => {
                assert!(err.contains("nothing was"), "{err}")
            }
            Asks::Delete(delete) => self.deleted(delete, &err),
            Asks::Store(rows) if line.flags.contains("--dry-run") => {
                assert!(rows.first().is_none_or(|row| out.contains(&row.measurement)), "{out}")
            }
            Asks::Store(rows) => self.stored(rows, &(out + &err)),
        }
        self.offered.extend(line.flags.iter().map(|name| (page.command, name.clone())));
        true
    }

    /// Checks that a delete printed the number of deleted rows.
    fn deleted(&mut self, delete: &Delete, said: &str) {
        let before = self.database.rows();
        self.database.delete(delete);
        let said_rows = match before - self.database.rows() {
            0 => "nothing was deleted".to_owned(),
            1 => "deleted 1 row of".to_owned(),
            gone => format!("deleted {gone} rows of"),
        };
        assert!(said.contains(&said_rows), "{said:?} does not say {said_rows:?}");
    }

    /// Checks that a write printed the numbers of lines and values.
    fn stored(&mut self, rows: &[Row], said: &str) {
        let (lines, values) = (rows.len(), rows.iter().map(|row| row.fields.len()).sum::<usize>());
        let is_told = |told: &str| said.replace(',', "").contains(told);
        let as_text = is_told(&format!("{values} points stored")) && is_told(&format!("{lines} lines"));
        let as_json = said.contains(&format!("\"lines\":{lines},")) && said.contains(&format!("\"points\":{values},"));
        assert!(as_text || as_json, "{said:?} does not say {lines} lines and {values} points");
        self.database.apply(&Step::Write(rows.to_vec()));
    }
}

/// Checks that a refusal has an error code, or is a usage error, and that it names one of the mistakes.
fn refused(line: &Line, code: Option<i32>, said: &str) {
    let has_code = said.contains("error[E") || (code == Some(2) && said.contains("error: "));
    assert!(code.is_some_and(|code| code != 0) && has_code, "{:?} ended with {code:?}: {said}", line.args);
    let is_named = line.slips.iter().any(|slip| said.contains(slip));
    assert!(is_named, "{:?} has slips, {:?}, of which its refusal names none: {said}", line.args, line.slips);
}
