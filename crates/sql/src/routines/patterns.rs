//! The functions of regular expressions, with PostgreSQL's syntax and its choice among matches.

mod matcher; // the longest match, and its groups
pub(crate) mod syntax; // from PostgreSQL's syntax to Rust's

use datafusion::common::Result;

use self::matcher::{Groups, Matcher};
use self::syntax::translate;
use super::Routine;
use super::kernel::{Arguments, Datum};
use crate::error::invalid;

/// Translates the pattern of `~` and its relatives.
pub(crate) const TRANSLATED: &str = "_pattern";

const PLACE_SIGNATURES: &str = "text, text -> integer | text, text, integer -> integer \
    | text, text, integer, integer -> integer | text, text, integer, integer, integer -> integer \
    | text, text, integer, integer, integer, text -> integer \
    | text, text, integer, integer, integer, text, integer -> integer";
const COUNT_SIGNATURES: &str =
    "text, text -> integer | text, text, integer -> integer | text, text, integer, text -> integer";

pub(super) const ROUTINES: &[Routine] = &[
    ("regexp_count", COUNT_SIGNATURES, Some(count)),
    ("regexp_instr", PLACE_SIGNATURES, Some(place)),
    ("regexp_like", "text, text, text -> boolean", Some(has_match)),
    ("regexp_match", "text, text -> text[] | text, text, text -> text[]", Some(groups)),
    ("regexp_replace", "text, text, text -> text | text, text, text, text -> text", Some(replace)),
    ("_matched_part", "text, text -> text", Some(matched_part)),
    (TRANSLATED, "text -> text", Some(|one| translate(one.text(0), "").map(|own| Datum::Text(own.flags + &own.body)))),
];

/// A pattern as a row has given it, and its matcher.
pub(super) struct CompiledPattern {
    pattern: String,
    flags: String,
    matcher: Matcher,
}

/// The pattern is the second argument. Its flags are at this place, if the call has them.
fn with_pattern(all: &Arguments<'_>, flags_at: usize, apply: impl FnOnce(&Matcher) -> Datum) -> Result<Datum> {
    let (pattern, flags) = (all.text(1), if all.count() > flags_at { all.text(flags_at) } else { "" });
    let mut last = all.last_pattern.borrow_mut();
    let compiled = match last.take().filter(|known| known.pattern == pattern && known.flags == flags) {
        Some(known) => known,
        None => {
            let matcher = Matcher::new(&translate(pattern, flags)?)?;
            CompiledPattern { pattern: pattern.to_owned(), flags: flags.to_owned(), matcher }
        }
    };
    Ok(apply(&last.insert(compiled).matcher))
}

/// Returns an optional argument. Its default is also the least that it may be.
fn number(all: &Arguments<'_>, place: usize, least: usize) -> Result<usize> {
    let Some(given) = (place < all.count()).then(|| all.int(place)) else { return Ok(least) };
    let too_small = || invalid("22023", format!("{} takes {least} or more in place of {given}", all.call.name));
    usize::try_from(given).ok().filter(|given| *given >= least).ok_or_else(too_small)
}

/// Returns the byte at which the search begins. The third argument counts characters from 1.
fn start(all: &Arguments<'_>) -> Result<usize> {
    let text = all.text(0);
    let mut starts = text.char_indices().map(|(byte, _)| byte).chain([text.len()]);
    Ok(starts.nth(number(all, 2, 1)? - 1).unwrap_or(usize::MAX))
}

fn count(all: &Arguments<'_>) -> Result<Datum> {
    let start = start(all)?;
    with_pattern(all, 3, |matcher| Datum::Int(matcher.matches(all.text(0), start).count() as i128))
}

fn place(all: &Arguments<'_>) -> Result<Datum> {
    let (text, start, nth) = (all.text(0), start(all)?, number(all, 3, 1)?);
    let (wants_end, group) = (number(all, 4, 0)? > 0, number(all, 6, 0)?);
    with_pattern(all, 5, |matcher| {
        let found = matcher.matches(text, start).nth(nth - 1).map(|found| matcher.groups(text, found));
        // Without groups, the whole match counts as the first.
        let part = found.and_then(|found| found.get(if (found.len(), group) == (1, 1) { 0 } else { group })?.clone());
        let byte = part.map(|part| if wants_end { part.end } else { part.start });
        Datum::Int(byte.map_or(0, |byte| text[..byte].chars().count() as i128 + 1))
    })
}

fn has_match(all: &Arguments<'_>) -> Result<Datum> {
    with_pattern(all, 2, |matcher| Datum::Bool(matcher.matches(all.text(0), 0).next().is_some()))
}

/// Returns the groups of the first match, or all of it if the pattern has none.
fn parts(matcher: &Matcher, text: &str) -> Option<Vec<Datum>> {
    let found = matcher.groups(text, matcher.matches(text, 0).next()?);
    let groups = found.iter().skip(usize::from(found.len() > 1));
    Some(groups.map(|part| part.clone().map_or(Datum::Null, |part| Datum::Text(text[part].to_owned()))).collect())
}

fn groups(all: &Arguments<'_>) -> Result<Datum> {
    with_pattern(all, 2, |matcher| parts(matcher, all.text(0)).map_or(Datum::Null, Datum::List))
}

fn matched_part(both: &Arguments<'_>) -> Result<Datum> {
    with_pattern(both, 2, |matcher| parts(matcher, both.text(0)).map_or(Datum::Null, |mut parts| parts.remove(0)))
}

fn replace(all: &Arguments<'_>) -> Result<Datum> {
    let (text, limit) = (all.text(0), if all.count() > 3 && all.text(3).contains('g') { usize::MAX } else { 1 });
    with_pattern(all, 3, |matcher| {
        let (mut replaced, mut copied) = (String::new(), 0);
        for found in matcher.matches(text, 0).take(limit) {
            replaced += &text[std::mem::replace(&mut copied, found.end)..found.start];
            put_replacement(&mut replaced, all.text(2), text, &matcher.groups(text, found));
        }
        Datum::Text(replaced + &text[copied..])
    })
}

/// In the replacement, `\1` is a group and `\&` the whole match.
fn put_replacement(out: &mut String, replacement: &str, text: &str, groups: &Groups) {
    let mut rest = replacement.chars().peekable();
    while let Some(own) = rest.next() {
        match rest.next_if(|next| own == '\\' && matches!(next, '1'..='9' | '&' | '\\')) {
            None | Some('\\') => out.push(own),
            Some(group) => {
                let part = groups.get(group.to_digit(10).unwrap_or(0) as usize).cloned().flatten();
                out.push_str(part.map_or("", |part| &text[part]));
            }
        }
    }
}
