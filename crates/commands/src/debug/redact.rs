//! Keeps rows and secrets out of a debug bundle, and with `--redact` also names and the texts of queries. A name gets
//! the same number in all files of a bundle. What is not known to be harmless is hidden. Pure.

use std::collections::BTreeMap;

use meridian_proto::v1;
use meridian_types::Timestamp;
use serde_json::{Value, json};

const HIDDEN: &str = "[hidden]";
/// Names that Meridian or the system has chosen.
const BUILT_IN_NAMES: [&str; 7] = ["default", "autogen", "admin", "catalogue", "localhost", "127.0.0.1", "0.0.0.0"];
/// Keys of records, and fields of log lines, whose values are names.
const NAME_KEYS: [&str; 9] =
    ["name", "database", "placement", "region", "zone", "provider", "store", "stores", "shard_by"];
/// Fields of log lines whose values are ids or words of Meridian.
const PLAIN_FIELDS: [&str; 12] = [
    "node",
    "shard",
    "group",
    "replica",
    "index",
    "leader",
    "code",
    "outcome",
    "endpoint",
    "took",
    "trace",
    "overrides",
];
/// Fields of log lines with an error message, which may quote the rows of a request.
const ERROR_FIELDS: [&str; 4] = ["why", "failure", "error", "reason"];

/// See the module.
#[derive(Debug)]
pub(super) struct Redactor {
    /// The number of each name; `None` if names are shown.
    names: Option<BTreeMap<String, usize>>,
}

impl Redactor {
    /// With `names`, hides these wherever they occur, and all others where a name must stand.
    pub(super) fn new(names: Option<Vec<String>>) -> Self {
        let chosen =
            |names: Vec<String>| names.into_iter().filter(|name| !BUILT_IN_NAMES.contains(&&**name)).zip(1..).collect();
        Self { names: names.map(chosen) }
    }

    /// Hides the names in a record of the status.
    pub(super) fn record(&mut self, record: &mut Value) {
        // Names first, since sentences may repeat them.
        self.visit(record, false, &mut |redactor, text, is_name| {
            if is_name {
                redactor.name(text);
            }
        });
        self.visit(record, false, &mut |redactor, text, is_name| {
            *text = if is_name { redactor.name(text) } else { redactor.text(text) };
        });
    }

    pub(super) fn log_line(&mut self, line: v1::LogLine) -> Value {
        let time = Timestamp::default().saturating_add(line.time).to_string();
        let mut record =
            json!({ "time": time, "level": line.level, "target": line.target, "message": self.text(&line.message) });
        for v1::NamedText { name, text } in line.fields {
            let is_plain =
                PLAIN_FIELDS.contains(&&*name) || text.parse::<f64>().is_ok() || text.parse::<bool>().is_ok();
            record[&name] = Value::String(match &self.names {
                None if ERROR_FIELDS.contains(&&*name) => without_quotes(&text),
                None => text,
                Some(_) if NAME_KEYS.contains(&&*name) => self.name(&text),
                Some(_) if is_plain => self.text(&text),
                Some(_) => HIDDEN.to_owned(),
            });
        }
        record
    }

    pub(super) fn query(&mut self, query: v1::LoggedQuery) -> v1::LoggedQuery {
        if self.names.is_none() {
            // An error may quote a value, such as one that cannot be cast.
            return v1::LoggedQuery { error: without_quotes(&query.error), ..query };
        }
        let hidden = |text: &str| if text.is_empty() { String::new() } else { HIDDEN.to_owned() };
        v1::LoggedQuery {
            text: hidden(&query.text),
            error: hidden(&query.error),
            client: hidden(&query.client),
            databases: query.databases.iter().map(|name| self.name(name)).collect(),
            token: self.name(&query.token),
            router: self.text(&query.router),
            ..query
        }
    }

    /// Returns the value of a setting. Files with secrets are named by their paths, and no URL should have any.
    pub(super) fn setting(&self, value: &str) -> String {
        let unit = value.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
        let is_amount = unit.len() < value.len() && unit.len() <= 3 && value.matches('.').count() <= 1;
        let is_plain = is_amount || ["", "true", "false", "auto"].contains(&value);
        let may_have_secret = value.contains("://") && value.contains(['@', '?']);
        if may_have_secret || self.names.is_some() && !is_plain { HIDDEN.to_owned() } else { value.to_owned() }
    }

    /// Hides the known names in a sentence or an address, and all that it quotes.
    pub(super) fn text(&self, text: &str) -> String {
        let Some(names) = &self.names else { return text.to_owned() };
        let word = |word: &str| names.get(word).map(|number| format!("name-{number}"));
        if let Some(whole) = word(text) {
            return whole;
        }
        // A name of one letter tells nothing, and may be an article.
        let word = |text: &str| word(text).filter(|_| text.len() > 1);
        let (text, mut shown) = (without_locations(&without_quotes(text)), String::new());
        for piece in text.split_inclusive(|c: char| !c.is_alphanumeric() && !"_-.".contains(c)) {
            let core = piece.trim_end_matches(|c: char| !c.is_alphanumeric() && c != '_');
            // A policy is stored as `database.policy`.
            let parts =
                || Vec::from_iter(core.split('.').map(|part| word(part).unwrap_or_else(|| part.to_owned()))).join(".");
            shown += &word(core).unwrap_or_else(|| if is_address(core) { HIDDEN.to_owned() } else { parts() });
            shown += &piece[core.len()..];
        }
        shown
    }

    fn name(&mut self, name: &str) -> String {
        match &mut self.names {
            Some(names) if !name.is_empty() && !BUILT_IN_NAMES.contains(&name) => {
                let next = names.len() + 1;
                format!("name-{}", names.entry(name.to_owned()).or_insert(next))
            }
            _ => name.to_owned(),
        }
    }

    fn visit(&mut self, value: &mut Value, is_name: bool, change: &mut impl FnMut(&mut Self, &mut String, bool)) {
        match value {
            Value::String(text) => change(self, text, is_name),
            Value::Array(all) => all.iter_mut().for_each(|one| self.visit(one, is_name, change)),
            Value::Object(all) => {
                all.iter_mut().for_each(|(key, one)| self.visit(one, NAME_KEYS.contains(&&**key), change))
            }
            _ => {}
        }
    }
}

/// Hides paths and URLs.
fn without_locations(text: &str) -> String {
    let is_location = |word: &str| word.contains("://") || word.trim_start_matches('(').starts_with('/');
    Vec::from_iter(text.split(' ').map(|word| if is_location(word) { HIDDEN } else { word })).join(" ")
}

fn is_address(word: &str) -> bool {
    !BUILT_IN_NAMES.contains(&word) && word.parse::<std::net::Ipv4Addr>().is_ok()
}

/// Hides all from the first quotation mark to the last, since quoted lines have quotes of their own. One without a
/// partner begins a text that was cut off.
fn without_quotes(text: &str) -> String {
    let is_opening = |(at, quote): &(usize, &str)| *quote == "\"" || !text[..*at].ends_with(char::is_alphanumeric);
    let Some((start, quote)) = text.match_indices(['"', '\'']).find(is_opening) else { return text.to_owned() };
    let is_closed = text[start..].matches(quote).count() % 2 == 0;
    let end = text.rfind(['"', '\'']).filter(|_| is_closed).map_or(text.len(), |end| end + 1);
    format!("{}{HIDDEN}{}", &text[..start], &text[end..])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(message: &str, fields: &[(&str, &str)]) -> v1::LogLine {
        let fields = fields.iter().map(|(name, text)| v1::NamedText { name: (*name).into(), text: (*text).into() });
        v1::LogLine { message: message.into(), fields: fields.collect(), ..<_>::default() }
    }

    #[test]
    fn no_bundle_has_the_rows_that_an_error_quotes() {
        let why = "unable to parse 'pay,who=ann note=\"it's 9\"': the shard's limit";
        let record = Redactor::new(None).log_line(line("refused", &[("why", why), ("database", "hr")]));
        assert!(!record.to_string().contains("ann") && record["database"] == "hr", "{record}");
        assert_eq!(without_quotes("the shard's field \"v\" is float"), "the shard's field [hidden] is float");
        assert_eq!(without_quotes("unable to parse 'cut off a=\"b\" c=9"), "unable to parse [hidden]");
    }

    #[test]
    fn a_name_has_one_number_wherever_it_stands() {
        let mut redactor = Redactor::new(Some(vec!["db-1.example.org".into(), "hr".into(), "default".into()]));
        let node = json!({ "zone": "cellar", "address": "db-1.example.org:7172" });
        let mut status = json!({ "verdict": "zone cellar is down", "nodes": [node] });
        redactor.record(&mut status);
        assert_eq!(
            status,
            json!({ "verdict": "zone name-3 is down", "nodes": [{ "zone": "name-3", "address": "name-1:7172" }] })
        );
        let fields = [("database", "hr"), ("measurement", "pay"), ("shard", "s1"), ("rows", "7")];
        let record = redactor.log_line(line("hr.week at 10.1.2.3 is full.", &fields));
        let shown = ["message", "database", "measurement", "shard", "rows"].map(|key| record[key].clone());
        assert_eq!(shown, ["name-2.week at [hidden] is full.", "name-2", HIDDEN, "s1", "7"]);
        let short = Redactor::new(Some(vec!["a".into()]));
        assert_eq!(short.text("a store at s3://b/c or /srv/d"), "a store at [hidden] or [hidden]");
        assert_eq!(["64MiB", "/srv/hr", "10.1.2.3"].map(|value| redactor.setting(value)), ["64MiB", HIDDEN, HIDDEN]);
    }
}
