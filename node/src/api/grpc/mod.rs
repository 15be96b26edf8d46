//! The gRPC adapter of the admin service, and its listener, which also serves health and reflection.

mod access;
mod cluster;
mod comparison;
mod connectors;
mod convert;
mod coverage;
mod deadline;
mod feeds;
mod history;
mod layer;
mod maintenance;
mod markets;
mod paging;
mod status;
mod tap;
mod watch;

use std::{pin::Pin, time::Duration};

use tokio_stream::Stream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, service::Routes, transport::Server};
use tonic_health::{ServingStatus, server::HealthReporter};
use twinfeed_proto::{
    BACKUP_BYTES_MAX, DESCRIPTOR_SET,
    admin::{
        access_service_server::{AccessServiceServer, SERVICE_NAME as ACCESS_SERVICE},
        cluster_service_server::{ClusterServiceServer, SERVICE_NAME as CLUSTER_SERVICE},
        connector_service_server::{ConnectorServiceServer, SERVICE_NAME as CONNECTOR_SERVICE},
        coverage_service_server::{CoverageServiceServer, SERVICE_NAME as COVERAGE_SERVICE},
        feed_service_server::{FeedServiceServer, SERVICE_NAME as FEED_SERVICE},
        history_service_server::{HistoryServiceServer, SERVICE_NAME as HISTORY_SERVICE},
        maintenance_service_server::{MaintenanceServiceServer, SERVICE_NAME as MAINTENANCE_SERVICE},
        market_service_server::{MarketServiceServer, SERVICE_NAME as MARKET_SERVICE},
        recipe_service_server::{RecipeServiceServer, SERVICE_NAME as RECIPE_SERVICE},
    },
};
use twinfeed_runtime::supervise::JobError;
use twinfeed_wire::Listener;

use super::guard::Guard;
use crate::admin::{Admin, Caller};

/// Maximum number of concurrent calls per connection.
const STREAMS_MAX: u32 = 200;
const HEADER_BYTES_MAX: u32 = 16 * 1024;
/// Timeout for a call, including sending the request: the longest wait that a caller can ask for, plus a margin.
const CALL_TIME_MAX: Duration = Duration::from_secs(620);
/// Keepalive interval and timeout, to detect half-open connections.
const KEEPALIVE: Duration = Duration::from_secs(20);
/// Grace period at shutdown: a client that keeps its connection open must not delay the node.
const DRAIN: Duration = Duration::from_millis(1_500);

type Answer<T> = Result<Response<T>, Status>;
type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Admin {
    /// Serves the gRPC API until `stop`. Calls in flight get a short grace period.
    ///
    /// # Errors
    /// When the listener fails, or the descriptors compiled in cannot be read.
    pub async fn serve(mut self, listener: Listener, guard: Guard, stop: CancellationToken) -> Result<(), JobError> {
        self.stop = stop.clone();
        let (health, health_service) = tonic_health::server::health_reporter();
        let bytes_max = self.limits.message_bytes_max;
        let connectors = ConnectorServiceServer::new(self.clone())
            .max_decoding_message_size(bytes_max)
            .max_encoding_message_size(bytes_max);
        let cluster = ClusterServiceServer::new(self.clone())
            .max_decoding_message_size(bytes_max)
            .max_encoding_message_size(bytes_max);
        let access = AccessServiceServer::new(self.clone());
        let routes = Routes::new(connectors)
            .add_service(cluster)
            .add_service(access)
            .add_service(CoverageServiceServer::new(self.clone()).max_decoding_message_size(bytes_max))
            .add_service(FeedServiceServer::new(self.clone()).max_decoding_message_size(bytes_max))
            .add_service(HistoryServiceServer::new(self.clone()).max_decoding_message_size(bytes_max))
            .add_service(MaintenanceServiceServer::new(self.clone()).max_decoding_message_size(BACKUP_BYTES_MAX))
            .add_service(MarketServiceServer::new(self.clone()).max_decoding_message_size(bytes_max))
            .add_service(RecipeServiceServer::new(self.clone()).max_decoding_message_size(bytes_max))
            .add_service(health_service)
            .add_service(reflection().build_v1()?)
            .add_service(reflection().build_v1alpha()?);
        let server = Server::builder()
            .layer(guard)
            .max_concurrent_streams(STREAMS_MAX)
            .http2_max_header_list_size(HEADER_BYTES_MAX)
            .timeout(CALL_TIME_MAX)
            .http2_keepalive_interval(Some(KEEPALIVE))
            .http2_keepalive_timeout(Some(KEEPALIVE))
            .add_routes(routes)
            .serve_with_incoming_shutdown(listener.incoming(), stop.clone().cancelled_owned());
        // tonic's graceful shutdown would wait forever for clients that do not disconnect.
        let overdue = async {
            stop.cancelled().await;
            tokio::time::sleep(DRAIN).await;
        };
        tokio::select! {
            served = server => Ok(served?),
            ended = self.report_health(health) => ended,
            () = overdue => Ok(()),
        }
    }

    /// Reports the process as always serving, and the services as serving while there is a leader.
    async fn report_health(&self, health: HealthReporter) -> Result<(), JobError> {
        let mut raft = self.raft.status();
        health.set_service_status("", ServingStatus::Serving).await;
        loop {
            let leader = raft.borrow_and_update().leader;
            let serving = if leader.is_some() { ServingStatus::Serving } else { ServingStatus::NotServing };
            health.set_service_status(CONNECTOR_SERVICE, serving).await;
            health.set_service_status(CLUSTER_SERVICE, serving).await;
            health.set_service_status(ACCESS_SERVICE, serving).await;
            health.set_service_status(COVERAGE_SERVICE, serving).await;
            health.set_service_status(FEED_SERVICE, serving).await;
            health.set_service_status(HISTORY_SERVICE, serving).await;
            health.set_service_status(MAINTENANCE_SERVICE, serving).await;
            health.set_service_status(MARKET_SERVICE, serving).await;
            health.set_service_status(RECIPE_SERVICE, serving).await;
            if raft.changed().await.is_err() {
                // Raft has stopped and reports that itself; this job must not be the one to end the node.
                std::future::pending::<()>().await;
            }
        }
    }
}

/// Splits a request into its caller and its message.
///
/// # Errors
/// When the guard has not admitted the request: a service without its guard rejects every call.
fn split_request<T>(mut request: Request<T>) -> Result<(Caller, T), Status> {
    let caller = request.extensions_mut().remove::<Caller>();
    let caller = caller.ok_or_else(|| Status::internal("internal error: the call bypassed authentication"))?;
    Ok((caller, request.into_inner()))
}

/// Builds the reflection service, including the error detail types so that generic clients can print them.
fn reflection() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
        .with_service_name(CONNECTOR_SERVICE)
        .with_service_name(CLUSTER_SERVICE)
        .with_service_name(ACCESS_SERVICE)
        .with_service_name(COVERAGE_SERVICE)
        .with_service_name(FEED_SERVICE)
        .with_service_name(HISTORY_SERVICE)
        .with_service_name(MAINTENANCE_SERVICE)
        .with_service_name(MARKET_SERVICE)
        .with_service_name(RECIPE_SERVICE)
        .with_service_name("grpc.health.v1.Health")
}
