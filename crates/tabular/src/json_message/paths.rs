//! Places in a JSON value, and the search for many of them in one pass.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Error as _, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer as _};
use serde_json::value::RawValue;

use crate::reader::excerpt;

/// Limit on the steps of a pointer. Each step reads its part of the message once more.
const STEPS_MAX: usize = 16;

/// A key of an object, or a JSON pointer (RFC 6901) such as `/readings/0/value`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JsonPath(Vec<String>);

impl JsonPath {
    /// Takes a text that begins with `/` as a pointer, and any other as a key.
    pub fn parse(text: &str) -> Result<Self, String> {
        let Some(pointer) = text.strip_prefix('/') else { return Ok(Self(vec![text.to_owned()])) };
        if pointer.split('~').skip(1).any(|rest| !rest.starts_with(['0', '1'])) {
            return Err(format!("{text:?} is no JSON pointer: write ~ as ~0, and / in a key as ~1"));
        }
        let steps: Vec<String> = pointer.split('/').map(|step| step.replace("~1", "/").replace("~0", "~")).collect();
        match steps.len() {
            ..=STEPS_MAX => Ok(Self(steps)),
            count => Err(format!("the pointer has {count} steps, over the limit of {STEPS_MAX}")),
        }
    }

    /// Returns the last key.
    pub fn name(&self) -> &str {
        self.0.last().map_or("", String::as_str)
    }
}

/// Numbered paths, merged by their first steps.
#[derive(Default, Debug)]
pub(super) struct PathTree {
    /// Numbers of the paths that end here.
    ends: Vec<usize>,
    /// Trees of the next steps, each with a number of its own among them.
    steps: BTreeMap<String, (usize, PathTree)>,
}

impl PathTree {
    pub(super) fn new<'a>(paths: impl Iterator<Item = &'a JsonPath>) -> Self {
        let mut root = Self::default();
        for (number, path) in paths.enumerate() {
            let end = path.0.iter().fold(&mut root, |tree, step| {
                let count = tree.steps.len();
                &mut tree.steps.entry(step.clone()).or_insert((count, Self::default())).1
            });
            end.ends.push(number);
        }
        root
    }

    /// Sets the text at each path's number, unless the value there is missing or null. `json` is an object or array.
    pub(super) fn find<'a>(&self, json: &'a str, found: &mut [Option<&'a str>]) -> serde_json::Result<()> {
        let mut reader = serde_json::Deserializer::from_str(json);
        reader.deserialize_any(PathSearch { tree: self, found })?;
        reader.end()
    }

    fn take<'a>(&self, value: &'a RawValue, found: &mut [Option<&'a str>]) -> serde_json::Result<()> {
        let text = value.get();
        self.ends.iter().for_each(|number| found[*number] = Some(text).filter(|text| *text != "null"));
        if !self.steps.is_empty() && text.starts_with(['{', '[']) { self.find(text, found) } else { Ok(()) }
    }
}

/// A key that is copied only if it has escapes.
#[derive(Deserialize)]
struct JsonKey<'a>(#[serde(borrow)] Cow<'a, str>);

struct PathSearch<'t, 'a> {
    tree: &'t PathTree,
    found: &'t mut [Option<&'a str>],
}

impl<'a> Visitor<'a> for PathSearch<'_, 'a> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut members: A) -> Result<(), A::Error> {
        let mut seen = vec![false; self.tree.steps.len()];
        while let Some(JsonKey(key)) = members.next_key()? {
            let Some((number, tree)) = self.tree.steps.get(&*key) else {
                members.next_value::<IgnoredAny>()?;
                continue;
            };
            if std::mem::replace(&mut seen[*number], true) {
                return Err(A::Error::custom(format!("the key {} is given twice", excerpt(&key))));
            }
            tree.take(members.next_value()?, self.found).map_err(A::Error::custom)?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut elements: A) -> Result<(), A::Error> {
        for index in 0_usize.. {
            let Some(element) = elements.next_element()? else { break };
            if let Some((_, tree)) = self.tree.steps.get(&index.to_string()) {
                tree.take(element, self.found).map_err(A::Error::custom)?;
            }
        }
        Ok(())
    }
}
