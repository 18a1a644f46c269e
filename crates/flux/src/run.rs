//! Answers a Flux program, result by result. Chunks are pulled only while the current part of the answer has room.

use std::collections::VecDeque;
use std::sync::Arc;

use meridian_influxql::{QueryRun, RunRequest};
use meridian_language_core::{ANSWER_BYTES_MAX, Catalogue, Fault, Name, QueryHandle, Result};
use meridian_query::RowBatch;
use meridian_types::{Code, Failure, Timestamp};
use serde_json::Value as Json;

use crate::buffer::TableSequencer;
use crate::csv::{Dialect, Writer};
use crate::evaluate::Machine;
use crate::graph::Graph;
use crate::parse::parse;
use crate::pipeline::{ResultStream, TableCollector};
use crate::stream::{HeldBytes, Interrupt, Pulled, RunContext};
use crate::syntax::{Program, Statement};
use crate::value::Scope;
use crate::{check, options};

/// A Flux query, as a client sends it.
#[derive(Clone, Default, Debug)]
pub struct FluxQuery {
    /// The program.
    pub text: String,
    /// Options as a syntax tree, or null.
    pub options: Json,
    /// Plain values, which the program finds in the record `params`, or null.
    pub params: Json,
    /// Form of the answer.
    pub dialect: Dialect,
    /// True if shards only return rows, and everything is computed here. The answer is the same.
    pub is_plain: bool,
}

/// A Flux query that is being answered.
struct FluxRun {
    text: String,
    options: Vec<Statement>,
    program: Program,
    /// The graph with which each evaluation begins. It has the tables that the program has looked into.
    base: Graph,
    /// Counts these tables.
    held: HeldBytes,
    /// Tables that the program waits for.
    collector: Option<TableCollector>,
    results: VecDeque<(Name, ResultStream)>,
    context: RunContext,
    sequencer: TableSequencer,
    writer: Writer,
    is_done: bool,
}

impl FluxQuery {
    /// Parses the query, which begins at `now`.
    pub fn start(
        self,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Box<dyn QueryRun>, Failure> {
        let (options, program) = self.parse().map_err(|fault| fault.in_text(&self.text))?;
        let held = HeldBytes::new(&handle);
        let mut run = FluxRun {
            text: self.text,
            options,
            program,
            base: Graph::new(catalogue, now.nanos(), handle, self.is_plain),
            sequencer: TableSequencer::new(&held.for_step("yield")),
            held,
            collector: None,
            results: VecDeque::new(),
            context: RunContext::default(),
            writer: Writer::new(self.dialect),
            is_done: false,
        };
        run.evaluate().map_err(|fault| fault.in_text(&run.text))?;
        Ok(Box::new(run))
    }

    fn parse(&self) -> Result<(Vec<Statement>, Program)> {
        let program = parse(&self.text)?;
        let mut options = options::of_extern(&self.options)?;
        options.extend(options::of_params(&self.params)?);
        let mut known = check::KnownNames::default();
        check::statements(&options, &mut known).map_err(|fault| Fault { at: None, ..fault })?;
        check::statements(&program.statements, &mut known)?;
        Ok((options, program))
    }
}

impl FluxRun {
    /// Evaluates the program up to its results, or to tables that it looks into.
    fn evaluate(&mut self) -> Result<()> {
        let mut graph = self.base.clone();
        let mut scope = Scope::default();
        let mut machine = Machine::new(&mut graph);
        for option in &self.options {
            scope = machine.run(std::slice::from_ref(option), scope).map_err(|fault| Fault { at: None, ..fault })?.1;
            if let Statement::Assign { name, .. } = option {
                machine.graph()?.options.insert(Arc::clone(name));
            }
        }
        let ran = machine.run(&self.program.statements, scope);
        if let Some(node) = graph.wanted {
            self.collector = Some(TableCollector::new(graph, node, &self.held));
            return Ok(());
        }
        ran?;
        if graph.results.is_empty() {
            return Err(Fault::new("the query has no result: end it with tables, such as from(…) |> range(…)"));
        }
        let results = std::mem::take(&mut graph.results).into_iter();
        let graph = Arc::new(graph);
        self.results =
            results.map(|(name, node)| (name, ResultStream::new(Arc::clone(&graph), node, &self.held))).collect();
        Ok(())
    }

    /// Returns the next part of the answer.
    fn next_part(&mut self) -> Pulled<Vec<u8>> {
        while let Some(collector) = &mut self.collector {
            self.base.looked_into.push(collector.collect(&mut self.context, &mut self.held)?);
            self.collector = None;
            self.evaluate()?;
        }
        while self.writer.write_rest() && self.writer.out.len() < ANSWER_BYTES_MAX {
            let Some((name, stream)) = self.results.front_mut() else {
                self.writer.finish();
                self.is_done = true;
                break;
            };
            if let Some(chunk) = self.sequencer.pop()? {
                self.writer.begin(name, chunk);
            } else if let Some(chunk) = stream.pull(&mut self.context)? {
                self.sequencer.push(chunk).map_err(|fault| Interrupt::from(fault).in_step("yield"))?;
            } else {
                self.results.pop_front();
            }
        }
        Ok(std::mem::take(&mut self.writer.out))
    }
}

impl QueryRun for FluxRun {
    fn next(&mut self) -> Result<RunRequest, Failure> {
        if self.is_done {
            return Ok(RunRequest::End);
        }
        match self.next_part().map_err(|why| self.sequencer.held.blame(why)) {
            Ok(part) => Ok(RunRequest::Part(part)),
            Err(Interrupt::Request(request)) => Ok(request),
            Err(Interrupt::Failed(mut fault, step)) => {
                if let Some(name) = step.filter(|_| fault.code == Code::OverLimit) {
                    fault.message = format!("{name}(): {}", fault.message);
                }
                Err(fault.in_text(&self.text))
            }
            Err(Interrupt::NeedsPartitions) => unreachable!("each result begins again by itself"),
        }
    }

    fn rows(&mut self, rows: RowBatch, is_last: bool) -> Result<(), Failure> {
        self.context.rows = Some((rows, is_last));
        Ok(())
    }

    fn names(&mut self, names: Vec<Vec<String>>) -> Result<(), Failure> {
        self.context.names = Some(names);
        Ok(())
    }

    fn work_for(&self, _: usize) -> Option<usize> {
        self.is_done.then_some(0)
    }
}
