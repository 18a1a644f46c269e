//! Turns the spans of traced requests into OpenTelemetry's messages, and queues them. A full queue drops spans, so no
//! request ever waits for a collector.

use std::fmt;
use std::sync::Arc;

use meridian_env::{Clock, Instant, SPAN_TARGET};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{Span, Status};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::Subscriber;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::registry::LookupSpan;

/// Spans that may wait for the collector.
const QUEUED_MAX: usize = 8_192;
/// Spans in one request. Some have the text of a query, and collectors take 4 MiB.
const BATCH_MAX: usize = 512;

/// The spans that have ended, and are not exported yet. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct SpanQueue {
    clock: Arc<dyn Clock>,
    /// With the number of those that had no room.
    queued: Arc<Mutex<(Vec<Span>, u64)>>,
    has_batch: Arc<Notify>,
}

/// A span that has not ended.
struct OpenSpan {
    span: Span,
    began: Instant,
}

impl SpanQueue {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, queued: Arc::default(), has_batch: Arc::default() }
    }

    /// Resolves when a request would be full.
    pub(crate) async fn filled(&self) {
        while self.queued.lock().0.len() < BATCH_MAX {
            self.has_batch.notified().await;
        }
    }

    /// Takes the spans of one request. Also returns the number of those that were dropped since the last call.
    pub(crate) fn take(&self) -> (Vec<Span>, u64) {
        let (spans, dropped) = &mut *self.queued.lock();
        (spans.split_off(spans.len().saturating_sub(BATCH_MAX)), std::mem::take(dropped))
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for SpanQueue {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        if attributes.metadata().target() != SPAN_TARGET {
            return;
        }
        let span = Span {
            name: attributes.metadata().name().to_owned(),
            kind: SpanKind::Internal.into(),
            start_time_unix_nano: self.clock.wall().nanos().try_into().unwrap_or(0),
            ..Span::default()
        };
        let mut open = OpenSpan { span, began: self.clock.now() };
        attributes.record(&mut open);
        if let Some(span) = context.span(id) {
            span.extensions_mut().insert(open);
        }
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        if let Some(span) = context.span(id).filter(|span| span.metadata().target() == SPAN_TARGET)
            && let Some(open) = span.extensions_mut().get_mut::<OpenSpan>()
        {
            values.record(open);
        }
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        let closed = context.span(&id).filter(|span| span.metadata().target() == SPAN_TARGET);
        let Some(OpenSpan { mut span, began }) = closed.and_then(|span| span.extensions_mut().remove()) else { return };
        // No service has named this request: it is neither a write nor a query.
        if span.name.is_empty() {
            return;
        }
        let took = u64::try_from((self.clock.now() - began).as_nanos()).unwrap_or(0);
        span.end_time_unix_nano = span.start_time_unix_nano.saturating_add(took);
        let (spans, dropped) = &mut *self.queued.lock();
        match spans.len() {
            QUEUED_MAX.. => *dropped += 1,
            _ => spans.push(span),
        }
        if spans.len() == BATCH_MAX {
            self.has_batch.notify_one();
        }
    }
}

impl OpenSpan {
    fn set(&mut self, field: &Field, value: Value) {
        self.span.attributes.retain(|known| known.key != field.name());
        self.span.attributes.push(attribute(field.name(), value));
    }
}

impl Visit for OpenSpan {
    fn record_str(&mut self, field: &Field, text: &str) {
        let span = &mut self.span;
        match field.name() {
            "otel.traceparent" => (span.trace_id, span.span_id) = (id_in(text, 1), id_in(text, 2)),
            "otel.parent" => span.parent_span_id = id_in(text, 2),
            "otel.name" => text.clone_into(&mut span.name),
            "otel.kind" => span.kind = SpanKind::Server.into(),
            "otel.error" => span.status = Some(Status { message: text.to_owned(), code: StatusCode::Error.into() }),
            _ if text.is_empty() => {}
            _ => self.set(field, Value::StringValue(text.to_owned())),
        }
    }

    fn record_u64(&mut self, field: &Field, number: u64) {
        self.set(field, Value::IntValue(number.try_into().unwrap_or(i64::MAX)));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

/// Makes an attribute of a span or a process.
pub(crate) fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}

/// Returns the bytes of one part of a `traceparent`; none if that is empty.
fn id_in(traceparent: &str, part: usize) -> Vec<u8> {
    let digits = traceparent.split('-').nth(part).unwrap_or_default();
    let bytes = u128::from_str_radix(digits, 16).unwrap_or(0).to_be_bytes();
    bytes[bytes.len().saturating_sub(digits.len() / 2)..].to_vec()
}
