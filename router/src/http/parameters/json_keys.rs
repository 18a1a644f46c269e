//! Reads the keys of a JSON object as InfluxDB does, by the rules of Go: their case does not matter, null stands for a
//! missing key, and the last of a name counts. Pure.

use std::fmt;

use meridian_types::Failure;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::clip::clip;
use crate::http::write::bad_request;
use crate::ignored_input::IgnoredInput;

/// The members of an object that are not read yet, in their order and with their repetitions.
#[derive(Debug, Default)]
pub(in crate::http) struct JsonKeys<'a> {
    members: Vec<(String, &'a RawValue)>,
    /// Names that were read, and had more than one value.
    repeated: Vec<&'static str>,
}

impl<'a> JsonKeys<'a> {
    /// Removes a key, and returns its value.
    pub(in crate::http) fn take<T: Deserialize<'a>>(&mut self, name: &'static str) -> Result<Option<T>, Failure> {
        let members = self.members.extract_if(.., |(key, _)| key.eq_ignore_ascii_case(name));
        let mut values: Vec<_> = members.map(|(_, value)| value).filter(|value| !is_null(value)).collect();
        if values.len() > 1 {
            self.repeated.push(name);
        }
        let invalid = |error: serde_json::Error| {
            bad_request(format!("key {name:?} has an invalid value: {}", clip(&error.to_string(), 200)))
        };
        values.pop().map(|value| serde_json::from_str(value.get()).map_err(invalid)).transpose()
    }

    /// Adds the keys that were not read to `ignored`, but for the `inert` ones and those that are null.
    pub(in crate::http) fn ignore_rest(mut self, inert: &[&str], ignored: &mut IgnoredInput) {
        let is_inert = |key: &str| inert.iter().any(|name| name.eq_ignore_ascii_case(key));
        self.members.retain(|(key, value)| !is_null(value) && !is_inert(key));
        self.describe_rest(ignored);
    }

    /// Refuses any key that was not read, and any that is repeated. `known` names are suggested in its place.
    pub(in crate::http) fn refuse_rest(self, known: &[&str]) -> Result<(), Failure> {
        let mut rest = IgnoredInput::default();
        self.describe_rest(&mut rest);
        rest.refuse(known)
    }

    fn describe_rest(&self, rest: &mut IgnoredInput) {
        for (key, _) in &self.members {
            rest.add(format_args!("key {:?}", clip(key, 64)));
        }
        for name in &self.repeated {
            rest.add(format_args!("more than one value of key {name:?}"));
        }
    }
}

fn is_null(value: &RawValue) -> bool {
    value.get() == "null"
}

impl<'de> Deserialize<'de> for JsonKeys<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(MemberVisitor)
    }
}

struct MemberVisitor;

impl<'de> Visitor<'de> for MemberVisitor {
    type Value = JsonKeys<'de>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut keys = JsonKeys::default();
        while let Some(member) = map.next_entry()? {
            keys.members.push(member);
        }
        Ok(keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the value of `count`, and the first ignored input.
    fn read(json: &str) -> Result<(Option<u8>, Option<String>), String> {
        let mut keys: JsonKeys<'_> = serde_json::from_str(json).expect("an object");
        let count = keys.take("count").map_err(|failure| failure.message)?;
        let mut ignored = IgnoredInput::default();
        keys.ignore_rest(&["orgID"], &mut ignored);
        Ok((count, ignored.first().map(str::to_owned)))
    }

    #[test]
    fn keys_are_read_by_the_rules_of_go() {
        assert_eq!(read(r#"{"COUNT": 1, "orgId": "o", "other": null}"#), Ok((Some(1), None)));
        assert_eq!(read(r#"{"count": 1, "Count" : null }"#), Ok((Some(1), None)));
        assert_eq!(read(r#"{"count": null, "a\nb": 1}"#), Ok((None, Some(r#"key "a\nb""#.into()))));
        let repeated = Some(r#"more than one value of key "count""#.into());
        assert_eq!(read(r#"{"count": 1, "Count": 2}"#), Ok((Some(2), repeated)));
        assert!(read(r#"{"count": "1"}"#).expect_err("no number").starts_with(r#"key "count" has an invalid value"#));
    }
}
