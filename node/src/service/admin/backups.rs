//! The service `Backups`. The router has checked the role of the caller, and writes the audit log.

use std::collections::BTreeSet;

use meridian_meta::{Catalogue, Command, DecodeError, RecoveryStep, RestoreStage, RestoreStep};
use meridian_proto::v1::backups_server;
use meridian_proto::v1::step_restore_request::Step;
use meridian_proto::{status_of, v1};
use meridian_types::{Code, Failure, NodeId, RestoreId, ShardId, Timestamp};
use tonic::{Request, Response, Status};

use super::Served;
use super::refuse_router_call;
use crate::backup::{cut, holds, pins, survivor, uploads};
use crate::call::{checked_time, status};
use crate::maintenance::pairs;
use crate::service::NodeService;
use crate::services::Services;

const DONE: v1::BackupStepDone = v1::BackupStepDone {};

#[tonic::async_trait]
impl backups_server::Backups for NodeService {
    async fn read_catalogue(&self, request: Request<v1::ReadCatalogueRequest>) -> Served<v1::ReadCatalogueReply> {
        if let id @ 1.. = request.get_ref().node {
            return served(survivor::catalogue(&self.addressed(id)?.meta).await);
        }
        let meta = self.current_meta().await?;
        let v1::ReadCatalogueRequest { known_cluster, known_version, .. } = request.into_inner();
        if known_cluster == *meta.process.cluster && known_version == meta.catalogue().version() {
            return served(Ok(v1::ReadCatalogueReply::default()));
        }
        served(Ok(v1::ReadCatalogueReply { catalogue: meta.in_job(Catalogue::encode).await.into(), last: None }))
    }

    async fn pin_replica(&self, request: Request<v1::PinReplicaRequest>) -> Served<v1::PinReplicaReply> {
        served(pins::pin(&self.holder(request.get_ref().pin)?.backups, request.into_inner()).await)
    }

    async fn keep_pins(&self, request: Request<v1::KeepPinsRequest>) -> Served<v1::BackupStepDone> {
        pins::keep(&self.addressed(request.get_ref().node)?.backups, request.into_inner()).await;
        served(Ok(DONE))
    }

    async fn begin_cut(&self, request: Request<v1::CutRequest>) -> Served<v1::BeginCutReply> {
        served(cut::begin(&self.addressed(request.get_ref().node)?.backups, request.into_inner()))
    }

    async fn confirm_cut(&self, request: Request<v1::CutRequest>) -> Served<v1::BackupStepDone> {
        let v1::CutRequest { node, cut, .. } = request.into_inner();
        served(cut::confirm(&self.addressed(node)?.backups, cut).await.map(|()| DONE))
    }

    async fn read_log(&self, request: Request<v1::ReadLogRequest>) -> Served<v1::ReadLogReply> {
        served(pins::read_log(&self.holder(request.get_ref().pin)?.backups, request.into_inner()).await)
    }

    async fn hold_logs(&self, request: Request<v1::HoldLogsRequest>) -> Served<v1::BackupStepDone> {
        holds::hold(&self.addressed(request.get_ref().node)?.backups, request.into_inner());
        served(Ok(DONE))
    }

    async fn read_tail(&self, request: Request<v1::ReadTailRequest>) -> Served<v1::ReadLogReply> {
        served(holds::read_tail(&self.addressed(request.get_ref().node)?.replicas, request.into_inner()).await)
    }

    async fn read_file(&self, request: Request<v1::ReadFileRequest>) -> Served<v1::ReadFileReply> {
        served(pins::read_file(&self.holder(request.get_ref().pin)?.backups, request.into_inner()).await)
    }

    async fn advance_history(&self, request: Request<v1::AdvanceHistoryRequest>) -> Served<v1::AdvanceHistoryReply> {
        crate::meta::history::serve(self.meta()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn record_backup(&self, request: Request<v1::RecordBackupRequest>) -> Served<v1::BackupStepDone> {
        let age = i64::try_from(request.get_ref().age).unwrap_or(i64::MAX);
        let time = sent_time(request.get_ref().time)?.unwrap_or(self.meta()?.process.clock.now().saturating_add(-age));
        self.change(&Command::RecordBackup(time)).await?;
        served(Ok(DONE))
    }

    async fn step_restore(&self, request: Request<v1::StepRestoreRequest>) -> Served<v1::BackupStepDone> {
        let request = request.into_inner();
        let step = match request.step.ok_or_else(|| malformed(DecodeError::Empty))? {
            Step::Begin(name) => RestoreStep::Begin(Some(name).filter(|name| !name.is_empty())),
            Step::Stage(bytes) => RestoreStep::Stage(RestoreStage::decode(&bytes).map_err(malformed)?),
            Step::End(true) => RestoreStep::Publish,
            Step::End(false) => RestoreStep::Abort,
        };
        self.change(&Command::Restore(RestoreId(request.restore), step)).await?;
        Box::pin(pairs::replace_replica_labels(self.meta()?)).await;
        served(Ok(DONE))
    }

    async fn upload_file(&self, request: Request<v1::UploadFileRequest>) -> Served<v1::BackupStepDone> {
        served(
            uploads::write(&self.addressed(request.get_ref().node)?.backups, request.into_inner()).await.map(|()| DONE),
        )
    }

    async fn seed_shard(&self, request: Request<v1::SeedShardRequest>) -> Served<v1::SeedShardReply> {
        served(uploads::seed(&self.addressed(request.get_ref().node)?.backups, request.into_inner()).await)
    }

    async fn restore_rows(&self, _request: Request<v1::RestoreRowsRequest>) -> Served<v1::BackupStepDone> {
        refuse_router_call("the leaders of all shards")
    }

    async fn recover(&self, request: Request<v1::RecoverRequest>) -> Served<v1::BackupStepDone> {
        let meta = self.meta()?;
        let lost: BTreeSet<NodeId> = request.get_ref().lost.iter().copied().map(NodeId).collect();
        // The router may be the only one that is cut off from them.
        let reachable = meta.process.raft.reachable();
        let answers = lost.iter().find(|id| **id == meta.process.id || reachable.contains(&(**id, true)));
        if let Some(id) = answers.filter(|_| meta.is_leader()) {
            return served(Err(Failure::new(
                Code::NotReady,
                format!("{id} is not lost: it answers {}", meta.process.id),
            )));
        }
        let stalled = request.get_ref().shards.iter().copied().map(ShardId).collect();
        let now = sent_time(request.get_ref().now)?.unwrap_or_else(|| meta.process.clock.now());
        self.change(&Command::Recover { lost, stalled, now }).await?;
        served(Ok(DONE))
    }

    async fn step_recovery(&self, request: Request<v1::StepRecoveryRequest>) -> Served<v1::BackupStepDone> {
        let step = RecoveryStep::decode(&request.get_ref().step).map_err(malformed)?;
        self.change(&Command::StepRecovery(ShardId(request.get_ref().shard), step)).await?;
        served(Ok(DONE))
    }
}

impl NodeService {
    /// Returns the services if the caller means this node. A new node may have the address of a lost one.
    pub(super) fn addressed(&self, id: u32) -> Result<&Services, Status> {
        let services = self.services()?;
        let own = services.process.id;
        if own != NodeId(id) {
            return Err(status_of(&Failure::new(Code::Unreachable, format!("{own} has its address"))));
        }
        Ok(services)
    }

    pub(super) fn holder(&self, pin: Option<v1::PinRef>) -> Result<&Services, Status> {
        self.addressed(pin.unwrap_or_default().node)
    }
}

pub(super) fn served<T>(outcome: Result<T, Failure>) -> Served<T> {
    outcome.map(Response::new).map_err(|failure| status_of(&failure))
}

fn sent_time(nanos: Option<i64>) -> Result<Option<Timestamp>, Status> {
    nanos.map(checked_time).transpose().map_err(status)
}

fn malformed(error: DecodeError) -> Status {
    status_of(&Failure::new(Code::BadRequest, format!("the step cannot be read: {error}")))
}
