//! `Data.Ask`: queries as text. Converts the request, and the parts of the answer.

use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use meridian_language::{FluxQuery, Format, InfluxqlQuery};
use meridian_proto::{status_of, v1};
use meridian_types::{Code, Failure};
use tonic::Status;

use crate::auth::RequestContext;
use crate::query::{TextQuery, TextReply};
use crate::state::RouterState;

/// Answers a query. The last message says that the answer is complete.
pub(super) async fn ask(
    router: &Arc<RouterState>,
    context: RequestContext,
    request: v1::AskRequest,
) -> Result<impl Stream<Item = Result<v1::AskReply, Status>> + Send + 'static, Failure> {
    let query = text_query(request)?;
    let (first, parts) = match router.query_text(context, query).await? {
        TextReply::Whole(bytes) => (vec![bytes.into()], None),
        TextReply::Parts(first, parts) => (first, Some(parts)),
    };
    let part = |part| v1::AskReply { part, end: false };
    let rest = stream::select_all(parts).map(move |next| next.map(part).map_err(|failure| status_of(&failure)));
    let end = stream::iter([Ok(v1::AskReply { end: true, ..Default::default() })]);
    Ok(stream::iter(first.into_iter().map(part).map(Ok)).chain(rest).chain(end))
}

fn text_query(request: v1::AskRequest) -> Result<TextQuery, Failure> {
    let explains = request.explain;
    match request.language() {
        v1::Language::Flux if request.json => {
            Err(Failure::new(Code::BadRequest, "Flux answers as CSV only: ask for it without json"))
        }
        v1::Language::Flux => {
            Ok(TextQuery::flux(FluxQuery { text: request.text, ..FluxQuery::default() }, None, explains))
        }
        v1::Language::Influxql => {
            let format = if request.json { Format::Json } else { Format::Csv };
            let (text, database) = (request.text, request.database);
            let query = InfluxqlQuery {
                text,
                database,
                format,
                may_change: true,
                is_strict: request.strict,
                ..InfluxqlQuery::default()
            };
            Ok(TextQuery::influxql(query, explains))
        }
        v1::Language::Unspecified => {
            Err(Failure::new(Code::BadRequest, "the request names no language: flux or influxql"))
        }
    }
}
