//! Draws command lines of `meridian query`.

use meridian_model::{Aggregate, Compare, Question, ValueTest, Window, one_of, some};
use meridian_types::{FieldType, Value};

use super::{Asks, Draft, HOUR, HOURS, NEEDS, Shown};
use crate::commands::page::{Flag, Page};
use crate::commands::world::{FIELDS, TAGS, value};

impl Draft<'_> {
    pub(super) fn query(&mut self, page: &Page, typed: &mut Vec<Vec<String>>) -> Asks {
        let counts_back = !self.has("--agg") || self.has("--every");
        let mut question = Question {
            measurement: self.measurement(typed),
            fields: FIELDS.map(|(name, field_type)| (name.to_owned(), field_type)).to_vec(),
            range: self.range(typed, HOURS, counts_back),
            tags: Vec::new(),
            values: Vec::new(),
            window: None,
            aggregates: Vec::new(),
            group_by: Vec::new(),
            descending: self.has("--desc"),
            group_limit: None,
            limit: None,
        };
        let mut format = "table".to_owned();
        let drawn: Vec<&Flag> = page.flags.iter().filter(|flag| self.has(&flag.name)).collect();
        for flag in drawn {
            let text = match &*flag.name {
                "<MEASUREMENT>" | "--start" | "--end" => continue,
                "--where" => {
                    self.filter(typed, &mut question);
                    continue;
                }
                "--fields" | "--agg" | "--group-by" => self.list(flag, &mut question),
                "--every" | "--offset" => self.window(flag, &mut question),
                "--limit" | "--group-limit" => self.limit(flag, &mut question),
                _ if !flag.takes_value => {
                    typed.push(vec![flag.name.clone()]);
                    continue;
                }
                _ => self.common(flag),
            };
            if flag.name == "--format" {
                format.clone_from(&text);
            }
            typed.push(vec![flag.name.clone(), text]);
        }
        for (name, needed) in NEEDS {
            if self.has(name) && !self.has(needed) {
                self.slips.push(needed.to_owned());
            }
        }
        let has_time = question.aggregates.is_empty() || question.window.is_some() || self.has("--start");
        Asks::Query(question, Shown { format, has_time })
    }

    /// Draws the value of a flag that takes several names.
    fn list(&mut self, flag: &Flag, question: &mut Question) -> String {
        let rng = self.here.rng;
        let mut names = match &*flag.name {
            "--fields" => {
                question.fields = some(rng, &question.fields, 1);
                question.fields.iter().map(|(name, _)| name.clone()).collect()
            }
            "--group-by" => {
                question.group_by = some(rng, &TAGS, 1).into_iter().map(str::to_owned).collect();
                question.group_by.clone()
            }
            _ => self.aggregates(&flag.values, question),
        };
        if self.with_slips && rng.chance(super::SLIP) {
            names.push("absent".to_owned());
            self.slips.push("absent".to_owned());
        }
        names.join(",")
    }

    /// Draws aggregates that the help page lists. Aggregates for numbers are a mistake if other fields are asked for.
    fn aggregates(&mut self, listed: &[String], question: &mut Question) -> Vec<String> {
        let is_number = |field: &&(String, FieldType)| !matches!(field.1, FieldType::Bool | FieldType::Str);
        let named = |name: &String| Aggregate::ALL.into_iter().find(|a| a.name() == name).expect("the model knows it");
        let all: Vec<Aggregate> = listed.iter().map(named).collect();
        let others: Vec<String> =
            question.fields.iter().filter(|field| !is_number(field)).map(|f| f.0.clone()).collect();
        let is_slip = !others.is_empty() && self.with_slips && self.here.rng.chance(super::SLIP);
        let fitting: Vec<Aggregate> =
            all.into_iter().filter(|a| others.is_empty() || a.is_numeric() == is_slip).collect();
        if is_slip {
            self.slips.extend(others);
        }
        question.aggregates = some(self.here.rng, &fitting, 1);
        question.aggregates.iter().map(|aggregate| aggregate.name().to_owned()).collect()
    }

    fn window(&mut self, flag: &Flag, question: &mut Question) -> String {
        let spans =
            [("1h", HOUR), ("90m", HOUR * 3 / 2), ("1d", 24 * HOUR), ("2h30m", HOUR * 5 / 2), ("1w", 168 * HOUR)];
        let (text, nanos) = *one_of(self.here.rng, &spans);
        match &mut question.window {
            // The help page lists `--every` before `--offset`.
            Some(window) => window.offset = nanos,
            window => *window = Some(Window { every: nanos, offset: 0 }),
        }
        self.or_slip(text, if flag.name == "--every" { "0s" } else { "late" })
    }

    fn limit(&mut self, flag: &Flag, question: &mut Question) -> String {
        let limit = *one_of(self.here.rng, &[0, 1, 2, 5, 100, 100_000]);
        let place = if flag.name == "--limit" { &mut question.limit } else { &mut question.group_limit };
        *place = Some(limit);
        self.or_slip(limit, "many")
    }

    fn filter(&mut self, typed: &mut Vec<Vec<String>>, question: &mut Question) {
        let rng = self.here.rng;
        if rng.chance(0.7) {
            question.tags = self.tag_tests(true);
        }
        if question.tags.is_empty() || rng.chance(0.3) {
            let (field, field_type) = *one_of(rng, &FIELDS);
            let value = value(rng, field_type);
            question.values =
                vec![ValueTest { field: field.to_owned(), field_type, compare: *one_of(rng, &Compare::ALL), value }];
        }
        let tags = question.tags.iter().map(|test| (&*test.tag, test.sign(), test.operand()));
        let tags: Vec<_> = tags.collect();
        let slip = *one_of(rng, &[("hots=web-1", "hots"), ("host", "no operator"), ("host=a or host=b", "or")]);
        self.conditions(typed, tags, slip.0, slip.1);
        // Quotes make text of a number, so these are written without.
        typed.extend(question.values.iter().map(|test| {
            let value = match &test.value {
                Value::F64(v) => v.to_string(),
                Value::I64(v) => v.to_string(),
                Value::U64(v) => v.to_string(),
                Value::Bool(v) => v.to_string(),
                Value::Str(v) => format!("\"{v}\""),
            };
            vec!["--where".to_owned(), format!("{} {} {value}", test.field, test.compare.sign())]
        }));
    }
}
