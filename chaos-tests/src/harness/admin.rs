//! A blocking client of the public admin API that uses any node that responds.

use std::{collections::HashMap, fmt, time::Duration};

use anyhow::{Result, anyhow};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use prost_types::FieldMask;
use tokio::runtime::Runtime;
use tonic::{
    service::interceptor::InterceptedService,
    transport::{Channel, Endpoint},
};
use twinfeed_proto::admin::{
    Connector, CreateConnectorRequest, DeleteConnectorRequest, DrainNodeRequest, Event, FailoverConnectorRequest,
    FailoverConnectorResponse, GetConnectorRequest, GetStatusRequest, GetStatusResponse, ListStreamHistoriesRequest,
    PauseConnectorRequest, RemoveNodeRequest, RestartConnectorRequest, ResumeConnectorRequest, StopConnectorRequest,
    StreamEventsRequest, StreamHistory, TargetState, UndrainNodeRequest, UpdateConnectorRequest,
    cluster_service_client::ClusterServiceClient, connector_service_client::ConnectorServiceClient,
    history_service_client::HistoryServiceClient,
};

use super::keys::{BearerToken, Caller};

/// A connection that sends the caller's token.
type AuthenticatedChannel = InterceptedService<Channel, BearerToken>;

/// Maximum number of concurrent connector creations.
const CREATIONS_MAX: usize = 16;
const CREATIONS_WITHIN: Duration = Duration::from_secs(300);

/// A client of all nodes.
#[derive(Debug)]
pub struct Admin {
    runtime: Runtime,
    endpoints: Vec<String>,
    caller: Caller,
}

impl Admin {
    /// Creates a client of these `host:port` admin addresses.
    pub fn new(endpoints: Vec<String>) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        Ok(Self { runtime, endpoints, caller: Caller::default() })
    }

    /// Authenticates with this token.
    ///
    /// # Errors
    /// If the token is not a valid header value.
    pub fn with_token(mut self, token: &str) -> Result<Self> {
        self.caller = Caller { token: BearerToken::new(token)?, ..Caller::default() };
        Ok(self)
    }

    /// Uses these credentials from now on.
    pub(super) fn call_as(&mut self, caller: Caller) {
        self.caller = caller;
    }

    /// Returns a client with the same credentials that uses only this address.
    ///
    /// # Errors
    /// If another runtime cannot be created.
    pub fn only_at(&self, address: &str) -> Result<Self> {
        Ok(Self { caller: self.caller.clone(), ..Self::new(vec![address.to_owned()])? })
    }

    /// Tries this address last from now on: a partitioned node has a stale view without knowing it.
    pub fn try_last(&mut self, address: &str) {
        self.endpoints.sort_by_key(|endpoint| endpoint == address);
    }

    /// Calls the first node that responds; `call` may run several times.
    fn call<T, F>(&self, limit: Duration, call: impl Fn(AuthenticatedChannel) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        self.call_any(&self.endpoints, limit, call)
    }

    fn call_any<T, F>(
        &self,
        endpoints: &[String],
        limit: Duration,
        call: impl Fn(AuthenticatedChannel) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        let mut last = anyhow!("no endpoints");
        for address in endpoints {
            let outcome = self.runtime.block_on(async {
                let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
                let endpoint = endpoint.connect_timeout(Duration::from_millis(300));
                let channel = endpoint.connect_with_connector(self.caller.dialer().connector()).await?;
                let channel = InterceptedService::new(channel, self.caller.token.clone());
                Ok::<_, anyhow::Error>(tokio::time::timeout(limit, call(channel)).await??)
            });
            match outcome {
                Ok(value) => return Ok(value),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    pub fn status(&self) -> Result<GetStatusResponse> {
        self.call(Duration::from_secs(3), |channel| async {
            Ok(ClusterServiceClient::new(channel).get_status(GetStatusRequest {}).await?.into_inner())
        })
    }

    pub fn connector(&self, name: &str) -> Result<Connector> {
        self.call(Duration::from_secs(3), |channel| get_connector(channel, name))
    }

    /// Returns the connector's open gaps, fill and checkpoint problem, if it has anything to report.
    pub fn history(&self, name: &str) -> Result<Option<StreamHistory>> {
        self.call(Duration::from_secs(3), |channel| async {
            let request = ListStreamHistoriesRequest { name: name.to_owned() };
            let listed = HistoryServiceClient::new(channel).list_stream_histories(request).await?;
            Ok(listed.into_inner().histories.remove(name))
        })
    }

    /// Returns the connector as seen by the node at this address.
    pub fn connector_at(&self, address: &str, name: &str) -> Result<Connector> {
        let only = [address.to_owned()];
        self.call_any(&only, Duration::from_secs(3), |channel| get_connector(channel, name))
    }

    pub fn create(&self, name: &str, config: &[(&str, String)]) -> Result<()> {
        self.call(Duration::from_secs(10), |channel| async {
            ConnectorServiceClient::new(channel).create_connector(creation(name, config)).await.map(drop)
        })
    }

    /// Creates all these connectors, several at a time, as a deployment would.
    pub fn create_all(&self, connectors: &[(String, Vec<(&str, String)>)], state: TargetState) -> Result<()> {
        self.call(CREATIONS_WITHIN, |channel| async move {
            let creations = connectors.iter().map(|(name, config)| {
                let mut client = ConnectorServiceClient::new(channel.clone());
                let mut request = creation(name, config);
                request.set_initial_state(state);
                async move { client.create_connector(request).await.map(drop) }
            });
            stream::iter(creations).buffer_unordered(CREATIONS_MAX).try_collect().await
        })
    }

    /// Creates a stopped connector with a configuration of about `bytes` bytes.
    pub fn create_stopped(&self, name: &str, bytes: usize) -> Result<()> {
        let config = [
            ("websocket.url", "ws://127.0.0.1:1/".to_owned()),
            ("kafka.topic", name.to_owned()),
            // A debug build takes five times as long to search plain text for secrets as to search JSON.
            ("websocket.subscription.message", format!(r#"{{"padding":"{}"}}"#, "x ".repeat(bytes / 2))),
        ];
        self.call(Duration::from_secs(3), |channel| async {
            let mut request = creation(name, &config);
            request.set_initial_state(TargetState::Stopped);
            ConnectorServiceClient::new(channel).create_connector(request).await.map(drop)
        })
    }

    /// Updates individual keys of a connector.
    pub fn configure(&self, name: &str, keys: &[(&str, String)]) -> Result<()> {
        let config: HashMap<String, String> = keys.iter().map(|(k, v)| ((*k).to_owned(), v.clone())).collect();
        let paths = keys.iter().map(|(key, _)| format!("config.{key}")).collect();
        let request = UpdateConnectorRequest {
            name: name.to_owned(),
            config,
            update_mask: Some(FieldMask { paths }),
            ..UpdateConnectorRequest::default()
        };
        self.call(Duration::from_secs(10), |channel| async {
            ConnectorServiceClient::new(channel).update_connector(request.clone()).await.map(drop)
        })
    }

    pub fn failover(&self, name: &str, to_node: &str) -> Result<FailoverConnectorResponse> {
        self.call(Duration::from_secs(30), |channel| async {
            let request = FailoverConnectorRequest {
                name: name.to_owned(),
                to_node: to_node.to_owned(),
                ..FailoverConnectorRequest::default()
            };
            Ok(ConnectorServiceClient::new(channel).failover_connector(request).await?.into_inner())
        })
    }

    pub fn restart(&self, name: &str) -> Result<()> {
        self.call(Duration::from_secs(10), |channel| async {
            let request = RestartConnectorRequest { name: name.to_owned(), ..RestartConnectorRequest::default() };
            ConnectorServiceClient::new(channel).restart_connector(request).await.map(drop)
        })
    }

    pub fn resume(&self, name: &str) -> Result<()> {
        self.call(Duration::from_secs(10), |channel| async {
            let request = ResumeConnectorRequest { name: name.to_owned(), ..ResumeConnectorRequest::default() };
            ConnectorServiceClient::new(channel).resume_connector(request).await.map(drop)
        })
    }

    pub fn pause(&self, name: &str) -> Result<()> {
        self.call(Duration::from_secs(10), |channel| async {
            let request = PauseConnectorRequest { name: name.to_owned(), ..PauseConnectorRequest::default() };
            ConnectorServiceClient::new(channel).pause_connector(request).await.map(drop)
        })
    }

    pub fn stop(&self, name: &str) -> Result<()> {
        self.call(Duration::from_secs(10), |channel| async {
            let request = StopConnectorRequest { name: name.to_owned(), ..StopConnectorRequest::default() };
            ConnectorServiceClient::new(channel).stop_connector(request).await.map(drop)
        })
    }

    pub fn delete(&self, name: &str) -> Result<()> {
        self.call(Duration::from_secs(10), |channel| async {
            let request = DeleteConnectorRequest { name: name.to_owned(), ..DeleteConnectorRequest::default() };
            ConnectorServiceClient::new(channel).delete_connector(request).await.map(drop)
        })
    }

    /// Removes a node that is permanently gone.
    pub fn remove_node(&self, node: &str) -> Result<()> {
        self.call(Duration::from_secs(30), |channel| async {
            let request = RemoveNodeRequest { node: node.to_owned(), ..RemoveNodeRequest::default() };
            ClusterServiceClient::new(channel).remove_node(request).await.map(drop)
        })
    }

    pub fn drain(&self, node: &str) -> Result<()> {
        self.call(Duration::from_secs(60), |channel| async {
            let request = DrainNodeRequest { node: node.to_owned(), ..DrainNodeRequest::default() };
            ClusterServiceClient::new(channel).drain_node(request).await.map(drop)
        })
    }

    pub fn undrain(&self, node: &str) -> Result<()> {
        self.call(Duration::from_secs(10), |channel| async {
            let request = UndrainNodeRequest { node: node.to_owned(), ..UndrainNodeRequest::default() };
            ClusterServiceClient::new(channel).undrain_node(request).await.map(drop)
        })
    }

    /// Returns the cluster's recent events.
    pub fn events(&self) -> Result<Vec<ClusterEvent>> {
        self.call(Duration::from_secs(5), |channel| async {
            let request = StreamEventsRequest { last: 1_000, no_follow: true, ..Default::default() };
            let mut stream = ClusterServiceClient::new(channel).stream_events(request).await?.into_inner();
            let mut events = Vec::new();
            while let Some(response) = stream.message().await? {
                events.extend(response.event.map(ClusterEvent::from));
            }
            Ok(events)
        })
    }
}

fn creation(name: &str, config: &[(&str, String)]) -> CreateConnectorRequest {
    let config = config.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect();
    CreateConnectorRequest { name: name.to_owned(), config, ..CreateConnectorRequest::default() }
}

async fn get_connector(channel: AuthenticatedChannel, name: &str) -> Result<Connector, tonic::Status> {
    let request = GetConnectorRequest { name: name.to_owned() };
    let response = ConnectorServiceClient::new(channel).get_connector(request).await?.into_inner();
    response.connector.ok_or_else(|| tonic::Status::internal("the response has no connector"))
}

/// An event reported by the cluster.
#[derive(Debug, Clone)]
pub struct ClusterEvent {
    /// Milliseconds since 1970.
    pub at_ms: u64,
    pub kind: String,
    pub node: String,
    pub connector: String,
    pub epoch: u64,
    pub message: String,
    pub attributes: std::collections::HashMap<String, String>,
}

impl From<Event> for ClusterEvent {
    fn from(event: Event) -> Self {
        let at_ms = event.time.map_or(0, |t| t.seconds as u64 * 1_000 + t.nanos as u64 / 1_000_000);
        let Event { kind, node, connector, epoch, message, attributes, .. } = event;
        Self { at_ms, kind, node, connector, epoch, message, attributes }
    }
}

impl fmt::Display for ClusterEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { at_ms, kind, node, epoch, message, .. } = self;
        write!(f, "{:.3} {node} {kind} e{epoch} {message}", (at_ms % 86_400_000) as f64 / 1_000.0)
    }
}
