//! Time zones as flags, cells and headers spell them.

use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

use super::spelling::split_offset;
use crate::TableReadError;
use crate::reader::excerpt;

/// Abbreviations that have one meaning, with their offsets in hours.
const ABBREVIATIONS: &str = "UTC=0 GMT=0 WET=0 WEST=1 CET=1 CEST=2 MEZ=1 MESZ=2 EET=2 EEST=3 MSK=3 SAST=2 HKT=8 SGT=8 \
                             JST=9 KST=9 AWST=8 AEST=10 AEDT=11 NZST=12 NZDT=13 HST=-10 AKST=-9 AKDT=-8 PST=-8 PDT=-7 \
                             MST=-7 MDT=-6 CDT=-5 EST=-5 EDT=-4 ADT=-3";

/// Zones with daylight saving time: the abbreviations of winter and summer, the name, and the two offsets.
const SEASONAL_ZONES: [([&str; 2], &str, [&str; 2]); 11] = [
    (["CET", "CEST"], "Europe/Berlin", ["+01:00", "+02:00"]),
    (["MEZ", "MESZ"], "Europe/Berlin", ["+01:00", "+02:00"]),
    (["GMT", "BST"], "Europe/London", ["+00:00", "+01:00"]),
    (["WET", "WEST"], "Europe/Lisbon", ["+00:00", "+01:00"]),
    (["EET", "EEST"], "Europe/Athens", ["+02:00", "+03:00"]),
    (["EST", "EDT"], "America/New_York", ["-05:00", "-04:00"]),
    (["CST", "CDT"], "America/Chicago", ["-06:00", "-05:00"]),
    (["MST", "MDT"], "America/Denver", ["-07:00", "-06:00"]),
    (["PST", "PDT"], "America/Los_Angeles", ["-08:00", "-07:00"]),
    (["AEST", "AEDT"], "Australia/Sydney", ["+10:00", "+11:00"]),
    (["NZST", "NZDT"], "Pacific/Auckland", ["+12:00", "+13:00"]),
];

/// Returns common zones in which a local time occurs twice. It is counted in nanoseconds as if it were UTC.
pub fn zones_that_repeat(nanos: i64) -> Vec<&'static str> {
    let Ok(as_utc) = jiff::Timestamp::from_nanosecond(nanos.into()) else { return Vec::new() };
    let civil = Offset::UTC.to_datetime(as_utc);
    let repeats = |zone: TimeZone| matches!(zone.to_ambiguous_timestamp(civil).offset(), AmbiguousOffset::Fold { .. });
    let mut names = Vec::from_iter(SEASONAL_ZONES.iter().map(|zone| zone.1));
    names.dedup();
    names.retain(|name| TimeZone::get(name).is_ok_and(repeats));
    names
}

/// Returns the offset that a common zone has in winter.
pub(super) fn winter_offset(name: &str) -> Option<&'static str> {
    SEASONAL_ZONES.iter().find(|zone| zone.1 == name).map(|zone| zone.2[0])
}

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

/// Returns the zone that a text states beyond doubt: as `GMT+02:00`, `Europe/Oslo`, `CET/CEST` or `JST`.
pub(crate) fn zone_in_label(label: &str) -> Option<String> {
    let has = |abbreviation: &&str| label_words(label).any(|word| word == *abbreviation);
    let mut names = label.split(|character: char| !character.is_alphanumeric() && !"/_-".contains(character));
    let named = || names.find(|name| name.contains('/') && find_zone(name).is_ok());
    let seasonal = || SEASONAL_ZONES.iter().find(|zone| zone.0.iter().all(has)).map(|zone| zone.1);
    let fixed = || {
        let offset = label_words(label).filter_map(offset_of).find(|offset| !offset.is_zero())?;
        zones_to_choose(label).is_empty().then(|| format!("{:+03}:00", offset.seconds() / 3_600))
    };
    offset_in_label(label).or_else(named).or_else(seasonal).map(str::to_owned).or_else(fixed)
}

/// Returns the zones that a label with one abbreviation may mean. People write `CET` for summer time too.
pub(crate) fn zones_to_choose(label: &str) -> Vec<&'static str> {
    let mut zones = Vec::new();
    for word in label_words(label).filter(|word| *word != "GMT") {
        zones.extend(zones_of(word));
        for (abbreviations, name, offsets) in &SEASONAL_ZONES {
            let Some(season) = abbreviations.iter().position(|known| *known == word) else { continue };
            zones.extend((!zones.contains(name)).then_some(*name));
            zones.push(offsets[season]);
        }
    }
    zones
}

/// True if a text mentions a time zone, even if it does not say which.
pub(crate) fn speaks_of_zone(text: &str) -> bool {
    const PHRASES: &str = "timezone zeitzone tijdzone fuseauhoraire zonahoraria fusoorario utcoffset gmtoffset \
                           localtime standardtime daylighttime";
    let letters = String::from_iter(label_words(text)).to_lowercase();
    PHRASES.split(' ').any(|phrase| letters.contains(phrase))
        || label_words(text).any(|word| word.eq_ignore_ascii_case("tz"))
        || !zones_to_choose(text).is_empty()
}

fn label_words(label: &str) -> impl Iterator<Item = &str> {
    label.split(|character: char| !character.is_alphabetic())
}

/// Returns the offset that a label such as `Date Time, GMT+02:00` names, as it is spelled there.
fn offset_in_label(label: &str) -> Option<&str> {
    let (_, behind) = label.split_once("GMT").or_else(|| label.split_once("UTC"))?;
    let behind = behind.trim_start();
    let (_, rest) = split_offset(behind)?;
    (!rest.starts_with('.')).then(|| &behind[..behind.len() - rest.len()])
}
