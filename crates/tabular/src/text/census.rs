//! Infers the type and the decimal mark of a field from counts of its values.
//!
//! - A field is numeric, or boolean, if at least half of its values are. So a stray word is a bad cell, and does not
//!   turn the field into text. Spellings of "no value" do not count.
//! - Numbers are floats, so that the next file may have fractions. They are integers only if all are whole and one is
//!   too large for a float.
//! - Whole numbers are text if one is a code, such as `007`, or if no type holds them all.
//! - Numbers with a unit count as numbers if all have the same one. A zero needs none.
//! - `1,234` and `1.234` have a fraction if other numbers show that decimal mark. They have thousands only if numbers
//!   of the same field show the other mark.
//! - NaN means "no value", unless a database has written it. Meridian's own CSV has no mark but its spelling.

use std::net::Ipv4Addr;

use meridian_types::FieldType;

use super::record::CellKind;
use super::units::{is_number, split_multiple, split_unit, with_leading_minus, without_mark};
use crate::DecimalMark::{self, Comma, Point};
use crate::reader::excerpt;
use crate::time::cite;
use crate::value::{EXACT_FLOAT_MAX, is_any_of, is_missing, is_nan, is_non_finite, normalize_number};

/// Counts of the values of one field.
#[derive(Default, Debug)]
pub(super) struct ValueCensus {
    pub(super) numbers: u64,
    booleans: u64,
    words: u64,
    pub(super) first_word: Option<String>,
    /// The text of the words, as long as all are the same.
    sole_word: Option<String>,
    /// True if a number has a footnote mark.
    pub(super) has_marks: bool,
    /// True if a number is negative by parentheses or a minus behind it.
    pub(super) has_accounting_signs: bool,
    /// The numbers in front of a suffix such as `K` or `GiB`.
    pub(super) multiples: Option<Box<Self>>,
    /// True if a string of JSON spells a number, a boolean or "no value".
    pub(super) has_quoted_literal: bool,
    has_non_finite: bool,
    /// True if NaN stands in a file that begins as Meridian's own do.
    has_own_nan: bool,
    /// True if a cell is spelled as Meridian never spells a float, such as `1`, `1.50` or `NA`.
    has_foreign_spelling: bool,
    has_fraction: bool,
    pub(super) has_code: bool,
    /// The least and the greatest integer, if far from zero. Others count as 0 or -1.
    range: (i128, i128),
    /// Evidence for the point and for the comma.
    marks: [MarkEvidence; 2],
    has_nonzero: bool,
    /// True if a database has written the values, which writes numbers without units.
    pub(super) is_from_database: bool,
    /// The words that are numbers with a unit.
    measured: Option<Box<MeasuredValues>>,
}

/// The numbers with the first unit that was seen.
#[derive(Debug)]
struct MeasuredValues {
    unit: String,
    numbers: ValueCensus,
    /// True if they are strings of JSON, which stay text unless the field is known to be numeric.
    are_strings: bool,
    /// The number of values with other units, and the first such unit.
    others: Option<(u64, String)>,
}

#[derive(Default, Debug)]
struct MarkEvidence {
    /// Numbers that are well-formed only with this decimal mark.
    certain: u64,
    /// True if one of them has the other mark between thousands.
    has_thousands: bool,
    /// Numbers in which this mark may as well separate thousands.
    doubtful: u64,
    first_doubtful: Option<String>,
}

impl ValueCensus {
    /// Counts a cell. With `keeps_nan`, NaN is a value.
    pub(super) fn observe(&mut self, line: u64, text: &str, kind: CellKind, keeps_nan: bool) {
        if kind != CellKind::String && self.observe_plain(line, text, kind) {
            return;
        }
        if let Some(negative) = with_leading_minus(text).filter(|_| kind != CellKind::String) {
            self.has_accounting_signs = true;
            return self.observe(line, &negative, kind, keeps_nan);
        }
        let text = text.trim();
        let is_boolean = is_any_of(text, &["true", "false"]);
        if kind == CellKind::String && self.is_from_database {
            self.words += 1;
            self.has_quoted_literal = true;
            self.first_word.get_or_insert_with(|| cite(line, text));
        } else if is_non_finite(text) && (keeps_nan || !is_nan(text)) {
            self.has_non_finite = true;
        } else if kind == CellKind::Literal && is_nan(text) {
            self.has_own_nan = true;
        } else if is_missing(text) {
            self.has_foreign_spelling = true;
            self.has_quoted_literal |= kind == CellKind::String;
        } else if is_boolean && kind != CellKind::String {
            self.booleans += 1;
        } else if is_boolean {
            self.has_quoted_literal = true;
        } else if !self.observe_number(line, text, kind) {
            if self.sole_word.as_deref() != Some(text) {
                self.sole_word = (self.words == 0).then(|| text.to_owned());
            }
            self.words += 1;
            self.has_marks = self.has_marks || without_mark(text).is_some();
            self.first_word.get_or_insert_with(|| cite(line, text));
            self.observe_unit(line, text, kind);
            if let Some((number, ..)) = split_multiple(text) {
                self.multiples.get_or_insert_default().observe(line, number, CellKind::Bare, false);
            }
        }
    }

    fn observe_unit(&mut self, line: u64, text: &str, kind: CellKind) {
        let Some((unit, number)) = split_unit(text).filter(|(_, number)| is_number(number)) else { return };
        let measured = self.measured.get_or_insert_with(|| {
            let are_strings = kind == CellKind::String;
            Box::new(MeasuredValues { unit: unit.to_owned(), numbers: Self::default(), are_strings, others: None })
        });
        if measured.unit == unit {
            measured.numbers.observe(line, &number, CellKind::Bare, false);
        } else {
            measured.others.get_or_insert_with(|| (0, unit.to_owned())).0 += 1;
        }
    }

    /// Returns the unit that all numbers share, and from then on describes them without it. With `is_numeric`, the type
    /// is given, so that other words do not count.
    pub(super) fn take_off_unit(&mut self, is_numeric: bool) -> Option<String> {
        let words = self.words + self.booleans;
        let is_shared = |measured: &mut Box<MeasuredValues>| {
            let are_most = !measured.are_strings
                && !self.is_from_database
                && 2 * measured.numbers.numbers >= words
                && !measured.numbers.is_code();
            measured.others.is_none() && !self.has_nonzero && (is_numeric || are_most)
        };
        let MeasuredValues { unit, numbers, .. } = *self.measured.take_if(is_shared)?;
        *self = Self { has_accounting_signs: self.has_accounting_signs, ..numbers };
        Some(unit)
    }

    /// Describes the units if most values are numbers, but with different ones.
    pub(super) fn mixed_units(&self) -> Option<String> {
        let MeasuredValues { unit, numbers, others, .. } = self.measured.as_deref()?;
        let measured = numbers.numbers + others.as_ref().map_or(0, |others| others.0);
        match others {
            _ if 2 * measured < self.words => None,
            Some((_, other)) => Some(format!("mixed units, such as {} and {}", excerpt(unit), excerpt(other))),
            None => self.has_nonzero.then(|| format!("numbers with and without the unit {}", excerpt(unit))),
        }
    }

    /// True if most words are numbers with a suffix that may multiply them.
    pub(super) fn has_multiples(&self) -> bool {
        self.multiples.as_ref().is_some_and(|multiples| 2 * multiples.numbers > self.words)
    }

    /// Returns the word of a field that has only this one beside its numbers, such as `MM`.
    pub(super) fn sole_word(&self) -> Option<&str> {
        self.sole_word.as_deref().filter(|_| self.booleans == 0 && !self.has_quoted_literal && !self.is_code())
    }

    /// True if the field has NaN, and `query` or `export` may have written all its cells.
    pub(super) fn keeps_own_nan(&self) -> bool {
        self.has_own_nan && !self.has_foreign_spelling && self.words + self.booleans == 0
    }

    /// True if there are numbers, and other values too.
    pub(super) fn is_mixed(&self) -> bool {
        self.numbers > 0 && self.words + self.booleans > 0 && !self.is_code()
    }

    fn is_code(&self) -> bool {
        self.number_type() == FieldType::Str
    }

    /// Counts the usual numbers, such as `-12` and `1.5`, without parsing them. Returns false for all else.
    fn observe_plain(&mut self, line: u64, text: &str, kind: CellKind) -> bool {
        let unsigned = text.strip_prefix('-').unwrap_or(text).as_bytes();
        let (whole, rest) = unsigned.split_at(unsigned.iter().take_while(|byte| byte.is_ascii_digit()).count());
        match rest {
            _ if !(1..=15).contains(&whole.len()) => return false,
            [] => {
                self.has_foreign_spelling = true;
                self.has_code |= whole.len() > 1 && whole[0] == b'0';
                self.range.0 = self.range.0.min(-i128::from(unsigned.len() < text.len()));
            }
            [mark @ (b'.' | b','), fraction @ ..] if fraction.iter().all(u8::is_ascii_digit) => {
                let is_doubtful = fraction.len() == 3 && whole.len() <= 3 && whole[0] != b'0';
                self.marks[usize::from(*mark == b',')].count(line, text, is_doubtful && kind != CellKind::Literal);
                self.has_fraction = true;
                self.has_foreign_spelling |= matches!(fraction, [_, .., b'0']);
            }
            _ => return false,
        }
        self.numbers += 1;
        self.has_nonzero = self.has_nonzero || has_nonzero_digit(text);
        true
    }

    fn observe_number(&mut self, line: u64, text: &str, kind: CellKind) -> bool {
        let readings = [Point, Comma].map(|mark| normalize_number(text, mark));
        let number = match &readings {
            [None, None] => return false,
            [None, Some(_)] if text.parse::<Ipv4Addr>().is_ok() => return false,
            [Some(point), Some(comma)] if point == comma => point,
            [Some(point), Some(comma)] => {
                self.marks[usize::from(text.contains(','))].count(line, text, kind != CellKind::Literal);
                if text.contains(',') { comma } else { point }
            }
            [Some(number), None] | [None, Some(number)] => {
                let (mark, thousands) = if readings[0].is_some() { (Point, ',') } else { (Comma, '.') };
                self.marks[mark as usize].count(line, text, false);
                self.marks[mark as usize].has_thousands |= text.contains(thousands);
                number
            }
        };
        self.has_quoted_literal |= kind == CellKind::String;
        self.has_nonzero |= has_nonzero_digit(text);
        self.numbers += u64::from(kind != CellKind::String);
        match number.parse::<i128>() {
            Ok(whole) if (i64::MIN.into()..=u64::MAX.into()).contains(&whole) => {
                let is_phone_number = text.starts_with('+') && number.len() >= 10;
                self.has_code |= is_phone_number || number.len() > 1 && number.starts_with('0');
                self.range = (self.range.0.min(whole), self.range.1.max(whole));
            }
            _ if number.contains(['.', 'e', 'E']) => self.has_fraction = true,
            // InfluxDB writes even the largest floats without an exponent.
            _ if number.parse::<f64>().is_ok_and(|float| float.to_string() == *number) => self.has_fraction = true,
            _ => self.has_code = true,
        }
        true
    }

    /// Returns the type, or `None` for a field without values. With `has_integers`, whole numbers are no floats.
    pub(super) fn field_type(&self, has_integers: bool) -> Option<FieldType> {
        match self.numbers + self.booleans + self.words {
            0 if self.has_quoted_literal => Some(FieldType::Str),
            0 => (self.has_non_finite || self.keeps_own_nan()).then_some(FieldType::F64),
            all if 2 * self.booleans >= all => Some(FieldType::Bool),
            all if 2 * self.numbers >= all => Some(match self.number_type() {
                FieldType::F64 if has_integers && !self.has_fraction && !self.has_non_finite => FieldType::I64,
                other => other,
            }),
            _ => Some(FieldType::Str),
        }
    }

    pub(super) fn number_type(&self) -> FieldType {
        match self.range {
            _ if self.has_fraction => FieldType::F64,
            _ if self.has_code => FieldType::Str,
            (least, greatest) if greatest.max(-least) <= EXACT_FLOAT_MAX.into() => FieldType::F64,
            (_, greatest) if greatest <= i64::MAX.into() => FieldType::I64,
            (0, _) => FieldType::U64,
            _ => FieldType::Str,
        }
    }

    /// Returns the decimal mark that most unambiguous numbers have.
    pub(super) fn certain_mark(&self) -> Option<DecimalMark> {
        let [point, comma] = &self.marks;
        (point.certain + comma.certain > 0).then_some(if comma.certain > point.certain { Comma } else { Point })
    }

    /// Returns the mark that most ambiguous numbers have.
    pub(super) fn doubtful_mark(&self) -> DecimalMark {
        if self.marks[Comma as usize].doubtful > self.marks[Point as usize].doubtful { Comma } else { Point }
    }

    /// Returns the decimal mark, given that of the rest of the file. The error cites a number that stays ambiguous.
    pub(super) fn decimal_mark(&self, of_file: Option<DecimalMark>) -> Result<DecimalMark, &str> {
        let Some(mark) = self.certain_mark().or(of_file) else {
            return self.marks.iter().find_map(|evidence| evidence.first_doubtful.as_deref()).map_or(Ok(Point), Err);
        };
        let own = &self.marks[mark as usize];
        let other = &self.marks[1 - mark as usize];
        let shows_thousands = other.certain == 0 && (own.has_thousands || own.certain > other.doubtful);
        other.first_doubtful.as_deref().filter(|_| !shows_thousands).map_or(Ok(mark), Err)
    }
}

fn has_nonzero_digit(text: &str) -> bool {
    text.bytes().any(|byte| matches!(byte, b'1'..=b'9'))
}

impl MarkEvidence {
    fn count(&mut self, line: u64, text: &str, is_doubtful: bool) {
        if is_doubtful {
            self.doubtful += 1;
            self.first_doubtful.get_or_insert_with(|| cite(line, text));
        } else {
            self.certain += 1;
        }
    }
}
