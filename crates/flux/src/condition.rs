//! Conditions of `filter` that the shards can test. A function that says more than these is called for each row.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_language::{Name, Result, Scalar};
use meridian_query::{CompareOp, Condition, MatchOp, Matcher, PREDICATE_NODES_MAX, Predicate};
use meridian_types::{FieldType, Value as Stored};

use crate::evaluate::Machine;
use crate::syntax::{Expression, Form, Operator, Statement, Step};
use crate::value::{Closure, Scope, Value};

/// A condition on stored rows, of which each has one field.
#[derive(Clone, Debug)]
pub(crate) enum Test {
    Constant(bool),
    All(Vec<Test>),
    Any(Vec<Test>),
    Not(Box<Test>),
    /// The column has a value.
    Exists(Name),
    /// A comparison with a literal.
    Compare(Name, CompareOp, Scalar),
    /// A comparison of a text. The matcher names the column.
    Text(Matcher),
}

/// Columns that stored rows have besides their tags, and that shards cannot compare.
const NOT_STORED: [&str; 5] = ["_time", "_start", "_stop", "table", "result"];

impl Test {
    /// Returns the conditions of a function, as far as shards can test them, and true if that is all of it.
    pub(crate) fn of(closure: &Closure, machine: &mut Machine<'_>) -> (Vec<Self>, bool) {
        let [parameter] = &closure.function.parameters[..] else { return (Vec::new(), false) };
        let [Statement::Return(body)] = &closure.function.body[..] else { return (Vec::new(), false) };
        let mut reader = Reader { row: &parameter.name, scope: &closure.scope, machine };
        let parts: Vec<_> = match &body.form {
            Form::Binary(first, others) if others.iter().all(|(operator, _)| *operator == Operator::And) => {
                std::iter::once(&**first).chain(others.iter().map(|(_, other)| other)).collect()
            }
            _ => vec![body],
        };
        let count = parts.len();
        let tests: Vec<_> = parts.into_iter().filter_map(|part| reader.test(part)).collect();
        let is_all = tests.len() == count;
        let mut tests = with_lists(tests, MatchOp::NotEq);
        // The router tests what a plan has no room for.
        let mut room = PREDICATE_NODES_MAX - 1;
        let count = tests.len();
        tests.retain(|test| room.checked_sub(test.nodes()).map(|left| room = left).is_some());
        let is_all = is_all && tests.len() == count;
        (tests, is_all)
    }

    /// Returns the most nodes that the condition takes in a plan.
    fn nodes(&self) -> usize {
        match self {
            Self::All(tests) | Self::Any(tests) => 1 + tests.iter().map(Self::nodes).sum::<usize>(),
            Self::Not(test) => 1 + test.nodes(),
            Self::Text(matcher) if matches!(matcher.tag(), "_measurement" | "_field") => 0,
            _ => 1,
        }
    }

    /// Returns the condition that a column has this text.
    pub(crate) fn equal(column: &Name, text: &str) -> Result<Self> {
        matcher(column, MatchOp::Eq, text).map(Self::Text)
    }

    /// Returns about how many bytes the condition takes.
    pub(crate) fn bytes(&self) -> usize {
        let inner = match self {
            Self::All(tests) | Self::Any(tests) => tests.iter().map(Self::bytes).sum(),
            Self::Not(test) => test.bytes(),
            Self::Text(matcher) => matcher_bytes(matcher),
            Self::Constant(_) | Self::Exists(_) | Self::Compare(..) => 0,
        };
        size_of::<Self>() + inner
    }

    /// True if the condition asks whether a column has a value.
    pub(crate) fn asks_existence(&self) -> bool {
        match self {
            Self::Exists(_) => true,
            Self::All(tests) | Self::Any(tests) => tests.iter().any(Self::asks_existence),
            Self::Not(test) => test.asks_existence(),
            Self::Constant(_) | Self::Compare(..) | Self::Text(_) => false,
        }
    }

    /// Returns the only texts of a column for which all tests can hold, if they name these.
    pub(crate) fn named_texts<'t>(tests: &'t [Self], column: &str) -> Option<BTreeSet<&'t str>> {
        let named = tests.iter().filter_map(|test| match test {
            Self::Text(matcher) if matcher.tag() == column && matches!(matcher.op(), MatchOp::Eq | MatchOp::Re) => {
                Some(matcher.texts()?.iter().map(String::as_str).collect())
            }
            Self::All(tests) => Self::named_texts(tests, column),
            Self::Any(tests) => {
                let each: Option<Vec<_>> = tests.chunks(1).map(|one| Self::named_texts(one, column)).collect();
                Some(each?.into_iter().flatten().collect())
            }
            _ => None,
        });
        named.reduce(|a, b| &a & &b)
    }

    /// Returns what is left of the condition for one field. `None` if no row can fulfil it.
    pub(crate) fn of_field(&self, measurement: &str, field: &str, field_type: FieldType) -> Result<Option<Predicate>> {
        let always = |holds: bool| holds.then(|| Predicate::All(Vec::new()));
        let list = |tests: &[Self]| {
            tests.iter().map(|test| test.of_field(measurement, field, field_type)).collect::<Result<Vec<_>>>()
        };
        let name_of = |column: &str| match column {
            "_measurement" => Some(measurement),
            "_field" => Some(field),
            _ => None,
        };
        Ok(match self {
            Self::Constant(holds) => always(*holds),
            Self::All(tests) => {
                let parts = tests.iter().map(|test| test.of_field(measurement, field, field_type));
                let parts = parts.collect::<Result<Option<Vec<_>>>>()?;
                parts.map(|parts| joined(parts.into_iter().filter(|part| !is_always(part)).collect(), Predicate::All))
            }
            Self::Any(tests) => {
                let parts: Vec<_> = list(tests)?.into_iter().flatten().collect();
                match parts.iter().any(is_always) {
                    true => always(true),
                    false => (!parts.is_empty()).then(|| joined(parts, Predicate::Any)),
                }
            }
            Self::Not(test) => match test.of_field(measurement, field, field_type)? {
                None => always(true),
                Some(inner) if is_always(&inner) => None,
                Some(inner) => Some(Predicate::Not(Box::new(inner))),
            },
            Self::Exists(column) if &**column == "_value" || name_of(column).is_some() => always(true),
            Self::Exists(column) => Some(Predicate::Tag(matcher(column, MatchOp::NotEq, "")?)),
            Self::Text(matcher) => match (name_of(matcher.tag()), matcher.tag()) {
                (Some(name), _) => always(matcher.matches_value(name)),
                (None, "_value") if field_type == FieldType::Str => Some(Predicate::Text(matcher.renamed(field))),
                (None, "_value") => None,
                (None, _) => Some(Predicate::Tag(matcher.clone())),
            },
            Self::Compare(column, op, literal) => match (&**column, literal.to_stored()) {
                ("_value", Some(value)) => {
                    let condition = Condition { field: field.to_owned(), op: *op, value };
                    condition.suits(field_type).then_some(Predicate::Field(condition, field_type))
                }
                // Names and tags are texts, and are equal to nothing else.
                _ => always(*op == CompareOp::NotEq),
            },
        })
    }
}

/// Returns about how many bytes a condition for the shards takes.
pub(crate) fn predicate_bytes(predicate: &Predicate) -> usize {
    let inner = match predicate {
        Predicate::All(parts) | Predicate::Any(parts) => parts.iter().map(predicate_bytes).sum(),
        Predicate::Not(inner) => predicate_bytes(inner),
        Predicate::Tag(matcher) | Predicate::Text(matcher) => matcher_bytes(matcher),
        Predicate::Field(Condition { value: Stored::Str(text), .. }, _) => text.len(),
        Predicate::Field(..) => 0,
    };
    size_of::<Predicate>() + inner
}

fn matcher_bytes(matcher: &Matcher) -> usize {
    matcher.tag().len() + matcher.value().len()
}

fn is_always(predicate: &Predicate) -> bool {
    matches!(predicate, Predicate::All(parts) if parts.is_empty())
}

fn joined(mut parts: Vec<Predicate>, join: fn(Vec<Predicate>) -> Predicate) -> Predicate {
    if parts.len() == 1 { parts.remove(0) } else { join(parts) }
}

/// Turns comparisons of one column with several texts into one with a list, which the index answers. `op` is `==`
/// for conditions of which one must hold, and `!=` if all must.
fn with_lists(tests: Vec<Test>, op: MatchOp) -> Vec<Test> {
    let mut lists: BTreeMap<String, Vec<Matcher>> = BTreeMap::new();
    let mut others = Vec::new();
    for test in tests {
        match test {
            Test::Text(matcher) if matcher.op() == op => {
                lists.entry(matcher.tag().to_owned()).or_default().push(matcher)
            }
            other => others.push(other),
        }
    }
    for (column, list) in lists {
        match (list.len() > 1).then(|| Matcher::one_of(&column, list.iter().map(Matcher::value))).flatten() {
            Some(any) if op == MatchOp::Eq => others.push(Test::Text(any)),
            Some(any) => others.push(Test::Not(Box::new(Test::Text(any)))),
            None => others.extend(list.into_iter().map(Test::Text)),
        }
    }
    others
}

pub(crate) fn matcher(column: &str, op: MatchOp, text: &str) -> Result<Matcher> {
    Matcher::new(column, op, text).map_err(|error| meridian_language::Fault::new(error.to_string()))
}

/// Reads the conditions of a function. Parts that do not mention the row are evaluated at once.
struct Reader<'a, 'g> {
    row: &'a str,
    scope: &'a Scope,
    machine: &'a mut Machine<'g>,
}

impl Reader<'_, '_> {
    fn test(&mut self, expression: &Expression) -> Option<Test> {
        self.machine.budget.check().ok()?;
        match &expression.form {
            Form::Binary(first, others) => {
                let operators: Vec<_> = others.iter().map(|(operator, _)| *operator).collect();
                let is_all = |wanted| operators.iter().all(|operator| *operator == wanted);
                if let [(operator, right)] = &others[..]
                    && !matches!(operator, Operator::And | Operator::Or)
                {
                    return self.comparison(first, *operator, right);
                }
                let parts = std::iter::once(&**first).chain(others.iter().map(|(_, other)| other));
                let tests: Option<Vec<_>> = parts.map(|part| self.test(part)).collect();
                match (is_all(Operator::And), is_all(Operator::Or)) {
                    (true, _) => tests.map(|tests| Test::All(with_lists(tests, MatchOp::NotEq))),
                    (_, true) => tests.map(|tests| Test::Any(with_lists(tests, MatchOp::Eq))),
                    _ => None,
                }
            }
            Form::Not(inner) => Some(Test::Not(Box::new(self.test(inner)?))),
            Form::Exists(inner) => Some(Test::Exists(self.column(inner)?)),
            Form::Chain(function, steps) => self.contains(function, steps),
            _ if !mentions(expression, self.row) => match self.machine.value(expression, self.scope).ok()? {
                Value::Scalar(Scalar::Bool(holds)) => Some(Test::Constant(holds)),
                _ => None,
            },
            _ => None,
        }
    }

    /// Reads `contains(value: r.column, set: […])`.
    fn contains(&mut self, function: &Expression, steps: &[Step]) -> Option<Test> {
        let (Form::Name(name), [Step::Call(_, arguments)]) = (&function.form, steps) else { return None };
        let argument = |wanted: &str| arguments.iter().find(|(name, _)| **name == *wanted).map(|(_, value)| value);
        let (column, set) = (self.column(argument("value")?)?, argument("set")?);
        if &**name != "contains" || self.scope.get("contains").is_some() || mentions(set, self.row) {
            return None;
        }
        let Value::List(items) = self.machine.value(set, self.scope).ok()? else { return None };
        let equal = |item: &Value| match item {
            Value::Scalar(literal) => self.held(compare(&column, CompareOp::Eq, literal.clone())?),
            _ => None,
        };
        items.iter().map(equal).collect::<Option<Vec<_>>>().map(|tests| Test::Any(with_lists(tests, MatchOp::Eq)))
    }

    fn comparison(&mut self, left: &Expression, operator: Operator, right: &Expression) -> Option<Test> {
        let (column, other, is_turned) = match (self.column(left), self.column(right)) {
            (Some(column), None) => (column, right, false),
            (None, Some(column)) => (column, left, true),
            _ => return None,
        };
        if mentions(other, self.row) {
            return None;
        }
        let op = match (operator, is_turned) {
            (Operator::Eq, _) => CompareOp::Eq,
            (Operator::NotEq, _) => CompareOp::NotEq,
            (Operator::Lt, false) | (Operator::Gt, true) => CompareOp::Lt,
            (Operator::Le, false) | (Operator::Ge, true) => CompareOp::Le,
            (Operator::Gt, false) | (Operator::Lt, true) => CompareOp::Gt,
            (Operator::Ge, false) | (Operator::Le, true) => CompareOp::Ge,
            (Operator::Matches | Operator::MatchesNot, false) => {
                let Value::Pattern(pattern) = self.machine.value(other, self.scope).ok()? else { return None };
                // The matcher compiles the pattern once more.
                pattern.hold(&mut self.machine.budget).ok()?;
                return pattern.matcher(&column, operator == Operator::Matches).ok().map(Test::Text);
            }
            _ => return None,
        };
        let Value::Scalar(literal) = self.machine.value(other, self.scope).ok()? else { return None };
        self.held(compare(&column, op, literal)?)
    }

    /// Counts a condition. If it exceeds the budget, the program fails at its next step.
    fn held(&mut self, test: Test) -> Option<Test> {
        self.machine.budget.hold(test.bytes()).ok().map(|()| test)
    }

    /// Returns the column of `r.column`.
    fn column(&self, expression: &Expression) -> Option<Name> {
        let (row, column) = expression.as_member()?;
        (row == self.row && !NOT_STORED.contains(&&**column)).then(|| Arc::clone(column))
    }
}

fn compare(column: &Name, op: CompareOp, literal: Scalar) -> Option<Test> {
    match (&literal, op) {
        (Scalar::Text(text), CompareOp::Eq | CompareOp::NotEq) => {
            let op = if op == CompareOp::Eq { MatchOp::Eq } else { MatchOp::NotEq };
            Matcher::new(&**column, op, &**text).ok().map(Test::Text)
        }
        // Shards do not order tags.
        (Scalar::Text(_), _) if &**column != "_value" => None,
        (Scalar::Null | Scalar::Time(_) | Scalar::Span(_), _) => None,
        _ => Some(Test::Compare(Arc::clone(column), op, literal)),
    }
}

/// True if an expression may use a name.
pub(crate) fn mentions(expression: &Expression, name: &str) -> bool {
    let any = |list: &[(Name, Expression)]| list.iter().any(|(_, value)| mentions(value, name));
    match &expression.form {
        Form::Literal(_) | Form::Date(_) | Form::Pattern(_) => false,
        Form::Name(used) => **used == *name,
        Form::Text(parts) | Form::List(parts) => parts.iter().any(|part| mentions(part, name)),
        Form::Dict(pairs) => pairs.iter().any(|(key, value)| mentions(key, name) || mentions(value, name)),
        Form::Record { base, fields } => base.iter().any(|base| mentions(base, name)) || any(fields),
        Form::Function(_) => true,
        Form::Chain(first, steps) => {
            mentions(first, name)
                || steps.iter().any(|step| match step {
                    Step::Member(_) => false,
                    Step::Index(index) => mentions(index, name),
                    Step::Call(_, arguments) => any(arguments),
                    Step::Pipe(function, arguments) => mentions(function, name) || any(arguments),
                })
        }
        Form::Not(inner) | Form::Exists(inner) | Form::Negative(inner) => mentions(inner, name),
        Form::Binary(first, others) => mentions(first, name) || others.iter().any(|(_, other)| mentions(other, name)),
        Form::If(branches, otherwise) => {
            branches.iter().any(|(condition, value)| mentions(condition, name) || mentions(value, name))
                || mentions(otherwise, name)
        }
    }
}
