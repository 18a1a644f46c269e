//! Guesses the unit of each timestamp by its size, as InfluxDB 3 does.

use super::split;

/// A smaller number is in seconds. In each smaller unit, the border is a thousand times as large.
const SECONDS_MAX: u64 = 5_000_000_000;

/// Returns the same lines with their times in nanoseconds.
pub fn in_nanoseconds(body: &[u8]) -> Vec<u8> {
    let (mut out, mut rest) = (Vec::with_capacity(body.len() + body.len() / 4), body);
    while !rest.is_empty() {
        let behind = split::first_line(rest).2;
        let line = &rest[..rest.len() - behind.len()];
        let (text, end) = line.split_at(line.trim_ascii_end().len());
        // A field has an equals sign, and a string ends with a quote, so a last word of digits is the time.
        let last = text.iter().rposition(|byte| *byte == b' ').map_or(&[][..], |blank| &text[blank + 1..]);
        let time = str::from_utf8(last).ok().and_then(|word| word.parse::<i64>().ok()).map(i64::unsigned_abs);
        let units = [1, 1_000, 1_000_000].iter().filter(|unit| time.is_some_and(|time| time < SECONDS_MAX * **unit));
        out.extend_from_slice(text);
        out.resize(out.len() + 3 * units.count(), b'0');
        out.extend_from_slice(end);
        rest = behind;
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_has_its_own_unit() {
        let lines = "m v=1 1700000000\r\nm v=\"a 1\n\" 1700000000001\nm v=1\nm v=1 1700000000000000003";
        let nanos = "m v=1 1700000000000000000\r\nm v=\"a 1\n\" 1700000000001000000\nm v=1\nm v=1 1700000000000000003";
        assert_eq!(in_nanoseconds(lines.as_bytes()), nanos.as_bytes());
    }
}
