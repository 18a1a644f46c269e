//! Conditions of a query as a tree: comparisons of tags and of fields under `and`, `or` and `not`.
//!
//! The tags of a series are the same in all its rows, so a tree is first reduced to what the series' fields decide.

use meridian_types::{FieldType, SeriesKey};

use crate::wire::{Reader, put_bytes, put_len};
use crate::{Column, Condition, Matcher, PlanError};

/// Limit on the nodes of one tree.
pub const PREDICATE_NODES_MAX: usize = 1_024;
/// Limit on how deep a tree may be nested.
pub const PREDICATE_DEPTH_MAX: usize = 32;

/// A condition on the rows of a series.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Predicate {
    /// All of these hold. An empty list always holds.
    All(Vec<Self>),
    /// At least one of these holds. An empty list never holds.
    Any(Vec<Self>),
    /// This does not hold.
    Not(Box<Self>),
    /// A condition on a tag.
    Tag(Matcher),
    /// A condition on a field of this type.
    Field(Condition, FieldType),
    /// A condition on the text of a string field, which the matcher names in place of a tag. Never holds without a
    /// value.
    Text(Matcher),
}

/// The rows of a series that fulfil a tree.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum MatchingRows {
    /// All rows.
    Always,
    /// No row.
    Never,
    /// The marked rows.
    Rows(Vec<bool>),
}

impl Predicate {
    /// Returns the fields that the tree looks at, with their types. A field may come several times.
    pub fn fields(&self) -> Vec<(&str, FieldType)> {
        match self {
            Self::All(list) | Self::Any(list) => list.iter().flat_map(Self::fields).collect(),
            Self::Not(inner) => inner.fields(),
            Self::Tag(_) => Vec::new(),
            Self::Field(condition, field_type) => vec![(&condition.field, *field_type)],
            Self::Text(matcher) => vec![(matcher.tag(), FieldType::Str)],
        }
    }

    /// True if a row of this series may fulfil the tree.
    pub fn may_hold(&self, key: &SeriesKey) -> bool {
        self.holds(key, None) != MatchingRows::Never
    }

    /// Returns the rows that fulfil the tree. Without `columns` the answer for a field is unknown, and marks no rows.
    pub(crate) fn holds(&self, key: &SeriesKey, columns: Option<&Rows<'_>>) -> MatchingRows {
        let always = |holds| if holds { MatchingRows::Always } else { MatchingRows::Never };
        match self {
            Self::All(list) => list.iter().fold(MatchingRows::Always, |all, one| match all {
                MatchingRows::Never => MatchingRows::Never,
                all => all.and(one.holds(key, columns)),
            }),
            Self::Any(list) => list.iter().fold(MatchingRows::Never, |any, one| match any {
                MatchingRows::Always => MatchingRows::Always,
                any => any.or(one.holds(key, columns)),
            }),
            Self::Not(inner) => match inner.holds(key, columns) {
                MatchingRows::Always => MatchingRows::Never,
                MatchingRows::Never => MatchingRows::Always,
                MatchingRows::Rows(rows) => MatchingRows::Rows(rows.into_iter().map(|holds| !holds).collect()),
            },
            Self::Tag(matcher) => always(matcher.matches(key)),
            Self::Field(condition, _) => Self::of_rows(&condition.field, columns, |column, kept| {
                condition.narrow(column, kept);
            }),
            Self::Text(matcher) => Self::of_rows(matcher.tag(), columns, |column, kept| {
                let Column::Str(texts) = column else { return kept.fill(false) };
                texts.narrow(kept, |text| matcher.matches_value(text));
            }),
        }
    }

    fn of_rows(field: &str, rows: Option<&Rows<'_>>, narrow: impl FnOnce(&Column, &mut [bool])) -> MatchingRows {
        let Some(rows) = rows else { return MatchingRows::Rows(Vec::new()) };
        let Some(column) = (rows.column)(field) else { return MatchingRows::Never };
        let mut kept = vec![true; rows.count];
        narrow(column, &mut kept);
        MatchingRows::Rows(kept)
    }

    /// Checks limits and types.
    pub(crate) fn check(&self) -> Result<(), PlanError> {
        let (mut nodes, mut left) = (0, vec![(self, 1)]);
        while let Some((node, depth)) = left.pop() {
            nodes += 1;
            for (what, count, limit) in
                [("conditions", nodes, PREDICATE_NODES_MAX), ("nested conditions", depth, PREDICATE_DEPTH_MAX)]
            {
                if count > limit {
                    return Err(PlanError::TooMany { what, count, limit });
                }
            }
            match node {
                Self::All(list) | Self::Any(list) => left.extend(list.iter().map(|one| (one, depth + 1))),
                Self::Not(inner) => left.push((inner, depth + 1)),
                Self::Field(condition, field_type) if !condition.suits(*field_type) => {
                    return Err(PlanError::NotComparable { condition: condition.clone(), field_type: *field_type });
                }
                Self::Tag(_) | Self::Field(..) | Self::Text(_) => {}
            }
        }
        Ok(())
    }

    /// Appends the tree: `kind:u8`, then the items of a list, or the parts of a condition.
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        let mut list = |kind, items: &[Self]| {
            out.push(kind);
            put_len(out, items.len());
            items.iter().for_each(|item| item.put(out));
        };
        match self {
            Self::All(items) => list(1, items),
            Self::Any(items) => list(2, items),
            Self::Not(inner) => list(3, std::slice::from_ref(inner)),
            Self::Tag(matcher) | Self::Text(matcher) => {
                out.extend([if matches!(self, Self::Tag(_)) { 4 } else { 6 }, matcher.op() as u8]);
                put_bytes(out, matcher.tag().as_bytes());
                put_bytes(out, matcher.value().as_bytes());
            }
            Self::Field(condition, field_type) => {
                out.push(5);
                crate::plan_bytes::put_condition(out, condition, *field_type);
            }
        }
    }

    /// Reads what [`Predicate::put`] wrote.
    pub(crate) fn take(reader: &mut Reader<'_>, depth: usize) -> Result<Self, PlanError> {
        const WHAT: &str = "a condition";
        let malformed = |reader: &Reader<'_>| PlanError::from(reader.malformed(WHAT));
        if depth > PREDICATE_DEPTH_MAX {
            return Err(malformed(reader));
        }
        let kind = reader.u8(WHAT)?;
        let matcher = |reader: &mut Reader<'_>| {
            let number = reader.u8(WHAT)?;
            let op = reader.check(crate::MatchOp::from_stored(number), WHAT)?;
            let parts = (reader.str(WHAT)?, op, reader.str(WHAT)?);
            crate::plan_bytes::matcher_of(reader, parts)
        };
        Ok(match kind {
            1..=3 => {
                let count = reader.u32(WHAT)? as usize;
                if count > PREDICATE_NODES_MAX {
                    return Err(malformed(reader));
                }
                let mut items = Vec::new();
                for _ in 0..count {
                    items.push(Self::take(reader, depth + 1)?);
                }
                match (kind, items.len()) {
                    (1, _) => Self::All(items),
                    (2, _) => Self::Any(items),
                    (_, 1) => Self::Not(Box::new(items.remove(0))),
                    _ => return Err(malformed(reader)),
                }
            }
            4 => Self::Tag(matcher(reader)?),
            5 => {
                let (condition, field_type) = crate::plan_bytes::read_condition(reader)?;
                Self::Field(condition, field_type)
            }
            6 => Self::Text(matcher(reader)?),
            _ => return Err(malformed(reader)),
        })
    }
}

/// The rows of a series, as a tree looks at them.
pub(crate) struct Rows<'a> {
    pub(crate) count: usize,
    /// Returns the values of a field, if any row has one.
    pub(crate) column: &'a dyn Fn(&str) -> Option<&'a Column>,
}

impl MatchingRows {
    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Never, _) | (_, Self::Never) => Self::Never,
            (Self::Always, one) | (one, Self::Always) => one,
            (Self::Rows(a), Self::Rows(b)) => Self::Rows(a.iter().zip(&b).map(|(a, b)| *a && *b).collect()),
        }
    }

    fn or(self, other: Self) -> Self {
        match (self, other) {
            (Self::Always, _) | (_, Self::Always) => Self::Always,
            (Self::Never, one) | (one, Self::Never) => one,
            (Self::Rows(a), Self::Rows(b)) => Self::Rows(a.iter().zip(&b).map(|(a, b)| *a || *b).collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_types::Value;

    use super::*;
    use crate::{CompareOp, MatchOp, Values};

    fn tag(name: &str, value: &str) -> Predicate {
        Predicate::Tag(Matcher::new(name, MatchOp::Eq, value).expect("valid"))
    }

    fn above(literal: i64) -> Predicate {
        let condition = Condition { field: "f".into(), op: CompareOp::Gt, value: Value::I64(literal) };
        Predicate::Field(condition, FieldType::I64)
    }

    #[test]
    fn trees_are_decided_by_the_tags_first() {
        let key = SeriesKey::from_tags(&mut [("host", "a")]).expect("valid");
        let column = Column::I64(Values::dense(vec![1, 2, 3]));
        let lookup = |name: &str| (name == "f").then_some(&column);
        let rows = Rows { count: 3, column: &lookup };
        let holds = |tree: &Predicate| tree.holds(&key, Some(&rows));
        let marked = |marks: [bool; 3]| MatchingRows::Rows(marks.to_vec());
        let either = Predicate::Any(vec![tag("host", "b"), above(1)]);
        assert_eq!(holds(&either), marked([false, true, true]));
        assert_eq!(holds(&Predicate::Not(Box::new(either))), marked([true, false, false]));
        assert_eq!(holds(&Predicate::Any(vec![tag("host", "a"), above(1)])), MatchingRows::Always);
        assert_eq!(holds(&Predicate::All(vec![above(1), tag("host", "b")])), MatchingRows::Never);
        assert!(!Predicate::All(vec![above(1), tag("host", "b")]).may_hold(&key));
        assert!(Predicate::All(vec![above(1), tag("host", "a")]).may_hold(&key));
        assert!(Predicate::Not(Box::new(above(1))).may_hold(&key), "unknown without rows");
        assert_eq!(
            (holds(&Predicate::All(Vec::new())), holds(&Predicate::Any(Vec::new()))),
            (MatchingRows::Always, MatchingRows::Never)
        );
    }

    #[test]
    fn trees_read_back_and_are_bounded() {
        let text = Predicate::Text(Matcher::new("s", MatchOp::NotRe, "a.*").expect("valid"));
        let tree =
            Predicate::All(vec![Predicate::Any(vec![tag("host", "b"), above(1)]), Predicate::Not(Box::new(text))]);
        let mut bytes = vec![1];
        tree.put(&mut bytes);
        let read = |bytes: &[u8]| Predicate::take(&mut Reader::new(bytes, 1).expect("a version"), 0);
        assert_eq!(read(&bytes), Ok(tree));
        for len in 1..bytes.len() {
            assert!(read(&bytes[..len]).is_err(), "cut to {len}");
        }
        let nested = |depth| (0..depth).fold(above(1), |tree, _| Predicate::Not(Box::new(tree)));
        assert_eq!(nested(PREDICATE_DEPTH_MAX - 1).check(), Ok(()));
        assert!(nested(PREDICATE_DEPTH_MAX).check().is_err());
        assert!(Predicate::Any(vec![above(1); PREDICATE_NODES_MAX]).check().is_err());
    }
}
