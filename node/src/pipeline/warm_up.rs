//! A standby's pre-connected Kafka clients. They make a takeover tens of milliseconds shorter; without them it still
//! works. Where connections need a login, the standbys of a node connect a few at a time.

use std::time::{Duration, Instant};

use twinfeed_kafka::kafka::{InitCause, InitPermit, Target};

use super::{
    options::WriterOptions,
    pending::{Pending, poll},
    producer_init::TakeoverClients,
};

/// Clients that have not connected after this time keep trying, but let the next standby begin.
const TURN_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct WarmUp {
    pending_permit: Pending<Option<InitPermit>>,
    /// The permit of clients that are connecting, and since when they are.
    permit: Option<(InitPermit, Instant)>,
    pub(super) clients: Option<TakeoverClients>,
}

impl WarmUp {
    /// Starts waiting for a turn to connect.
    pub(super) fn begin(options: &WriterOptions) -> Self {
        let permits = options.kafka.connection().is_secured().then(|| options.openings.clone());
        let permit = async move { Some(permits?.acquire(InitCause::StandbyLogin).await) };
        Self { pending_permit: Some(Box::pin(permit)), ..Self::default() }
    }

    /// Completes when it is time to call [`Self::connect`]. Cancel safe.
    pub(super) async fn wait_for_turn(&mut self) {
        self.permit = poll(&mut self.pending_permit).await.map(|permit| (permit, Instant::now()));
    }

    pub(super) fn connect(&mut self, options: &WriterOptions, targets: Vec<Target>) {
        let clients = TakeoverClients::connect(options, targets);
        self.clients =
            clients.inspect_err(|error| tracing::warn!(writer = %options.id, %error, "writer.not_warm")).ok();
    }

    /// Returns whether the clients' last attempt to reach Kafka succeeded, and ends their turn if it is over.
    pub(super) fn check(&mut self) -> bool {
        let is_connected = self.clients.as_ref().is_some_and(TakeoverClients::is_connected);
        self.permit.take_if(|(_, since)| is_connected || since.elapsed() >= TURN_MAX);
        is_connected
    }
}
