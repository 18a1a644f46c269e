//! The time zone in which `export` and `query` print times, and read those of their range.

use std::fmt;
use std::str::FromStr;

use jiff::tz::{Offset, TimeZone};
use meridian_types::{TimeError, Timestamp, parse_time_in};

use crate::time::zone::find_zone;

/// A zone for output. Each time is printed with its offset, so that it reads back as the same instant.
#[derive(Clone, Debug)]
pub struct OutputZone(Option<TimeZone>);

impl OutputZone {
    /// Prints times with a `Z`.
    pub const UTC: Self = Self(None);

    /// Reads a time that may have no offset.
    pub fn parse_time(&self, text: &str, now: Timestamp) -> Result<Timestamp, TimeError> {
        parse_time_in(text, now, self.0.as_ref().unwrap_or(&TimeZone::UTC))
    }

    /// Spells a time in RFC 3339.
    pub fn display(&self, time: Timestamp) -> impl fmt::Display {
        let instant = jiff::Timestamp::from_nanosecond(time.nanos().into()).expect("jiff has a wider range");
        // RFC 3339 cannot spell the seconds that offsets had before there were zones.
        let offset = self.0.as_ref().map(|zone| zone.to_offset(instant)).filter(|offset| offset.seconds() % 60 == 0);
        fmt::from_fn(move |f| match offset {
            Some(offset) => write!(f, "{}", instant.display_with_offset(offset)),
            None => write!(f, "{time}"),
        })
    }
}

impl FromStr for OutputZone {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let zone = find_zone(name).map_err(|error| format!("{error}: use a name such as Europe/Berlin, or +09:00"))?;
        Ok(Self((zone.to_fixed_offset().ok() != Some(Offset::UTC)).then_some(zone)))
    }
}
