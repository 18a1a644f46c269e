//! Runs a statement by its kind, and refuses all kinds that are not listed here.

use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::{CopySource, CopyTarget, Expr, ObjectType, SetExpr, Statement};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;
use meridian_sql_wire::{Completion, FromWorker, Parameters, SqlToken, tokens};

use crate::error::{invalid, over_limit, syntax, unsupported};
use crate::output::{Answer, CopyFormat};
use crate::planner::Planner;
use crate::rewrite::{self, quote_text};
use crate::walk::{WalkStep, try_walk};
use crate::{change, explain, parameters};

/// Limits on parentheses and subqueries in each other, and on the operators of one chain such as `a OR b OR c`.
const NESTING_MAX: usize = 100;
const DEPTH_MAX: usize = 1_000;

pub(crate) async fn run(
    planner: &Planner,
    text: &str,
    values: &Parameters,
    mut answer: Answer<'_>,
) -> Result<Completion> {
    let shown = shown_by(text)?;
    let (mut command, mut explains) = (if shown.is_some() { "SHOW" } else { "SELECT" }, None);
    let mut statement = match parse(shown.as_deref().unwrap_or(text))? {
        Statement::Explain { statement, analyze, options, format: None, .. } => {
            (command, explains) = ("EXPLAIN", Some(explain::asks_to_run(&options.unwrap_or_default())? || analyze));
            *statement
        }
        Statement::Copy { source, to: true, target: CopyTarget::Stdout, options, legacy_options, .. } => {
            command = "COPY";
            answer.copy_as(CopyFormat::new(&options, &legacy_options)?)?;
            match source {
                CopySource::Query(query) => Statement::Query(query),
                CopySource::Table { table_name, columns } => {
                    let names = columns.iter().map(ToString::to_string).reduce(|all, name| format!("{all}, {name}"));
                    parse(&format!("SELECT {} FROM {table_name}", names.as_deref().unwrap_or("*")))?
                }
            }
        }
        Statement::Kill { id, .. } => return kill(planner, id, answer),
        copy @ Statement::Copy { to: false, target: CopyTarget::Stdin, .. } => {
            return check_writable(planner).and_then(|()| change::copy::describe(planner, copy, answer));
        }
        Statement::CreateTable(table) => {
            return check_writable(planner).and_then(|()| change::tables::create(planner, &table, answer));
        }
        Statement::Drop { object_type: ObjectType::Table, names, if_exists, .. } => {
            return check_writable(planner).and_then(|()| change::tables::drop(planner, &names, if_exists, answer));
        }
        // Each tag has its index anyway. pandas asks for one with every table.
        Statement::CreateIndex(index) if !index.unique => {
            planner.catalog.table(&change::table_name(&index.table_name)?)?;
            return answer.send_nothing().map(|()| Completion::new("CREATE INDEX", 0));
        }
        other => other,
    };
    match (&statement, command) {
        (Statement::Query(_), _) => {}
        (Statement::Insert(_), "SELECT") => command = "INSERT 0",
        (Statement::Delete(_), "SELECT") => command = "DELETE",
        _ => return Err(refusal(&statement)),
    }
    if matches!(command, "INSERT 0" | "DELETE") && !answer.describes_only() {
        check_writable(planner)?;
    }
    if matches!(command, "INSERT 0" | "DELETE") {
        planner.resolver.check_floats();
    }
    refuse_inner_changes(&mut statement, command)?;
    rewrite::join_on_columns(&mut statement, planner)?;
    rewrite::name_columns(&mut statement, planner.catalog.is_postgres);
    answer.parameters = parameters::bind(planner, &mut statement, values, answer.describes_only())?;
    let rows = match (statement, explains) {
        (statement, Some(runs)) => explain::run(planner, statement, runs, answer).await?,
        (Statement::Insert(insert), _) => change::insert(planner, insert, answer).await?,
        (Statement::Delete(delete), _) => change::delete(planner, delete, answer).await?,
        (statement, _) => {
            let plan = planner.analyze(planner.plan_query(statement)?)?;
            let schema = plan.schema().as_arrow().clone();
            answer.send(&schema, async || planner.execute(&planner.optimize(plan).await?.0).await).await?
        }
    };
    let settings = if rows > 0 && command == "SELECT" { planner.catalog.settings.take() } else { Vec::new() };
    Ok(Completion { settings, ..Completion::new(command, rows) })
}

/// Refuses what a query, at any depth, would change.
fn refuse_inner_changes(statement: &mut Statement, command: &str) -> Result<()> {
    try_walk(statement, |step| match step {
        WalkStep::BeforeQuery(query) => match &*query.body {
            SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => Err(unsupported(
                "a change is not supported inside a query or after WITH: begin the statement with INSERT or DELETE",
            )),
            _ => Ok(()),
        },
        WalkStep::BeforeSelect(select) if select.into.is_some() => {
            Err(unsupported("SELECT INTO is not supported: use CREATE TABLE, and INSERT … SELECT"))
        }
        WalkStep::BeforeExpression(Expr::Function(call))
            if command != "SELECT" && rewrite::last_name(&call.name) == "set_config" =>
        {
            Err(unsupported("set_config is supported only in a plain SELECT: use SET"))
        }
        _ => Ok(()),
    })
}

/// Fails for a mistake in the syntax of a statement, so that none of its message runs.
pub(crate) fn check_syntax(text: &str) -> Result<()> {
    if shown_by(text)?.is_some() { Ok(()) } else { parse(text).map(drop) }
}

/// Parses exactly one statement.
pub(crate) fn parse(text: &str) -> Result<Statement> {
    if has_interval_precision(text) {
        return Err(unsupported("an interval takes no precision: use date_trunc"));
    }
    // The parser counts two steps for each subquery.
    let parser = Parser::new(&PostgreSqlDialect {}).with_recursion_limit(2 * NESTING_MAX + 10);
    let text = rewrite::shield_listed_subqueries(text.trim_start_matches('\u{feff}'));
    let statements = parser.try_with_sql(&text).and_then(|mut all| all.parse_statements());
    let mut statements = statements.map_err(syntax)?;
    if is_too_deep(&mut statements) {
        // Dropping so deep a tree would overflow the stack. The router ends a worker that has grown.
        std::mem::forget(statements);
        let text = format!("an expression has over {DEPTH_MAX} operators in a chain: use IN, or parentheses");
        return Err(over_limit(text));
    }
    match statements.len() {
        1 => Ok(statements.remove(0)),
        count => Err(invalid("42601", format!("the text has {count} statements: send one at a time"))),
    }
}

/// The parser drops the precision of `interval(2) '1.234 s'`.
fn has_interval_precision(text: &str) -> bool {
    let mut all = tokens(text).map(|(_, token)| token);
    while all.any(|token| matches!(token, SqlToken::Word(word) if word.eq_ignore_ascii_case("interval"))) {
        let is_open = matches!(all.next(), Some(SqlToken::Sign('(')));
        if is_open
            && all.any(|token| matches!(token, SqlToken::Sign(')')))
            && matches!(all.next(), Some(SqlToken::Text(_)))
        {
            return true;
        }
    }
    false
}

fn is_too_deep(statements: &mut Vec<Statement>) -> bool {
    let mut depth = 0;
    let outcome = try_walk(statements, |step| {
        match step {
            WalkStep::BeforeExpression(_) => depth += 1,
            WalkStep::AfterExpression(_) => depth -= 1,
            _ => {}
        }
        if depth > DEPTH_MAX { Err(()) } else { Ok(()) }
    });
    outcome.is_err()
}

/// Returns the query that answers a statement with `SHOW`, or `None` for any other.
fn shown_by(text: &str) -> Result<Option<String>> {
    let words = tokens(text).filter_map(|(_, token)| match token {
        SqlToken::Word(word) => Some(word.to_lowercase()),
        SqlToken::Name(name) => Some(name.into_owned()),
        SqlToken::Text(text) => Some(quote_text(&text)),
        SqlToken::Sign(sign) => (sign != ';').then(|| sign.to_string()),
    });
    let words: Vec<String> = words.take(10).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let ["show", rest @ ..] = &words[..] else { return Ok(None) };
    let setting = |name: &str| {
        let spelled = ["TimeZone", "DateStyle", "IntervalStyle"].into_iter().find(|own| own.eq_ignore_ascii_case(name));
        format!("SELECT current_setting({}) AS \"{}\"", quote_text(name), spelled.unwrap_or(name).replace('"', ""))
    };
    let columns = |schema: &str, table| {
        format!(
            "SELECT table_catalog, table_schema, table_name, column_name, data_type, is_nullable FROM \
             information_schema.columns WHERE table_schema = {schema} AND table_name = {} ORDER BY ordinal_position",
            quote_text(table)
        )
    };
    Ok(Some(match rest {
        ["tables"] => {
            "SELECT table_catalog, table_schema, table_name, table_type FROM information_schema.tables".into()
        }
        ["columns", "from" | "in", table] => columns("current_schema()", table),
        ["columns", "from" | "in", "public" | "iox", ".", table] => columns("current_schema()", table),
        ["columns", "from" | "in", schema, ".", table] => columns(&quote_text(schema), table),
        ["databases"] => "SELECT datname AS name FROM pg_catalog.pg_database".into(),
        ["schemas"] => "SELECT schema_name FROM information_schema.schemata".into(),
        ["queries"] => "SELECT * FROM information_schema.queries".into(),
        ["all"] => "SELECT name, setting FROM pg_catalog.pg_settings".into(),
        ["time", "zone"] => setting("timezone"),
        ["transaction", "isolation", "level"] => setting("transaction_isolation"),
        ["session", "authorization"] => setting("session_authorization"),
        [_] | [_, ".", _] => setting(&rest.concat()),
        _ => {
            let text = "SHOW takes TABLES, COLUMNS FROM a table, SCHEMAS, DATABASES, QUERIES, ALL or a setting";
            return Err(invalid("42601", text));
        }
    }))
}

fn kill(planner: &Planner, id: u64, answer: Answer<'_>) -> Result<Completion> {
    if !answer.describes_only() {
        check_writable(planner)?;
        planner.catalog.link.ask(&FromWorker::Kill(id), &[])?;
    }
    answer.send_nothing()?;
    Ok(Completion::new("KILL", 0))
}

fn check_writable(planner: &Planner) -> Result<()> {
    match &planner.catalog.session.read_only_because {
        Some(why) => Err(invalid("25006", format!("the statement would change something, but {why}"))),
        None => Ok(()),
    }
}

fn refusal(statement: &Statement) -> datafusion::common::DataFusionError {
    let text = statement.to_string();
    let keyword = text.split_whitespace().next().unwrap_or_default();
    unsupported(match statement {
        Statement::Copy { to: true, .. } => "COPY writes no files: use TO STDOUT, or `meridian export`".to_owned(),
        Statement::Insert(_) | Statement::Delete(_) => format!("only a query can be explained, not {keyword}"),
        Statement::Copy { .. } => "COPY reads no files: use FROM STDIN, or `meridian import`".to_owned(),
        _ if matches!(keyword, "UPDATE" | "MERGE") => {
            format!("{keyword} is not supported: INSERT replaces the values of a row with the same tags and time")
        }
        _ if matches!(keyword, "CREATE" | "DROP" | "ALTER") => {
            let words =
                Vec::from_iter(text.split_whitespace().filter(|word| !matches!(*word, "OR" | "REPLACE")).take(2));
            format!(
                "{} is not supported: there are CREATE TABLE and DROP TABLE, and writes add columns",
                words.join(" ")
            )
        }
        _ => format!("{keyword} is not supported here: send SELECT, EXPLAIN, SHOW, INSERT, COPY or DELETE"),
    })
}
