//! Applies a placement, and waits until its resize has ended. All these calls are idempotent, so they are repeated
//! through elections and lost routers. The catalogue's leader drives the resize, with or without this command.

use std::time::Duration;

use meridian_client::report::ResizeRecord;
use meridian_proto::v1;
use meridian_types::{Code, Failure};

use super::about_placement;
use crate::cluster::{ask_status, is_final};
use crate::failure::CliError;
use crate::server::Server;

const ASK_EVERY: Duration = Duration::from_millis(100);

/// Returns what applying the placement would do. Fails if that would be refused.
pub(super) async fn plan(
    placement: &v1::Placement,
    start_in: Option<i64>,
    server: &Server,
) -> Result<v1::PlanMovesReply, CliError> {
    let admin = server.admin().await?;
    let request = v1::PlanMovesRequest { placement: Some(placement.clone()), start_in, ..<_>::default() };
    let planned = repeat(server, || async { server.ask(admin.clone().plan_moves(request.clone())).await });
    Ok(planned.await.map_err(about_placement)?.into_inner())
}

/// Returns the placement as it is afterwards. One that names no number of shards waits for no resize.
pub(super) async fn apply(
    placement: &v1::Placement,
    start_in: Option<i64>,
    server: &Server,
) -> Result<v1::Placement, CliError> {
    let admin = server.admin().await?;
    let request = v1::ApplyPlacementRequest { placement: Some(placement.clone()), start_in };
    let by = server.deadline();
    repeat(server, || async { server.change(admin.clone().apply_placement(request.clone()), by).await })
        .await
        .map_err(about_placement)?;
    await_resize(&placement.name, placement.shards > 0, server).await
}

/// Returns the placement once the withdrawal of its last border has ended, whether that has succeeded or not.
pub(super) async fn withdraw(request: &v1::WithdrawBorderRequest, server: &Server) -> Result<v1::Placement, CliError> {
    let admin = server.admin().await?;
    let by = server.deadline();
    let begun = repeat(server, || async { server.change(admin.clone().withdraw_border(request.clone()), by).await });
    begun.await.map_err(|failure| match failure.code {
        Code::BadRequest | Code::Unknown => CliError::with_help(failure, "`meridian shard list` shows the borders"),
        Code::NoSuchPath => Failure::new(Code::WrongVersion, "the router and all nodes must run 0.4 for this").into(),
        _ => failure.into(),
    })?;
    await_resize(&request.placement, !request.dry_run, server).await
}

/// Returns a placement: once it has no resize if `waits` is true, and otherwise at once.
async fn await_resize(name: &str, waits: bool, server: &Server) -> Result<v1::Placement, CliError> {
    let admin = server.admin().await?;
    let mut by = server.deadline();
    let mut formed = 0;
    loop {
        let listed =
            repeat(server, || async { server.ask(admin.clone().list_placements(v1::ListPlacementsRequest {})).await });
        let listed = listed
            .await
            .map_err(|failure| unfinished(format!("the change is accepted, but its state is unknown: {failure}")))?;
        let found = listed.into_inner().placements.into_iter().find(|known| known.name == name).unwrap_or_default();
        let Some(resize) = ResizeRecord::of(&found).filter(|_| waits) else { return Ok(found) };
        if server.env.clock.now() >= by {
            // Thousands of shards may take longer than one timeout to form.
            let progress = formed_shards(name, server).await;
            formed = progress.filter(|count| *count > formed).ok_or_else(|| unfinished(resize.text()))?;
            by = server.deadline();
        }
        server.env.clock.sleep(ASK_EVERY).await;
    }
}

/// Counts the new shards that have a leader, as long as others have none.
async fn formed_shards(placement: &str, server: &Server) -> Option<usize> {
    let status = ask_status(server).await.ok()?;
    let pending = status.shards().filter(|shard| shard.is_pending() && shard.placement == placement);
    let (formed, forming): (Vec<_>, Vec<_>) = pending.partition(|shard| shard.leader.is_some());
    (!forming.is_empty()).then_some(formed.len())
}

/// Repeats a call until it is answered or the timeout ends. An unknown outcome stays unknown unless a repetition
/// succeeds or is refused.
async fn repeat<T, F: Future<Output = Result<T, Failure>>>(
    server: &Server,
    call: impl Fn() -> F,
) -> Result<T, Failure> {
    let by = server.deadline();
    let mut unknown = None;
    loop {
        let failure = match call().await {
            Err(failure) if !is_final(&failure) && failure.code != Code::Restoring => failure,
            outcome => return outcome,
        };
        if server.env.clock.now() + ASK_EVERY >= by {
            return Err(unknown.unwrap_or(failure));
        }
        if failure.code == Code::Unknown {
            unknown = Some(failure);
        }
        server.env.clock.sleep(ASK_EVERY).await;
    }
}

fn unfinished(message: String) -> CliError {
    let help =
        "the change continues in the background: see `meridian cluster status`, and run this again to wait longer";
    CliError::with_help(Failure::new(Code::Unknown, message), help)
}
