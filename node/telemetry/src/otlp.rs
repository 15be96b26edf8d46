//! Exports the spans of `traces` to an OpenTelemetry collector, by OTLP over gRPC. `node.rs` starts it if a collector is set.
//! Creating a span never blocks: spans pass through a bounded queue to an SDK thread, and are dropped when it is full.
//!
//! The SDK reads the variables for headers, sampler, queue and resource itself; `config` has validated them.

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
use twinfeed_wire::{Credentials, Dialer, ExpectedPeer, Protection, TlsFiles};

use super::traces;

const SERVICE: &str = "twinfeed";
/// Maximum delay that a hanging collector may add to shutdown. A healthy one needs milliseconds.
const FLUSH_MAX: Duration = Duration::from_secs(2);

/// Trace export settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// Always `http://host:port`, even with TLS, which the dialer adds.
    pub address: Uri,
    /// `None` for plain text.
    pub tls: Option<TlsFiles>,
    /// Timeout for connecting, and for a response.
    pub timeout: Duration,
    pub service: Option<String>,
}

/// A failure to set up trace export.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot use a certificate or key named by an OTEL_EXPORTER_OTLP_… variable")]
    Tls(#[from] twinfeed_wire::Error),
    #[error("the OTEL_… variables are invalid")]
    Exporter(#[from] ExporterBuildError),
}

/// The running export. Dropping it flushes the remaining spans, so its runtime must still be running then.
#[derive(Debug)]
pub struct Export(SdkTracerProvider);

impl Export {
    /// Turns tracing on for the process. `runtime` connects to the collector when there is something to send.
    ///
    /// # Errors
    /// When the settings are invalid; never because the collector is unreachable.
    pub fn start(options: &Options, node: &str, runtime: &Handle) -> Result<Self, Error> {
        let _entered = runtime.enter();
        let credentials = options.tls.clone().map(Credentials::load).transpose()?;
        let dialer = Dialer::new(credentials.clone().map_or(Protection::Off, Protection::Required), ExpectedPeer::Host);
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

/// An exporter that logs once when the collector starts failing, and once when it recovers.
#[derive(Debug)]
struct Sender {
    otlp: opentelemetry_otlp::SpanExporter,
    credentials: Option<Credentials>,
    is_failing: AtomicBool,
}

impl SpanExporter for Sender {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        if let Some(credentials) = &self.credentials {
            // Renewed files apply from the next connection; half-written ones leave the old ones in use.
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
