//! OpenTelemetry's `MetricsService`. It takes the request as bytes: the generated server would decode all of it before
//! the caller's role or the memory budget is checked.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::http;
use bytes::Bytes;
use meridian_dialect::otlp::OtlpEncoding;
use meridian_proto::status_of;
use meridian_types::{Failure, Reservation};
use opentelemetry_proto::tonic::collector::metrics::v1::{ExportMetricsServiceResponse, metrics_service_server};
use prost::Message;
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::codegen::{BoxFuture, Service};
use tonic::server::{Grpc, NamedService, UnaryService};
use tonic::{Request, Response, Status};

use super::bytes_codec::BytesCodec;
use super::consistency::AdmittedCall;
use super::context;
use crate::consistency::{ConsistencyRequest, RequestKind};
use crate::named_database::NamedDatabase;
use crate::services::Services;
use crate::write::{is_retryable, write_span};

/// The service. Only calls of its one method, `Export`, pass the guard.
#[derive(Clone, Debug)]
pub(super) struct OtlpService(pub(super) Arc<Services>);

impl NamedService for OtlpService {
    const NAME: &str = metrics_service_server::SERVICE_NAME;
}

impl Service<http::Request<Body>> for OtlpService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let method = ExportMethod(Arc::clone(&self.0));
        let mut grpc = Grpc::new(BytesCodec)
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(self.0.config.otlp_grpc_bytes.try_into().unwrap_or(usize::MAX));
        Box::pin(async move {
            let response = grpc.unary(method, request).await;
            // Exporters would retry tonic's status for a request that is too large.
            let too_large =
                Status::from_header_map(response.headers()).filter(|one| one.code() == tonic::Code::OutOfRange);
            Ok(too_large.map_or(response, |status| {
                Status::resource_exhausted(format!(
                    "{}: send less at a time, or raise otlp_grpc_bytes",
                    status.message()
                ))
                .into_http()
            }))
        })
    }
}

/// Returns the status of a failed export. Exporters retry `UNAVAILABLE`, but not the usual code of overload.
pub(super) fn refusal(failure: &Failure) -> Status {
    let status = status_of(failure);
    if is_retryable(failure) { Status::unavailable(status.message()) } else { status }
}

struct ExportMethod(Arc<Services>);

impl UnaryService<Bytes> for ExportMethod {
    type Response = Vec<u8>;
    type Future = BoxFuture<Response<Self::Response>, Status>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let router = Arc::clone(&self.0);
        Box::pin(async move { Ok(export_in_session(&router, request).await?.map(|reply| reply.encode_to_vec())) })
    }
}

/// The messages of OTLP have no field for a session token, so it travels as metadata.
async fn export_in_session(
    router: &Arc<Services>,
    request: Request<Bytes>,
) -> Result<Response<ExportMetricsServiceResponse>, Status> {
    // Before the first wait, since the message may have been compressed.
    let held = router.writes.budget.reserve(request.get_ref().len()).map_err(|failure| refusal(&failure))?;
    let context = context(router, &request);
    let asked = ConsistencyRequest::from_headers(request.metadata().as_ref()).map_err(|failure| refusal(&failure))?;
    let call =
        AdmittedCall::new(router, context, asked, RequestKind::Change).await.map_err(|failure| refusal(&failure))?;
    let mut answer = export(&call, request, held).await.map(Response::new).map_err(|failure| refusal(&failure));
    call.add_token(answer.as_mut().map_or_else(Status::metadata_mut, Response::metadata_mut));
    answer
}

async fn export(
    call: &AdmittedCall,
    request: Request<Bytes>,
    held: Reservation,
) -> Result<ExportMetricsServiceResponse, Failure> {
    let AdmittedCall { router, context } = call;
    let named = NamedDatabase::default().with_headers(&router.config, request.metadata().as_ref())?;
    let database = named.name_or(&router.config.prometheus_database);
    let body = request.into_inner();
    let result = router.writes.counted("otlp_grpc", write_span("otlp_grpc", context, &database), async {
        router.writes.admit_samples(context, &database).await?;
        router.metrics.body_bytes.inc_by(body.len() as u64);
        let writing = router.writes.write_samples(context, &database, held, move |held, rules| {
            Ok(rules.decode(OtlpEncoding::Protobuf, &body, &mut |bytes| held.add(bytes))?)
        });
        writing.await
    });
    result.await.map(Into::into).map_err(|failed| failed.failure)
}
