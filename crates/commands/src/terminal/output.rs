//! Writes to stdout and stderr for all commands. Stdout carries data and nothing else; stderr carries messages.

use std::io::{self, Write as _};

use meridian_types::Timestamp;
use serde::Serialize;

use crate::failure::CliError;

/// Writes data to stdout and flushes it.
pub fn print(data: impl AsRef<[u8]>) -> Result<(), CliError> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(data.as_ref()).and_then(|()| stdout.flush()).map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => CliError::ReaderGone,
        _ => CliError::Output(error),
    })
}

/// Writes a message to stderr, on lines of its own. Ignores errors: a closed stderr does not make the command fail.
pub fn say(text: &str) {
    if text.is_empty() {
        return;
    }
    let end = if text.ends_with('\n') { "" } else { "\n" };
    drop(write!(io::stderr().lock(), "{text}{end}"));
}

/// Writes `text` to stderr as it is, without a newline. For lines that are redrawn.
pub(crate) fn draw(text: &str) {
    let mut stderr = io::stderr().lock();
    drop(write!(stderr, "{text}").and_then(|()| stderr.flush()));
}

/// Renders a record as a line of JSON.
pub fn json_line(record: &impl Serialize) -> String {
    serde_json::to_string(record).expect("strings and numbers are always JSON") + "\n"
}

/// A time without its fraction of a second.
pub(crate) fn whole_seconds(time: Timestamp) -> Timestamp {
    time.saturating_add(-time.nanos().rem_euclid(1_000_000_000))
}

/// `n` with its noun, and digits in groups of three: `1 row`, `20,000 rows`.
pub fn counted(n: u64, one: &str) -> String {
    format!("{} {one}{}", grouped(n), if n == 1 { "" } else { "s" })
}

/// A number of bytes as people write it: `512 B`, `3.1 GiB`.
pub fn size(bytes: u64) -> String {
    let units = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    let (mut number, mut unit) = (bytes as f64, "B");
    for next in units {
        if number < 1_024.0 {
            break;
        }
        (number, unit) = (number / 1_024.0, next);
    }
    if unit == "B" { format!("{bytes} B") } else { format!("{number:.1} {unit}") }
}

/// `n` with digits in groups of three.
pub(crate) fn grouped(n: u64) -> String {
    let digits = n.to_string();
    let mut text = String::new();
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{counted, size};

    #[test]
    fn sizes_read_well() {
        assert_eq!(
            [0, 1_023, 1_024, 1 << 20, 3_328_599_654].map(size),
            ["0 B", "1023 B", "1.0 KiB", "1.0 MiB", "3.1 GiB"]
        );
    }

    #[test]
    fn counts_read_well() {
        assert_eq!(counted(0, "row"), "0 rows");
        assert_eq!(counted(1, "row"), "1 row");
        assert_eq!(counted(999, "row"), "999 rows");
        assert_eq!(counted(1_234_567, "line"), "1,234,567 lines");
    }
}
