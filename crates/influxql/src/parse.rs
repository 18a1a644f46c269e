//! Parses InfluxQL statements. Keywords may be in any case.

mod continuous; // INTO, and continuous queries
mod expression; // operators, calls and literals
mod policy; // databases and retention policies
mod statement; // the kind of a statement; SHOW, DELETE and DROP

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use jiff::tz::TimeZone;
use meridian_language::{Budget, Fault, Name, Pattern, Result, Scalar, Span};
use serde_json::Value as Json;

use crate::syntax::{
    ColumnKind, Dimension, Expression, Field, Fill, IntoTarget, MeasurementSource, Names, Select, Source, Statement,
};
use crate::token::{Token, tokens};

/// Limit on the bytes of a query.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// Limit on nested brackets and subqueries.
const DEPTH_MAX: usize = 100;
/// Limit on the subqueries of a statement.
pub(super) const SUBQUERIES_MAX: usize = 256;

/// Words that end an expression or a list, and are no names without quotes.
const KEYWORDS: [&str; 24] = [
    "and",
    "as",
    "asc",
    "by",
    "desc",
    "fill",
    "from",
    "group",
    "in",
    "into",
    "key",
    "limit",
    "offset",
    "on",
    "or",
    "order",
    "select",
    "slimit",
    "soffset",
    "tz",
    "values",
    "where",
    "with",
    "measurement",
];

/// Length and offset of the windows, and the tags of `GROUP BY`.
type Grouping = (Option<(Span, Span)>, Vec<Dimension>);

/// Parses statements, which are separated by semicolons. Each comes with its place in the text.
pub(crate) fn parse(
    text: &str,
    parameters: &BTreeMap<String, Json>,
    budget: Budget,
) -> Result<Vec<(Range<usize>, Statement)>> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(Fault::limit(format!("the query has {} bytes, over the limit of {TEXT_BYTES_MAX}", text.len())));
    }
    let tokens = tokens(text, parameters, budget.clone())?;
    let mut parser = Parser { tokens, next: 0, depth: 0, subqueries: 0, patterns: budget };
    let mut statements = Vec::new();
    loop {
        while parser.takes_sign(";") {}
        if *parser.peek() == Token::End {
            return Ok(statements);
        }
        parser.subqueries = 0;
        let start = parser.at();
        let statement = parser.statement()?;
        statements.push((start..parser.at(), statement));
        if *parser.peek() != Token::End && !parser.takes_sign(";") {
            return Err(parser.unexpected(";"));
        }
    }
}

pub(super) struct Parser {
    tokens: Vec<(usize, Token)>,
    next: usize,
    depth: usize,
    /// Subqueries of the statement so far.
    subqueries: usize,
    /// Counts the regular expressions.
    patterns: Budget,
}

impl Parser {
    pub(super) fn peek(&self) -> &Token {
        &self.tokens[self.next].1
    }

    pub(super) fn at(&self) -> usize {
        self.tokens[self.next].0
    }

    pub(super) fn advance(&mut self) -> Token {
        let token = self.peek().clone();
        self.next = (self.next + 1).min(self.tokens.len() - 1);
        token
    }

    pub(super) fn takes_sign(&mut self, sign: &str) -> bool {
        let is_there = matches!(self.peek(), Token::Sign(next) if *next == sign);
        if is_there {
            self.advance();
        }
        is_there
    }

    /// True if the next word is this keyword.
    pub(super) fn is_word(&self, word: &str) -> bool {
        matches!(self.peek(), Token::Word(next) if next.eq_ignore_ascii_case(word))
    }

    /// Takes the keywords if all of them come next.
    pub(super) fn takes(&mut self, words: &[&str]) -> bool {
        let are_there = words.iter().enumerate().all(|(number, word)| {
            let token = self.tokens.get(self.next + number);
            matches!(token, Some((_, Token::Word(next))) if next.eq_ignore_ascii_case(word))
        });
        if are_there {
            self.next += words.len();
        }
        are_there
    }

    pub(super) fn expect(&mut self, word: &str) -> Result<()> {
        if self.takes(&[word]) { Ok(()) } else { Err(self.unexpected(&word.to_uppercase())) }
    }

    pub(super) fn expect_sign(&mut self, sign: &str) -> Result<()> {
        if self.takes_sign(sign) { Ok(()) } else { Err(self.unexpected(sign)) }
    }

    pub(super) fn unexpected(&self, wanted: &str) -> Fault {
        let found = match self.peek() {
            Token::End => "EOF".to_owned(),
            Token::Word(text) | Token::Quoted(text) | Token::Text(text) | Token::Pattern(text) => text.clone(),
            Token::Sign(sign) => (*sign).to_owned(),
            Token::Int(value) => value.to_string(),
            Token::UInt(value) => value.to_string(),
            Token::Float(value) => value.to_string(),
            Token::Span(value) => value.to_string(),
        };
        Fault::at(self.at(), format!("found {found}, expected {wanted}"))
    }

    pub(super) fn name(&mut self) -> Result<Name> {
        match self.peek() {
            Token::Quoted(name) => {
                let name = name.as_str().into();
                self.advance();
                Ok(name)
            }
            Token::Word(name) if !KEYWORDS.contains(&&*name.to_ascii_lowercase()) => {
                let name = name.as_str().into();
                self.advance();
                Ok(name)
            }
            _ => Err(self.unexpected("identifier")),
        }
    }

    pub(super) fn count(&mut self, clause: &str) -> Result<usize> {
        if !self.takes(&[clause]) {
            return Ok(0);
        }
        match self.peek() {
            Token::Int(count) => {
                let count = usize::try_from(*count).unwrap_or(usize::MAX);
                self.advance();
                Ok(count)
            }
            _ => Err(self.unexpected("integer")),
        }
    }

    pub(super) fn span(&mut self) -> Result<Span> {
        let is_negative = self.takes_sign("-");
        match self.peek() {
            Token::Span(span) => {
                let span = *span;
                self.advance();
                Ok(if is_negative { span.negated() } else { span })
            }
            _ => Err(self.unexpected("duration")),
        }
    }

    pub(super) fn pattern(&mut self) -> Result<Arc<Pattern>> {
        let at = self.at();
        match self.advance() {
            Token::Pattern(text) => Pattern::held(&text, &mut self.patterns).map_err(|fault| fault.or_at(at)),
            _ => Err(Fault::at(at, "expected a regular expression, such as /cpu.*/")),
        }
    }

    /// Parses a `SELECT`, with its target if it has `INTO`.
    pub(super) fn select(&mut self) -> Result<(Select, Option<IntoTarget>)> {
        let at = self.at();
        self.expect("select")?;
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Fault::at(at, format!("more than {DEPTH_MAX} queries are nested here")));
        }
        let fields = self.fields()?;
        if self.is_word("into") && self.depth > 1 {
            return Err(Fault::at(self.at(), "a subquery takes no INTO: put it into the outermost SELECT"));
        }
        let target = if self.takes(&["into"]) { Some(self.target()?) } else { None };
        self.expect("from")?;
        let sources = self.sources(true)?;
        let condition = self.condition()?;
        let (every, dimensions) = self.group_by()?;
        let fill = if self.takes(&["fill"]) { self.fill()? } else { Fill::Null };
        let descending = self.order()?;
        let (limit, offset) = (self.count("limit")?, self.count("offset")?);
        let (series_limit, series_offset) = (self.count("slimit")?, self.count("soffset")?);
        let zone = if self.takes(&["tz"]) { self.zone()? } else { TimeZone::unknown() };
        self.depth -= 1;
        let mut select = Select {
            fields,
            sources,
            condition,
            every,
            inherits_windows: false,
            dimensions,
            fill,
            cover: None,
            descending,
            limit,
            offset,
            series_limit,
            series_offset,
            zone,
        };
        if self.depth == 0 {
            inherit_zone(&mut select, &TimeZone::UTC);
        }
        Ok((select, target))
    }

    fn fields(&mut self) -> Result<Vec<Field>> {
        let mut fields = Vec::new();
        loop {
            let expression = self.argument()?;
            let alias = if self.takes(&["as"]) { Some(self.name()?) } else { None };
            fields.push(Field { expression, alias });
            if !self.takes_sign(",") {
                return Ok(fields);
            }
        }
    }

    pub(super) fn sources(&mut self, may_select: bool) -> Result<Vec<Source>> {
        let mut sources = Vec::new();
        loop {
            if may_select && self.takes_sign("(") {
                self.subqueries += 1;
                if self.subqueries > SUBQUERIES_MAX {
                    let text = format!("the statement has more than {SUBQUERIES_MAX} subqueries: split it");
                    return Err(Fault::limit(text).or_at(self.at()));
                }
                sources.push(Source::Select(Box::new(self.select()?.0)));
                self.expect_sign(")")?;
            } else {
                sources.push(Source::MeasurementSource(self.measured()?));
            }
            if !self.takes_sign(",") {
                return Ok(sources);
            }
        }
    }

    /// Parses `measurement`, `policy.measurement` or `database.policy.measurement`.
    pub(super) fn measured(&mut self) -> Result<MeasurementSource> {
        let mut parts: Vec<Option<Name>> = Vec::new();
        loop {
            if matches!(self.peek(), Token::Pattern(_)) {
                let (database, policy) = Self::place(parts);
                return Ok(MeasurementSource { database, policy, name: Names::Matching(self.pattern()?) });
            }
            // The policy between two dots may be missing.
            let part =
                if parts.len() == 1 && matches!(self.peek(), Token::Sign(".")) { None } else { Some(self.name()?) };
            parts.push(part);
            if parts.len() == 3 || !self.takes_sign(".") {
                break;
            }
        }
        let name = parts.pop().flatten().ok_or_else(|| self.unexpected("identifier"))?;
        let (database, policy) = Self::place(parts);
        Ok(MeasurementSource { database, policy, name: Names::One(name) })
    }

    fn place(mut parts: Vec<Option<Name>>) -> (Option<Name>, Option<Name>) {
        let policy = parts.pop().flatten();
        (parts.pop().flatten(), policy)
    }

    pub(super) fn condition(&mut self) -> Result<Option<Expression>> {
        if self.takes(&["where"]) { self.expression().map(Some) } else { Ok(None) }
    }

    fn group_by(&mut self) -> Result<Grouping> {
        let (mut every, mut dimensions) = (None, Vec::new());
        if !self.takes(&["group", "by"]) {
            return Ok((every, dimensions));
        }
        loop {
            let mut brackets = 0_usize;
            while self.takes_sign("(") {
                brackets += 1;
            }
            if self.takes_sign("*") {
                dimensions.push(Dimension::All);
            } else if matches!(self.peek(), Token::Pattern(_)) {
                dimensions.push(Dimension::Tags(Names::Matching(self.pattern()?)));
            } else if self.is_time() && matches!(self.tokens.get(self.next + 1), Some((_, Token::Sign("(")))) {
                if every.is_some() {
                    return Err(Fault::at(self.at(), "multiple time dimensions not allowed"));
                }
                self.next += 2;
                let length = self.computed_span()?;
                let offset = if self.takes_sign(",") { self.computed_span()? } else { Span::default() };
                self.expect_sign(")")?;
                every = Some((length, offset));
            } else {
                let at = self.at();
                let name = self.name()?;
                if self.only()?.map_or(&*name == "time", |kind| kind != ColumnKind::Tags) {
                    return Err(Fault::at(at, "GROUP BY takes tags, and windows such as time(1m)"));
                }
                dimensions.push(Dimension::Tags(Names::One(name)));
            }
            (0..brackets).try_for_each(|_| self.expect_sign(")"))?;
            if !self.takes_sign(",") {
                return Ok((every, dimensions));
            }
        }
    }

    /// True if `time` comes next, with or without quotes.
    fn is_time(&self) -> bool {
        self.is_word("time") || matches!(self.peek(), Token::Quoted(name) if name == "time")
    }

    /// Parses the length or the offset of windows, such as `1h` or `2 * 5m`.
    fn computed_span(&mut self) -> Result<Span> {
        let at = self.at();
        match self.expression()? {
            Expression::Literal(Scalar::Span(span)) => Ok(span),
            _ => Err(Fault::at(at, "length and offset of windows are durations, such as time(1h, 15m)")),
        }
    }

    fn fill(&mut self) -> Result<Fill> {
        self.expect_sign("(")?;
        let (at, is_negative) = (self.at(), self.takes_sign("-"));
        let sign = if is_negative { -1.0 } else { 1.0 };
        let fill = match self.advance() {
            Token::Word(word) if !is_negative => match &*word.to_ascii_lowercase() {
                "null" => Fill::Null,
                "none" => Fill::None,
                "previous" => Fill::Previous,
                "linear" => Fill::Linear,
                _ => return Err(Fault::at(at, "fill takes null, none, previous, linear or a number")),
            },
            Token::Int(value) => Fill::Number(sign * value as f64),
            Token::Float(value) => Fill::Number(sign * value),
            _ => return Err(Fault::at(at, "fill takes null, none, previous, linear or a number")),
        };
        self.expect_sign(")")?;
        Ok(fill)
    }

    /// Parses the order. True if it is descending.
    fn order(&mut self) -> Result<Option<bool>> {
        if !self.takes(&["order", "by"]) {
            return Ok(None);
        }
        if self.is_time() {
            self.advance();
        } else if !self.is_word("asc") && !self.is_word("desc") {
            return Err(Fault::at(self.at(), "only ORDER BY time supported at this time"));
        }
        Ok(Some(!self.takes(&["asc"]) && self.takes(&["desc"])))
    }

    fn zone(&mut self) -> Result<TimeZone> {
        self.expect_sign("(")?;
        let at = self.at();
        let Token::Text(name) = self.advance() else {
            return Err(Fault::at(at, "expected a time zone, as tz('Europe/Berlin')"));
        };
        self.expect_sign(")")?;
        let unknown = |_| Fault::at(at, format!("unable to find time zone {name}"));
        if name == "UTC" { Ok(TimeZone::UTC) } else { TimeZone::get(&name).map_err(unknown) }
    }
}

/// Gives each `SELECT` without `tz()` the zone of the one around it.
fn inherit_zone(select: &mut Select, outer: &TimeZone) {
    if select.zone.is_unknown() {
        select.zone = outer.clone();
    }
    for source in &mut select.sources {
        if let Source::Select(inner) = source {
            inherit_zone(inner, &select.zone);
        }
    }
}

#[cfg(test)]
mod tests;
