//! Infers the type and the decimal mark of a field from counts of its values.
//!
//! - A field is numeric, or boolean, if at least half of its values are. So a stray word is a bad row, and does not
//!   turn the field into text. Spellings of "no value" do not count.
//! - Numbers are floats, so that the next file may have fractions. They are integers only if all are whole and one is
//!   too large for a float.
//! - Whole numbers are text if one is a code, such as `007`, or if no type holds them all.
//! - `1,234` and `1.234` have a fraction if other numbers show that decimal mark. They have thousands only if numbers
//!   of the same field show the other mark.

use std::net::Ipv4Addr;

use meridian_types::FieldType;

use super::record::CellKind;
use crate::DecimalMark::{self, Comma, Point};
use crate::time::cite;
use crate::value::{EXACT_FLOAT_MAX, is_any_of, is_missing, is_non_finite, normalize_number};

/// Counts of the values of one field.
#[derive(Default, Debug)]
pub(super) struct ValueCensus {
    pub(super) numbers: u64,
    booleans: u64,
    words: u64,
    pub(super) first_word: Option<String>,
    /// True if a string of JSON spells a number, a boolean or "no value".
    pub(super) has_quoted_literal: bool,
    has_non_finite: bool,
    has_fraction: bool,
    has_code: bool,
    /// The least and the greatest integer, if far from zero. Others count as 0 or -1.
    range: (i128, i128),
    /// Evidence for the point and for the comma.
    marks: [MarkEvidence; 2],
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
    pub(super) fn observe(&mut self, line: u64, text: &str, kind: CellKind) {
        if kind != CellKind::String && self.observe_plain(line, text, kind) {
            return;
        }
        let text = text.trim();
        let is_boolean = is_any_of(text, &["true", "false"]);
        if is_non_finite(text) {
            self.has_non_finite = true;
        } else if is_missing(text) {
            self.has_quoted_literal |= kind == CellKind::String;
        } else if is_boolean && kind != CellKind::String {
            self.booleans += 1;
        } else if is_boolean {
            self.has_quoted_literal = true;
        } else if !self.observe_number(line, text, kind) {
            self.words += 1;
            self.first_word.get_or_insert_with(|| cite(line, text));
        }
    }

    /// Counts the usual numbers, such as `-12` and `1.5`, without parsing them. Returns false for all else.
    fn observe_plain(&mut self, line: u64, text: &str, kind: CellKind) -> bool {
        let unsigned = text.strip_prefix('-').unwrap_or(text).as_bytes();
        let (whole, rest) = unsigned.split_at(unsigned.iter().take_while(|byte| byte.is_ascii_digit()).count());
        match rest {
            _ if !(1..=15).contains(&whole.len()) => return false,
            [] => {
                self.has_code |= whole.len() > 1 && whole[0] == b'0';
                self.range.0 = self.range.0.min(-i128::from(unsigned.len() < text.len()));
            }
            [mark @ (b'.' | b','), fraction @ ..] if fraction.iter().all(u8::is_ascii_digit) => {
                let is_doubtful = fraction.len() == 3 && whole.len() <= 3 && whole[0] != b'0';
                self.marks[usize::from(*mark == b',')].count(line, text, is_doubtful && kind != CellKind::Literal);
                self.has_fraction = true;
            }
            _ => return false,
        }
        self.numbers += 1;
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

    /// Returns the type, or `None` for a field without values.
    pub(super) fn field_type(&self) -> Option<FieldType> {
        match self.numbers + self.booleans + self.words {
            0 if self.has_quoted_literal => Some(FieldType::Str),
            0 => self.has_non_finite.then_some(FieldType::F64),
            all if 2 * self.booleans >= all => Some(FieldType::Bool),
            all if 2 * self.numbers >= all => Some(self.number_type()),
            _ => Some(FieldType::Str),
        }
    }

    fn number_type(&self) -> FieldType {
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
