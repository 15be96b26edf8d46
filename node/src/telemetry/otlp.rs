//! Takes the spans of `traces` to a collector of OpenTelemetry, by OTLP over gRPC. `node.rs` starts it where one is named. Nothing that
//! makes a span ever waits for it: spans go through a bounded queue to a thread of the SDK, and what does not fit is dropped.
//!
//! The SDK reads the variables for headers, sampler, queue and resource by itself; `config` has checked them.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use http::Uri;
use opentelemetry::{KeyValue, trace::TracerProvider as _};
use opentelemetry_otlp::{ExporterBuildError, WithTonicConfig as _};
use opentelemetry_sdk::{
    Resource,
    error::OTelSdkResult,
    resource::{EnvResourceDetector, TelemetryResourceDetector},
    trace::{SdkTracerProvider, SpanData, SpanExporter},
};
use tokio::runtime::Handle;
use tonic::transport::Endpoint;
use twinfeed_wire::{Credentials, Dialer, Files, Protection, Whom};

use super::traces;

const SERVICE: &str = "twinfeed";
/// What a collector that hangs may add to a node's stop; one that works needs milliseconds.
const FLUSH_MAX: Duration = Duration::from_secs(2);

/// Where spans go.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// `http://host:port`, with TLS too: that is the dialer's.
    pub address: Uri,
    /// None: in plain text.
    pub tls: Option<Files>,
    /// For a connection, and for an answer.
    pub timeout: Duration,
    pub service: Option<String>,
}

/// Why no traces can be sent.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("a certificate or key that an OTEL_EXPORTER_OTLP_… variable names cannot be used")]
    Tls(#[from] twinfeed_wire::Error),
    #[error("the OTEL_… variables cannot be used")]
    Exporter(#[from] ExporterBuildError),
}

/// Sends spans until it is dropped, and then what is left: for that its runtime must still run.
#[derive(Debug)]
pub struct Export(SdkTracerProvider);

impl Export {
    /// Turns traces on for the process. The collector is dialled from `runtime`, once there is something to send.
    ///
    /// # Errors
    /// When the settings cannot be used; never because of the collector.
    pub fn start(options: &Options, node: &str, runtime: &Handle) -> Result<Self, Error> {
        let _inside = runtime.enter();
        let credentials = options.tls.clone().map(Credentials::load).transpose()?;
        let dialer = Dialer::new(credentials.clone().map_or(Protection::Off, Protection::Required), Whom::Host);
        let endpoint =
            Endpoint::from(options.address.clone()).connect_timeout(options.timeout).timeout(options.timeout);
        let channel = endpoint.connect_with_connector_lazy(dialer.connector());
        let otlp = opentelemetry_otlp::SpanExporter::builder().with_tonic().with_channel(channel).build()?;
        // Each overrides those before it.
        let resource = Resource::builder_empty()
            .with_service_name(SERVICE)
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
            .with_attribute(KeyValue::new("service.instance.id", node.to_owned()))
            .with_detector(Box::new(TelemetryResourceDetector))
            .with_detector(Box::new(EnvResourceDetector::new()))
            .with_attributes(options.service.clone().map(|name| KeyValue::new("service.name", name)));
        let sender = Sender { otlp, credentials, is_failing: AtomicBool::new(false) };
        let provider = SdkTracerProvider::builder().with_resource(resource.build()).with_batch_exporter(sender).build();
        traces::turn_on(provider.tracer(SERVICE));
        Ok(Self(provider))
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        if let Err(error) = self.0.shutdown_with_timeout(FLUSH_MAX) {
            tracing::warn!(%error, "traces.not_flushed");
        }
    }
}

/// Says in the log when the collector begins to fail and when it is back, once each.
#[derive(Debug)]
struct Sender {
    otlp: opentelemetry_otlp::SpanExporter,
    credentials: Option<Credentials>,
    is_failing: AtomicBool,
}

impl SpanExporter for Sender {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        if let Some(credentials) = &self.credentials {
            // Renewed files count from the next connection on; half-written ones leave the old in use.
            let _ = credentials.refresh();
        }
        let sent = self.otlp.export(batch).await;
        match (&sent, self.is_failing.swap(sent.is_err(), Ordering::Relaxed)) {
            (Err(error), false) => tracing::warn!(%error, "traces.not_sent"),
            (Ok(()), true) => tracing::info!("traces.sent_again"),
            _ => {}
        }
        sent
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.otlp.set_resource(resource);
    }
}
