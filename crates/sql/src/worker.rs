//! Serves the requests of a router, one at a time. Keeps nothing of one for the next, which may be another client's.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use datafusion::common::{DataFusionError, Result};
use meridian_sql_wire::{Completion, FromWorker, SqlInput, SqlRequest, ToWorker};

use crate::calendar::MICROSECOND;
use crate::catalog::Catalog;
use crate::error::for_client;
use crate::functions::Functions;
use crate::link::{Connection, RouterLink};
use crate::output::Answer;
use crate::planner::Planner;
use crate::{change, flight, influxql, statement};

/// Serves until the router closes the connection.
pub fn serve(connection: Box<dyn Connection>) -> io::Result<()> {
    let (link, functions) = (RouterLink::new(connection), Arc::new(Functions::new()));
    loop {
        let (request, now, has_row_field, body) = match link.receive() {
            Ok((ToWorker::Run { request, now, has_row_field }, body)) => (request, now, has_row_field, body),
            Ok(_) => return Err(io::Error::other("expected a request")),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            Err(error) => return Err(error),
        };
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let catalog = Catalog::new(link.clone(), &request, has_row_field);
            // A client must find a row by the time that it is shown.
            let now = if catalog.is_postgres { now - now.rem_euclid(MICROSECOND) } else { now };
            let planner = Planner::new(catalog, Arc::clone(&functions), now)?;
            // The runtime ends with the request, and with it all tasks that could still speak to the router.
            tokio::runtime::Builder::new_current_thread().build()?.block_on(answer(&planner, &request, &body))
        }));
        let outcome = outcome.unwrap_or_else(|panic| {
            let why = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
            Err(DataFusionError::Internal(format!("the statement has hit a bug: {}", why.unwrap_or("a panic"))))
        });
        link.scans.lock().clear();
        link.send(&FromWorker::End(outcome.map_err(|error| for_client(&error))), &[]).map_err(io::Error::other)?;
    }
}

async fn answer(planner: &Planner, request: &SqlRequest, body: &[u8]) -> Result<Completion> {
    let answer = Answer::new(&planner.catalog.link, request);
    let rows = match &request.input {
        SqlInput::Statement(text) => return statement::run(planner, text, &request.parameters, answer).await,
        SqlInput::Syntax(texts) => {
            texts.iter().try_for_each(|text| statement::check_syntax(text))?;
            answer.send_nothing().map(|()| 0)?
        }
        SqlInput::CopyRows(part) => return change::copy::store(planner, part, body, answer),
        SqlInput::InfluxqlAnswer => answer.send_batch(influxql::to_table(body)?).await?,
        SqlInput::Flight(asked) => {
            answer.with_exact_schema().send_batch(flight::metadata(&planner.catalog, asked)?).await?
        }
    };
    Ok(Completion::new("SELECT", rows))
}
