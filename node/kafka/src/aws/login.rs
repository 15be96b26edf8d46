//! The node's one token for Amazon MSK, and the task that renews it. Kafka clients only read the token, so no takeover
//! waits for AWS.

use std::{collections::BTreeMap, time::Duration};

use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use twinfeed_model::event::Event;
use twinfeed_runtime::{
    clock::wall_ms,
    supervise::{JobKind, Spawner},
};

use super::{
    credentials::format_time,
    error::Error,
    renewal::{Condition, Renewal},
    signer::Token,
    source::Source,
};

/// Maximum wait for the first token. A writer that starts without one reports a failed login, but a source that does
/// not answer must not keep the node out of its cluster.
const FIRST_TOKEN_MAX: Duration = Duration::from_secs(2);

/// The settings of the login. Built by `config`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// The region of the MSK cluster.
    pub region: String,
    pub source: Source,
    /// A file of CAs to trust for the source, in addition to the public ones.
    pub ca_file: Option<String>,
}

/// A handle to the node's token. Cheap to clone.
#[derive(Debug, Clone)]
pub struct MskLogin {
    token: watch::Receiver<Result<Token, Error>>,
}

impl MskLogin {
    /// Starts the renewal, and waits briefly for its first result. Failures and recoveries go to `emit`, as events of
    /// `node`; the task never gives up.
    pub async fn start(
        options: Options,
        node: String,
        emit: impl Fn(Event) + Send + 'static,
        spawner: &Spawner,
    ) -> Self {
        let why = "the source of the credentials has not answered yet".to_owned();
        let (publish, mut token) = watch::channel(Err(Error::NoToken { why }));
        spawner.spawn(JobKind::Certificates, "AWS credentials", |_| async move {
            renew(options, publish, node, emit).await;
            Ok(())
        });
        // On a timeout, `current` has the reason.
        let _ = timeout(FIRST_TOKEN_MAX, token.changed()).await;
        Self { token }
    }

    /// Returns the token. Never waits, and may be called from any thread.
    ///
    /// # Errors
    /// Why there is no token that is valid now.
    pub fn current(&self) -> Result<Token, Error> {
        let token = self.token.borrow().clone()?;
        if token.expires_at_ms <= wall_ms() {
            let why = format!("the last one expired at {}, and is not renewed yet", format_time(token.expires_at_ms));
            return Err(Error::NoToken { why });
        }
        Ok(token)
    }
}

/// Runs until it is dropped.
async fn renew(options: Options, publish: watch::Sender<Result<Token, Error>>, node: String, emit: impl Fn(Event)) {
    let mut renewal = Renewal::default();
    let mut reported = Condition::Working;
    loop {
        if renewal.is_due(wall_ms()) {
            let fetched = options.source.fetch(options.ca_file.as_deref()).await;
            renewal.record(fetched, wall_ms());
        }
        let round = renewal.round(&options.region, wall_ms());
        if round.condition != Condition::Working {
            tracing::warn!(retry_ms = round.pause_ms, "{}", round.message);
        }
        drop(publish.send_replace(round.token));
        if std::mem::replace(&mut reported, round.condition) != round.condition {
            let event = |kind: &str| Event {
                at_ms: wall_ms(),
                kind: kind.to_owned(),
                node: node.clone(),
                connector: String::new(),
                epoch: 0,
                message: round.message,
                attributes: BTreeMap::new(),
            };
            emit(match round.condition {
                Condition::Working => event("aws.credentials_recovered"),
                Condition::Failing | Condition::Failed => event("aws.credentials_failed"),
            });
        }
        sleep(Duration::from_millis(round.pause_ms)).await;
    }
}
