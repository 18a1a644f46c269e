//! Finds the match and the groups that PostgreSQL finds. Pure.
//!
//! Rust takes the first alternative that matches. PostgreSQL takes the longest match at the earliest start, or the
//! shortest if the pattern's first quantifier is lazy. It then divides the match among the parts of the pattern, from
//! left to right and by the same rule. So each part has an automaton here that tells where it can end.

use std::ops::Range;

use datafusion::common::{DataFusionError, Result};
use regex_automata::meta::Regex;
use regex_automata::{Anchored, Input, MatchKind};
use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{Ast, Repetition, RepetitionKind, RepetitionRange};

use super::syntax::TranslatedPattern;
use crate::error::{invalid, unsupported};

/// The place of a match, and then that of each group.
pub(super) type Groups = Vec<Option<Range<usize>>>;

/// See the module.
pub(crate) struct Matcher {
    /// Finds where the earliest match starts, on which both rules agree.
    first: regex::Regex,
    whole: Part,
}

/// A part of a pattern.
struct Part {
    longest: Regex,
    is_lazy: bool,
    inside: Inside,
}

/// The smaller parts of a part, as far as they have groups.
enum Inside {
    NoGroups,
    Group(usize, Box<Part>),
    Sequence(Box<[Part; 2]>),
    Alternatives(Vec<Part>),
    Optional(Box<Part>),
    Repeated(Box<Part>),
}

/// The things that occur anywhere in some syntax.
#[derive(Clone, Copy, Default)]
struct Traits {
    has_group: bool,
    has_greedy: bool,
    has_lazy: bool,
    /// The first preference among them.
    is_lazy: Option<bool>,
}

impl Matcher {
    pub(super) fn new(pattern: &TranslatedPattern) -> Result<Self> {
        let first = regex::Regex::new(&format!("{}{}", pattern.flags, pattern.body)).map_err(malformed)?;
        Ok(Self { first, whole: Part::new(pattern, &Parser::new().parse(&pattern.body).map_err(malformed)?)? })
    }

    /// Returns the matches from a byte on. Unlike in Rust, an empty one may directly follow another.
    pub(super) fn matches(&self, text: &str, from: usize) -> impl Iterator<Item = Range<usize>> {
        let find = move |from: usize| {
            let start = (from <= text.len()).then(|| self.first.find_at(text, text.ceil_char_boundary(from)))??.start();
            Some(start..self.whole.end_within(text, start..text.len(), |_| true)?)
        };
        std::iter::successors(find(from), move |last| find(last.end + usize::from(last.is_empty())))
    }

    pub(super) fn groups(&self, text: &str, found: Range<usize>) -> Groups {
        let mut groups = vec![None; self.first.captures_len()];
        groups[0] = Some(found.clone());
        self.whole.divide(text, found, &mut groups);
        groups
    }
}

impl Part {
    fn new(pattern: &TranslatedPattern, syntax: &Ast) -> Result<Self> {
        let traits = Traits::of(syntax);
        let inside = match syntax {
            _ if !traits.has_group => Inside::NoGroups,
            Ast::Concat(all) => return Self::sequence(pattern, &all.asts, false),
            Ast::Group(group) => match group.capture_index() {
                Some(number) => Inside::Group(number as usize, Box::new(Self::new(pattern, &group.ast)?)),
                None => return Self::new(pattern, &group.ast),
            },
            Ast::Alternation(all) => {
                Inside::Alternatives(all.asts.iter().map(|one| Self::new(pattern, one)).collect::<Result<_>>()?)
            }
            Ast::Repetition(repetition) => Self::repetition(pattern, repetition, traits)?,
            _ => Inside::NoGroups,
        };
        Self::compile(pattern, text_of(pattern, std::slice::from_ref(syntax)), traits, inside)
    }

    /// The first items count as one, up to a group or a clash of preferences. That item then stands alone.
    fn sequence(pattern: &TranslatedPattern, items: &[Ast], is_first_alone: bool) -> Result<Self> {
        if let [only] = items {
            return Self::new(pattern, only);
        }
        let traits = Traits::of_all(items);
        let inside = if traits.has_group {
            let so_far = items.iter().scan(Traits::default(), |all, one| {
                *all = all.then(Traits::of(one));
                Some(*all)
            });
            let plain = so_far.take_while(|all| !(is_first_alone || all.has_group || all.has_greedy && all.has_lazy));
            let plain = plain.count();
            let (head, tail) = items.split_at(plain.max(1));
            let parts = [Self::sequence(pattern, head, false)?, Self::sequence(pattern, tail, plain > 0)?];
            Inside::Sequence(Box::new(parts))
        } else {
            Inside::NoGroups
        };
        Self::compile(pattern, text_of(pattern, items), traits, inside)
    }

    /// A group has the text of its last round.
    fn repetition(pattern: &TranslatedPattern, repetition: &Repetition, traits: Traits) -> Result<Inside> {
        let round = Self::new(pattern, &repetition.ast)?;
        Ok(match rounds_of(repetition) {
            (0, Some(1)) => Inside::Optional(Box::new(round)),
            (0, None) => Inside::Repeated(Box::new(round)),
            (0, _) => return Err(unsupported("a group before {0,n} is not supported: write it as (?:…)")),
            (least, most) => {
                let once = text_of(pattern, std::slice::from_ref(&*repetition.ast));
                let most = most.map_or_else(String::new, |most| (most - 1).to_string());
                let earlier = format!("(?:{once}){{{},{most}}}", least - 1);
                Inside::Sequence(Box::new([Self::compile(pattern, &earlier, traits, Inside::NoGroups)?, round]))
            }
        })
    }

    fn compile(pattern: &TranslatedPattern, text: &str, traits: Traits, inside: Inside) -> Result<Self> {
        let mut builder = Regex::builder();
        builder.configure(Regex::config().match_kind(MatchKind::All));
        let longest = builder.build(&format!("{}{text}", pattern.flags)).map_err(malformed)?;
        Ok(Self { longest, is_lazy: traits.is_lazy == Some(true), inside })
    }

    fn last_end(&self, text: &str, within: Range<usize>) -> Option<usize> {
        self.longest.search_half(&Input::new(text).range(within).anchored(Anchored::Yes)).map(|end| end.offset())
    }

    fn covers(&self, text: &str, range: Range<usize>) -> bool {
        self.last_end(text, range.clone()) == Some(range.end)
    }

    /// Returns the end that it prefers, among those that suit, for a match at the start of the range.
    fn end_within(&self, text: &str, within: Range<usize>, suits: impl Fn(usize) -> bool) -> Option<usize> {
        let start = within.start;
        if self.is_lazy {
            let mut ends = (start..=within.end).filter(|end| text.is_char_boundary(*end));
            return ends.find(|end| suits(*end) && self.covers(text, start..*end));
        }
        let mut end = self.last_end(text, within)?;
        while !suits(end) {
            end = self.last_end(text, start..end.checked_sub(1).filter(|earlier| *earlier >= start)?)?;
        }
        Some(end)
    }

    /// Notes the groups in a range that it covers.
    fn divide(&self, text: &str, Range { mut start, end }: Range<usize>, groups: &mut Groups) -> Option<()> {
        match &self.inside {
            Inside::NoGroups => Some(()),
            Inside::Group(number, inner) => {
                groups[*number] = Some(start..end);
                inner.divide(text, start..end, groups)
            }
            Inside::Sequence(parts) => {
                let [head, tail] = &**parts;
                let middle = head.end_within(text, start..end, |middle| tail.covers(text, middle..end))?;
                head.divide(text, start..middle, groups);
                tail.divide(text, middle..end, groups)
            }
            Inside::Alternatives(all) => {
                all.iter().find(|one| one.covers(text, start..end))?.divide(text, start..end, groups)
            }
            Inside::Optional(round) | Inside::Repeated(round) if start == end => {
                (!round.is_lazy && round.covers(text, start..end)).then(|| round.divide(text, start..end, groups))?
            }
            Inside::Optional(round) => round.divide(text, start..end, groups),
            Inside::Repeated(round) => loop {
                let next = round.end_within(text, start..end, |next| next > start && self.covers(text, next..end))?;
                if next == end {
                    return round.divide(text, start..end, groups);
                }
                start = next;
            },
        }
    }
}

impl Traits {
    fn of(syntax: &Ast) -> Self {
        let preferring =
            |is_lazy: bool| Self { has_group: false, has_greedy: !is_lazy, has_lazy: is_lazy, is_lazy: Some(is_lazy) };
        match syntax {
            Ast::Concat(all) => Self::of_all(&all.asts),
            Ast::Alternation(all) => preferring(false).then(Self::of_all(&all.asts)),
            Ast::Group(group) => Self { has_group: group.is_capturing(), ..Self::default() }.then(Self::of(&group.ast)),
            Ast::Repetition(repetition) => match repetition.op.kind {
                _ if rounds_of(repetition).1 == Some(0) => Self::default(),
                RepetitionKind::Range(RepetitionRange::Exactly(_)) => Self::of(&repetition.ast),
                _ => preferring(!repetition.greedy).then(Self::of(&repetition.ast)),
            },
            _ => Self::default(),
        }
    }

    fn of_all(items: &[Ast]) -> Self {
        items.iter().map(Self::of).fold(Self::default(), Self::then)
    }

    fn then(self, later: Self) -> Self {
        Self {
            has_group: self.has_group || later.has_group,
            has_greedy: self.has_greedy || later.has_greedy,
            has_lazy: self.has_lazy || later.has_lazy,
            is_lazy: self.is_lazy.or(later.is_lazy),
        }
    }
}

/// Returns the least and the most rounds.
fn rounds_of(repetition: &Repetition) -> (u32, Option<u32>) {
    match repetition.op.kind {
        RepetitionKind::ZeroOrOne => (0, Some(1)),
        RepetitionKind::ZeroOrMore => (0, None),
        RepetitionKind::OneOrMore => (1, None),
        RepetitionKind::Range(RepetitionRange::Exactly(count)) => (count, Some(count)),
        RepetitionKind::Range(RepetitionRange::AtLeast(least)) => (least, None),
        RepetitionKind::Range(RepetitionRange::Bounded(least, most)) => (least, Some(most)),
    }
}

fn text_of<'a>(pattern: &'a TranslatedPattern, items: &[Ast]) -> &'a str {
    let ends = items.first().zip(items.last());
    ends.map_or("", |(first, last)| &pattern.body[first.span().start.offset..last.span().end.offset])
}

fn malformed(error: impl std::fmt::Display) -> DataFusionError {
    invalid("2201B", format!("invalid regular expression: {}", error.to_string().lines().last().unwrap_or_default()))
}
