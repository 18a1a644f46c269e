//! Asks random questions about random data, and compares the answers with a reference that looks at every row.
//!
//! `MERIDIAN_TEST_QUESTIONS` sets the number of questions, and `MERIDIAN_TEST_SEED` the seed of the first data.

mod ask;
mod backfill;
mod late_points;
mod shards;
mod slices;
mod work;

use std::panic::{AssertUnwindSafe, catch_unwind};

use meridian_env::Rng;
use meridian_env::real::env;
use meridian_model::{AnswerRow, Data, Database, Overflow, Question, with_plain_nan};
use meridian_types::Timestamp;
use shards::Shards;

const QUESTIONS: u64 = 6_000;
/// Questions after each request while data is written, and after the last one.
const QUESTIONS_BETWEEN: u64 = 3;
const QUESTIONS_AFTER: u64 = 20;
/// 2026-12-18T00:00:00Z, in nanoseconds since 1970.
const NOW: i64 = 1_797_552_000_000_000_000;

type Answer = Result<Vec<AnswerRow>, Overflow>;

#[test]
fn answers_are_those_of_the_reference() {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a whole number"));
    let wanted = number("MERIDIAN_TEST_QUESTIONS").unwrap_or(QUESTIONS);
    let clock = env().expect("threads").clock;
    let (mut trial, mut slowest) = (Trial::default(), (std::time::Duration::ZERO, String::new()));
    for seed in number("MERIDIAN_TEST_SEED").unwrap_or(1).. {
        trial.run(seed, |question, ask| {
            let begun = clock.now();
            ask();
            let took = clock.now() - begun;
            if took > slowest.0 {
                slowest = (took, format!("of seed {seed}: {question:?}"));
            }
        });
        if trial.asked >= wanted {
            break;
        }
    }
    let Trial { asked, empty, refused } = trial;
    println!(
        "{asked} questions, {empty} about nothing, {refused} with sums out of range; the slowest took {slowest:?}"
    );
    assert!(empty < asked / 2 && refused < asked / 20, "most questions are about something");
}

/// Counts the questions so far.
#[derive(Default)]
struct Trial {
    asked: u64,
    /// Questions whose answer had no row.
    empty: u64,
    /// Questions whose answer was an error.
    refused: u64,
}

impl Trial {
    /// Writes the data of a seed to a reference, to one shard and to several, and asks them all the same questions.
    fn run(&mut self, seed: u64, mut timed: impl FnMut(&Question, &mut dyn FnMut())) {
        let rng = Rng::from_seed(seed);
        let data = Data::draw(&rng.child("data"), Timestamp::default().saturating_add(NOW), u64::MAX);
        let (questions, files) = (rng.child("questions"), rng.child("files"));
        let mut database = Database::default();
        let mut all = [Shards::new(1, &files), Shards::new(2 + files.below(2), &files)];
        for (step, number) in data.steps.iter().zip(1..) {
            database.apply(step);
            all.iter_mut().for_each(|shards| shards.apply(step));
            if files.chance(0.03) {
                let cutoff = Timestamp::default().saturating_add(data.time(&files));
                database.cut_off(cutoff);
                all.iter_mut().for_each(|shards| shards.cut_off(cutoff));
            }
            all.iter_mut().for_each(|shards| shards.keep(&files));
            let count = if number == data.steps.len() { QUESTIONS_AFTER } else { QUESTIONS_BETWEEN };
            for _ in 0..count {
                let question = data.question(&questions);
                let mut wrong = None;
                timed(&question, &mut || wrong = difference(&database, &all, &question));
                if wrong.is_some() {
                    let (question, why) = smallest(&database, &all, question);
                    panic!("MERIDIAN_TEST_SEED={seed}, after request {number}: {question:#?}\n{why}");
                }
                let answer = database.answer(&question);
                self.asked += 1;
                self.empty += u64::from(answer.as_ref().is_ok_and(Vec::is_empty));
                self.refused += u64::from(answer.is_err());
            }
        }
    }
}

/// Describes how some shards answer otherwise than the reference. Returns `None` if all answers are the same.
fn difference(database: &Database, all: &[Shards], question: &Question) -> Option<String> {
    let expected: Answer = database.answer(question);
    all.iter().find_map(|shards| {
        // Catches panics, too, so that they are reported with the smallest question that causes them.
        let found = catch_unwind(AssertUnwindSafe(|| ask::ask(shards, question)));
        let Ok(found) = found else { return Some(format!("{} shards panic", shards.len())) };
        let found = found.map(|rows| with_plain_nan(question, rows));
        (found != expected).then(|| format!("{} shards answer\n{found:?}\nand not\n{expected:?}", shards.len()))
    })
}

/// Simplifies a question as long as it is answered wrongly. Returns the smallest one, and how its answers differ.
fn smallest(database: &Database, all: &[Shards], mut question: Question) -> (Question, String) {
    loop {
        let simpler = question.simpler().into_iter().find(|simpler| difference(database, all, simpler).is_some());
        match simpler {
            Some(simpler) => question = simpler,
            None => {
                let why = difference(database, all, &question).expect("it was answered wrongly before");
                return (question, why);
            }
        }
    }
}
