//! Places in a message, and the search for many of them in one pass. A step into a string reads it as JSON.

use std::collections::BTreeMap;
use std::fmt;

use super::{Datum, MessageNode, field, json};
use crate::reader::excerpt;

/// Limit on the steps of a pointer. Each step reads its part of the message once more.
pub(super) const STEPS_MAX: usize = 16;

/// A key of an object, a JSON pointer (RFC 6901) such as `/readings/0/value`, or the empty pointer for a whole value.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct MessagePath {
    /// Steps from the place of the rows towards the outermost value, which come before the others.
    ups: usize,
    steps: Vec<String>,
}

impl MessagePath {
    /// Takes an empty text and one that begins with `/` as a pointer, and any other as a key.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let Some(pointer) = text.strip_prefix('/') else { return Ok(Self { ups: 0, steps: vec![text.to_owned()] }) };
        if pointer.split('~').skip(1).any(|rest| !rest.starts_with(['0', '1'])) {
            return Err(format!("invalid JSON pointer {text:?}: write ~ as ~0, and / in a key as ~1"));
        }
        let steps: Vec<String> = pointer.split('/').map(|step| step.replace("~1", "/").replace("~0", "~")).collect();
        match steps.len() {
            ..=STEPS_MAX => Ok(Self { ups: 0, steps }),
            count => Err(format!("the pointer has {count} steps, over the limit of {STEPS_MAX}")),
        }
    }

    /// Parses a place in the rows at `rows`. Each `..` at its start goes one step back on the way to the rows.
    pub fn parse_in_rows(text: &str, rows: &Self) -> Result<Self, String> {
        let ups = text.split('/').take_while(|step| *step == "..").count();
        if ups > rows.steps.len() {
            return Err(format!("{text:?} leads out of the message, whose rows are at {rows}"));
        }
        Ok(Self { ups, ..Self::parse(&text[(3 * ups).saturating_sub(1)..])? })
    }

    /// Returns the last key, which is empty for a whole value.
    pub fn name(&self) -> &str {
        self.steps.last().map_or("", String::as_str)
    }

    pub(super) fn is_whole(&self) -> bool {
        self.steps.is_empty()
    }

    pub(super) fn steps(&self) -> &[String] {
        &self.steps
    }

    /// Returns the way from the outermost value, if this place is outside of the rows.
    pub(super) fn outside(&self, rows: &Self) -> Option<Self> {
        let shared = &rows.steps[..rows.steps.len().saturating_sub(self.ups)];
        (self.ups > 0).then(|| Self { ups: 0, steps: [shared, &self.steps].concat() })
    }
}

impl fmt::Display for MessagePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps = self.steps.iter().map(|step| format!("/{}", step.replace('~', "~0").replace('/', "~1")));
        write!(f, "{:?}", steps.collect::<String>())
    }
}

/// The purpose of a place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Use {
    /// A tag, a field, the time or the measurement.
    Value,
    /// A field that is a number.
    Number,
    /// It is only looked at, and may have another use too.
    Probe,
    /// It is not among all keys of the object around it.
    Reserved,
}

/// Places, merged by their first steps. Each step has a number, and the whole value has 0.
#[derive(Default, Debug)]
pub(super) struct PathTree {
    root: Branch,
    last_number: usize,
}

#[derive(Default, Debug)]
pub(super) struct Branch {
    number: usize,
    /// True if the value is stored, and if it is stored as a number.
    is_value: bool,
    is_number: bool,
    is_probed: bool,
    is_reserved: bool,
    steps: BTreeMap<String, Branch>,
}

impl PathTree {
    /// Adds a place, and returns its number.
    pub(super) fn add(&mut self, path: &MessagePath, usage: Use) -> usize {
        let end = path.steps.iter().fold(&mut self.root, |branch, step| {
            branch.steps.entry(step.clone()).or_insert_with(|| {
                self.last_number += 1;
                Branch { number: self.last_number, ..Branch::default() }
            })
        });
        end.is_value |= matches!(usage, Use::Value | Use::Number);
        end.is_number |= usage == Use::Number;
        end.is_probed |= usage == Use::Probe;
        end.is_reserved |= usage == Use::Reserved;
        end.number
    }

    pub(super) fn numbers(&self) -> usize {
        self.last_number + 1
    }

    pub(super) fn reads_whole_value(&self) -> bool {
        self.root.is_value
    }

    pub(super) fn has_steps(&self) -> bool {
        !self.root.steps.is_empty()
    }

    pub(super) fn branch(&self, path: &MessagePath) -> Option<&Branch> {
        path.steps.iter().try_fold(&self.root, |branch, step| branch.step(step))
    }

    /// Sets the value at the number of each place that the message has.
    pub(super) fn find<'a>(&self, node: impl MessageNode<'a>, found: &mut [Option<Datum<'a>>]) -> Result<(), String> {
        if self.root.steps.is_empty() {
            node.validate()?;
        }
        self.root.find(node, found)
    }
}

impl Branch {
    pub(super) fn step(&self, key: &str) -> Option<&Self> {
        self.steps.get(key)
    }

    /// True if the place is not among all keys of the object around it.
    pub(super) fn is_taken(&self) -> bool {
        self.is_value || self.is_reserved
    }

    fn find<'a>(&self, node: impl MessageNode<'a>, found: &mut [Option<Datum<'a>>]) -> Result<(), String> {
        let mut datum = node.datum();
        match &datum {
            _ if self.steps.is_empty() => {}
            Datum::Object | Datum::Array => node.children(|step, child| {
                let key = step.text();
                match self.step(&key) {
                    None => Ok(()),
                    Some(branch) if found[branch.number].is_none() => branch.find(child, found),
                    Some(_) => Err(format!("the key {} is given twice", excerpt(&key))),
                }
            })?,
            Datum::Text(text) => self.find_in_string(text, found)?,
            _ => {}
        }
        if self.is_number && matches!(datum, Datum::Object) {
            datum = field::variable_scale_decimal(node).unwrap_or(Datum::Object);
        }
        // Of the other places, it only matters that they were seen.
        found[self.number] = Some(if self.is_value || self.is_probed { datum } else { Datum::Null });
        Ok(())
    }

    fn find_in_string(&self, text: &str, found: &mut [Option<Datum<'_>>]) -> Result<(), String> {
        let Some(node) = json::embedded(text) else { return Ok(()) };
        let mut inner = vec![None; found.len()];
        self.find(node, &mut inner)?;
        for (slot, datum) in found.iter_mut().zip(inner).filter(|pair| pair.1.is_some()) {
            *slot = datum.map(Datum::into_owned);
        }
        Ok(())
    }
}

/// A function of a value in any format. One in a string is JSON, whatever the format of its message is.
pub(super) trait NodeVisitor {
    fn visit<'a>(&mut self, node: impl MessageNode<'a>) -> Result<(), String>;
}

/// Visits the value behind the steps, if there is one.
pub(super) fn visit_at<'a>(
    node: impl MessageNode<'a>,
    steps: &[String],
    visitor: &mut impl NodeVisitor,
) -> Result<(), String> {
    let datum = node.datum();
    if let Datum::Text(text) = &datum
        && let Some(inner) = json::embedded(text)
    {
        return visit_at(inner, steps, visitor);
    }
    match steps.split_first() {
        None => visitor.visit(node),
        Some((first, rest)) if datum.has_children() => {
            node.children(|step, child| if step.text() == **first { visit_at(child, rest, visitor) } else { Ok(()) })
        }
        Some(_) => Ok(()),
    }
}
