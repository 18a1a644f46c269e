//! Converts the text of a cell to a value of a given type. Never rounds a fraction to an integer.

use meridian_proto::v1::field::Value;
use meridian_types::FieldType;

use crate::DecimalMark;
use crate::reader::excerpt;

/// All integers up to this one are exact as floats.
pub(crate) const EXACT_FLOAT_MAX: u64 = 1 << 53;

/// The spellings of a missing value that `--null` names. A number matches however it is written.
#[derive(Clone, Default, Debug)]
pub(crate) struct NullWords {
    words: Vec<String>,
    numbers: Vec<f64>,
}

impl NullWords {
    pub(crate) fn new(words: &[String]) -> Self {
        let words = Vec::from_iter(words.iter().map(|word| word.trim().to_owned()));
        Self { numbers: words.iter().filter_map(|word| word.parse().ok()).collect(), words }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.words.is_empty()
    }

    pub(crate) fn contains(&self, text: &str) -> bool {
        let is_listed_number = || {
            let number = text.parse().ok().or_else(|| parse_float(text, DecimalMark::Comma));
            number.is_some_and(|number| self.numbers.contains(&number))
        };
        self.words.iter().any(|word| word.eq_ignore_ascii_case(text.trim()))
            || !self.numbers.is_empty() && is_listed_number()
    }
}

/// Converts a cell. Returns `None` for a spelling of "no value", unless the type is text. NaN is one of them.
pub(crate) fn parse_value(text: &str, field_type: FieldType, mark: DecimalMark) -> Result<Option<Value>, String> {
    let value = match field_type {
        FieldType::Str => Some(Value::Text(text.to_owned())),
        FieldType::F64 => parse_float(text, mark).filter(|float| !float.is_nan()).map(Value::F64),
        FieldType::I64 => text.parse().ok().or_else(|| parse_whole(text, mark)?.try_into().ok()).map(Value::I64),
        FieldType::U64 => text.parse().ok().or_else(|| parse_whole(text, mark)?.try_into().ok()).map(Value::U64),
        FieldType::Bool => parse_boolean(text.trim()).map(Value::Boolean),
    };
    if value.is_some() || is_missing(text.trim()) {
        return Ok(value);
    }
    let expected = match (field_type, mark) {
        (FieldType::I64, _) => "a 64-bit integer",
        (FieldType::U64, _) => "an unsigned 64-bit integer",
        (FieldType::Bool, _) => "true or false",
        (_, DecimalMark::Point) => "a number",
        (_, DecimalMark::Comma) => "a number with a decimal comma",
    };
    Err(format!("{} is not {expected}", excerpt(text)))
}

/// True for the spellings of "no value" of spreadsheets, R, pandas and SQL, and for the dashes and dots of loggers.
pub(crate) fn is_missing(text: &str) -> bool {
    text.chars().all(|character| matches!(character, '-' | '.' | '–' | '—'))
        || is_nan(text)
        || is_any_of(text, &["na", "n/a", "#n/a", "<na>", "null", "none", "nil", "\\n"])
}

/// True for the words that programs write where a measurement or a calculation has failed.
pub(crate) fn is_error_word(text: &str) -> bool {
    text.starts_with('#') && text.ends_with(['!', '?'])
        || is_any_of(
            text,
            &["nat", "err", "error", "fail", "invalid", "invalid date", "undefined", "unknown", "unavailable"],
        )
}

pub(crate) fn is_nan(text: &str) -> bool {
    text.strip_prefix(['+', '-']).unwrap_or(text).eq_ignore_ascii_case("nan")
}

/// True if `text` is one of the words, in any ASCII letter case.
pub(crate) fn is_any_of(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// True for letters, digits and underscores.
pub(crate) fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|character| character.is_alphanumeric() || character == '_')
}

/// True for NaN and the infinities.
pub(crate) fn is_non_finite(text: &str) -> bool {
    is_nan(text) || is_any_of(text.strip_prefix(['+', '-']).unwrap_or(text), &["inf", "infinity"])
}

/// Rewrites a number with a decimal point and without thousands separators. Returns `None` if it is malformed.
pub(crate) fn normalize_number(text: &str, mark: DecimalMark) -> Option<String> {
    let (decimal, thousands) = if mark == DecimalMark::Point { ('.', ',') } else { (',', '.') };
    let unsigned = text.strip_prefix(['+', '-', '−']).unwrap_or(text);
    if !unsigned.starts_with(|first: char| first.is_ascii_digit() || first == decimal) {
        return None;
    }
    let (whole, rest) = unsigned.split_at(unsigned.find([decimal, 'e', 'E']).unwrap_or(unsigned.len()));
    if let Some(separator) = whole.chars().find(|character| !character.is_ascii_digit()) {
        let is_separator = [thousands, ' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '’'].contains(&separator);
        let mut groups = whole.split(separator);
        let begins_well = groups.next().is_some_and(|first| first.len() <= 3 && !first.starts_with('0'));
        if !(is_separator && begins_well && groups.all(|group| group.len() == 3 && is_digits(group))) {
            return None;
        }
    }
    let mut number = String::with_capacity(text.len());
    number.extend(text.starts_with(['-', '−']).then_some('-'));
    number.extend(whole.chars().filter(char::is_ascii_digit));
    number.extend(rest.chars().map(|character| if character == decimal { '.' } else { character }));
    number.parse().is_ok_and(f64::is_finite).then_some(number)
}

/// True if `text` has nothing but ASCII digits.
pub(crate) fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

fn parse_float(text: &str, mark: DecimalMark) -> Option<f64> {
    if (mark == DecimalMark::Point || !text.contains('.'))
        && let Ok(float) = text.parse::<f64>()
    {
        return (float.is_finite() || is_non_finite(text)).then_some(float);
    }
    let text = text.trim();
    if is_non_finite(text) { text.parse().ok() } else { normalize_number(text, mark)?.parse().ok() }
}

/// Parses an integer that may be spelled as `1,200`, `1200.0` or `1.2e3`.
fn parse_whole(text: &str, mark: DecimalMark) -> Option<i128> {
    let number = normalize_number(text.trim(), mark)?;
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((&number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let fraction = fraction.trim_end_matches('0');
    let zeros = exponent.parse::<u32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    format!("{whole}{fraction}").parse::<i128>().ok()?.checked_mul(10_i128.checked_pow(zeros)?)
}

fn parse_boolean(text: &str) -> Option<bool> {
    let is_true = is_any_of(text, &["true", "t", "yes", "y", "on", "1"]);
    (is_true || is_any_of(text, &["false", "f", "no", "n", "off", "0"])).then_some(is_true)
}
