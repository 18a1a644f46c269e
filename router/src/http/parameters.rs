//! Sorts the parameters of a request by name: those that take effect, those that cannot change the result, those that
//! are refused, and the unknown ones. InfluxDB and Prometheus ignore unknown names, and their clients rely on that.
//! Deletes, drops and Meridian's own paths refuse them. Pure.

mod json_keys; // the same for the keys of JSON bodies

use std::borrow::Cow;
use std::collections::BTreeMap;

use axum::http::{HeaderMap, Uri};
use meridian_types::Failure;

use super::write::bad_request;
use crate::clip::clip;
use crate::config::Config;
use crate::ignored_input::IgnoredInput;
use crate::named_database::{DATABASE_PARAMETERS, NamedDatabase};

pub(super) use json_keys::JsonKeys;

/// Parameters that change neither what is stored nor what is answered, on any path. Listed in docs/reference/http.md.
const INERT: [&str; 6] = ["org", "orgID", "u", "p", "consistency", "_"];
/// Meridian's own parameters on the paths of others. They keep statements from running, so no value may be ignored.
const OWN: [&str; 2] = ["explain", "read_only"];
/// Parameters by which clients name a time zone. No path may ignore them, nor [`DATABASE_PARAMETERS`].
const ZONE: [&str; 3] = ["tz", "time_zone", "timezone"];

/// Names and values, in the order of their form.
pub(super) type FormPairs<'a> = Vec<(Cow<'a, str>, Cow<'a, str>)>;

/// The parameters that a path knows.
#[derive(Clone, Copy, Debug)]
pub(super) struct KnownParameters<'k> {
    /// Those that take effect.
    pub(super) used: &'k [&'k str],
    /// Those that cannot change the result.
    pub(super) inert: &'k [&'k str],
    /// Those that ask for something that is not served, each with a remedy.
    pub(super) refused: &'k [(&'k str, &'k str)],
}

/// The parameters of a request, without those that are empty.
#[derive(Debug, Default)]
pub(super) struct Parameters<'a> {
    values: BTreeMap<Cow<'a, str>, Cow<'a, str>>,
    database: NamedDatabase,
    /// Unknown and repeated parameters. The handler adds other such input, and then reports or refuses it.
    pub(super) ignored: IgnoredInput,
}

impl<'k> KnownParameters<'k> {
    pub(super) const fn only(used: &'k [&'k str]) -> Self {
        Self { used, inert: &[], refused: &[] }
    }
}

impl<'a> Parameters<'a> {
    /// Reads the query string of a path that refuses all parameters but those `known`.
    pub(super) fn of_uri(uri: &'a Uri, known: &[&str]) -> Result<Self, Failure> {
        let parameters = Self::ignoring_unknown(uri, KnownParameters::only(known))?;
        parameters.ignored.refuse(known)?;
        Ok(parameters)
    }

    /// Reads the query string of a path that ignores unknown parameters.
    pub(super) fn ignoring_unknown(uri: &'a Uri, known: KnownParameters<'_>) -> Result<Self, Failure> {
        Self::default().with_pairs(form_pairs(uri.query().unwrap_or_default().as_bytes())?, known)
    }

    /// Adds the pairs of a form. As in Go, they take the place of those before, and the first of a name counts.
    pub(super) fn with_pairs(mut self, pairs: FormPairs<'a>, known: KnownParameters<'_>) -> Result<Self, Failure> {
        let mut added = BTreeMap::new();
        for (name, value) in pairs.into_iter().filter(|(_, value)| !value.is_empty()) {
            if let Some((_, remedy)) = known.refused.iter().find(|(refused, _)| *refused == name) {
                return Err(bad_request(format!("parameter {name:?} is not supported: {remedy}")));
            }
            if !known.used.contains(&&*name) {
                if DATABASE_PARAMETERS.contains(&&*name) || ZONE.contains(&&*name) {
                    return Err(bad_request(format!("parameter {name:?} is not supported here: leave it out")));
                }
                if !INERT.contains(&&*name) && !known.inert.contains(&&*name) {
                    self.ignored.add(format_args!("parameter {:?}", clip(&name, 64)));
                }
                continue;
            }
            self.database.add_parameter(&name, &value)?;
            match added.get(&name) {
                None => _ = added.insert(name, value),
                Some(first) if *first == value => {}
                Some(_) if OWN.contains(&&*name) => {
                    let text = format!("parameter {name:?} is given twice with different values: give one");
                    return Err(bad_request(text));
                }
                Some(_) => self.ignored.add(format_args!("a second value of parameter {name:?}")),
            }
        }
        self.values.append(&mut added);
        Ok(self)
    }

    /// Returns the database that these parameters and the headers of their request name.
    pub(super) fn database(&self, config: &Config, headers: &HeaderMap) -> Result<NamedDatabase, Failure> {
        self.database.clone().with_headers(config, headers)
    }

    /// Returns the value of a parameter; empty if it is missing.
    pub(super) fn text(&self, name: &str) -> &str {
        self.values.get(name).map_or("", |value| value)
    }

    /// Returns the value of a parameter, if it is given.
    pub(super) fn given(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(|value| &**value)
    }

    /// Returns the value of a parameter that is true or false.
    pub(super) fn switch(&self, name: &str) -> Result<bool, Failure> {
        match &*self.text(name).to_ascii_lowercase() {
            "" | "0" | "f" | "false" | "no" | "off" => Ok(false),
            "1" | "t" | "true" | "yes" | "on" => Ok(true),
            other => Err(bad_request(format!("{name} is {:?}: use true or false", clip(other, 32)))),
        }
    }

    /// Returns the value of a parameter that is a count, if it is given.
    pub(super) fn count(&self, name: &str) -> Result<Option<usize>, Failure> {
        let invalid = |text| bad_request(format!("{name} is {:?}: use a whole number, 0 or more", clip(text, 32)));
        self.given(name).map(|text| text.parse().map_err(|_| invalid(text))).transpose()
    }
}

/// Decodes a query string or a form.
pub(super) fn form_pairs(form: &[u8]) -> Result<FormPairs<'_>, Failure> {
    serde_urlencoded::from_bytes(form).map_err(|error| bad_request(format!("the form is malformed: {error}")))
}

/// Asserts that the OpenAPI document describes each of these parameters of an operation.
#[cfg(test)]
pub(super) fn assert_documented(method: &str, path: &str, names: &[&str]) {
    let document: serde_json::Value = serde_json::from_str(&super::openapi_document()).expect("JSON");
    let documented = document["paths"][path][method]["parameters"].as_array().expect("it has parameters");
    for name in names {
        assert!(documented.iter().any(|parameter| parameter["name"] == *name), "{path} does not describe {name}");
    }
}
