//! The settings of a session. One that could change a result takes effect or is refused. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_sql_wire::{SqlError, SqlSession, zone_name};
use meridian_types::{Code, parse_duration};

use crate::clip::clip;

/// Limits on the settings that a client invents, and on a value.
const SETTINGS_MAX: usize = 200;
const VALUE_BYTES_MAX: usize = 4 << 10;
/// A session holds its values, those of its start, and those after a rollback and after a commit.
const COPIES: usize = 4;
/// Memory of a setting beside its name and its value.
const SETTING_BYTES: usize = 96;

/// The values that a setting takes.
#[derive(Clone, Copy)]
enum Accepts {
    Nothing,
    Anything,
    /// Other words for its default.
    Only(&'static [&'static str]),
    Switch,
    /// The levels that a transaction without a snapshot fulfils.
    Isolation,
    /// Numbers of digits at which floats are shown exactly.
    ExactFloats,
    Zone,
    DateStyle,
    /// A time with a unit, or milliseconds.
    Span,
}

/// Names, defaults and values. The first ones are reported to the client whenever they change.
const KNOWN: &[(&str, &str, Accepts)] = &[
    ("server_version", concat!("15.0 (Meridian ", env!("CARGO_PKG_VERSION"), ")"), Accepts::Nothing),
    ("server_encoding", "UTF8", Accepts::Nothing),
    ("client_encoding", "UTF8", Accepts::Only(&["utf8", "utf-8", "unicode", "sql_ascii"])),
    ("DateStyle", "ISO, MDY", Accepts::DateStyle),
    ("IntervalStyle", "postgres", Accepts::Only(&["postgres"])),
    ("TimeZone", "UTC", Accepts::Zone),
    ("integer_datetimes", "on", Accepts::Nothing),
    ("standard_conforming_strings", "on", Accepts::Only(&["on", "true"])),
    ("application_name", "", Accepts::Anything),
    ("session_authorization", "", Accepts::Nothing),
    ("is_superuser", "off", Accepts::Nothing),
    ("in_hot_standby", "off", Accepts::Nothing),
    ("default_transaction_read_only", "off", Accepts::Switch),
    ("server_version_num", "150000", Accepts::Nothing),
    ("max_identifier_length", "255", Accepts::Nothing),
    ("max_index_keys", "32", Accepts::Nothing),
    ("block_size", "8192", Accepts::Nothing),
    ("default_table_access_method", "heap", Accepts::Nothing),
    ("bytea_output", "hex", Accepts::Only(&["hex"])),
    ("search_path", "public", Accepts::Anything),
    ("statement_timeout", "0", Accepts::Span),
    ("max_staleness", "off", Accepts::Span),
    ("pushdown", "on", Accepts::Switch),
    ("transaction_read_only", "off", Accepts::Switch),
    ("transaction_isolation", "read committed", Accepts::Isolation),
    ("default_transaction_isolation", "read committed", Accepts::Isolation),
    ("transaction_deferrable", "off", Accepts::Switch),
    ("default_transaction_deferrable", "off", Accepts::Switch),
    ("extra_float_digits", "1", Accepts::ExactFloats),
    ("client_min_messages", "notice", Accepts::Anything),
    ("lock_timeout", "0", Accepts::Anything),
    ("idle_in_transaction_session_timeout", "0", Accepts::Anything),
    ("idle_session_timeout", "0", Accepts::Anything),
    ("synchronous_commit", "on", Accepts::Anything),
    ("work_mem", "256MB", Accepts::Anything),
    ("jit", "off", Accepts::Anything),
    ("geqo", "off", Accepts::Anything),
    ("row_security", "on", Accepts::Anything),
    ("lc_monetary", "C", Accepts::Anything),
];
const REPORTED: usize = 13;

/// The modes of a transaction. Each begins with the value of the setting that has `default_` before its name.
const MODES: [&str; 3] = ["transaction_read_only", "transaction_isolation", "transaction_deferrable"];

/// Values by names in lower case. Transactions and cursors share them until one changes.
pub(super) type Values = Arc<BTreeMap<String, String>>;

/// The values at a savepoint, and those that a commit would leave.
#[derive(Clone, Debug)]
pub(super) struct SavedSettings {
    values: Values,
    lasting: Values,
}

/// See the module. A transaction is always open.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) database: String,
    now: SavedSettings,
    /// The values after the start, to which `RESET` returns.
    initial: Values,
    /// The values with which the transaction has begun.
    committed: Values,
    /// The values that the client knows.
    reported: BTreeMap<String, String>,
}

impl Settings {
    /// Takes the parameters of the first message.
    pub(super) fn new(parameters: Vec<(String, String)>) -> Result<Self, SqlError> {
        let values = KNOWN.iter().map(|(name, default, _)| (name.to_lowercase(), (*default).to_owned()));
        let user = parameters
            .iter()
            .filter(|(name, _)| name == "user")
            .map(|(_, user)| ("session_authorization".to_owned(), user.clone()));
        let values: Values = Arc::new(values.chain(user).collect());
        let (database, initial, committed, reported) = <_>::default();
        let now = SavedSettings { lasting: Arc::clone(&values), values };
        let mut settings = Self { database, now, initial, committed, reported };
        for (name, value) in parameters {
            match &*name {
                "database" => settings.database = value,
                "user" => {}
                "replication" if checked(&value, "", Accepts::Switch).is_ok_and(|value| value == "off") => {}
                "options" => {
                    for option in option_words(&value).iter().filter(|word| *word != "-c") {
                        let option = option.trim_start_matches("-c").trim_start_matches("--");
                        let (name, value) = option.split_once('=').unwrap_or((option, ""));
                        settings.set(&name.replace('-', "_"), Some(value), false)?;
                    }
                }
                _ => settings.set(&name, Some(&value), false)?,
            }
        }
        if settings.database.is_empty() {
            settings.database = settings.get("session_authorization").to_owned();
        }
        settings.commit();
        Ok(Self { initial: Arc::clone(&settings.committed), ..settings })
    }

    /// Like [`Settings::set`]. Once the modes of the transaction `are_fixed`, it can only become read-only.
    pub(super) fn set_in_transaction(
        &mut self,
        name: &str,
        value: Option<&str>,
        is_local: bool,
        are_fixed: bool,
    ) -> Result<(), SqlError> {
        let name = name.to_lowercase();
        let before = self.get(&name).to_owned();
        self.set(&name, value, is_local)?;
        match are_fixed && MODES.contains(&&*name) && before != self.get(&name) && self.get(&name) != "on" {
            true => {
                Err(SqlError::new(Code::BadQuery, "25001", format!("{name} must be set before any query or savepoint")))
            }
            false => Ok(()),
        }
    }

    /// Sets a value, or with `None` resets it. A local one lasts until the end of the transaction.
    fn set(&mut self, name: &str, value: Option<&str>, is_local: bool) -> Result<(), SqlError> {
        let name = name.to_lowercase();
        let has_room = self.now.values.len() < SETTINGS_MAX || self.now.values.contains_key(&name);
        let (default, accepts) = match KNOWN.iter().find(|known| known.0.eq_ignore_ascii_case(&name)) {
            // Without an order of day and month, that stays as it is.
            Some((_, _, Accepts::DateStyle)) => (self.get(&name), Accepts::DateStyle),
            Some((_, default, accepts)) => (*default, *accepts),
            // The settings of extensions, and hints for PostgreSQL's planner.
            None if has_room && (name.contains('.') || name.starts_with("enable_")) => ("", Accepts::Anything),
            None => {
                let text = format!("unrecognized configuration parameter {:?}", clip(&name, 64));
                return Err(SqlError::new(Code::BadQuery, "42704", text));
            }
        };
        let value = match value {
            None => self.initial.get(&name).cloned().unwrap_or_default(),
            Some(value) => checked(value, default, accepts).map_err(|remedy| {
                let text = format!("invalid value {:?} for {name}: {remedy}", clip(value, 64));
                let is_valid = matches!(&*value.to_lowercase(), "serializable" | "repeatable read");
                let sqlstate = if is_valid && matches!(accepts, Accepts::Isolation) { "0A000" } else { "22023" };
                SqlError::new(Code::BadQuery, sqlstate, text)
            })?,
        };
        if !is_local {
            Arc::make_mut(&mut self.now.lasting).insert(name.clone(), value.clone());
        }
        Arc::make_mut(&mut self.now.values).insert(name, value);
        Ok(())
    }

    /// Leaves the modes of the transaction as they are.
    pub(super) fn reset_all(&mut self) {
        let modes = MODES.map(|name| (name.to_owned(), self.get(name).to_owned()));
        self.now = SavedSettings { values: Arc::clone(&self.initial), lasting: Arc::clone(&self.initial) };
        Arc::make_mut(&mut self.now.values).extend(modes);
    }

    pub(super) fn current(&self) -> &Values {
        &self.now.values
    }

    pub(super) fn save(&self) -> SavedSettings {
        self.now.clone()
    }

    /// Goes back to a savepoint, or to the beginning of the transaction.
    pub(super) fn restore(&mut self, saved: Option<&SavedSettings>) {
        let first = || SavedSettings { values: Arc::clone(&self.committed), lasting: Arc::clone(&self.committed) };
        self.now = saved.cloned().unwrap_or_else(first);
    }

    /// Ends the local values, and begins the next transaction.
    pub(super) fn commit(&mut self) {
        self.committed = Arc::clone(&self.now.lasting);
        for name in MODES {
            let default = self.committed[&format!("default_{name}")].clone();
            if self.committed[name] != default {
                Arc::make_mut(&mut self.committed).insert(name.to_owned(), default);
            }
        }
        self.restore(None);
    }

    /// Returns the names and values that the client has yet to be told.
    pub(super) fn take_changes(&mut self) -> Vec<(&'static str, String)> {
        let changes = KNOWN[..REPORTED].iter().filter_map(|(name, ..)| {
            let value = self.get(&name.to_lowercase()).to_owned();
            (self.reported.insert((*name).to_owned(), value.clone()).as_ref() != Some(&value)).then_some((*name, value))
        });
        changes.collect()
    }

    /// Returns the most memory that it takes, in a transaction or not.
    pub(super) fn bytes(&self) -> usize {
        let all = [&self.now.values, &self.now.lasting, &self.initial, &self.committed].into_iter();
        all.map(|values| values.iter().map(|(name, value)| Self::growth_bytes(name, Some(value))).sum())
            .max()
            .unwrap_or(0)
    }

    /// Returns the most by which one setting adds to [`Settings::bytes`].
    pub(super) fn growth_bytes(name: &str, value: Option<&str>) -> usize {
        COPIES * (SETTING_BYTES + name.len() + value.map_or(0, str::len))
    }

    pub(super) fn statement_timeout(&self) -> Option<Duration> {
        span(self.get("statement_timeout")).filter(|timeout| !timeout.is_zero())
    }

    pub(super) fn max_staleness(&self) -> Option<Duration> {
        span(self.get("max_staleness"))
    }

    /// Returns some values of this session as a worker takes them.
    pub(super) fn for_worker(&self, values: &Values, is_in_transaction: bool) -> SqlSession {
        let is_read_only = self.get("transaction_read_only") == "on";
        let schemas = values["search_path"].split(',').map(|schema| schema.trim().trim_matches('"').to_owned());
        SqlSession {
            database: self.database.clone(),
            search_path: schemas.collect(),
            zone: zone_name(&values["timezone"]).expect("it was checked when it was set"),
            pushes_down: values["pushdown"] == "on",
            read_only_because: is_read_only.then(|| "the transaction is read-only".to_owned()),
            is_in_transaction,
            settings: BTreeMap::clone(values),
        }
    }

    fn get(&self, name: &str) -> &str {
        self.now.values.get(name).map_or("", String::as_str)
    }
}

/// Splits the parameter `options` at the blanks that have no backslash before them.
fn option_words(options: &str) -> Vec<String> {
    let (mut words, mut characters) = (vec![String::new()], options.chars());
    while let Some(character) = characters.next() {
        match character {
            _ if character.is_whitespace() => words.push(String::new()),
            _ => words.last_mut().expect("there is a word").extend(if character == '\\' {
                characters.next()
            } else {
                Some(character)
            }),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

/// Returns a value in its usual form, or a remedy.
fn checked(value: &str, default: &str, accepts: Accepts) -> Result<String, String> {
    let plain = value.to_lowercase().replace([' ', '\''], "");
    match accepts {
        _ if value.len() > VALUE_BYTES_MAX => Err(format!("use at most {VALUE_BYTES_MAX} bytes")),
        Accepts::Nothing => Err("it cannot be changed".to_owned()),
        Accepts::Anything => Ok(value.to_owned()),
        Accepts::Only(words) if words.contains(&&*plain) => Ok(default.to_owned()),
        Accepts::Only(_) => Err(format!("only {default} is supported")),
        Accepts::Switch if ["on", "true", "yes", "1"].contains(&&*plain) => Ok("on".to_owned()),
        Accepts::Switch if ["off", "false", "no", "0"].contains(&&*plain) => Ok("off".to_owned()),
        Accepts::Switch => Err("use on or off".to_owned()),
        Accepts::Isolation if ["readcommitted", "readuncommitted"].contains(&&*plain) => Ok(value.to_lowercase()),
        Accepts::Isolation => Err("a transaction has no snapshot, so use READ COMMITTED".to_owned()),
        Accepts::ExactFloats if ["1", "2", "3"].contains(&&*plain) => Ok(plain),
        Accepts::ExactFloats => Err("floats are shown with all their digits, so use 1, 2 or 3".to_owned()),
        Accepts::DateStyle => match plain.trim_start_matches("iso").trim_start_matches(',') {
            "" => Ok(default.to_owned()),
            order @ ("mdy" | "dmy" | "ymd") => Ok(format!("ISO, {}", order.to_uppercase())),
            _ => Err("only ISO is supported".to_owned()),
        },
        Accepts::Zone => match zone_name(value) {
            // Read again, this form would have the sign of POSIX.
            Some(offset) if offset.starts_with(['+', '-']) => Ok(value.to_owned()),
            name => name.ok_or_else(|| "use a name such as Europe/Berlin".to_owned()),
        },
        Accepts::Span if plain == "off" || span(&plain).is_some() => Ok(plain),
        Accepts::Span => Err("use a time such as '5s', or off".to_owned()),
    }
}

fn span(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let parse =
        |text: &str| Some(Duration::from_nanos(parse_duration(&text.replace("min", "m")).ok()?.nanos().unsigned_abs()));
    let scaled = || {
        let unit = parse(&format!("1{}", if unit.is_empty() { "ms" } else { unit }))?;
        Duration::try_from_secs_f64(unit.as_secs_f64() * number.parse::<f64>().ok().filter(|number| *number < 1e10)?)
            .ok()
    };
    parse(text).filter(|_| !unit.is_empty()).or_else(scaled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_ends_its_local_settings_and_a_rollback_all() {
        let options = ("options".to_owned(), "-c statement_timeout=2min --TimeZone=asia/seoul".to_owned());
        for (commits, zone) in [(true, "-02:00"), (false, "Asia/Seoul")] {
            let mut settings = Settings::new(vec![options.clone()]).unwrap();
            settings.set("TimeZone", Some("GMT+02:00"), false).unwrap();
            settings.set("statement_timeout", Some("5"), true).unwrap();
            assert_eq!(settings.statement_timeout(), Some(Duration::from_millis(5)));
            if !commits {
                settings.restore(None);
            }
            settings.commit();
            assert_eq!(
                (settings.statement_timeout(), &*settings.for_worker(settings.current(), false).zone),
                (Some(Duration::from_mins(2)), zone)
            );
        }
    }

    #[test]
    fn a_value_that_would_have_no_effect_is_refused() {
        let mut settings = Settings::new(Vec::new()).unwrap();
        for (name, value) in [("client_encoding", "LATIN1"), ("DateStyle", "German"), ("array_nulls", "off")] {
            assert!(settings.set(name, Some(value), false).unwrap_err().message.contains(&name.to_lowercase()));
        }
    }
}
