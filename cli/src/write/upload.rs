//! Connects the flow of batches to a router and to ctrl-C.

use meridian_client::Session;
use meridian_proto::v1;
use meridian_proto::v1::data_client::DataClient;
use meridian_types::Failure;
use tokio::sync::mpsc;

use crate::failure::CliError;
use crate::server::{RouterChannel, Server};
use crate::write::batch::Batch;
use crate::write::flow::{Flow, Stop, WriteReporter};
use crate::write::ledger::Ledger;
use crate::write::send::{refused_whole, until_settled};

/// A connection and a write session, for any number of runs.
pub(crate) struct Uploader<'a> {
    server: &'a Server,
    data: DataClient<RouterChannel>,
    session: Session,
    parallel: usize,
    /// One message for each ctrl-C.
    interrupts: mpsc::Receiver<()>,
}

impl<'a> Uploader<'a> {
    /// Connects to the router. From here on, ctrl-C stops the current or the next run instead of the process.
    pub(crate) async fn connect(server: &'a Server, parallel: usize) -> Result<Self, CliError> {
        let (sender, interrupts) = mpsc::channel(2);
        let forward = async move { while tokio::signal::ctrl_c().await.is_ok() && sender.send(()).await.is_ok() {} };
        server.env.spawn(forward);
        Ok(Self { server, data: server.data().await?, session: Session::begin(&server.env), parallel, interrupts })
    }

    /// Sends batches until they end or the run is stopped. Those that name no database go to `database`.
    pub(crate) async fn run(
        &mut self,
        database: &str,
        batches: mpsc::Receiver<Result<Batch, CliError>>,
        reporter: &mut impl WriteReporter,
    ) -> (Ledger, Option<Stop>) {
        let flow = Flow {
            env: &self.server.env,
            session: &self.session,
            database: database.to_owned(),
            parallel: self.parallel,
            send: async |request: &v1::WriteRequest| send(self.server, &self.data, request).await,
        };
        flow.run(batches, &mut self.interrupts, reporter).await
    }
}

async fn send(
    server: &Server,
    data: &DataClient<RouterChannel>,
    request: &v1::WriteRequest,
) -> Result<v1::FrameReply, Failure> {
    let by = server.deadline();
    until_settled(&server.env, by, async || {
        refused_whole(server.change(data.clone().write(request.clone()), by).await?.into_inner())
    })
    .await
}
