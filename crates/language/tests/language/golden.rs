//! Golden answers: scripts in `testdata/flux` and `testdata/influxql`, in the form of [`Script`]. Each question is
//! asked in six ways, which must have the same answer. An answer that begins with `! ` is the message of an error.
//!
//! `MERIDIAN_BLESS=1 cargo test -p meridian-language golden` writes the answers found. Read them before you commit.

use std::fmt::Write as _;
use std::path::PathBuf;

use super::script::{Ask, Question, Script, WAYS, answer_of, flux, influxql};
use super::world::World;

#[expect(clippy::disallowed_methods, reason = "lists the scripts of this crate")]
fn scripts(folder: &str) -> Vec<PathBuf> {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("testdata").join(folder);
    let files = std::fs::read_dir(folder).expect("a folder of scripts").map(|entry| entry.expect("a file").path());
    let mut files: Vec<_> = files.filter(|file| file.extension().is_some_and(|end| end == "answers")).collect();
    files.sort();
    files
}

#[expect(clippy::disallowed_methods, reason = "reads a script of this crate")]
fn read(file: &PathBuf) -> Script {
    Script::parse(&std::fs::read_to_string(file).expect("a script"))
}

#[expect(clippy::disallowed_methods, reason = "a developer asks for new answers")]
fn bless(file: &PathBuf, script: &Script) {
    let mut text = format!("{}\n", script.lines);
    for Question { name, text: question, answer } in &script.questions {
        let answer = if answer.is_empty() { String::new() } else { format!("{answer}\n") };
        write!(text, "\n? {name}\n{question}\n=\n{answer}").expect("text");
    }
    std::fs::write(file, text).expect("the script can be written");
}

/// Asks all questions of a folder. Fails if an answer is not the golden one, or depends on the way of asking.
fn check(folder: &str, ask: Ask) {
    let blesses = std::env::var_os("MERIDIAN_BLESS").is_some();
    let mut failed = Vec::new();
    for file in scripts(folder) {
        let mut script = read(&file);
        let (world, file_name) = (World::load(&script.lines), file.file_name().unwrap_or_default().display());
        for question in &mut script.questions {
            let found = WAYS.map(|way| (way, answer_of(ask, &world, &question.text, way)));
            if blesses {
                question.answer.clone_from(&found[0].1);
            }
            if let Some((way, found)) = found.iter().find(|(_, found)| *found != question.answer) {
                let Question { name, text, answer } = question;
                failed.push(format!(
                    "{file_name}: ? {name} ({way:?})\n{text}\n--- expected\n{answer}\n--- found\n{found}"
                ));
            }
        }
        if blesses {
            bless(&file, &script);
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
}

#[test]
fn golden_flux() {
    check("flux", flux);
}

#[test]
fn golden_influxql() {
    check("influxql", influxql);
}
