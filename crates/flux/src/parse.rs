//! Parses Flux. Precedence climbing over tokens, with a limit on nested brackets.

use std::sync::Arc;

use meridian_language::{Budget, Fault, Name, Pattern, Result, Scalar};

use crate::syntax::{Arguments, Expression, Form, Function, Operator, Parameter, Program, Statement, Step};
use crate::token::{Piece, Token, tokens};

/// Limit on the bytes of a program.
pub(crate) const TEXT_BYTES_MAX: usize = 1 << 20;
/// Limit on nested brackets, functions and conditions.
const DEPTH_MAX: usize = 100;
/// Limit on the parameters of a function, and on the arguments of a call.
const PARAMETERS_MAX: usize = 1_000;
/// Rank of comparisons, which bind closer than `not`.
const COMPARISON: u8 = 4;

/// Names that are no values.
const KEYWORDS: [&str; 7] = ["and", "or", "exists", "if", "then", "else", "return"];

/// Parses a program.
pub(crate) fn parse(text: &str) -> Result<Program> {
    parse_within(text, Budget::default())
}

/// Parses a program, and counts its regular expressions against a budget.
pub(crate) fn parse_within(text: &str, patterns: Budget) -> Result<Program> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(Fault::limit(format!("the query has {} bytes, over the limit of {TEXT_BYTES_MAX}", text.len())));
    }
    let mut parser = Parser::new(text, 0..text.len(), 0, patterns)?;
    let mut program = Program::default();
    while *parser.peek() != Token::End {
        if parser.takes(";") {
            continue;
        }
        if let Some(statement) = parser.top_statement()? {
            program.statements.push(statement);
        }
    }
    Ok(program)
}

struct Parser<'a> {
    text: &'a str,
    tokens: Vec<(usize, Token)>,
    /// For each opening parenthesis the token behind the closing one.
    behind: Vec<usize>,
    next: usize,
    depth: usize,
    /// Counts the regular expressions.
    patterns: Budget,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, part: std::ops::Range<usize>, depth: usize, patterns: Budget) -> Result<Self> {
        let tokens = tokens(text, part)?;
        let (mut behind, mut open) = (vec![0; tokens.len()], Vec::new());
        for (index, (_, token)) in tokens.iter().enumerate() {
            match token {
                Token::Sign("(") => open.push(index),
                Token::Sign(")") => open.pop().into_iter().for_each(|start| behind[start] = index + 1),
                _ => {}
            }
        }
        Ok(Self { text, tokens, behind, next: 0, depth, patterns })
    }

    fn peek(&self) -> &Token {
        &self.tokens[self.next].1
    }

    fn at(&self) -> usize {
        self.tokens[self.next].0
    }

    fn advance(&mut self) -> Token {
        let token = self.peek().clone();
        self.next = (self.next + 1).min(self.tokens.len() - 1);
        token
    }

    fn is_name(&self, name: &str) -> bool {
        matches!(self.peek(), Token::Name(next) if next == name)
    }

    /// Takes the next token if it is this sign or keyword.
    fn takes(&mut self, sign: &str) -> bool {
        let is_there = match self.peek() {
            Token::Sign(next) => *next == sign,
            Token::Name(next) => next == sign,
            _ => false,
        };
        if is_there {
            self.advance();
        }
        is_there
    }

    fn expect(&mut self, sign: &str) -> Result<()> {
        if self.takes(sign) { Ok(()) } else { Err(self.unexpected(&format!("{sign:?}"))) }
    }

    fn unexpected(&self, wanted: &str) -> Fault {
        let found = match self.peek() {
            Token::End => "the end of the query".to_owned(),
            Token::Name(name) => format!("{name:?}"),
            Token::Sign(sign) => format!("{sign:?}"),
            _ => "a value".to_owned(),
        };
        Fault::at(self.at(), format!("expected {wanted}, found {found}"))
    }

    fn name(&mut self) -> Result<Name> {
        match self.peek() {
            Token::Name(name) => {
                let name = name.as_str().into();
                self.advance();
                Ok(name)
            }
            _ => Err(self.unexpected("a name")),
        }
    }

    fn plain_text(&mut self) -> Result<String> {
        match self.peek() {
            Token::Text(pieces) => match &pieces[..] {
                [Piece::Text(text)] => {
                    let text = text.clone();
                    self.advance();
                    Ok(text)
                }
                _ => Err(self.unexpected("a string without expressions")),
            },
            _ => Err(self.unexpected("a string")),
        }
    }

    fn top_statement(&mut self) -> Result<Option<Statement>> {
        let (at, is_named) = (self.at(), matches!(self.tokens.get(self.next + 1), Some((_, Token::Name(_)))));
        if self.is_name("package") && is_named {
            self.advance();
            self.name()?;
            return Ok(None);
        }
        let is_import = matches!(self.tokens.get(self.next + 1), Some((_, Token::Text(_)))) || is_named;
        if self.is_name("import") && is_import {
            self.advance();
            let name = if is_named { Some(self.name()?) } else { None };
            let path = self.plain_text()?;
            let last = path.rsplit('/').next().unwrap_or_default().into();
            return Ok(Some(Statement::Import { at, name: name.unwrap_or(last), path }));
        }
        self.statement().map(Some)
    }

    fn statement(&mut self) -> Result<Statement> {
        let is_option = self.is_name("option") && matches!(self.tokens.get(self.next + 1), Some((_, Token::Name(_))));
        if is_option {
            self.advance();
        }
        if self.takes("return") {
            return Ok(Statement::Return(self.expression()?));
        }
        if is_option && matches!(self.tokens.get(self.next + 1), Some((_, Token::Sign(".")))) {
            let text = "options of packages are not supported: give the value to the function itself";
            return Err(Fault::at(self.at(), text));
        }
        let is_assigned = matches!(self.tokens.get(self.next + 1), Some((_, Token::Sign("="))));
        if is_assigned && let Token::Name(name) = self.peek() {
            let name = name.as_str().into();
            self.advance();
            self.advance();
            return Ok(Statement::Assign { name, value: self.expression()?, is_option });
        }
        Ok(Statement::Value(self.expression()?))
    }

    /// Parses what may stand between brackets.
    fn expression(&mut self) -> Result<Expression> {
        let at = self.at();
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Fault::at(at, format!("more than {DEPTH_MAX} brackets and functions are nested here")));
        }
        let expression = if self.is_name("if") { self.conditional(at) } else { self.binary(0) };
        self.depth -= 1;
        expression
    }

    fn conditional(&mut self, at: usize) -> Result<Expression> {
        let mut branches = Vec::new();
        while self.takes("if") {
            let condition = self.expression()?;
            self.expect("then")?;
            branches.push((condition, self.expression()?));
            self.expect("else")?;
        }
        let otherwise = Box::new(self.binary(0)?);
        Ok(Expression { at, form: Form::If(branches, otherwise) })
    }

    fn operator(&self, rank_min: u8) -> Option<(Operator, u8)> {
        let sign = match self.peek() {
            Token::Sign(sign) => sign,
            Token::Name(name) => name.as_str(),
            _ => return None,
        };
        Operator::of(sign).filter(|(_, rank)| *rank >= rank_min)
    }

    fn binary(&mut self, rank_min: u8) -> Result<Expression> {
        let at = self.at();
        let mut left = self.operand()?;
        while let Some((_, rank)) = self.operator(rank_min) {
            let mut others = Vec::new();
            while let Some((operator, _)) = self.operator(rank_min).filter(|(_, next)| *next == rank) {
                self.advance();
                others.push((operator, self.binary(rank + 1)?));
            }
            left = Expression { at, form: Form::Binary(Box::new(left), others) };
        }
        Ok(left)
    }

    fn operand(&mut self) -> Result<Expression> {
        let at = self.at();
        if self.takes("+") {
            return self.chain();
        }
        let form: fn(Box<Expression>) -> Form = match self.peek() {
            Token::Name(name) if name == "not" => Form::Not,
            Token::Name(name) if name == "exists" => Form::Exists,
            Token::Sign("-") => Form::Negative,
            _ => return self.chain(),
        };
        self.advance();
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Fault::at(at, format!("more than {DEPTH_MAX} operators are nested here")));
        }
        let inner = match form(Box::new(Expression { at, form: Form::Literal(Scalar::Null) })) {
            Form::Not(_) => self.binary(COMPARISON)?,
            _ => self.operand()?,
        };
        self.depth -= 1;
        Ok(Expression { at, form: form(Box::new(inner)) })
    }

    /// Parses a value with its calls, members and pipes.
    fn chain(&mut self) -> Result<Expression> {
        let first = self.postfix()?;
        let (at, mut steps) = (first.at, Vec::new());
        while self.takes("|>") {
            let place = self.at();
            let call = self.postfix()?;
            let Form::Chain(function, mut of_function) = call.form else {
                return Err(Fault::at(place, "a pipe leads into a call: write parentheses after the function"));
            };
            let Some(Step::Call(_, arguments)) = of_function.pop() else {
                return Err(Fault::at(place, "a pipe leads into a call: write parentheses after the function"));
            };
            let function = match of_function.is_empty() {
                true => *function,
                false => Expression { at: place, form: Form::Chain(function, of_function) },
            };
            steps.push(Step::Pipe(function, arguments));
        }
        if steps.is_empty() { Ok(first) } else { Ok(Expression { at, form: Form::Chain(Box::new(first), steps) }) }
    }

    fn postfix(&mut self) -> Result<Expression> {
        let first = self.primary()?;
        let (at, mut steps) = (first.at, Vec::new());
        loop {
            let place = self.at();
            if self.takes(".") {
                steps.push(Step::Member(self.name()?));
            } else if self.takes("[") {
                let index = self.expression()?;
                self.expect("]")?;
                steps.push(match index.form {
                    Form::Literal(Scalar::Text(name)) => Step::Member(name),
                    _ => Step::Index(index),
                });
            } else if self.takes("(") {
                steps.push(Step::Call(place, self.arguments()?));
            } else if steps.is_empty() {
                return Ok(first);
            } else {
                return Ok(Expression { at, form: Form::Chain(Box::new(first), steps) });
            }
        }
    }

    fn arguments(&mut self) -> Result<Arguments> {
        let mut arguments = Arguments::new();
        while !self.takes(")") {
            let at = self.at();
            let name = self.name().map_err(|_| Fault::at(at, "arguments have names: write name: value"))?;
            let value = match self.takes(":") {
                true => self.expression()?,
                false => Expression { at, form: Form::Name(Arc::clone(&name)) },
            };
            arguments.push((name, value));
            check_parameters(at, arguments.len())?;
            if !self.takes(",") {
                self.expect(")")?;
                break;
            }
        }
        Ok(arguments)
    }

    fn primary(&mut self) -> Result<Expression> {
        let at = self.at();
        if *self.peek() == Token::Sign("(") {
            let behind = self.behind[self.next];
            if matches!(self.tokens.get(behind), Some((_, Token::Sign("=>"))) if behind > 0) {
                return self.function(at);
            }
        }
        let form = match self.advance() {
            Token::Int(value) => Form::Literal(Scalar::Int(value)),
            Token::Float(value) => Form::Literal(Scalar::Float(value)),
            Token::Span(value) => Form::Literal(Scalar::Span(value)),
            Token::Date(text) => Form::Date(Scalar::text(&text)),
            Token::Time(value) => Form::Literal(Scalar::Time(value)),
            Token::Name(name) if name == "true" || name == "false" => Form::Literal(Scalar::Bool(name == "true")),
            Token::Name(name) if KEYWORDS.contains(&&*name) => {
                return Err(Fault::at(at, format!("expected a value, found {name:?}")));
            }
            Token::Name(name) => Form::Name(name.as_str().into()),
            Token::Pattern(text) => Form::Pattern(Pattern::held(&text, &mut self.patterns).map_err(|f| f.or_at(at))?),
            Token::Text(pieces) => self.text(at, pieces)?,
            Token::Sign("(") => {
                let inner = self.expression()?;
                self.expect(")")?;
                return Ok(inner);
            }
            Token::Sign("[") => self.list()?,
            Token::Sign("{") => self.record()?,
            Token::Sign(sign) => return Err(Fault::at(at, format!("expected a value, found {sign:?}"))),
            Token::End => return Err(Fault::at(at, "expected a value, found the end of the query")),
        };
        Ok(Expression { at, form })
    }

    fn text(&mut self, at: usize, pieces: Vec<Piece>) -> Result<Form> {
        let mut parts = Vec::new();
        for piece in pieces {
            match piece {
                Piece::Text(text) => parts.push(Expression { at, form: Form::Literal(Scalar::text(&text)) }),
                Piece::Expression(place) => {
                    let mut inner = Parser::new(self.text, place, self.depth, self.patterns.clone())?;
                    parts.push(inner.expression()?);
                    self.patterns = inner.patterns.clone();
                    if *inner.peek() != Token::End {
                        return Err(inner.unexpected("\"}\""));
                    }
                }
            }
        }
        match &parts[..] {
            [Expression { form: Form::Literal(text), .. }] => Ok(Form::Literal(text.clone())),
            _ => Ok(Form::Text(parts)),
        }
    }

    fn list(&mut self) -> Result<Form> {
        let (mut items, mut pairs) = (Vec::new(), Vec::new());
        if self.takes(":") {
            self.expect("]")?;
            return Ok(Form::Dict(pairs));
        }
        while !self.takes("]") {
            let item = self.expression()?;
            if self.takes(":") {
                pairs.push((item, self.expression()?));
            } else {
                items.push(item);
            }
            // Dashboards have lists of strings that lack a comma, and InfluxDB lets them pass.
            if !self.takes(",") && !matches!(self.peek(), Token::Text(_)) {
                self.expect("]")?;
                break;
            }
        }
        match (items.is_empty(), pairs.is_empty()) {
            (_, true) => Ok(Form::List(items)),
            (true, false) => Ok(Form::Dict(pairs)),
            _ => Err(self.unexpected("either values or pairs in one list")),
        }
    }

    fn record(&mut self) -> Result<Form> {
        let (mut base, mut fields) = (None, Vec::new());
        if matches!(self.tokens.get(self.next + 1), Some((_, Token::Name(with))) if with == "with") {
            let at = self.at();
            base = Some(Box::new(Expression { at, form: Form::Name(self.name()?) }));
            self.advance();
        }
        while !self.takes("}") {
            let at = self.at();
            let name: Name = match self.peek() {
                Token::Text(_) => self.plain_text()?.into(),
                _ => self.name()?,
            };
            let value = match self.takes(":") {
                true => self.expression()?,
                false => Expression { at, form: Form::Name(Arc::clone(&name)) },
            };
            fields.push((name, value));
            if !self.takes(",") {
                self.expect("}")?;
                break;
            }
        }
        Ok(Form::Record { base, fields })
    }

    fn function(&mut self, at: usize) -> Result<Expression> {
        self.expect("(")?;
        let mut parameters = Vec::new();
        while !self.takes(")") {
            let (name, mut parameter) = (self.name()?, None);
            if self.takes("=") {
                parameter = match self.takes("<-") {
                    true => Some(Parameter { name: Arc::clone(&name), is_piped: true, default: None }),
                    false => {
                        let default = Some(self.expression()?);
                        Some(Parameter { name: Arc::clone(&name), is_piped: false, default })
                    }
                };
            }
            parameters.push(parameter.unwrap_or(Parameter { name, is_piped: false, default: None }));
            check_parameters(at, parameters.len())?;
            if !self.takes(",") {
                self.expect(")")?;
                break;
            }
        }
        self.expect("=>")?;
        let is_block = *self.peek() == Token::Sign("{");
        let body = if is_block { self.block()? } else { vec![Statement::Return(self.expression()?)] };
        Ok(Expression { at, form: Form::Function(Arc::new(Function { parameters, body })) })
    }

    fn block(&mut self) -> Result<Vec<Statement>> {
        let at = self.at();
        self.expect("{")?;
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Fault::at(at, format!("more than {DEPTH_MAX} functions are nested here")));
        }
        let mut body = Vec::new();
        while !self.takes("}") {
            if *self.peek() == Token::End {
                return Err(self.unexpected("\"}\""));
            }
            body.push(self.statement()?);
        }
        self.depth -= 1;
        match body.last() {
            Some(Statement::Return(_)) => Ok(body),
            _ => Err(Fault::at(at, "a function in braces ends with return")),
        }
    }
}

fn check_parameters(at: usize, count: usize) -> Result<()> {
    match count <= PARAMETERS_MAX {
        true => Ok(()),
        false => {
            Err(Fault::limit(format!("a function has at most {PARAMETERS_MAX} parameters: pass a record")).or_at(at))
        }
    }
}

#[cfg(test)]
mod tests;
