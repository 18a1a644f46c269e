//! Counts of the situations that seeds have met. A seed prints them, and a sweep adds them up.

use std::collections::BTreeMap;
use std::fmt;

#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct Coverage(BTreeMap<String, usize>);

impl Coverage {
    pub(super) fn add(&mut self, situation: &str, count: usize) {
        *self.0.entry(situation.into()).or_default() += count;
    }

    /// Adds the counts in the line with which a seed has ended.
    pub(super) fn add_summary(&mut self, line: &str) {
        for part in line.split([':', ',', ';']) {
            if let Some((situation, count)) = part.trim().trim_end_matches(')').split_once(" (")
                && let Ok(count) = count.parse()
            {
                self.add(situation, count);
            }
        }
    }

    pub(super) fn missing<'a>(&self, required: &[&'a str]) -> Vec<&'a str> {
        required.iter().copied().filter(|situation| !self.0.contains_key(*situation)).collect()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts: Vec<_> = self.0.iter().map(|(situation, count)| format!("{situation} ({count})")).collect();
        f.write_str(&counts.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_add_up() {
        let mut total = Coverage::default();
        total.add_summary("seed 1 holds: fault (2), leader transfer (1); 20 simulated s in 1.0s of CPU");
        total.add_summary("seed 2 holds: fault (3); 20 simulated s in 1.0s of CPU");
        assert_eq!(total.to_string(), "fault (5), leader transfer (1)");
        assert_eq!(total.missing(&["fault", "move"]), ["move"]);
    }
}
