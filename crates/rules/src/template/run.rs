//! Expands the tree of a template for one alert.

use std::sync::Arc;

use super::parse::{BlockKind, Operand, Pipeline, TemplateNode, VARIABLES};
use super::value::TemplateValue;
use super::{TemplateAnswers, TemplateData, functions};

/// Limit on the result, and on each text on the way to it.
pub(super) const TEXT_BYTES_MAX: usize = 64 << 10;
/// Limit on the commands and turns of loops.
const STEPS_MAX: usize = 100_000;

type Expanded<T> = Result<T, String>;

struct TemplateRun<'a> {
    data: TemplateData<'a>,
    answers: &'a mut TemplateAnswers,
    /// Those that the template has set, innermost last.
    variables: Vec<(&'a str, TemplateValue)>,
    steps: usize,
    out: String,
}

pub(super) fn expand(
    nodes: &[TemplateNode],
    data: TemplateData<'_>,
    answers: &mut TemplateAnswers,
) -> Expanded<String> {
    let mut run =
        TemplateRun { data, answers, variables: vec![("$", TemplateValue::Alert)], steps: 0, out: String::new() };
    for (name, field) in VARIABLES {
        let value = run.field(&TemplateValue::Alert, field)?;
        run.variables.push((name, value));
    }
    run.list(nodes, &TemplateValue::Alert).map(|()| run.out)
}

pub(super) fn check_length(bytes: usize) -> Expanded<()> {
    if bytes > TEXT_BYTES_MAX { Err(format!("a text is over the limit of {TEXT_BYTES_MAX} bytes")) } else { Ok(()) }
}

impl<'a> TemplateRun<'a> {
    fn list(&mut self, nodes: &'a [TemplateNode], dot: &TemplateValue) -> Expanded<()> {
        let outer = self.variables.len();
        for node in nodes {
            match node {
                TemplateNode::Text(text) => self.out.push_str(text),
                TemplateNode::Action(pipeline) => match self.pipeline(pipeline, dot)? {
                    value if pipeline.variables.is_empty() => self.out.push_str(&value.to_string()),
                    value => self.set(pipeline, &[value]),
                },
                TemplateNode::Block(kind, pipeline, body, otherwise) => {
                    let outer = self.variables.len();
                    self.block(*kind, pipeline, (body, otherwise), dot)?;
                    self.variables.truncate(outer);
                }
            }
            check_length(self.out.len())?;
        }
        self.variables.truncate(outer);
        Ok(())
    }

    fn block(
        &mut self,
        kind: BlockKind,
        pipeline: &'a Pipeline,
        (body, otherwise): (&'a [TemplateNode], &'a [TemplateNode]),
        dot: &TemplateValue,
    ) -> Expanded<()> {
        let value = self.pipeline(pipeline, dot)?;
        let turns: Vec<[TemplateValue; 2]> = match (kind, &value) {
            (BlockKind::If | BlockKind::With, _) | (_, TemplateValue::Samples(_) | TemplateValue::Labels(_))
                if !value.is_true() =>
            {
                self.set(pipeline, &[value.clone(), value]);
                return self.list(otherwise, dot);
            }
            (BlockKind::If | BlockKind::With, _) => vec![[value.clone(), value]],
            (_, TemplateValue::Labels(labels)) => {
                labels.iter().map(|(name, value)| [name, value].map(|text| text.as_str().into())).collect()
            }
            (_, TemplateValue::Samples(samples)) => {
                let turn = |(index, one)| [TemplateValue::Integer(index), TemplateValue::Sample(one)];
                (0..).zip(samples.iter().take(STEPS_MAX).cloned()).map(turn).collect()
            }
            _ => return Err(format!("range cannot iterate over a {}", value.type_name())),
        };
        let outer = self.variables.len();
        for turn in turns {
            self.step()?;
            self.set(pipeline, &turn);
            self.list(body, if kind == BlockKind::If { dot } else { &turn[1] })?;
            self.variables.truncate(outer);
        }
        Ok(())
    }

    /// Gives the last of some values to the variables of a pipeline.
    fn set(&mut self, pipeline: &'a Pipeline, values: &[TemplateValue]) {
        for (name, value) in pipeline.variables.iter().rev().zip(values.iter().rev()) {
            match self.variables.iter_mut().rfind(|(known, _)| !pipeline.declares && known == name) {
                Some((_, known)) => *known = value.clone(),
                None => self.variables.push((name, value.clone())),
            }
        }
    }

    fn pipeline(&mut self, pipeline: &Pipeline, dot: &TemplateValue) -> Expanded<TemplateValue> {
        let mut piped = None;
        for command in &pipeline.commands {
            self.step()?;
            piped = Some(match &command[..] {
                [Operand::Function(name), arguments @ ..] => self.call(name, arguments, piped, dot)?,
                [operand] if piped.is_none() => self.operand(operand, dot)?,
                _ => return Err("only a function takes arguments".into()),
            });
        }
        Ok(piped.expect("a pipeline has a command"))
    }

    fn call(
        &mut self,
        name: &str,
        operands: &[Operand],
        piped: Option<TemplateValue>,
        dot: &TemplateValue,
    ) -> Expanded<TemplateValue> {
        let mut arguments = Vec::new();
        for operand in operands {
            let value = self.operand(operand, dot)?;
            if matches!((name, value.is_true()), ("and", false) | ("or", true)) {
                return Ok(value);
            }
            arguments.push(value);
        }
        arguments.extend(piped);
        let result = functions::call(name, &arguments, self.data, self.answers);
        let result = result.map_err(|reason| format!("error calling {name}: {reason}"))?;
        check_length(if let TemplateValue::Text(text) = &result { text.len() } else { 0 }).map(|()| result)
    }

    fn operand(&mut self, operand: &Operand, dot: &TemplateValue) -> Expanded<TemplateValue> {
        match operand {
            Operand::Literal(value) => Ok(value.clone()),
            Operand::Function(name) => self.call(name, &[], None, dot),
            Operand::Dot => Ok(dot.clone()),
            Operand::Variable(name) => {
                let found = self.variables.iter().rfind(|(known, _)| known == name);
                found.map(|(_, value)| value.clone()).ok_or_else(|| format!("{name} has no value"))
            }
            Operand::Inner(pipeline) => self.pipeline(pipeline, dot),
            Operand::Fields(base, names) => {
                let base = self.operand(base, dot)?;
                names.iter().try_fold(base, |value, name| self.field(&value, name))
            }
        }
    }

    fn field(&self, value: &TemplateValue, name: &str) -> Expanded<TemplateValue> {
        use TemplateValue::{Alert, Labels, Sample};
        Ok(match (value, name) {
            (Labels(labels), _) => TemplateValue::of_label(labels, name),
            (Alert, "Labels") => Labels(Arc::clone(&self.data.sample.labels)),
            (Alert, "Value") => TemplateValue::of_sample(self.data.sample),
            (Alert, "ExternalLabels") => Labels(self.data.external_labels.clone().into_iter().collect()),
            (Alert, "ExternalURL") => self.data.external_url.into(),
            (Sample(sample), "Labels") => Labels(Arc::clone(&sample.labels)),
            (Sample(sample), "Value") => TemplateValue::of_sample(sample),
            _ => return Err(format!("a {} has no field {name}", value.type_name())),
        })
    }

    fn step(&mut self) -> Expanded<()> {
        self.steps += 1;
        if self.steps > STEPS_MAX { Err(format!("it takes over {STEPS_MAX} steps")) } else { Ok(()) }
    }
}
