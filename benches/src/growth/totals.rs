//! Totals of the answers of `growth`: read from CSV as it arrives, and computed from the generated rows. Pure.

use super::cases::{HOSTS, VALUES};

/// The rows of an answer, and the sum of the magnitudes in its first column of values.
#[derive(Default, Debug)]
pub(super) struct AnswerTotals {
    pub(super) rows: u64,
    /// NaN if a row has no number there.
    pub(super) sum: f64,
    /// Position of that column in the current table of Flux.
    flux_column: usize,
    unread: Vec<u8>,
}

impl AnswerTotals {
    /// Adds the next bytes of an answer in InfluxQL or Flux.
    pub(super) fn add(&mut self, part: &[u8]) {
        let mut text = std::mem::take(&mut self.unread);
        text.extend_from_slice(part);
        let mut start = 0;
        for end in memchr::memchr_iter(b'\n', &text) {
            self.add_line(text[start..end].trim_ascii_end());
            start = end + 1;
        }
        text.drain(..start);
        self.unread = text;
    }

    fn add_line(&mut self, line: &[u8]) {
        let mut cells = line.split(|byte| *byte == b',');
        if line.starts_with(b",result,") {
            self.flux_column = cells.position(|name| matches!(name, b"_value" | b"_value_a" | b"a")).unwrap_or(0);
        } else if line.starts_with(b",_result,") {
            self.add_cell(cells.nth(self.flux_column));
        } else if line.starts_with(b"cpu,") {
            // After name, tags and time.
            self.add_cell(cells.nth(3));
        }
    }

    fn add_cell(&mut self, cell: Option<&[u8]>) {
        self.rows += 1;
        self.sum += cell.and_then(|cell| str::from_utf8(cell).ok()?.parse().ok()).map_or(f64::NAN, f64::abs);
    }
}

/// Returns the sum of the field `a` in the first rows of all hosts.
pub(super) fn sum_of_all(rows: u64) -> f64 {
    (0..HOSTS).map(|host| sum_of_host(host, 0, rows)).sum()
}

/// Returns the sum of the field `a` of a host, from one row to before another.
pub(super) fn sum_of_host(host: u64, start: u64, end: u64) -> f64 {
    (start..end).map(|row| (row * HOSTS + host) % VALUES).sum::<u64>() as f64
}

/// Returns the sum of the distances between the means of neighbouring windows, over all hosts.
pub(super) fn sum_of_changes(rows: u64, window_rows: u64) -> f64 {
    let mut sum = 0.0;
    for host in 0..HOSTS {
        let windows = (0..rows).step_by(window_rows as usize).map(|start| (start, rows.min(start + window_rows)));
        let means: Vec<_> = windows.map(|(start, end)| sum_of_host(host, start, end) / (end - start) as f64).collect();
        sum += means.windows(2).map(|pair| (pair[1] - pair[0]).abs()).sum::<f64>();
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_do_not_depend_on_the_parts_and_a_missing_value_spoils_them() {
        let text = b"name,tags,time,max\ncpu,,9,1.5\n,result,table,host,_value\r\n,_result,0,h1,-2\r\n\r\n";
        for length in 1..=text.len() {
            let mut totals = AnswerTotals::default();
            text.chunks(length).for_each(|part| totals.add(part));
            assert_eq!((totals.rows, totals.sum), (2, 3.5));
            totals.add(b"cpu,,9,\n");
            assert!(totals.sum.is_nan());
        }
    }
}
