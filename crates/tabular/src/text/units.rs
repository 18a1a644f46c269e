//! Numbers with a unit or a currency, such as `950 W`, `45%` or `$229.98`.

use std::borrow::Cow;

use meridian_types::is_currency;

use crate::DecimalMark;
use crate::value::normalize_number;

/// Units of letters alone. Any other word may scale the number or give it a sign, as `Mio.` and the `S` of a latitude
/// do.
const LETTER_UNITS: &str = "\
    W kW MW GW mW Wh kWh MWh GWh kwh KWh VA kVA var kvar kvarh V mV kV A mA Ah mAh Hz kHz MHz GHz Pa hPa kPa MPa mb \
    mbar bar psi inHg mmHg mm cm km in ft mi kg mg lb lbs ms us ns ppm ppb dB dBA dBm lx lux rpm bpm mph kt kn kph \
    kB KB MB GB TB KiB MiB GiB TiB bps kbps Mbps Gbps C F degC degF kJ MJ kcal ml mL gal therms ccf Ohm ohm NTU pH";
/// Units that need a space in front. Without it they may be part of a name, as in `1h`.
const SPACED_UNITS: &str =
    "s sec secs min mins h hour hours d day days m g t l L m3 J deg knots steps bytes ops watts volts";
/// Suffixes that multiply a number, each with its powers of 1,000 and of 1,024. `B` means billions, or bytes behind a
/// space.
const MULTIPLES: [(&str, u8, i32); 15] = [
    ("k", 1, 0),
    ("K", 1, 0),
    ("M", 2, 0),
    ("B", 3, 0),
    ("T", 4, 0),
    (" B", 0, 0),
    ("kB", 1, 0),
    ("KB", 1, 0),
    ("MB", 2, 0),
    ("GB", 3, 0),
    ("TB", 4, 0),
    ("KiB", 0, 1),
    ("MiB", 0, 2),
    ("GiB", 0, 3),
    ("TiB", 0, 4),
];
const UNIT_CHARS_MAX: usize = 12;

/// Splits a cell into its unit and the text of its number, which is not checked.
pub(crate) fn split_unit(text: &str) -> Option<(&str, Cow<'_, str>)> {
    let text = text.trim();
    let unsigned = text.strip_prefix(['-', '−', '+']).unwrap_or(text);
    let sign = &text[..text.len() - unsigned.len()];
    let (before, rest) =
        unsigned.split_at(unsigned.find(|first: char| first.is_ascii_digit() || "-−".contains(first))?);
    if is_currency(before.trim_end()) {
        return Some((before.trim_end(), if sign.is_empty() { rest.into() } else { format!("{sign}{rest}").into() }));
    }
    let is_in_number =
        |character: char| character.is_ascii_digit() || character.is_whitespace() || ".,'’".contains(character);
    let (number, unit) = text.split_at(sign.len() + unsigned.find(|character| !is_in_number(character))?);
    let is_attached = !number.ends_with(char::is_whitespace);
    let is_listed = |list: &str| list.split(' ').any(|known| known == unit);
    let has_symbol = unit.contains(|character: char| {
        !character.is_ascii() && !character.is_alphabetic() || "%/\"µμΩº".contains(character)
    });
    let is_compound = has_symbol
        && unit.starts_with(|first: char| first.is_alphabetic() || "%‰°℃℉\"".contains(first))
        && unit.chars().count() <= UNIT_CHARS_MAX
        && !unit.contains(char::is_whitespace)
        && unit.bytes().filter(u8::is_ascii_digit).count() <= 1
        && !matches!(unit.strip_prefix(['°', 'º']), Some("N" | "S" | "E" | "W"));
    let is_unit =
        is_compound || is_currency(unit) || is_listed(LETTER_UNITS) || !is_attached && (is_listed(SPACED_UNITS));
    is_unit.then(|| (unit, number.trim_end().into()))
}

/// Returns the number of `51.6*` or `51.6#`, whose mark refers to a footnote.
pub(super) fn without_mark(text: &str) -> Option<&str> {
    text.strip_suffix(['*', '#', '†']).filter(|number| number.replace(',', ".").parse().is_ok_and(f64::is_finite))
}

/// Returns `-3.25` for the `(3.25)` or `3.25-` of accountants, also with a currency. `2020-` may be an open range.
pub(super) fn with_leading_minus(text: &str) -> Option<String> {
    let text = text.trim();
    let trailing = || text.strip_suffix('-').filter(|number| number.contains(['.', ',']));
    let negative = format!("-{}", text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')).or_else(trailing)?);
    let is_negative = is_number(&negative) || split_unit(&negative).is_some_and(|(_, number)| is_number(&number));
    is_negative.then_some(negative)
}

/// Splits `68.44K` or `1.02 GiB` into its number, and the powers of 1,000 and of 1,024 that multiply it.
pub(super) fn split_multiple(text: &str) -> Option<(&str, u8, i32)> {
    MULTIPLES.iter().rev().find_map(|(suffix, decimal, binary)| {
        let number = text.trim().strip_suffix(suffix)?.trim_end();
        is_number(number).then_some((number, *decimal, *binary))
    })
}

/// Returns the product that a number with a suffix stands for, with a decimal point.
pub(super) fn multiplied(text: &str, mark: DecimalMark) -> Option<String> {
    let (number, decimal, binary) = split_multiple(text)?;
    let number = format!("{}e{}", normalize_number(number, mark)?, 3 * decimal).parse::<f64>().ok()?;
    Some((number * 1_024_f64.powi(binary)).to_string())
}

/// True for a number with either decimal mark.
pub(super) fn is_number(text: &str) -> bool {
    [DecimalMark::Point, DecimalMark::Comma].into_iter().any(|mark| normalize_number(text, mark).is_some())
}
