//! All spans that a node creates, and their attribute names: takeovers, admin calls and batches. `otlp` turns them on for
//! the whole process; until then each costs one read of `TRACING`. A span holds names, numbers and fixed words, but never
//! an error text, which may quote a configuration or a message.

use std::{
    collections::{BTreeSet, HashMap},
    sync::{Mutex, OnceLock, PoisonError},
    time::{Duration, Instant},
};

use http::{HeaderMap, header::CONTENT_TYPE};
use opentelemetry::{
    Context, KeyValue,
    propagation::TextMapPropagator as _,
    trace::{SpanBuilder, SpanKind, Status, TraceContextExt as _},
};
use opentelemetry_sdk::{propagation::TraceContextPropagator, trace::SdkTracer};

/// Rate limit for batch spans, and separately for read-only calls. A busy node has a thousand of either, which would push
/// a takeover out of the export queue.
const SPANS_PER_SECOND_MAX: u32 = 10;
const TRACEPARENT: &str = "traceparent";

static TRACING: OnceLock<Tracing> = OnceLock::new();

struct Tracing {
    tracer: SdkTracer,
    batches: Quota,
    reads: Quota,
}

/// The start of the current second, and the number of spans since then.
struct Quota(Mutex<(Instant, u32)>);

impl Quota {
    fn new() -> Self {
        Self(Mutex::new((Instant::now(), 0)))
    }

    fn take(&self) -> bool {
        let mut second = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if second.0.elapsed() >= Duration::from_secs(1) {
            *second = (Instant::now(), 0);
        }
        second.1 = second.1.saturating_add(1);
        second.1 <= SPANS_PER_SECOND_MAX
    }
}

/// Sets the process's tracer. Only the first call has an effect.
pub(super) fn turn_on(tracer: SdkTracer) {
    TRACING.get_or_init(|| Tracing { tracer, batches: Quota::new(), reads: Quota::new() });
}

/// A traced operation. If it is dropped before `end`, it is recorded as failed with `unfinished`.
#[derive(Debug)]
#[must_use]
pub struct Span(Option<Context>);

impl Span {
    /// Returns a span that records nothing.
    pub const fn none() -> Self {
        Self(None)
    }

    /// Starts the span of a takeover or, with `is_again`, of a new producer for a writer that the node already owns.
    pub fn producer_init(writer: &impl ToString, epoch: u64, streams: usize, is_again: bool) -> Self {
        let Some(tracing) = TRACING.get() else { return Self::none() };
        let span = SpanBuilder::from_name(if is_again { "reopening" } else { "takeover" }).with_attributes([
            KeyValue::new("twinfeed.writer", writer.to_string()),
            number("twinfeed.epoch", epoch),
            number("twinfeed.streams", streams),
        ]);
        Self::begin(tracing, span, &Context::new())
    }

    /// Starts the span of one transaction. `parts` gives the message count per topic.
    pub fn batch<'a>(writer: &impl ToString, parts: impl Iterator<Item = (&'a str, usize)>) -> Self {
        let Some(tracing) = TRACING.get().filter(|tracing| tracing.batches.take()) else { return Self::none() };
        let (topics, messages): (BTreeSet<&str>, Vec<usize>) = parts.unzip();
        let mut attributes = vec![
            KeyValue::new("messaging.system", "kafka"),
            KeyValue::new("messaging.operation.name", "send"),
            number("messaging.batch.message_count", messages.iter().sum::<usize>()),
            KeyValue::new("twinfeed.writer", writer.to_string()),
            number("twinfeed.topics", topics.len()),
        ];
        // The semantic conventions name a destination only if all messages share it.
        let only = topics.first().filter(|_| topics.len() == 1);
        attributes.extend(only.map(|topic| KeyValue::new("messaging.destination.name", (*topic).to_owned())));
        let span = SpanBuilder::from_name("send").with_kind(SpanKind::Producer).with_attributes(attributes);
        Self::begin(tracing, span, &Context::new())
    }

    /// Starts the span of a call to the method at `path`, as part of the caller's trace if the headers name one.
    pub fn call(path: &'static str, changes: bool, headers: &HeaderMap) -> Self {
        let Some(tracing) = TRACING.get().filter(|tracing| changes || tracing.reads.take()) else {
            return Self::none();
        };
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let is_grpc = text(CONTENT_TYPE.as_str()).starts_with("application/grpc");
        let method = path.trim_start_matches('/');
        let span = SpanBuilder::from_name(method).with_kind(SpanKind::Server).with_attributes([
            KeyValue::new("rpc.method", method),
            KeyValue::new("twinfeed.api", if is_grpc { "grpc" } else { "rest" }),
        ]);
        // `tracestate` is not propagated, because it is arbitrary caller input.
        let parent = HashMap::from([(TRACEPARENT.to_owned(), text(TRACEPARENT).to_owned())]);
        Self::begin(tracing, span, &TraceContextPropagator::new().extract(&parent))
    }

    /// Starts a child span.
    pub fn step(&self, name: &'static str) -> Self {
        match (&self.0, TRACING.get()) {
            (Some(parent), Some(tracing)) => Self::begin(tracing, SpanBuilder::from_name(name), parent),
            _ => Self::none(),
        }
    }

    /// Names the connector, node, token or logger that a call was about.
    pub fn about(&self, kind: &str, name: &str) {
        if let Some(context) = &self.0 {
            context.span().set_attribute(KeyValue::new(format!("twinfeed.{kind}"), name.to_owned()));
        }
    }

    /// Ends the span, as failed if `failure` is given. Only the first call has an effect.
    pub fn end(&self, failure: Option<&'static str>) {
        let Some(span) = self.0.as_ref().map(Context::span).filter(|span| span.is_recording()) else { return };
        if let Some(failure) = failure {
            span.set_attribute(KeyValue::new("error.type", failure));
            span.set_status(Status::error(failure));
        }
        span.end();
    }

    fn begin(tracing: &Tracing, span: SpanBuilder, parent: &Context) -> Self {
        Self(Some(parent.with_span(span.start_with_context(&tracing.tracer, parent))))
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        self.end(Some("unfinished"));
    }
}

fn number(key: &'static str, value: impl TryInto<i64>) -> KeyValue {
    KeyValue::new(key, value.try_into().unwrap_or(i64::MAX))
}
