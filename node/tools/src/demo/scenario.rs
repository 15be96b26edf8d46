//! The demo's steps, in order: cluster, connector, traffic, kills, verdict.

use std::{path::PathBuf, time::Duration};

use tokio::time::{Instant, sleep};
use tonic::transport::Endpoint;
use twinfeed_proto::admin::{
    ConnectorState, ConnectorStatus, CreateConnectorRequest, GetConnectorRequest, GetStatusRequest, GetStatusResponse,
    cluster_service_client::ClusterServiceClient, connector_service_client::ConnectorServiceClient,
};
use twinfeed_runtime::supervise::Supervisor;

use super::{
    Args, Error,
    children::{self, Node},
    kafka::Kafka,
    screen::Screen,
};
use crate::{
    feed::{self, FeedServer},
    pattern::PatternArgs,
    verify,
};

const NODES: usize = 3;
const CONNECTOR: &str = "demo";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const STEP_MAX: Duration = Duration::from_secs(60);
const CALL_MAX: Duration = Duration::from_secs(2);

struct DemoCluster {
    nodes: Vec<Node>,
    screen: Screen,
    dir: PathBuf,
}

pub(super) async fn run(args: Args) -> Result<bool, Error> {
    let dir = tempfile::Builder::new()
        .prefix("twinfeed-demo-")
        .tempdir()
        .map_err(|source| Error::Io { what: "cannot create a temporary directory".to_owned(), source })?;
    let topic = format!("twinfeed-demo-{}", std::process::id());
    let kafka = Kafka::start(args.bootstrap.clone(), &topic)?;
    let supervisor = Supervisor::default();
    let feed = FeedServer::start(feed_args(&args), &supervisor.spawner()).await?;
    let (nodes, _ports) = children::prepare(dir.path(), NODES, &kafka.bootstrap())?;
    let mut demo = DemoCluster { nodes, screen: Screen::new(), dir: dir.path().to_owned() };
    demo.screen.print_line(kafka.note());
    demo.screen.print_line(&format!("feed: {} and {}, {} msg/s", feed.url("a"), feed.url("b"), args.rate));

    let verify_args = verify_args(&kafka.bootstrap(), &topic, &feed);
    let verifying = verify::verify(&verify_args, std::future::pending());
    let playing = async {
        demo.start_cluster().await?;
        let (calm, created) = (Duration::from_secs(args.calm), Instant::now());
        demo.create_connector(&feed, &topic).await?;
        demo.calm(created, calm).await;
        for kill in 1..=args.kills {
            let resumed = demo.kill_owner(kill, args.kills).await?;
            demo.calm(resumed, calm).await;
        }
        demo.screen.print_line("the feed ends; the verifier reads the rest");
        feed.finish();
        // The verifier now finishes by itself.
        std::future::pending::<Result<(), Error>>().await
    };
    let verdict = tokio::select! {
        verdict = verifying => verdict?,
        failed = playing => {
            if let Err(Error::Waited { .. }) = &failed {
                // Keep the directory, because the error message points to the logs in it.
                let _kept = dir.keep();
            }
            return failed.map(|()| false);
        }
    };
    if verdict.lost > 0 && kafka.received_by_mock(&topic) >= Some(verdict.written + verdict.lost) {
        let why = "the verifier fell behind, and the mock Kafka, which keeps only 5 MB, deleted records before they were \
                   read; lower --rate, or use a real Kafka with --bootstrap";
        return Err(Error::Io { what: "the demo has no verdict".to_owned(), source: std::io::Error::other(why) });
    }
    demo.screen.verdict(&verdict.line());
    for finding in &verdict.findings {
        demo.screen.verdict(&format!("  {finding}"));
    }
    Ok(verdict.holds())
}

fn feed_args(args: &Args) -> feed::Args {
    let defaults = <FeedDefaults as clap::Parser>::parse_from(["feed"]).args;
    feed::Args {
        rate: args.rate,
        pattern: PatternArgs { repeats: args.repeats, replay: args.replay.clone(), ..defaults.pattern },
        jitter_ms: 3,
        wait_subscribers: 2,
        ..defaults
    }
}

fn verify_args(bootstrap: &str, topic: &str, feed: &FeedServer) -> verify::Args {
    let url = format!("http://{}", feed.address());
    <VerifyDefaults as clap::Parser>::parse_from([
        "verify",
        "--bootstrap",
        bootstrap,
        "--topic",
        topic,
        "--feed",
        &url,
        "--follow",
        "--quiet",
        "--topic-wait-ms",
        "120000",
    ])
    .args
}

/// Obtains the tool's default arguments by parsing, so that they are not duplicated here.
#[derive(clap::Parser)]
struct FeedDefaults {
    #[command(flatten)]
    args: feed::Args,
}

#[derive(clap::Parser)]
struct VerifyDefaults {
    #[command(flatten)]
    args: verify::Args,
}

impl DemoCluster {
    async fn start_cluster(&mut self) -> Result<(), Error> {
        self.screen.print_line("starting three nodes");
        self.nodes.iter_mut().try_for_each(Node::start)?;
        let status = self.wait_cluster().await?;
        self.screen.print_line(&format!("cluster of {} nodes, {} leads Raft", status.members.len(), status.leader));
        self.screen.print_line(&format!("status page, until the demo ends: {}", self.nodes[0].page));
        Ok(())
    }

    async fn create_connector(&mut self, feed: &FeedServer, topic: &str) -> Result<(), Error> {
        let config = [
            ("websocket.url", feed.url("a")),
            ("twinfeed.websocket.secondary.url", feed.url("b")),
            ("kafka.topic", topic.to_owned()),
        ];
        let request = CreateConnectorRequest {
            name: CONNECTOR.to_owned(),
            config: config.into_iter().map(|(k, v)| (k.to_owned(), v)).collect(),
            ..CreateConnectorRequest::default()
        };
        let channel = self.channel(0)?;
        let created = ConnectorServiceClient::new(channel).create_connector(request).await;
        created.map_err(|status| Error::Admin(status.message().to_owned()))?;
        let status = self.wait("a redundant stream", |s| !s.at_risk && delivers(s)).await?;
        self.screen.print_line(&format!(
            "connector `{CONNECTOR}`: owner {}, standby {}, both subscriptions aligned",
            status.owner, status.standby
        ));
        Ok(())
    }

    /// Shows the status until traffic has flowed undisturbed for `time`, which includes the wait for redundancy.
    async fn calm(&mut self, since: Instant, time: Duration) {
        while since.elapsed() < time {
            if let Some(status) = self.connector().await {
                self.screen.status(&status);
            }
            sleep(POLL_INTERVAL * 4).await;
        }
    }

    /// Waits until the stream is redundant again, and returns the time at which its delivery resumed.
    async fn kill_owner(&mut self, kill: u32, kills: u32) -> Result<Instant, Error> {
        let before = self.wait("a redundant stream", |s| !s.at_risk && delivers(s)).await?;
        let Some(victim) = self.nodes.iter().position(|node| node.name == before.owner) else {
            return Err(Error::Admin(format!("the owner {} is not a node of this demo", before.owner)));
        };
        let at = Instant::now();
        let pid = self.nodes[victim].kill().await?;
        self.screen.print_line(&format!("kill -9 {pid}: killed the owner {} ({kill} of {kills})", before.owner));
        let after = self.wait("a takeover", |s| s.epoch > before.epoch && delivers(s)).await?;
        self.screen.print_line(&format!(
            "{} took over: epoch {} -> {}, delivery confirmed after {} ms",
            after.owner,
            before.epoch,
            after.epoch,
            at.elapsed().as_millis()
        ));
        let resumed = Instant::now();
        self.nodes[victim].start()?;
        let again = self.wait("redundancy after the takeover", |s| !s.at_risk && delivers(s)).await?;
        self.screen.print_line(&format!(
            "redundant again: {} is the standby; {} has been restarted",
            again.standby, self.nodes[victim].name
        ));
        Ok(resumed)
    }

    async fn wait_cluster(&mut self) -> Result<GetStatusResponse, Error> {
        let deadline = Instant::now() + STEP_MAX;
        while Instant::now() < deadline {
            let channel = self.channel(0)?;
            let answer = ClusterServiceClient::new(channel).get_status(GetStatusRequest {}).await;
            if let Ok(status) = answer.map(tonic::Response::into_inner)
                && !status.leader.is_empty()
                && status.members.iter().filter(|m| m.up).count() == NODES
            {
                return Ok(status);
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(self.waited("a cluster"))
    }

    async fn wait(
        &mut self,
        what: &'static str,
        holds: impl Fn(&ConnectorStatus) -> bool,
    ) -> Result<ConnectorStatus, Error> {
        let deadline = Instant::now() + STEP_MAX;
        while Instant::now() < deadline {
            if let Some(status) = self.connector().await {
                self.screen.status(&status);
                if holds(&status) {
                    return Ok(status);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(self.waited(what))
    }

    fn waited(&self, what: &'static str) -> Error {
        Error::Waited { what, waited: STEP_MAX, logs: self.dir.clone() }
    }

    /// Fetches the connector's status from the first node that responds.
    async fn connector(&self) -> Option<ConnectorStatus> {
        for n in 0..self.nodes.len() {
            let Ok(channel) = self.channel(n) else { continue };
            let mut client = ConnectorServiceClient::new(channel);
            let asking = client.get_connector(GetConnectorRequest { name: CONNECTOR.to_owned() });
            if let Ok(Ok(answer)) = tokio::time::timeout(CALL_MAX, asking).await
                && let Some(status) = answer.into_inner().connector.and_then(|c| c.status)
            {
                return Some(status);
            }
        }
        None
    }

    fn channel(&self, n: usize) -> Result<tonic::transport::Channel, Error> {
        Endpoint::from_shared(format!("http://{}", self.nodes[n].admin))
            .map(|endpoint| endpoint.connect_timeout(Duration::from_millis(300)).connect_lazy())
            .map_err(|error| Error::Admin(error.to_string()))
    }
}

fn delivers(status: &ConnectorStatus) -> bool {
    status.state() == ConnectorState::Running && !status.owner.is_empty()
}
