//! Splits the data of `COPY` into rows and values, as text or as CSV. Pure.

use datafusion::common::Result;

use crate::error::invalid;

/// The texts of a row. `None` is NULL.
pub(crate) type Record = Vec<Option<String>>;

/// Takes one line. Returns `None`, and takes nothing, unless it is whole.
pub(crate) fn text_record(
    data: &mut &[u8],
    (is_csv, delimiter, null): (bool, char, &str),
    is_last: bool,
) -> Result<Option<Record>> {
    let (mut record, mut value, mut start, mut place, mut is_quoted) = (Vec::new(), Vec::new(), 0, 0, false);
    while !data.is_empty() {
        let (byte, next) = (data.get(place).copied(), data.get(place + 1).copied());
        let ends_line = !is_quoted
            && (matches!((byte, next), (Some(b'\n'), _) | (Some(b'\r'), Some(b'\n'))) || byte.is_none() && is_last);
        if ends_line || !is_quoted && byte.map(char::from) == Some(delimiter) {
            let text = String::from_utf8(std::mem::take(&mut value))
                .map_err(|_| invalid("22021", "the text is not valid UTF-8"))?;
            record.push((data[start..place] != *null.as_bytes()).then_some(text));
            start = place + 1;
        }
        match (byte, next) {
            _ if ends_line => {
                let rest = data.get(place + 1 + usize::from(byte == Some(b'\r'))..).unwrap_or_default();
                // This line ends the data. A client may send it even though the protocol has a message for that.
                let is_end = data[..place] == *b"\\.";
                if is_end && !rest.trim_ascii().is_empty() {
                    return Err(invalid("22P04", r"rows follow the line \. that ends the data: remove that line"));
                }
                // The end is read again with each later part, so that no row can follow it there either.
                if !is_end || is_last {
                    *data = if is_end { &[] } else { rest };
                }
                return Ok((!is_end).then_some(record));
            }
            (None, _) => break,
            _ if start > place => {}
            (Some(b'"'), Some(b'"')) if is_quoted => {
                value.push(b'"');
                place += 1;
            }
            (Some(b'"'), _) if is_csv => is_quoted = !is_quoted,
            (Some(b'\\'), Some(_)) if !is_csv => {
                let (byte, length) = unescaped(&data[place + 1..]);
                value.push(byte);
                place += length;
            }
            (Some(byte), _) => value.push(byte),
        }
        place += 1;
    }
    Ok(None)
}

/// Returns the byte that the text after a backslash stands for, and the length of that text.
fn unescaped(text: &[u8]) -> (u8, usize) {
    let number = |digits: &[u8], radix: u32, most: usize| {
        let digits = digits.iter().take(most).map_while(|digit| char::from(*digit).to_digit(radix));
        digits.fold((0_u8, 0), |(value, count), digit| (value.wrapping_mul(radix as u8) | digit as u8, count + 1))
    };
    match text[0] {
        b'0'..=b'7' => number(text, 8, 3),
        b'x' if let (value, count @ 1..) = number(&text[1..], 16, 2) => (value, count + 1),
        letter => (b"btnvfr".iter().position(|known| *known == letter).map_or(letter, |place| 8 + place as u8), 1),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_empty_lines_may_follow_the_end() {
        let read = |mut data: &[u8]| text_record(&mut data, (false, '\t', "\\N"), true).map(|row| (row, data.len()));
        assert_eq!(read(b"\\.\r\n\n").unwrap(), (None, 0));
        assert!(read(b"\\.\n1\n").unwrap_err().to_string().contains("rows follow"));
    }

    proptest! {
        #[test]
        fn rows_are_the_same_wherever_a_part_ends(
            data in r#"([ax1"\\,\t\r\nN]|\n\\\.\n){0,30}"#, cut in 0..30_usize, is_csv: bool,
        ) {
            let syntax = if is_csv { (true, ',', "") } else { (false, '\t', "\\N") };
            let all = |data: &mut &[u8], is_last| {
                let records = std::iter::from_fn(|| text_record(data, syntax, is_last).transpose());
                records.collect::<Result<Vec<_>>>().ok()
            };
            let (data, cut) = (data.as_bytes(), cut.min(data.len()));
            let mut first = &data[..cut];
            let records = all(&mut first, false).zip(all(&mut &data[cut - first.len()..], true));
            prop_assert_eq!(records.map(|parts| [parts.0, parts.1].concat()), all(&mut &data[..], true));
        }
    }
}
