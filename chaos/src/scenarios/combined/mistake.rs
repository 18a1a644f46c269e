//! The operator deletes all rows or drops the database, and undoes that under faults. The model never learns of the
//! mistake, so the later queries must find all rows again.

use meridian_backup::UndoOptions;
use meridian_client::Session;
use meridian_proto::v1;
use meridian_trial::call::call;
use meridian_types::Code;

use super::features::keep_following;
use crate::checks::Checked;
use crate::scenarios::backup::wait_for_point;
use crate::scenarios::mistakes::{WRONG_DELETE, complete_undo};
use crate::scenarios::pods::{DATABASE, RowScope};
use crate::scenarios::resize::{RepeatableRequest, ResizeClients, WriteForm};

const WRONG_DROP: &str = "undo of a drop";
pub(super) const REQUIRED: [&str; 2] = [WRONG_DELETE, WRONG_DROP];

pub(super) async fn make_and_undo_a_mistake(clients: &ResizeClients<'_>, is_tiered: bool) -> Checked {
    let (bed, cluster) = (clients.bed, clients.cluster);
    let undoing = async {
        wait_for_point(bed).await?;
        let at = bed.env.clock.wall();
        bed.sleep_ms(100..300).await;
        // A move into the cold tier leaves a gap in the restore points. No undo brings back rows from after a gap.
        if !is_tiered {
            clients.write(WriteForm::Rows, 0, clients.row_of_every_pod(clients.now())).await?;
            wait_for_point(bed).await?;
        }
        if bed.rng.chance(0.5) {
            delete_all(clients).await?
        } else {
            drop_database(clients).await?
        }
        let (database, scratch) = (DATABASE.into(), "/scratch".into());
        let options = UndoOptions { database, at, scratch, accepts_data_loss: true, ..<_>::default() };
        Box::pin(complete_undo(cluster, &options)).await
    };
    tokio::select! {
        biased;
        failed = Box::pin(keep_following(cluster)) => failed.map(drop),
        undone = Box::pin(undoing) => undone,
    }
}

async fn delete_all(clients: &ResizeClients<'_>) -> Checked {
    clients.bed.count(WRONG_DELETE);
    let request = RowScope::ALL.delete_request(&Session::begin(&clients.bed.env).request());
    clients.send_until_acknowledged(0, &RepeatableRequest::Delete { request, scope: RowScope::ALL }).await
}

async fn drop_database(clients: &ResizeClients<'_>) -> Checked {
    let (bed, request) = (clients.bed, v1::DropDatabaseRequest { name: DATABASE.into() });
    bed.count(WRONG_DROP);
    let dropping = async || match call(&bed.env, clients.cluster.admin().drop_database(request.clone())).await {
        // An earlier attempt has dropped it.
        Err(failure) if failure.code == Code::NoDatabase => Ok(()),
        reply => reply.map(drop),
    };
    bed.retry("db drop", dropping).await
}
