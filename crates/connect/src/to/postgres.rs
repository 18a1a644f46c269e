//! The target `[to.postgres]`: keeps a table for each measurement. The upserts and deletes of a batch, its new tables
//! and columns, and its position are one transaction, unless they concern too many tables.

mod settings; // keys of the file, and the connection

mod error; // kinds of PostgreSQL's errors

mod names; // identifiers

mod schema; // the schema, and its tables of bookkeeping

mod table; // columns of one table

mod upsert; // rows into one statement

mod transaction; // one batch

use meridian_types::{Code, Failure};
use tokio_postgres::Client;

use self::error::PostgresError;
use self::schema::CopySchema;
pub(crate) use self::settings::PostgresTargetSettings;
use self::transaction::{BatchOutcome, BatchTransaction};
use super::{Change, ChangeTarget, RefusedRow};
use crate::context::{Outage, PipelineContext};

/// Tables that one transaction changes. Each holds several locks until the commit, and by default PostgreSQL has 64
/// locks for each connection that it allows.
const TRANSACTION_TABLES_MAX: usize = 100;

/// A copy in one schema of PostgreSQL.
pub(crate) struct PostgresTarget {
    settings: PostgresTargetSettings,
    context: PipelineContext,
    schema: CopySchema,
    /// `None` after any failure: a new connection has no transaction that is half done.
    client: Option<Client>,
    outage: Outage,
    /// Limit on the tables of a transaction. It is halved whenever PostgreSQL runs out of locks.
    tables_max: usize,
}

impl PostgresTarget {
    pub(crate) async fn open(settings: PostgresTargetSettings, context: &PipelineContext) -> Result<Self, Failure> {
        let schema = CopySchema::new(&settings.schema, &context.name, context.env.rng.u64().cast_signed());
        let (outage, tables_max) = (Outage::new(context, "postgres"), TRANSACTION_TABLES_MAX);
        Ok(Self { settings, context: context.clone(), schema, client: None, outage, tables_max })
    }

    /// Connects, and returns the stored position.
    async fn connect(&mut self) -> Result<Option<String>, PostgresError> {
        let client = self.settings.connect(&self.context.env).await?;
        self.schema.prepare(&client).await?;
        let position = self.schema.claim_position(&client).await?;
        self.schema.load_tables(&client).await?;
        self.client = Some(client);
        Ok(position)
    }

    async fn commit(&mut self, changes: &[Change], position: Option<&str>) -> Result<BatchOutcome, PostgresError> {
        let client = self.client.take().ok_or_else(|| PostgresError::Outage("there is no connection".into()))?;
        let transaction = BatchTransaction::new(&client, &mut self.schema, self.tables_max, false);
        let outcome = match transaction.run(changes, position).await {
            Err(PostgresError::Content(_)) => {
                client.batch_execute("ROLLBACK").await?;
                self.schema.load_tables(&client).await?;
                BatchTransaction::new(&client, &mut self.schema, self.tables_max, true).run(changes, position).await?
            }
            outcome => outcome?,
        };
        self.client = Some(client);
        Ok(outcome)
    }

    /// Pauses after an outage. Returns any other error, which stops the pipeline.
    async fn recover(&mut self, error: PostgresError) -> Result<(), Failure> {
        match error {
            PostgresError::Outage(why) => self.outage.pause(why).await,
            PostgresError::OutOfLocks(why) => {
                self.tables_max = self.tables_max.div_ceil(2);
                self.outage.pause(why).await;
            }
            PostgresError::Content(why) => return Err(Failure::new(Code::BadRequest, why)),
            PostgresError::Refused(failure) => return Err(failure),
        }
        Ok(())
    }
}

impl ChangeTarget for PostgresTarget {
    fn position_place(&self) -> Option<String> {
        Some(self.schema.position_place())
    }

    async fn position(&mut self) -> Result<Option<String>, Failure> {
        loop {
            match self.connect().await {
                Ok(position) => return Ok(position),
                Err(error) => self.recover(error).await?,
            }
        }
    }

    async fn apply<'a>(
        &mut self,
        changes: &'a [Change],
        position: Option<&str>,
    ) -> Result<Vec<RefusedRow<'a>>, Failure> {
        let outcome = match self.commit(changes, position).await {
            Ok(outcome) => outcome,
            Err(error) => {
                self.recover(error).await?;
                return Err(Failure::new(Code::Unreachable, "the transaction may or may not have committed"));
            }
        };
        self.outage.end();
        self.context.metrics.rows.inc_by(outcome.rows);
        self.context.metrics.deletes.inc_by(outcome.deletes);
        for (row, why) in outcome.rejected {
            self.context.reject(row, why);
        }
        Ok(Vec::new())
    }
}
