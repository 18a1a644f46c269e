//! Describes a query with steps for people, in one line.

use std::fmt::{Display, Formatter, Result};

use meridian_types::Duration;

use super::{SeriesFunction, StepQuery};

/// Further sources are only counted.
const SOURCES_SHOWN: usize = 3;

impl Display for StepQuery {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let mut function = format!("{} over {}", self.function.name(), duration(self.grid.reach));
        if self.function == SeriesFunction::Prediction {
            function += &format!(", {}s ahead", self.ahead);
        }
        match self.across {
            None => f.write_str(&function)?,
            Some(across) if self.group_by.is_empty() && !self.without => f.write_str(&across.call(&function))?,
            Some(across) => {
                let word = if self.without { "without" } else { "by" };
                write!(f, "{} {word} ({})", across.call(&function), self.group_by.join(", "))?;
            }
        }
        match self.grid.count {
            1 => f.write_str(" at 1 step")?,
            count => write!(f, " at {count} steps of {}", duration(self.grid.every))?,
        }
        self.sources.iter().take(SOURCES_SHOWN).try_for_each(|source| write!(f, "; {source}"))?;
        match self.sources.len().saturating_sub(SOURCES_SHOWN) {
            0 => Ok(()),
            more => write!(f, "; and {more} more"),
        }
    }
}

fn duration(nanos: i64) -> String {
    Duration::from_nanos(nanos).map_or_else(|| format!("{nanos}ns"), |duration| duration.to_string())
}
