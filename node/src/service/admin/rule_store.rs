//! The service `RuleStore`. The router has checked the caller and the files, and writes the audit log.
//!
//! The status of the groups is in the memory of the catalogue's leader alone. It only passes from the router that
//! evaluates them to those that show them: docs/internals/design/rules.md.

use std::collections::BTreeMap;

use meridian_meta::{Command, RuleFileChange};
use meridian_proto::v1;
use meridian_proto::v1::rule_store_server::RuleStore;
use meridian_types::RuleFileName;
use meridian_types::limits::RULE_STATUS_BYTES_MAX;
use prost::Message;
use tonic::{Request, Response, Status};

use crate::node::Node;
use crate::service::{NodeService, deadline_in, status};

type Served<T> = Result<Response<T>, Status>;

/// The status of each group, as its router has last told it.
#[derive(Default, Debug)]
pub(crate) struct RuleStatusBoard {
    /// 0 until a router has published.
    generation: u64,
    groups: BTreeMap<u64, v1::RuleGroupStatus>,
}

#[tonic::async_trait]
impl RuleStore for NodeService {
    async fn change_files(&self, request: Request<v1::RuleFilesChange>) -> Served<v1::RuleStoreReply> {
        let (node, v1::RuleFilesChange { database, load, drop }) = (self.node()?, request.into_inner());
        let change = match load.is_empty() {
            true => RuleFileChange::Drop { database, files: drop },
            false => RuleFileChange::Load { database, files: load.into_iter().collect(), now: node.clock.now() },
        };
        apply(&node, change).await
    }

    async fn read_files(&self, request: Request<v1::ReadRuleFilesRequest>) -> Served<v1::RuleFiles> {
        let (node, v1::ReadRuleFilesRequest { database, with_status }) = (self.node()?, request.into_inner());
        node.read_meta(deadline_in(&node.env, 0)).await.map_err(status)?;
        let (catalogue, is_asked) = (node.catalogue(), |own: &String| database.is_empty() || *own == database);
        let files = catalogue.rule_files().iter().filter(|(name, _)| is_asked(&name.database));
        let files = files.map(|(RuleFileName { database, file: name }, file)| v1::StoredRuleFile {
            database: database.clone(),
            name: name.clone(),
            groups: file.groups.clone(),
            loaded: file.loaded.nanos(),
        });
        let board = node.rule_status.lock();
        Ok(Response::new(v1::RuleFiles {
            files: files.collect(),
            rules_version: catalogue.rules_version(),
            // Without progress, groups begin at the time of their files.
            progress: Message::decode(catalogue.rule_progress()).ok(),
            status: board.groups.values().filter(|one| with_status && is_asked(&one.database)).cloned().collect(),
        }))
    }

    async fn save_progress(&self, request: Request<v1::RuleProgress>) -> Served<v1::RuleStoreReply> {
        apply(&self.node()?, RuleFileChange::SaveProgress(request.get_ref().encode_to_vec())).await
    }

    async fn publish_status(
        &self,
        request: Request<v1::PublishRuleStatusRequest>,
    ) -> Served<v1::PublishRuleStatusReply> {
        let node = self.node()?;
        node.read_meta(deadline_in(&node.env, 0)).await.map_err(status)?;
        let mut board = node.rule_status.lock();
        if board.generation == 0 {
            board.generation = node.env.rng.u64() | 1;
        }
        board.take(request.into_inner().groups);
        Ok(Response::new(v1::PublishRuleStatusReply { generation: board.generation }))
    }
}

impl RuleStatusBoard {
    fn take(&mut self, groups: Vec<v1::RuleGroupStatus>) {
        self.groups.extend(groups.into_iter().map(|group| (group.id, group)));
        self.groups.retain(|_, group| !group.json.is_empty());
        // Routers keep within the limit, but one that dies may leave groups behind that are gone.
        if self.groups.values().map(Message::encoded_len).sum::<usize>() > RULE_STATUS_BYTES_MAX {
            *self = Self { generation: self.generation.wrapping_add(2), ..Self::default() };
        }
    }
}

async fn apply(node: &Node, change: RuleFileChange) -> Served<v1::RuleStoreReply> {
    node.command(&Command::RuleFiles(change), deadline_in(&node.env, 0)).await.map_err(status)?;
    Ok(Response::new(v1::RuleStoreReply { version: node.catalogue().version() }))
}
