//! Converts the values of messages to times.

use jiff::tz::TimeZone;
use meridian_types::Timestamp;

use super::{Datum, MessagePath, number};
use crate::reader::excerpt;
use crate::time::zone::find_zone;
use crate::time::{parse_single_time, single_local_time};

/// The place and the spelling of a row's time.
#[derive(Clone, Default, Debug)]
pub struct TimeMapping {
    /// Place of the time.
    pub path: MessagePath,
    /// Nanoseconds in the unit of times that are numbers, a power of ten.
    pub unit_nanos: Option<i64>,
    /// Pattern of `strptime` for times that are strings.
    pub format: Option<String>,
    /// Zone of the times that have none. Without it they are UTC.
    pub zone: Option<MessageZone>,
}

/// The time zone of a sender's clock.
#[derive(Clone, Debug)]
pub struct MessageZone(TimeZone);

impl MessageZone {
    /// Finds a zone by its IANA name or its offset.
    pub fn parse(name: &str) -> Result<Self, String> {
        find_zone(name).map(Self).map_err(|_| {
            format!("{name:?} is not a time zone: use a name such as Europe/Berlin, or an offset such as +09:00")
        })
    }
}

impl TimeMapping {
    pub(super) fn read(&self, datum: &Datum<'_>, received: Timestamp) -> Result<Timestamp, String> {
        let clock = self.zone.as_ref().map(|zone| (&zone.0, received.nanos()));
        let nanos = match (datum, self.unit_nanos) {
            (Datum::Time { count, unit_nanos, is_local }, _) => match (count.checked_mul(*unit_nanos), clock) {
                (Some(nanos), Some(clock)) if *is_local => Some(single_local_time(nanos, clock)?),
                (nanos, _) => nanos,
            },
            (Datum::Integer(count), Some(unit_nanos)) => count.checked_mul(unit_nanos),
            (Datum::Bool(_) | Datum::Object | Datum::Array, _) => {
                return Err(format!("it must be a string or a number, not {datum}"));
            }
            _ => {
                let (label, is_string) = (datum.label()?, matches!(datum, Datum::Text(_) | Datum::Bare(_)));
                let text = label.trim();
                match (number::scaled(text, self.unit_nanos.map_or(0, i64::ilog10)), self.unit_nanos) {
                    (Some(number), Some(_)) if !is_string || self.format.is_none() => number.whole.try_into().ok(),
                    (Some(_), None) if self.format.is_none() => {
                        return Err(format!("{} is a number: set time_unit to s, ms, us or ns", excerpt(text)));
                    }
                    _ => Some(parse_single_time(text, self.format.as_deref(), clock)?),
                }
            }
        };
        nanos.and_then(|nanos| Timestamp::new(nanos).ok()).ok_or_else(|| {
            let shown = excerpt(datum.label().unwrap_or_default().trim());
            format!("{shown} is outside 1678-01-01 to 2262-01-01: check time_unit")
        })
    }
}
