//! Makes a tree of the tokens of a template. Checks that its functions and variables exist.

use std::iter::Peekable;

use super::functions::FUNCTIONS;
use super::scanner::{SyntaxError, Token, tokens};
use super::value::TemplateValue;

const DEPTH_MAX: usize = 32;
/// The variables that every template has, with their fields of `$`.
pub(super) const VARIABLES: [(&str, &str); 4] = [
    ("$labels", "Labels"),
    ("$value", "Value"),
    ("$externalLabels", "ExternalLabels"),
    ("$externalURL", "ExternalURL"),
];

#[derive(Debug)]
pub(super) enum TemplateNode {
    Text(String),
    /// Printed, unless it sets a variable.
    Action(Pipeline),
    /// With its body, and the nodes behind `else`.
    Block(BlockKind, Pipeline, Vec<Self>, Vec<Self>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum BlockKind {
    If,
    With,
    Range,
}

/// Commands, of which each gets the result of the one before as its last argument.
#[derive(Debug)]
pub(super) struct Pipeline {
    pub(super) variables: Vec<String>,
    /// False if the variables exist already.
    pub(super) declares: bool,
    /// Each has at least one operand.
    pub(super) commands: Vec<Vec<Operand>>,
}

#[derive(Debug)]
pub(super) enum Operand {
    Literal(TemplateValue),
    Function(&'static str),
    Dot,
    Variable(String),
    Inner(Pipeline),
    Fields(Box<Self>, Vec<String>),
}

struct TemplateParser<'a> {
    tokens: Peekable<std::vec::IntoIter<(usize, Token<'a>)>>,
    /// The byte of the last token that was looked at.
    at: usize,
    variables: Vec<&'a str>,
    depth: usize,
}

type Parsed<T> = Result<T, SyntaxError>;

/// Parses a whole template.
pub(super) fn nodes(template: &str) -> Parsed<Vec<TemplateNode>> {
    let variables = VARIABLES.iter().map(|(name, _)| *name).chain(["$"]).collect();
    let mut parser = TemplateParser { tokens: tokens(template)?.into_iter().peekable(), at: 0, variables, depth: 0 };
    match parser.list()? {
        (nodes, None) => Ok(nodes),
        (_, Some(word)) => parser.fail(format!("{{{{{word}}}}} belongs to no if, with or range")),
    }
}

impl<'a> TemplateParser<'a> {
    /// Parses nodes up to the keyword `else` or `end`, which is returned too.
    fn list(&mut self) -> Parsed<(Vec<TemplateNode>, Option<&'a str>)> {
        let mut nodes = Vec::new();
        while let Some((_, token)) = self.tokens.next() {
            nodes.push(match (token, self.peek()) {
                (Token::Text(text), _) => TemplateNode::Text(text.to_owned()),
                (_, Some(Token::Word(word @ ("else" | "end")))) => {
                    self.tokens.next();
                    return Ok((nodes, Some(word)));
                }
                (_, Some(Token::Word("if" | "with" | "range"))) => self.nested(Self::block)?,
                _ => TemplateNode::Action(self.pipeline("}}", 1)?),
            });
        }
        Ok((nodes, None))
    }

    /// Parses from the keyword of a block to its end.
    fn block(&mut self) -> Parsed<TemplateNode> {
        let (start, kind) = match self.tokens.next() {
            Some((at, Token::Word("if"))) => (at, BlockKind::If),
            Some((at, Token::Word("with"))) => (at, BlockKind::With),
            _ => (self.at, BlockKind::Range),
        };
        let outer = self.variables.len();
        let pipeline = self.pipeline("}}", if kind == BlockKind::Range { 2 } else { 1 })?;
        let inner = self.variables.len();
        let (body, mut ending) = self.list()?;
        self.variables.truncate(inner);
        let mut otherwise = Vec::new();
        if ending == Some("else") && matches!(self.peek(), Some(Token::Word("if" | "with"))) {
            otherwise.push(self.nested(Self::block)?);
        } else {
            if ending == Some("else") {
                self.expect("}}")?;
                (otherwise, ending) = self.list()?;
            }
            if ending != Some("end") {
                return Err((start, "the block has no {{end}}".into()));
            }
            self.expect("}}")?;
        }
        self.variables.truncate(outer);
        Ok(TemplateNode::Block(kind, pipeline, body, otherwise))
    }

    /// Parses a pipeline and the token behind it.
    fn pipeline(&mut self, end: &str, variables_max: usize) -> Parsed<Pipeline> {
        let (mut variables, mut declares, mut first) = (Vec::new(), false, None);
        while let Some(Token::Variable(name)) = self.peek() {
            let at = self.at;
            self.tokens.next();
            let sign = self.tokens.next_if(|(_, token)| matches!(token, Token::Sign(":=" | "=" | ",")));
            match sign.map(|(_, token)| token) {
                None if variables.is_empty() => first = Some(self.variable(at, name).and_then(|one| self.fields(one))?),
                Some(Token::Sign(",")) if variables.len() + 1 < variables_max => {
                    variables.push(name);
                    continue;
                }
                Some(Token::Sign("=")) => self.variable(at, name).map(|_| variables.push(name))?,
                Some(Token::Sign(":=")) => (declares, _) = (true, variables.push(name)),
                _ => return self.fail("expected := after the variable".into()),
            }
            break;
        }
        let mut commands = vec![self.command(first, false)?];
        while self.tokens.next_if(|(_, token)| matches!(token, Token::Sign("|"))).is_some() {
            commands.push(self.command(None, true)?);
        }
        self.expect(end)?;
        self.variables.extend(variables.iter().filter(|_| declares));
        Ok(Pipeline { variables: variables.into_iter().map(str::to_owned).collect(), declares, commands })
    }

    fn command(&mut self, first: Option<Operand>, is_piped: bool) -> Parsed<Vec<Operand>> {
        let mut operands = Vec::from_iter(first);
        while !matches!(self.peek(), None | Some(Token::Sign("}}" | "|" | ")"))) {
            let operand = self.operand()?;
            operands.push(self.fields(operand)?);
        }
        match &operands[..] {
            [] => self.fail("a value is missing".into()),
            [Operand::Literal(_), ..] if is_piped => self.fail("a function must follow the |".into()),
            _ => Ok(operands),
        }
    }

    fn operand(&mut self) -> Parsed<Operand> {
        if matches!(self.peek(), Some(Token::Field(..))) {
            let Some((_, Token::Field(name, _))) = self.tokens.next() else { unreachable!("it was just seen") };
            return Ok(Operand::Fields(Box::new(Operand::Dot), vec![name.to_owned()]));
        }
        match self.tokens.next().map(|(_, token)| token) {
            Some(Token::Literal(value)) => Ok(Operand::Literal(value)),
            Some(Token::Dot) => Ok(Operand::Dot),
            Some(Token::Variable(name)) => self.variable(self.at, name),
            Some(Token::Sign("(")) => self.nested(|parser| parser.pipeline(")", 0)).map(Operand::Inner),
            Some(Token::Word(word @ ("define" | "template" | "block" | "break" | "continue" | "nil"))) => {
                self.fail(format!("{word:?} is not supported: write the template without it"))
            }
            Some(Token::Word(name)) => match FUNCTIONS.iter().find(|known| **known == name) {
                Some(name) => Ok(Operand::Function(name)),
                None => self.fail(format!("the function {name:?} is not supported: there are {}", FUNCTIONS.join(" "))),
            },
            _ => self.fail("expected a value, a variable or a function".into()),
        }
    }

    /// Adds the fields that follow an operand.
    fn fields(&mut self, operand: Operand) -> Parsed<Operand> {
        let mut names = Vec::new();
        while let Some(Token::Field(name, true)) = self.peek() {
            names.push(name.to_owned());
            self.tokens.next();
        }
        match operand {
            _ if names.is_empty() => Ok(operand),
            Operand::Literal(_) => self.fail("a constant has no fields".into()),
            _ => Ok(Operand::Fields(Box::new(operand), names)),
        }
    }

    fn variable(&self, at: usize, name: &str) -> Parsed<Operand> {
        match self.variables.contains(&name) {
            true => Ok(Operand::Variable(name.to_owned())),
            false => Err((at, format!("the variable {name} is not defined: there are $labels and $value"))),
        }
    }

    fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        if self.depth == DEPTH_MAX {
            return self.fail(format!("blocks and parentheses are nested over {DEPTH_MAX} deep"));
        }
        self.depth += 1;
        parse(self).inspect(|_| self.depth -= 1)
    }

    fn expect(&mut self, wanted: &str) -> Parsed<()> {
        if !matches!(self.peek(), Some(Token::Sign(sign)) if sign == wanted) {
            return self.fail(format!("expected {wanted}"));
        }
        self.tokens.next();
        Ok(())
    }

    fn peek(&mut self) -> Option<Token<'a>> {
        let (at, token) = self.tokens.peek()?;
        self.at = *at;
        Some(token.clone())
    }

    fn fail<T>(&self, reason: String) -> Parsed<T> {
        Err((self.at, reason))
    }
}
