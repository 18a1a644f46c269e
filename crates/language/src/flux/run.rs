//! Answers a Flux program, stage by stage. Rows and tables wait in queues, and are taken up only while the current part
//! of the answer has room.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use meridian_query::Row;
use meridian_types::{Failure, Timestamp};
use serde_json::Value as Json;

use super::csv::{Dialect, Writer};
use super::evaluate::Machine;
use super::graph::{Graph, Node};
use super::names;
use super::parse::parse;
use super::reader::Reader;
use super::source::{Source, SourceLeaf};
use super::stages::{Stage, Stored, stages};
use super::syntax::{Program, Statement};
use super::value::Scope;
use super::{check, options};
use crate::answer::{ANSWER_BYTES_MAX, Answer, Step};
use crate::budget::{Budget, QueryHandle};
use crate::catalogue::{Catalogue, NamesLeaf};
use crate::fault::{Fault, Result};
use crate::table::{Name, Table, check_width};

/// Times that a program may look into its own tables.
const LOOKS_MAX: usize = 100;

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
#[derive(Debug)]
struct FluxRun {
    text: String,
    options: Vec<Statement>,
    program: Program,
    catalogue: Arc<dyn Catalogue>,
    now: i64,
    handle: QueryHandle,
    is_plain: bool,
    /// Tables that the program has looked into.
    looked_into: Vec<Arc<Vec<Table>>>,
    /// Has counted these tables.
    budget: Budget,
    work: Work,
    writer: Writer,
}

/// Stages that are left, and the tables that they use.
#[derive(Default, Debug)]
struct Work {
    nodes: Vec<Node>,
    stages: VecDeque<Stage>,
    stored: Stored,
    /// The stage under way.
    stage: Option<Stage>,
    input: Input,
    /// Rows of the shards that are in no table yet.
    rows: VecDeque<Row>,
    /// Tables that the stage has not passed through its functions yet.
    tables: VecDeque<Table>,
    /// Node whose tables the program looks into.
    looks_into: Option<usize>,
    is_done: bool,
}

/// Stored data of the stage under way.
#[derive(Default, Debug)]
enum Input {
    #[default]
    None,
    Rows {
        source: Arc<Source>,
        left: VecDeque<SourceLeaf>,
        reader: Option<Box<Reader>>,
    },
    Names {
        found: BTreeSet<String>,
        /// Counts them.
        budget: Budget,
        left: VecDeque<NamesLeaf>,
    },
}

impl FluxQuery {
    /// Parses the query, which begins at `now`.
    pub fn start(
        self,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Box<dyn crate::QueryRun>, Failure> {
        FluxRun::new(self, catalogue, now, handle).map(crate::answer::PulledAnswer::boxed)
    }
}

impl FluxRun {
    /// Parses and plans a query that begins at `now`.
    fn new(
        query: FluxQuery,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Self, Failure> {
        let FluxQuery { text, options, params, dialect, is_plain } = query;
        let prepare = || {
            let program = parse(&text)?;
            let mut options = options::of_extern(&options)?;
            options.extend(options::of_params(&params)?);
            let mut known = check::KnownNames::default();
            check::statements(&options, &mut known).map_err(|fault| Fault { at: None, ..fault })?;
            check::statements(&program.statements, &mut known)?;
            Ok((program, options))
        };
        let (program, options) = prepare().map_err(|fault: Fault| fault.in_text(&text))?;
        let (looked_into, work, writer) = (Vec::new(), Work::default(), Writer::new(dialect));
        let (now, budget) = (now.nanos(), Budget::new(&handle));
        let mut run =
            Self { options, program, catalogue, now, handle, is_plain, looked_into, budget, work, writer, text };
        run.begin().map_err(|fault| fault.in_text(&run.text))?;
        Ok(run)
    }

    /// Evaluates the program, and plans the stages of its results, or of the tables that it looks into.
    fn begin(&mut self) -> Result<()> {
        let mut graph =
            Graph::new(Arc::clone(&self.catalogue), (self.now, self.handle.clone()), self.looked_into.clone());
        graph.is_plain = self.is_plain;
        let mut scope = Scope::default();
        let mut machine = Machine::new(&mut graph);
        for option in &self.options {
            let ran = machine.run(std::slice::from_ref(option), scope).map_err(|fault| Fault { at: None, ..fault });
            scope = ran?.1;
            if let Statement::Assign { name, .. } = option {
                machine.graph()?.options.insert(Arc::clone(name));
            }
        }
        let ran = machine.run(&self.program.statements, scope);
        if let Some(node) = graph.wanted {
            if self.looked_into.len() >= LOOKS_MAX {
                return Err(Fault::limit(format!("the query looks into its tables more than {LOOKS_MAX} times")));
            }
            self.work = Work { looks_into: Some(node), ..Work::new(graph.nodes, &[(Name::from(""), node)]) };
            return Ok(());
        }
        ran?;
        if graph.results.is_empty() {
            return Err(Fault::new("the query has no result: end it with tables, such as from(…) |> range(…)"));
        }
        self.work = Work::new(graph.nodes, &graph.results);
        Ok(())
    }

    fn advance(&mut self) -> Result<Step> {
        loop {
            if !self.drain()? || self.writer.out.len() >= ANSWER_BYTES_MAX {
                return Ok(Step::Part(std::mem::take(&mut self.writer.out)));
            }
            match &mut self.work.input {
                Input::Rows { source, left, reader } => match reader.take() {
                    Some(mut reader) => self.work.tables = reader.finish(&self.budget)?.into(),
                    None => match left.pop_front() {
                        Some(leaf) => {
                            let scan = leaf.leaf.clone();
                            *reader = Some(Box::new(Reader::new(Arc::clone(source), leaf)));
                            return Ok(Step::Scan(scan));
                        }
                        None => self.work.input = Input::None,
                    },
                },
                Input::Names { found, left, .. } => {
                    if let Some(leaf) = left.pop_front() {
                        return Ok(Step::Names(leaf));
                    }
                    self.work.tables = [names::table(found)].into();
                    self.work.input = Input::None;
                }
                Input::None => match self.work.stages.pop_front() {
                    Some(stage) => self.start(stage)?,
                    None => return self.end(),
                },
            }
        }
    }

    /// Takes up the rows and tables that wait. Returns false if the part of the answer is complete before that.
    fn drain(&mut self) -> Result<bool> {
        while self.writer.write_waiting() {
            if let Some(table) = self.work.tables.pop_front() {
                self.pass(table)?;
                continue;
            }
            let Input::Rows { reader: Some(reader), .. } = &mut self.work.input else { return Ok(true) };
            while self.work.tables.is_empty() {
                let Some(row) = self.work.rows.pop_front() else { return Ok(true) };
                self.work.tables.extend(reader.push(row, &self.budget)?);
            }
        }
        Ok(false)
    }

    fn end(&mut self) -> Result<Step> {
        if let Some(node) = self.work.looks_into.take() {
            let tables = self.work.stored.take(node, &mut self.budget.clone())?;
            self.budget.hold(tables.iter().map(Table::bytes).sum())?;
            self.looked_into.push(Arc::new(tables));
            self.begin()?;
            return self.advance();
        }
        if std::mem::replace(&mut self.work.is_done, true) {
            return Ok(Step::End);
        }
        self.writer.finish();
        Ok(Step::Part(std::mem::take(&mut self.writer.out)))
    }

    /// Starts a stage: plans its scans, or puts its tables into the queue.
    fn start(&mut self, stage: Stage) -> Result<()> {
        let (from, mut copies) = (stage.from, self.budget.clone());
        let is_stored = self.work.stored.has(from);
        if stage.uses > 0 {
            self.work.stored.add(&stage, Vec::new());
        }
        self.work.stage = Some(stage);
        let tables = match self.work.nodes[from].clone() {
            _ if is_stored => self.work.stored.take(from, &mut copies)?,
            Node::Source(source) => {
                let left = source.leaves(&*self.catalogue, &self.budget)?.into();
                self.work.input = Input::Rows { source, left, reader: None };
                return Ok(());
            }
            Node::Names(names) => {
                let (found, left) = names.plan(&*self.catalogue, &self.budget)?;
                self.work.input = Input::Names { found, budget: self.budget.clone(), left: left.into() };
                return Ok(());
            }
            Node::Tables(tables) => tables.to_vec(),
            Node::All(inputs, function) => {
                let inputs = inputs.iter().map(|node| self.work.stored.take(*node, &mut copies));
                let made = function(inputs.collect::<Result<_>>()?, &self.budget)?;
                made.iter().try_for_each(check_columns)?;
                made
            }
            Node::Each(..) => return Err(Fault::new("a stage begins in its middle: this is a bug, report it")),
        };
        self.work.tables = tables.into();
        Ok(())
    }

    /// Passes a table through the functions of the stage.
    fn pass(&mut self, table: Table) -> Result<()> {
        let Some(stage) = &self.work.stage else { return Ok(()) };
        let mut made = vec![table];
        for function in &stage.each {
            let mut next = Vec::new();
            for table in made {
                next.extend(function(table)?);
            }
            next.iter().try_for_each(check_columns)?;
            self.budget.check_with(next.iter().map(Table::bytes).sum())?;
            made = next;
        }
        let results: Vec<_> = stage.results.iter().filter(|name| !name.is_empty()).collect();
        if stage.uses > 0 {
            let stored = if results.is_empty() { std::mem::take(&mut made) } else { made.clone() };
            self.work.stored.add(stage, stored);
        }
        let made: Vec<_> = made.into_iter().map(Arc::new).collect();
        for name in results {
            made.iter().for_each(|table| self.writer.push(name, table));
        }
        self.budget.check_with(self.work.stored.bytes())
    }
}

/// Refuses a table if it has too many columns, or two of the same name.
fn check_columns(table: &Table) -> Result<()> {
    check_width(table.columns.len())?;
    let mut names: Vec<&str> = table.columns.iter().map(|column| &*column.name).collect();
    names.sort_unstable();
    match names.windows(2).find(|pair| pair[0] == pair[1]) {
        None => Ok(()),
        Some(pair) => {
            Err(Fault::new(format!("a table would have two columns {:?}: rename one of them first", pair[0])))
        }
    }
}

impl Answer for FluxRun {
    fn next(&mut self) -> Result<Step, Failure> {
        self.advance().map_err(|fault| fault.in_text(&self.text))
    }

    fn rows(&mut self, rows: Vec<Row>) -> Result<Option<Vec<u8>>, Failure> {
        self.work.rows.extend(rows);
        self.drain().map_err(|fault| fault.in_text(&self.text))?;
        let is_full = self.writer.out.len() >= ANSWER_BYTES_MAX;
        Ok(is_full.then(|| std::mem::take(&mut self.writer.out)))
    }

    fn has_rows_left(&self) -> bool {
        !self.work.rows.is_empty()
    }

    fn names(&mut self, names: Vec<String>) -> Result<(), Failure> {
        let Input::Names { found, budget, .. } = &mut self.work.input else { return Ok(()) };
        let mut bytes = 0;
        for name in names {
            let size = size_of::<String>() + name.len();
            bytes += if found.insert(name) { size } else { 0 };
        }
        budget.hold(bytes).map_err(|fault| fault.in_text(&self.text))
    }
}

impl Work {
    fn new(nodes: Vec<Node>, results: &[(Name, usize)]) -> Self {
        Self { stages: stages(&nodes, results), nodes, ..Self::default() }
    }
}
