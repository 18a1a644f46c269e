//! Reads YAML into trees whose nodes know their positions. A scalar stays the text that was written, as it does for the
//! string fields of Prometheus: `severity: 1.10` and `page: no` are labels like any other.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use granit_parser::{Event, Marker, Parser, ScalarStyle, ScanError, Span, StrInput};

use crate::file::RuleFileError;

const DEPTH_MAX: usize = 32;
/// Limit on the nodes and bytes that aliases stand for.
const ALIASED_SIZE_MAX: usize = 4 << 20;

/// A key of a mapping, and its value.
pub(crate) type YamlEntry = (Rc<YamlNode>, Rc<YamlNode>);

/// A value, and the line and column at which it begins.
#[derive(Debug)]
pub(crate) struct YamlNode {
    line: usize,
    column: usize,
    pub(crate) value: YamlValue,
    /// The number of nodes and bytes in it, with aliases expanded.
    size: usize,
    /// The depth of nesting, with aliases expanded.
    height: usize,
}

#[derive(Debug)]
pub(crate) enum YamlValue {
    Null,
    Text(String),
    List(Vec<Rc<YamlNode>>),
    /// Keys are texts, and differ.
    Map(Vec<YamlEntry>),
}

struct YamlReader<'a> {
    events: Parser<'a, StrInput<'a>>,
    anchors: BTreeMap<usize, Rc<YamlNode>>,
    aliased_size: usize,
}

/// Returns all documents of a text.
pub(crate) fn documents(text: &str) -> Result<Vec<Rc<YamlNode>>, RuleFileError> {
    let mut reader = YamlReader { events: Parser::new_from_str(text), anchors: BTreeMap::new(), aliased_size: 0 };
    let mut documents = Vec::new();
    while let Some((event, span)) = reader.events.next_event().transpose().map_err(invalid)? {
        documents.extend(reader.node(event, span, 0)?);
    }
    Ok(documents)
}

impl YamlNode {
    /// Returns an error at this node.
    pub(crate) fn error(&self, reason: impl Into<String>) -> RuleFileError {
        RuleFileError { line: self.line, column: self.column, reason: reason.into() }
    }

    /// Returns a scalar. Null is empty.
    pub(crate) fn text(&self) -> Result<&str, RuleFileError> {
        match &self.value {
            YamlValue::Null => Ok(""),
            YamlValue::Text(text) => Ok(text),
            _ => Err(self.error("a text is expected here: put it in quotes if it begins with { or [")),
        }
    }

    /// Returns the items of a list. Null has none.
    pub(crate) fn items(&self) -> Result<&[Rc<Self>], RuleFileError> {
        match &self.value {
            YamlValue::Null => Ok(&[]),
            YamlValue::List(items) => Ok(items),
            _ => Err(self.error("a list is expected here: begin each item with a dash")),
        }
    }

    /// Returns the keys and values of a mapping. Null has none.
    pub(crate) fn entries(&self) -> Result<&[YamlEntry], RuleFileError> {
        match &self.value {
            YamlValue::Null => Ok(&[]),
            YamlValue::Map(entries) => Ok(entries),
            _ => Err(self.error("keys with values are expected here: check the indentation")),
        }
    }

    /// Returns the value of a key, if this is a mapping that has one.
    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        let found = self.entries().ok()?.iter().find(|(own, _)| own.text().is_ok_and(|own| own == key));
        found.map(|(_, value)| &**value).filter(|value| !matches!(value.value, YamlValue::Null))
    }
}

impl YamlReader<'_> {
    /// Reads the node that an event begins, if it begins one.
    fn node(&mut self, event: Event<'_>, span: Span, depth: usize) -> Result<Option<Rc<YamlNode>>, RuleFileError> {
        let too_deep = || error_at(&span.start, format!("values are nested over {DEPTH_MAX} deep"));
        let (value, anchor) = match event {
            _ if depth > DEPTH_MAX => return Err(too_deep()),
            Event::Alias { anchor_id, .. } => return self.alias(anchor_id, &span.start).map(Some),
            Event::Scalar { value, style, anchor_id, .. } => {
                let is_null = matches!(style, ScalarStyle::Plain { .. })
                    && matches!(&*value, "" | "~" | "null" | "Null" | "NULL");
                (if is_null { YamlValue::Null } else { YamlValue::Text(value.into_owned()) }, anchor_id)
            }
            Event::SequenceStart { anchor_id, .. } => (YamlValue::List(self.children(depth)?), anchor_id),
            Event::MappingStart { anchor_id, .. } => (YamlValue::Map(merged(&self.children(depth)?)?), anchor_id),
            _ => return Ok(None),
        };
        let (children, bytes) = match &value {
            YamlValue::Null => (Vec::new(), 0),
            YamlValue::Text(text) => (Vec::new(), text.len()),
            YamlValue::List(items) => (Vec::from_iter(items), 0),
            YamlValue::Map(entries) => (entries.iter().flat_map(|(key, value)| [key, value]).collect(), 0),
        };
        let size = 1 + bytes + children.iter().map(|child| child.size).sum::<usize>();
        let height = 1 + children.iter().map(|child| child.height).max().unwrap_or(0);
        if height > DEPTH_MAX {
            return Err(too_deep());
        }
        let node = Rc::new(YamlNode { line: span.start.line(), column: span.start.col() + 1, value, size, height });
        if anchor != 0 {
            self.anchors.insert(anchor, Rc::clone(&node));
        }
        Ok(Some(node))
    }

    fn children(&mut self, depth: usize) -> Result<Vec<Rc<YamlNode>>, RuleFileError> {
        let mut children = Vec::new();
        while let Some((event, span)) = self.events.next_event().transpose().map_err(invalid)?
            && !matches!(event, Event::SequenceEnd { .. } | Event::MappingEnd { .. })
        {
            children.extend(self.node(event, span, depth + 1)?);
        }
        Ok(children)
    }

    fn alias(&mut self, anchor: usize, at: &Marker) -> Result<Rc<YamlNode>, RuleFileError> {
        let node = self.anchors.get(&anchor).ok_or_else(|| error_at(at, "the alias is inside its own value".into()))?;
        self.aliased_size += node.size;
        if self.aliased_size > ALIASED_SIZE_MAX {
            return Err(error_at(at, format!("aliases stand for over {ALIASED_SIZE_MAX} bytes: split the file")));
        }
        Ok(Rc::clone(node))
    }
}

/// Pairs keys with values, and adds the entries of the mappings behind `<<` whose keys are new.
fn merged(children: &[Rc<YamlNode>]) -> Result<Vec<YamlEntry>, RuleFileError> {
    let (mut entries, mut keys, mut bases) = (Vec::new(), BTreeSet::new(), Vec::new());
    for [key, value] in children.as_chunks().0 {
        match (key.text()?, &value.value) {
            ("<<", YamlValue::List(items)) => bases.extend(items),
            ("<<", _) => bases.push(value),
            (name, _) if keys.insert(name) => entries.push((Rc::clone(key), Rc::clone(value))),
            (name, _) => return Err(key.error(format!("the key {name:?} is repeated: give it once"))),
        }
    }
    for base in bases {
        let new = base.entries()?.iter().filter(|(key, _)| key.text().is_ok_and(|name| keys.insert(name)));
        entries.extend(new.cloned());
    }
    Ok(entries)
}

fn invalid(error: ScanError) -> RuleFileError {
    error_at(error.marker(), format!("invalid YAML: {}", error.info()))
}

fn error_at(marker: &Marker, reason: String) -> RuleFileError {
    RuleFileError { line: marker.line(), column: marker.col() + 1, reason }
}
