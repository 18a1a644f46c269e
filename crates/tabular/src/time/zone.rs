//! Time zones as flags, cells and headers spell them.

use jiff::tz::{Offset, TimeZone};

use super::spelling::split_offset;
use crate::TableReadError;
use crate::reader::excerpt;

/// Abbreviations that have one meaning, with their offsets in hours.
const ABBREVIATIONS: &str = "UTC=0 GMT=0 WET=0 WEST=1 CET=1 CEST=2 MEZ=1 MESZ=2 EET=2 EEST=3 MSK=3 SAST=2 HKT=8 SGT=8 \
                             JST=9 KST=9 AWST=8 AEST=10 AEDT=11 NZST=12 NZDT=13 HST=-10 AKST=-9 AKDT=-8 PST=-8 PDT=-7 \
                             MST=-7 MDT=-6 CDT=-5 EST=-5 EDT=-4 ADT=-3";

/// Finds a zone by its IANA name or its offset.
pub(crate) fn find_zone(name: &str) -> Result<TimeZone, TableReadError> {
    let zone = match split_offset(name.strip_prefix("UTC").unwrap_or(name)) {
        Some((offset, "")) => Some(TimeZone::fixed(offset)),
        _ => TimeZone::get(name).ok().filter(|zone| !zone.is_unknown()),
    };
    let remedy = "give --time-zone a name such as Europe/Berlin, or an offset such as +09:00";
    zone.ok_or_else(|| TableReadError::refused(format!("unknown time zone {}", excerpt(name)), remedy))
}

/// Returns the offset of an abbreviation that has only one meaning.
pub(super) fn offset_of(abbreviation: &str) -> Option<Offset> {
    let (_, hours) =
        ABBREVIATIONS.split(' ').filter_map(|pair| pair.split_once('=')).find(|pair| pair.0 == abbreviation)?;
    Offset::from_hours(hours.parse().ok()?).ok()
}

/// Returns zones that use an abbreviation with several meanings.
pub(super) fn zones_of(abbreviation: &str) -> &'static [&'static str] {
    match abbreviation {
        "CST" => &["America/Chicago", "Asia/Shanghai"],
        "IST" => &["Asia/Kolkata", "Europe/Dublin", "Asia/Jerusalem"],
        "BST" => &["Europe/London"],
        "AST" => &["America/Halifax", "America/Puerto_Rico"],
        _ => &[],
    }
}

/// True for a cell that is the abbreviation of a zone, or an offset such as `+01:00`.
pub(crate) fn names_zone(cell: &str) -> bool {
    let offset = cell.strip_prefix("UTC").or(cell.strip_prefix("GMT"));
    let is_offset = matches!(split_offset(offset.unwrap_or(cell)), Some((_, "")));
    offset_of(cell).is_some() || !zones_of(cell).is_empty() || is_offset && (offset.is_some() || cell.contains(':'))
}

/// Returns the offset that a label such as `Date Time, GMT+02:00` names, as it is spelled there.
pub(crate) fn offset_in_label(label: &str) -> Option<&str> {
    let (_, behind) = label.split_once("GMT").or_else(|| label.split_once("UTC"))?;
    let behind = behind.trim_start();
    let (_, rest) = split_offset(behind)?;
    (!rest.starts_with('.')).then(|| &behind[..behind.len() - rest.len()])
}
