//! `meridian.v1.Tasks`: the list of the Flux tasks.

use std::sync::Arc;

use meridian_proto::v1;
use tonic::Request;

use super::{Served, context, served};
use crate::services::Services;

/// The service for tasks.
#[derive(Clone, Debug)]
pub(super) struct TasksService(pub(super) Arc<Services>);

#[tonic::async_trait]
impl v1::tasks_server::Tasks for TasksService {
    async fn list_tasks(&self, request: Request<v1::ListTasksRequest>) -> Served<v1::ListTasksReply> {
        let service = &self.0.tasks;
        let tasks = service.list(&context(&self.0, &request)).await;
        served(
            tasks.map(|tasks| v1::ListTasksReply {
                tasks: tasks.into_iter().map(|task| service.summary(task)).collect(),
            }),
        )
    }
}
