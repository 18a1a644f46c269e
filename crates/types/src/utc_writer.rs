//! Prints the times of an answer in RFC 3339. Neighbours mostly have the same date, so that is computed once.

use std::io::Write;

use crate::Timestamp;

const SECOND: i64 = 1_000_000_000;
const DAY_SECONDS: i64 = 86_400;
/// Length of `2026-12-25T`. All years of timestamps have four digits.
const DATE_BYTES: usize = 11;

/// Prints times as [`Timestamp`] does.
#[derive(Default, Debug)]
pub struct UtcWriter {
    /// The last day since 1970 that was printed, and its date.
    last: Option<(i64, [u8; DATE_BYTES])>,
}

impl UtcWriter {
    /// Appends a time.
    pub fn write(&mut self, out: &mut Vec<u8>, time: Timestamp) {
        let (seconds, mut fraction) = (time.nanos().div_euclid(SECOND), time.nanos().rem_euclid(SECOND));
        let (day, second) = (seconds.div_euclid(DAY_SECONDS), seconds.rem_euclid(DAY_SECONDS));
        let Some((_, date)) = self.last.filter(|(last, _)| *last == day) else {
            let start = out.len();
            write!(out, "{time}").expect("a vector takes all that is written");
            self.last = out[start..].first_chunk().map(|date| (day, *date));
            return;
        };
        let digit = |number: i64| b'0' + (number % 10) as u8;
        let [hour, minute, second] = [second / 3_600, second / 60 % 60, second % 60].map(|n| [digit(n / 10), digit(n)]);
        out.extend_from_slice(&date);
        out.extend_from_slice(&[hour[0], hour[1], b':', minute[0], minute[1], b':', second[0], second[1]]);
        if fraction > 0 {
            out.push(b'.');
        }
        while fraction > 0 {
            out.push(digit(fraction * 10 / SECOND));
            fraction = fraction * 10 % SECOND;
        }
        out.push(b'Z');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_print_as_timestamps_do() {
        let mut writer = UtcWriter::default();
        for first in [i64::MIN, -50 * SECOND, 1_798_156_800 * SECOND, i64::MAX] {
            for every in [1, 1_000_000, SECOND, 3_607 * SECOND + 10, -977 * SECOND] {
                for step in 0..100 {
                    let time = Timestamp::default().saturating_add(first).saturating_add(step * every);
                    let mut out = Vec::new();
                    writer.write(&mut out, time);
                    assert_eq!(String::from_utf8_lossy(&out), time.to_string());
                }
            }
        }
    }
}
