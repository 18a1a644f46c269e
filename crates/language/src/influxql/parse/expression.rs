//! Parses the expressions of InfluxQL, by precedence climbing.

use super::{DEPTH_MAX, Parser};
use crate::fault::{Fault, Result};
use crate::influxql::syntax::{ColumnKind, Expression, Operator};
use crate::influxql::token::Token;
use crate::scalar::{Kind, Scalar};

impl Parser {
    /// Parses `::tag`, `::field` or a type.
    pub(super) fn only(&mut self) -> Result<Option<ColumnKind>> {
        if !self.takes_sign("::") {
            return Ok(None);
        }
        let at = self.at();
        match self.advance() {
            Token::Word(word) => match &*word.to_ascii_lowercase() {
                "tag" => Ok(Some(ColumnKind::Tags)),
                "field" => Ok(Some(ColumnKind::Fields)),
                "float" => Ok(Some(ColumnKind::Type(Kind::Float))),
                "integer" => Ok(Some(ColumnKind::Type(Kind::Int))),
                "unsigned" => Ok(Some(ColumnKind::Type(Kind::UInt))),
                "string" => Ok(Some(ColumnKind::Type(Kind::Text))),
                "boolean" => Ok(Some(ColumnKind::Type(Kind::Bool))),
                _ => Err(Fault::at(at, "expected float, integer, unsigned, string, boolean, field or tag")),
            },
            _ => Err(Fault::at(at, "expected float, integer, unsigned, string, boolean, field or tag")),
        }
    }

    pub(crate) fn expression(&mut self) -> Result<Expression> {
        let at = self.at();
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Fault::at(at, format!("more than {DEPTH_MAX} brackets are nested here")));
        }
        let expression = self.binary(0);
        self.depth -= 1;
        expression
    }

    fn operator(&self, rank_min: u8) -> Option<(Operator, u8)> {
        let operator = match self.peek() {
            Token::Sign(sign) => Operator::of(sign),
            Token::Word(word) => Operator::of(&word.to_ascii_lowercase()),
            _ => None,
        };
        operator.filter(|(_, rank)| *rank >= rank_min)
    }

    fn binary(&mut self, rank_min: u8) -> Result<Expression> {
        let mut left = self.operand()?;
        while let Some((_, rank)) = self.operator(rank_min) {
            let mut others = Vec::new();
            while let Some((operator, _)) = self.operator(rank_min).filter(|(_, next)| *next == rank) {
                self.advance();
                others.push((operator, self.binary(rank + 1)?));
            }
            left = Expression::Binary(Box::new(left), others);
        }
        Ok(left)
    }

    fn operand(&mut self) -> Result<Expression> {
        let at = self.at();
        if self.takes_sign("-") {
            let number = match self.operand_once(at)? {
                Expression::Literal(Scalar::Int(value)) => Scalar::Int(value.wrapping_neg()),
                Expression::Literal(Scalar::Float(value)) => Scalar::Float(-value),
                Expression::Literal(Scalar::Span(value)) => Scalar::Span(value.negated()),
                other => {
                    let minus = Expression::Literal(Scalar::Int(-1));
                    return Ok(Expression::Binary(Box::new(minus), vec![(Operator::Multiply, other)]));
                }
            };
            return Ok(Expression::Literal(number));
        }
        self.operand_once(at)
    }

    fn operand_once(&mut self, at: usize) -> Result<Expression> {
        if self.takes_sign("(") {
            let inner = self.expression()?;
            self.expect_sign(")")?;
            return Ok(inner);
        }
        if self.takes_sign("*") {
            return Ok(Expression::All(self.only()?));
        }
        if matches!(self.peek(), Token::Pattern(_)) {
            return self.pattern().map(Expression::Pattern);
        }
        let literal = match self.peek() {
            Token::Int(value) => Scalar::Int(*value),
            Token::UInt(value) => Scalar::UInt(*value),
            Token::Float(value) => Scalar::Float(*value),
            Token::Span(value) => Scalar::Span(*value),
            Token::Text(value) => Scalar::text(value),
            Token::Word(word) if word.eq_ignore_ascii_case("true") => Scalar::Bool(true),
            Token::Word(word) if word.eq_ignore_ascii_case("false") => Scalar::Bool(false),
            Token::Word(word) if matches!(self.tokens.get(self.next + 1), Some((_, Token::Sign("(")))) => {
                let function = word.to_ascii_lowercase();
                self.next += 2;
                return Ok(Expression::Call(at, function, self.arguments()?));
            }
            _ => {
                let name = self.name()?;
                return Ok(Expression::Column(name, self.only()?));
            }
        };
        self.advance();
        Ok(Expression::Literal(literal))
    }

    fn arguments(&mut self) -> Result<Vec<Expression>> {
        let mut arguments = Vec::new();
        while !self.takes_sign(")") {
            arguments.push(self.expression()?);
            if !self.takes_sign(",") {
                self.expect_sign(")")?;
                break;
            }
        }
        Ok(arguments)
    }
}
