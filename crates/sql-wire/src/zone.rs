//! Names of time zones, as clients of PostgreSQL send them.

use jiff::tz::TimeZone;

/// Returns `UTC`, the name of a zone in the IANA database, or an offset such as `+02:00`.
///
/// As in PostgreSQL, a bare number is hours east of Greenwich. In all other offsets, such as `GMT+02:00`, the sign is
/// that of POSIX, where plus is west.
pub fn zone_name(text: &str) -> Option<String> {
    let upper = text.trim().to_ascii_uppercase();
    if matches!(upper.trim_start_matches("ETC/"), "UTC" | "GMT" | "Z" | "UCT" | "ZULU" | "UNIVERSAL") {
        return Some("UTC".to_owned());
    }
    if let Ok(zone) = TimeZone::get(text.trim()) {
        return zone.iana_name().map(str::to_owned);
    }
    let minutes = match upper.parse::<f64>() {
        Ok(hours) => Some(hours).filter(|hours| hours.abs() < 16.0).map(|hours| (hours * 60.0).round() as i32)?,
        Err(_) => {
            let offset = upper.trim_start_matches("GMT").trim_start_matches("UTC");
            let (sign, rest) = offset.strip_prefix('-').map_or((-1, offset), |rest| (1, rest));
            let (hours, minutes) = rest.split_once(':').unwrap_or((rest, "0"));
            let (hours, minutes) = (hours.parse::<u8>().ok()?, minutes.parse::<u8>().ok()?);
            (hours < 16 && minutes < 60).then(|| sign * (60 * i32::from(hours) + i32::from(minutes)))?
        }
    };
    Some(match minutes {
        0 => "UTC".to_owned(),
        _ => format!("{}{:02}:{:02}", if minutes < 0 { '-' } else { '+' }, minutes.abs() / 60, minutes.abs() % 60),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_mean_what_they_mean_in_postgresql() {
        let names = ["Etc/UTC", "europe/berlin", "GMT-05:30", "+02:00", "-8", "GMT+00:00", "Mars", "99", "NaN", ""];
        let expected = ["UTC", "Europe/Berlin", "+05:30", "-02:00", "-08:00", "UTC", "", "", "", ""];
        assert_eq!(names.map(|name| zone_name(name).unwrap_or_default()), expected);
    }
}
