//! Runs the instructions of a PromQL query on a stack, and pauses wherever one of them needs stored data.

use std::sync::Arc;

use meridian_language::{Budget, Catalogue, Fault, QueryHandle, QueryRun, Result, RunRequest};
use meridian_query::{RowBatch, SparseSeries};
use meridian_types::{Failure, Timestamp, limits};

use crate::aggregate::Reduction;
use crate::annotations::Annotations;
use crate::answer::{PromqlAnswer, PromqlResult};
use crate::compile::{Instruction, InstructionKind, PromqlCompiler};
use crate::duration::QuerySpan;
use crate::evaluate::{Computation, Operand, by_type};
use crate::instant::{SampleSink, check_type};
use crate::parse;
use crate::range::{RangeCall, ValueUse};
use crate::samples::{SampleReader, SampledSeries};
use crate::series::{Point, VectorSeries};
use crate::step_scan::{ScanOutcome, StepReader};
use crate::steps::{EvaluationSteps, NANOS_PER_MS};
use crate::syntax::{Expression, ExpressionKind, ValueType};

/// Longest text that is parsed in no time.
const SHORT_BYTES_MAX: usize = 4 << 10;
/// Up to so many instructions cost about as much as writing their values.
const LIGHT_INSTRUCTIONS_MAX: usize = 16;
/// Values that cost about as much as one row of the other languages, with its time and columns.
const VALUES_PER_ROW: usize = 4;

/// A PromQL query, as a client sends it. Times and durations are in milliseconds.
#[derive(Clone, Default, Debug)]
pub struct PromqlQuery {
    /// The expression.
    pub text: String,
    /// The database, or `database/policy`.
    pub database: String,
    /// True if a database that does not exist reads as an empty one.
    pub allows_missing_database: bool,
    /// Times at which the expression is evaluated.
    pub times: PromqlTimes,
    /// Age up to which a sample is the current value of its series. Five minutes by default.
    pub lookback: Option<i64>,
    /// Number of series that are enough.
    pub limit: Option<usize>,
    /// True if shards only return samples, and everything is computed here. The answer is the same.
    pub is_plain: bool,
}

/// The times of an instant or a range query, in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PromqlTimes {
    /// One time; `None` is now.
    Instant(Option<i64>),
    /// Steps at equal distances.
    Range {
        /// The first step.
        start: i64,
        /// No step is later.
        end: i64,
        /// Distance of two steps.
        step: i64,
    },
}

#[derive(Debug)]
struct PromqlRun {
    query: PromqlQuery,
    program: std::vec::IntoIter<Instruction>,
    /// The steps of the instruction that began last.
    steps: EvaluationSteps,
    /// Results that are still needed, each with its bytes.
    stack: Vec<(Operand, usize)>,
    phase: RunPhase,
    notes: Annotations,
    /// Counts the program.
    program_budget: Budget,
    /// Also counts the stack, and what the current instruction has made.
    budget: Budget,
    is_matrix: bool,
    /// True if the work follows the number of values.
    is_light: bool,
    /// Takes the result in place of the client.
    sink: Option<SampleSink>,
}

#[derive(Debug)]
enum RunPhase {
    /// Between two instructions.
    Ready,
    /// With the parameters of its function.
    Scanning(StepReader, Vec<Vec<f64>>),
    /// A function is applied to each series as it arrives.
    Applying {
        reader: SampleReader,
        call: RangeCall,
        parameters: Vec<Vec<f64>>,
        results: Vec<VectorSeries>,
        /// Takes the results, if they are aggregated at once.
        reduction: Option<Reduction>,
    },
    /// The samples are the answer.
    Collecting {
        reader: SampleReader,
        results: Vec<SampledSeries>,
    },
    Answering(PromqlAnswer),
    /// The sink has the result.
    Done,
}

impl Default for PromqlTimes {
    fn default() -> Self {
        Self::Instant(None)
    }
}

impl PromqlQuery {
    /// True if the text is parsed and planned in no time: it is short, has no pattern, and names all its metrics.
    pub fn is_short(&self) -> bool {
        let mut before_braces = self.text.rsplit('{').skip(1);
        self.text.len() <= SHORT_BYTES_MAX
            && !self.text.contains('~')
            && !self.text.contains("label_replace")
            && before_braces.all(|text| text.ends_with(char::is_alphanumeric))
    }

    /// Refuses what is wrong with the request itself, whatever is stored.
    pub fn check_syntax(&self) -> Result<(), Failure> {
        self.parse(Timestamp::default(), &mut Budget::default()).map(drop)
    }

    /// Parses and plans the query, which begins at `now`.
    pub fn start(
        self,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Box<dyn QueryRun>, Failure> {
        self.start_into(None, catalogue, now, handle)
    }

    /// Like [`PromqlQuery::start`]. A sink takes the result of an instant query, whose answer then has no parts.
    pub fn start_into(
        self,
        sink: Option<SampleSink>,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Box<dyn QueryRun>, Failure> {
        let mut budget = Budget::new(&handle);
        let (tree, steps) = self.parse(now, &mut budget)?;
        if sink.is_some() {
            check_type(tree.value_type)?;
        }
        let (span, is_matrix) = match self.times {
            PromqlTimes::Instant(_) => (
                QuerySpan { start: steps.last(), end: steps.last(), step: 0 },
                tree.value_type == ValueType::RangeVector,
            ),
            PromqlTimes::Range { start, end, step } => (QuerySpan { start, end, step }, true),
        };
        let mut compiler = PromqlCompiler {
            query: &self,
            catalogue: &*catalogue,
            span,
            thinning: catalogue.thinning(&self.database, now),
            marks_resets: false,
            budget,
            program: Vec::new(),
            notes: Annotations::default(),
            scans: 0,
            widened_scans: 0,
        };
        compiler.expression(&tree, steps).map_err(|fault| fault.in_text(&self.text))?;
        // A rule would skip or repeat deltas, and store them without their temporality.
        if sink.is_none() && matches!(tree.bare().kind, ExpressionKind::Selector { .. }) {
            compiler.note_value_use(ValueUse::Shown);
        }
        let PromqlCompiler { program, notes, budget, .. } = compiler;
        let mut run = PromqlRun {
            is_light: program.len() <= LIGHT_INSTRUCTIONS_MAX && program.iter().all(|next| is_light(next, steps)),
            program: program.into_iter(),
            query: self,
            steps,
            stack: Vec::new(),
            phase: RunPhase::Ready,
            notes,
            program_budget: budget.clone(),
            budget,
            is_matrix,
            sink,
        };
        if tree.value_type == ValueType::Text {
            run.answer(PromqlResult::Single { result_type: "string", time: steps.last(), text: tree.text().into() });
        }
        Ok(Box::new(run))
    }

    fn parse(&self, now: Timestamp, budget: &mut Budget) -> Result<(Expression, EvaluationSteps), Failure> {
        let tree = parse::query(&self.text, budget).map_err(|fault| parse::failure(fault, &self.text))?;
        let steps = self.steps(now, tree.value_type).map_err(|fault| fault.in_text(&self.text))?;
        Ok((tree, steps))
    }

    fn steps(&self, now: Timestamp, value_type: ValueType) -> Result<EvaluationSteps> {
        let steps = match self.times {
            // Rounded up, so that a point from this very millisecond is seen.
            PromqlTimes::Instant(time) => {
                return EvaluationSteps::single(
                    time.unwrap_or((now.nanos() + NANOS_PER_MS - 1).div_euclid(NANOS_PER_MS)),
                );
            }
            PromqlTimes::Range { start, end, step } => EvaluationSteps::between(start, end, step)?,
        };
        if matches!(value_type, ValueType::Text | ValueType::RangeVector) {
            return Err(Fault::new(format!("a range query needs a scalar or an instant vector, not {value_type}")));
        }
        // Prometheus does not count the start, and Grafana goes by that.
        let count = steps.count() - 1;
        let limit = limits::QUERY_STEPS_MAX;
        if count > limit {
            return Err(Fault::limit(format!(
                "the range has {count} steps, over the limit of {limit}: use a larger step"
            )));
        }
        Ok(steps)
    }
}

fn is_light(instruction: &Instruction, steps: EvaluationSteps) -> bool {
    instruction.steps == steps
        && match &instruction.kind {
            InstructionKind::Scan(scan) => scan.call.windows.ends.count() == steps.count() && !scan.reads_pairs(),
            InstructionKind::Samples(..) => false,
            InstructionKind::Compute(computation) => !matches!(
                computation,
                Computation::Subquery { .. } | Computation::Relabel(_) | Computation::CountValues { .. }
            ),
        }
}

impl PromqlRun {
    fn resume(&mut self) -> Result<RunRequest> {
        loop {
            let request = match &mut self.phase {
                RunPhase::Ready => None,
                RunPhase::Scanning(reader, _) => reader.request(),
                RunPhase::Applying { reader, .. } | RunPhase::Collecting { reader, .. } => reader.request(),
                RunPhase::Answering(answer) => Some(answer.next_part().map_or(RunRequest::End, RunRequest::Part)),
                RunPhase::Done => Some(RunRequest::End),
            };
            if let Some(request) = request {
                return Ok(request);
            }
            match std::mem::replace(&mut self.phase, RunPhase::Ready) {
                RunPhase::Ready | RunPhase::Answering(_) | RunPhase::Done => self.begin_next()?,
                RunPhase::Scanning(reader, parameters) => {
                    match reader.finish(self.steps.count(), &mut self.notes, &mut self.budget)? {
                        ScanOutcome::Vector(vector) => self.push(Operand::Vector(vector))?,
                        ScanOutcome::Overlap(reader, call) => self.read_raw(reader, call, parameters, None)?,
                        ScanOutcome::Next(reader) => {
                            self.phase = RunPhase::Scanning(reader, parameters);
                            self.count_only_stack()?;
                        }
                    }
                }
                RunPhase::Applying { reduction: Some(reduction), .. } => {
                    let vector = reduction.finish(&mut self.notes, &mut self.budget)?;
                    self.push(Operand::Vector(vector))?;
                }
                RunPhase::Applying { mut results, .. } => {
                    results.sort_by(|a, b| a.labels.cmp(&b.labels));
                    self.push(Operand::Vector(results))?;
                }
                RunPhase::Collecting { mut results, .. } => {
                    results.retain(|series| !series.samples.is_empty() || !series.histograms.is_empty());
                    results.sort_by(|a, b| a.labels.cmp(&b.labels));
                    self.answer(PromqlResult::Samples(results));
                }
            }
        }
    }

    /// Begins the next instruction, or the answer.
    fn begin_next(&mut self) -> Result<()> {
        let Some(Instruction { steps, inputs, kind }) = self.program.next() else {
            let (operand, _) = self.stack.pop().expect("a program leaves its result");
            if let Some(sink) = self.sink.take() {
                self.phase = RunPhase::Done;
                return sink.take(operand, self.steps);
            }
            return PromqlResult::of(operand, self.steps, self.is_matrix).map(|result| self.answer(result));
        };
        self.steps = steps;
        let operands = self.stack.drain(self.stack.len() - inputs..).map(|(operand, _)| operand).collect();
        self.phase = match kind {
            InstructionKind::Scan(scan) if scan.reads_pairs() => {
                let (reader, call, reduction) = scan.into_raw()?;
                return self.read_raw(reader, call, by_type(operands).0, reduction);
            }
            InstructionKind::Scan(scan) => RunPhase::Scanning(scan.start(), by_type(operands).0),
            InstructionKind::Samples(reader, None) => RunPhase::Collecting { reader, results: Vec::new() },
            InstructionKind::Samples(reader, Some(call)) => RunPhase::Applying {
                reader,
                call,
                parameters: by_type(operands).0,
                results: Vec::new(),
                reduction: None,
            },
            InstructionKind::Compute(computation) => {
                let result = computation.evaluate(operands, steps, &mut self.notes, &mut self.budget)?;
                return self.push(result);
            }
        };
        Ok(())
    }

    /// Ends an instruction. Its inputs are freed by now.
    fn push(&mut self, mut operand: Operand) -> Result<()> {
        if let Operand::Vector(vector) = &mut operand {
            vector.retain(|series| !series.points.is_empty());
        }
        let bytes = operand.bytes();
        self.stack.push((operand, bytes));
        self.count_only_stack()
    }

    fn count_only_stack(&mut self) -> Result<()> {
        self.budget = self.program_budget.clone();
        self.budget.hold(self.stack.iter().map(|(_, bytes)| bytes).sum())
    }

    fn answer(&mut self, result: PromqlResult) {
        self.phase = RunPhase::Answering(PromqlAnswer::new(result, &self.query, std::mem::take(&mut self.notes)));
    }

    fn read_histograms(&mut self) -> Result<()> {
        let RunPhase::Scanning(scan, parameters) = std::mem::replace(&mut self.phase, RunPhase::Ready) else {
            unreachable!("only a scan at steps finds histograms");
        };
        let (reader, call, reduction) = scan.into_raw()?;
        self.read_raw(reader, call, parameters, reduction)
    }

    /// Begins the current scan again, with raw samples.
    fn read_raw(
        &mut self,
        reader: SampleReader,
        call: RangeCall,
        parameters: Vec<Vec<f64>>,
        reduction: Option<Reduction>,
    ) -> Result<()> {
        self.phase = RunPhase::Applying { reader, call, parameters, results: Vec::new(), reduction };
        self.is_light = false;
        self.count_only_stack()
    }

    fn take_rows(&mut self, rows: &RowBatch, is_last: bool) -> Result<()> {
        match &mut self.phase {
            RunPhase::Applying { reader, call, parameters, results, reduction } => {
                for series in reader.rows(rows, is_last, &self.budget)? {
                    let result = call.over_samples(series, parameters, &mut self.notes, &self.budget)?;
                    match reduction {
                        Some(reduction) => reduction.add(result, &mut self.notes, &mut self.budget)?,
                        None => self.budget.hold(result.bytes()).map(|()| results.push(result))?,
                    }
                }
            }
            RunPhase::Collecting { reader, results } => {
                for mut series in reader.rows(rows, is_last, &self.budget)? {
                    series.servers.clear();
                    self.budget.hold(series.bytes())?;
                    results.push(series);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl QueryRun for PromqlRun {
    fn next(&mut self) -> Result<RunRequest, Failure> {
        self.resume().map_err(|fault| fault.in_text(&self.query.text))
    }

    fn rows(&mut self, rows: RowBatch, is_last: bool) -> Result<(), Failure> {
        self.take_rows(&rows, is_last).map_err(|fault| fault.in_text(&self.query.text))
    }

    fn histograms_found(&mut self) -> Result<(), Failure> {
        self.read_histograms().map_err(|fault| fault.in_text(&self.query.text))
    }

    fn sparse_series(&mut self, series: Vec<SparseSeries>, is_last: bool) -> Result<(), Failure> {
        let RunPhase::Scanning(reader, _) = &mut self.phase else { return Ok(()) };
        reader.series(series, is_last, &mut self.budget).map_err(|fault| fault.in_text(&self.query.text))
    }

    fn names(&mut self, names: Vec<Vec<String>>) -> Result<(), Failure> {
        match &mut self.phase {
            RunPhase::Scanning(reader, _) => reader.names(&names),
            RunPhase::Applying { reader, .. } | RunPhase::Collecting { reader, .. } => reader.names(&names),
            _ => {}
        }
        Ok(())
    }

    fn work_for(&self, values: usize) -> Option<usize> {
        if matches!(&self.phase, RunPhase::Answering(answer) if answer.is_done()) {
            return Some(0);
        }
        let held = (self.budget.bytes() - self.program_budget.bytes()) / size_of::<Point>();
        self.is_light.then(|| (values + held + self.steps.count()) / VALUES_PER_ROW)
    }
}
