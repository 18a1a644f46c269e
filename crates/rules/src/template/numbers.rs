//! Prints values as Go's `printf` does, and numbers as Prometheus' `humanize` functions do.

use std::fmt::Write as _;

use super::run::check_length;
use super::value::TemplateValue;

/// Limit on widths and precisions.
const DIGITS_MAX: usize = 1_000;

/// A conversion such as `%-8.2f`.
struct Conversion<'a> {
    flags: &'a str,
    width: usize,
    precision: Option<usize>,
    verb: char,
}

/// Mistakes show in the text, as in Go.
pub(super) fn printf(format: &str, values: &[TemplateValue]) -> Result<String, String> {
    let (mut out, mut rest, mut values) = (String::new(), format, values.iter());
    while let Some((text, after)) = rest.split_once('%') {
        out.push_str(text);
        rest = after;
        let flags = take_while(&mut rest, |c| "+-# 0".contains(c));
        let number = |rest: &mut &str| take_while(rest, |c| c.is_ascii_digit()).parse().unwrap_or(0).min(DIGITS_MAX);
        let width = number(&mut rest);
        let precision = rest.strip_prefix('.').map(|digits| {
            rest = digits;
            number(&mut rest)
        });
        let Some(verb) = rest.chars().next() else { return Ok(out + "%!(NOVERB)") };
        if matches!(verb, '[' | '*') || verb == 'v' && flags.contains('#') {
            return Err("%[n], %* and %#v are not supported: write the arguments and widths out".into());
        }
        rest = &rest[verb.len_utf8()..];
        match (verb != '%').then(|| values.next()) {
            None => out.push('%'),
            Some(None) => _ = write!(out, "%!{verb}(MISSING)"),
            Some(Some(value)) => out.push_str(&Conversion { flags, width, precision, verb }.apply(value)),
        }
        check_length(out.len())?;
    }
    out.push_str(rest);
    let has_extra = values.len() > 0;
    for (index, value) in values.enumerate() {
        _ = write!(out, "{}{}={value}", if index == 0 { "%!(EXTRA " } else { ", " }, value.type_name());
        check_length(out.len())?;
    }
    Ok(if has_extra { out + ")" } else { out })
}

fn take_while<'a>(text: &mut &'a str, belongs: impl Fn(char) -> bool) -> &'a str {
    let taken;
    (taken, *text) = text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()));
    taken
}

impl Conversion<'_> {
    fn apply(&self, value: &TemplateValue) -> String {
        use TemplateValue::{Bool, Float, Integer, Labels, Text};
        let digits = self.precision.unwrap_or(6);
        let cut = |text: &str| text.chars().take(self.precision.unwrap_or(usize::MAX)).collect::<String>();
        match (self.verb, value) {
            ('f' | 'F' | 'e' | 'g' | 'v', Float(number)) if !number.is_finite() => self.padded(&general(*number, None)),
            ('f' | 'F', Float(number)) => self.signed(&format!("{number:.digits$}")),
            ('e', Float(number)) => self.signed(&with_exponent(&format!("{number:.digits$e}"))),
            ('g' | 'v', Float(number)) => self.signed(&general(*number, self.precision)),
            ('d' | 'v', Integer(number)) => self.signed(&number.to_string()),
            ('E' | 'G', Float(number)) if number.is_finite() => {
                Self { verb: self.verb.to_ascii_lowercase(), ..*self }.apply(value).to_uppercase()
            }
            ('x' | 'X' | 'o' | 'b', Integer(number)) => {
                let (sign, size) = (if *number < 0 { "-" } else { "" }, number.unsigned_abs());
                self.signed(&match self.verb {
                    'x' => format!("{sign}{size:x}"),
                    'X' => format!("{sign}{size:X}"),
                    'o' => format!("{sign}{size:o}"),
                    _ => format!("{sign}{size:b}"),
                })
            }
            ('x', Text(text)) => self.padded(&String::from_iter(cut(text).bytes().map(|byte| format!("{byte:02x}")))),
            ('T', _) => self.padded(value.type_name()),
            ('s' | 'v', Text(text)) => self.padded(&cut(text)),
            ('q', Text(text)) => self.padded(&format!("{:?}", cut(text))),
            ('t', Bool(_)) | ('s', Labels(_)) | ('v', _) => self.padded(&value.to_string()),
            (verb, _) => format!("%!{verb}({}={})", value.type_name(), Self { verb: 'v', ..*self }.apply(value)),
        }
    }

    fn signed(&self, number: &str) -> String {
        let asked = ["+", " "].into_iter().find(|sign| self.flags.contains(sign)).unwrap_or("");
        let (sign, digits) = number.strip_prefix('-').map_or((asked, number), |digits| ("-", digits));
        let has_zeros = self.flags.contains('0') && !self.flags.contains('-');
        let width = if has_zeros { self.width.saturating_sub(sign.len()) } else { 0 };
        self.padded(&format!("{sign}{digits:0>width$}"))
    }

    fn padded(&self, text: &str) -> String {
        let width = self.width;
        if self.flags.contains('-') { format!("{text:<width$}") } else { format!("{text:>width$}") }
    }
}

/// Prints like `%g`: with so many significant digits, or with as many as read back as the number.
pub(crate) fn general(number: f64, digits: Option<usize>) -> String {
    if !number.is_finite() {
        return (if number.is_nan() {
            "NaN"
        } else if number > 0.0 {
            "+Inf"
        } else {
            "-Inf"
        })
        .into();
    }
    let digits = digits.map(|digits| digits.max(1));
    let scientific = digits.map_or_else(|| format!("{number:e}"), |digits| format!("{number:.*e}", digits - 1));
    let (mantissa, exponent) = scientific.split_once('e').expect("the format has an exponent");
    let exponent: i64 = exponent.parse().expect("an exponent is a number");
    match digits {
        _ if exponent < -4 || exponent >= digits.unwrap_or(6) as i64 => {
            with_exponent(&format!("{}e{exponent}", without_zeros(mantissa)))
        }
        None => number.to_string(),
        Some(digits) => without_zeros(&format!("{number:.*}", (digits as i64 - 1 - exponent) as usize)).to_owned(),
    }
}

fn without_zeros(number: &str) -> &str {
    if number.contains('.') { number.trim_end_matches('0').trim_end_matches('.') } else { number }
}

/// Gives an exponent its sign and two digits.
pub(crate) fn with_exponent(scientific: &str) -> String {
    let (mantissa, exponent) = scientific.split_once('e').expect("the format has an exponent");
    let (sign, digits) = exponent.strip_prefix('-').map_or(('+', exponent), |digits| ('-', digits));
    format!("{mantissa}e{sign}{digits:0>2}")
}

/// Prints a number with the prefix of a metric unit.
pub(super) fn humanize(number: f64) -> String {
    match number.abs() < 1.0 {
        true => with_small_prefix(number),
        false => with_large_prefix(number, 1_000.0, ["k", "M", "G", "T", "P", "E", "Z", "Y"]),
    }
}

/// Prints a number with a binary prefix.
pub(super) fn humanize_bytes(number: f64) -> String {
    with_large_prefix(number, 1_024.0, ["ki", "Mi", "Gi", "Ti", "Pi", "Ei", "Zi", "Yi"])
}

pub(super) fn humanize_duration(seconds: f64) -> String {
    let (sign, whole) = (if seconds < 0.0 { "-" } else { "" }, seconds.abs() as u64);
    match [whole / 86_400, whole / 3_600 % 24, whole / 60 % 60, whole % 60] {
        _ if !seconds.is_finite() => general(seconds, None),
        [0, 0, 0, _] => with_small_prefix(seconds) + "s",
        [0, 0, minutes, seconds] => format!("{sign}{minutes}m {seconds}s"),
        [0, hours, minutes, seconds] => format!("{sign}{hours}h {minutes}m {seconds}s"),
        [days, hours, minutes, seconds] => format!("{sign}{days}d {hours}h {minutes}m {seconds}s"),
    }
}

pub(super) fn humanize_timestamp(seconds: f64) -> Result<String, String> {
    if !seconds.is_finite() {
        return Ok(general(seconds, None));
    }
    let nanos = Some(seconds * 1e9).filter(|nanos| nanos.abs() < i64::MAX as f64);
    let time = nanos.and_then(|nanos| jiff::Timestamp::from_millisecond(nanos as i64 / 1_000_000).ok());
    let time = time.ok_or_else(|| format!("{seconds} s is outside the years 1678 to 2262"))?;
    Ok(time.strftime("%Y-%m-%d %H:%M:%S%.f +0000 UTC").to_string())
}

fn with_large_prefix(mut number: f64, base: f64, prefixes: [&str; 8]) -> String {
    let mut prefix = "";
    for next in prefixes {
        if number.is_finite() && number.abs() >= base {
            (number, prefix) = (number / base, next);
        }
    }
    general(number, Some(4)) + prefix
}

fn with_small_prefix(mut number: f64) -> String {
    let mut prefix = "";
    for next in ["m", "u", "n", "p", "f", "a", "z", "y"] {
        if number != 0.0 && number.abs() < 1.0 {
            (number, prefix) = (number * 1_000.0, next);
        }
    }
    general(number, Some(4)) + prefix
}
