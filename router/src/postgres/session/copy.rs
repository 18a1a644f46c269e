//! Takes the data of `COPY FROM STDIN`, and passes it on to a worker in parts.

use std::sync::Arc;

use bytes::Bytes;
use meridian_sql_wire::postgres::{ClientMessage, violation};
use meridian_sql_wire::{CopyPart, SqlError, SqlInput};
use meridian_types::{Code, Failure};

use super::{Session, SessionError};
use crate::postgres::connection::out_of_memory;
use crate::postgres::portal::{OpenAnswer, Portal};

/// Size from which data is passed on.
const PART_BYTES: usize = 1 << 20;
/// Limit on a row.
const ROW_BYTES_MAX: usize = 8 << 20;

impl Session<'_> {
    /// Returns the number of rows.
    pub(super) async fn copy_in(&mut self, text: &str, portal: &mut Portal) -> Result<u64, SessionError> {
        let description = self.start(SqlInput::Statement(text.to_owned()), portal, true).await?.description;
        self.connection.put_copy_start(b'G', &description);
        self.connection.flush().await?;
        let (mut data, mut held) = (Vec::new(), self.connection.budget.hold());
        let (mut rows_before, mut unread) = (None, 0);
        loop {
            let is_last = match self.connection.read_copy_data(PART_BYTES).await?? {
                ClientMessage::CopyData(more) => {
                    held.grow_to(3 * (data.len() + more.len())).map_err(out_of_memory)?;
                    data.extend(more);
                    false
                }
                ClientMessage::CopyDone => true,
                ClientMessage::CopyFail(why) => {
                    return Err(SqlError::new(Code::Killed, "57014", format!("COPY from stdin failed: {why}")).into());
                }
                ClientMessage::Flush | ClientMessage::Sync => continue,
                ClientMessage::Terminate => return Err(SessionError::Closed),
                _ => return Err(violation("COPY takes only data until its end").into()),
            };
            if !is_last && data.len() < unread + PART_BYTES {
                continue;
            }
            let input = SqlInput::CopyRows(CopyPart { statement: text.to_owned(), rows_before, is_last });
            let started = self.start_with(input, Bytes::copy_from_slice(&data), Arc::clone(&portal.command));
            let mut answer = OpenAnswer::new(started.await?);
            answer.next(u64::MAX).await?;
            let completion = answer.completion.unwrap_or_default();
            let rows = rows_before.unwrap_or(0) + completion.rows;
            if is_last {
                return Ok(rows);
            }
            unread = completion.unread_bytes.min(data.len());
            // Until a whole line has come, the next part still begins with the header.
            rows_before = (unread < data.len()).then_some(rows).or(rows_before);
            data.drain(..data.len() - unread);
            if unread > ROW_BYTES_MAX {
                let text = format!(
                    "row {} of COPY is over the limit of {} MiB: see that its quotes end",
                    rows + 1,
                    ROW_BYTES_MAX >> 20
                );
                return Err(Failure::new(Code::OverLimit, text).into());
            }
        }
    }
}
