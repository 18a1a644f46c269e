//! Checks the names of parameters and JSON keys. Each takes effect, is known to change nothing, or is refused: a
//! misspelt `precision` or `predicate` must not pass as a missing one. Pure.

use std::borrow::Cow;
use std::collections::BTreeMap;

use axum::http::Uri;
use meridian_types::Failure;
use serde_json::Value as Json;

use super::write::bad_request;
use crate::state::clip;

/// Parameters that change neither what is stored nor what is answered, on any path. Listed in docs/http.md.
const INERT: [&str; 6] = ["org", "orgID", "u", "p", "consistency", "_"];

/// The keys of a JSON object that its struct has no field for.
pub(super) type OtherKeys = BTreeMap<String, Json>;

/// Names and values, in the order of their form.
type FormPairs<'a> = Vec<(Cow<'a, str>, Cow<'a, str>)>;

/// Parameters by name, without those that are empty.
#[derive(Debug, Default)]
pub(super) struct Parameters<'a>(BTreeMap<Cow<'a, str>, Cow<'a, str>>);

impl<'a> Parameters<'a> {
    /// Reads the query string of a path that takes the parameters `known`.
    pub(super) fn of_uri(uri: &'a Uri, known: &[&str]) -> Result<Self, Failure> {
        Self::default().with_form(uri.query().unwrap_or_default().as_bytes(), known)
    }

    /// Adds parameters in the encoding of forms. They take the place of those before, as in InfluxDB.
    pub(super) fn with_form(self, form: &'a [u8], known: &[&str]) -> Result<Self, Failure> {
        self.with_pairs(form_pairs(form)?, known)
    }

    /// Adds names and values, likewise.
    pub(super) fn with_pairs(mut self, pairs: FormPairs<'a>, known: &[&str]) -> Result<Self, Failure> {
        let mut added = BTreeMap::new();
        for (name, value) in pairs.into_iter().filter(|(name, value)| !value.is_empty() && !INERT.contains(&&**name)) {
            if !known.contains(&&*name) {
                return Err(unknown("parameter", &name, known));
            }
            if added.get(&name).is_some_and(|first| *first != value) {
                return Err(bad_request(format!("parameter {name:?} is given twice with different values: give one")));
            }
            added.insert(name, value);
        }
        self.0.append(&mut added);
        Ok(self)
    }

    /// Returns the value of a parameter; empty if it is missing.
    pub(super) fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", |value| value)
    }

    /// Returns the value of a parameter that is true or false.
    pub(super) fn switch(&self, name: &str) -> Result<bool, Failure> {
        match &*self.text(name).to_ascii_lowercase() {
            "" | "0" | "false" | "no" | "off" => Ok(false),
            "1" | "true" | "yes" | "on" => Ok(true),
            other => Err(bad_request(format!("{name} is {:?}: use true or false", clip(other, 32)))),
        }
    }
}

/// Decodes a query string or a form.
pub(super) fn form_pairs(form: &[u8]) -> Result<FormPairs<'_>, Failure> {
    serde_urlencoded::from_bytes(form).map_err(|error| bad_request(format!("the form is malformed: {error}")))
}

/// Refuses a key that has a value and is not among the `inert` ones. `known` are for the message.
pub(super) fn check_keys(others: &OtherKeys, known: &[&str], inert: &[&str]) -> Result<(), Failure> {
    match others.iter().find(|(key, value)| !value.is_null() && !inert.contains(&key.as_str())) {
        Some((key, _)) => Err(unknown("key", key, known)),
        None => Ok(()),
    }
}

fn unknown(what: &str, name: &str, known: &[&str]) -> Failure {
    let instead = if known.is_empty() { String::new() } else { format!(", or use one of {}", known.join(", ")) };
    bad_request(format!("{what} {:?} is not supported here: leave it out{instead}", clip(name, 64)))
}
