//! Unmodified Kafka Connect clients against three nodes. Each uses all its features, from the first query to deleting a
//! connector, while the nodes are restarted in turn.
//!
//! The clients come from PyPI and npm, in the versions pinned in `clients/`. A missing program is reported by name.

use std::{
    net::{IpAddr, Ipv4Addr},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use libtest_mimic::Trial;
use twinfeed_chaos::{
    cache,
    harness::{Feed, FeedOptions, Process},
    testing::TestCluster,
    tier::{MissingRequirement, Tier},
};

const CLIENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/connect_clients/clients");
/// Longer than the clients' own timeouts.
const CLIENT_MAX: Duration = Duration::from_secs(120);

/// A kind of client: the programs that it needs, and its libraries.
#[derive(Debug, Clone, Copy)]
struct Kind {
    programs: &'static [&'static str],
    libraries: Option<Libraries>,
}

#[derive(Debug, Clone, Copy)]
struct Libraries {
    variable: &'static str,
    /// Installs the libraries, and returns the value of `variable`.
    install: fn() -> Result<PathBuf>,
}

const SHELL: Kind = Kind { programs: &["curl", "jq"], libraries: None };
const PYTHON: Kind = Kind {
    programs: &["python3", "pip3"],
    libraries: Some(Libraries {
        variable: "PYTHONPATH",
        install: || cache::python_packages(include_str!("clients/requirements.txt")),
    }),
};
const NODE: Kind = Kind {
    programs: &["node", "npm"],
    libraries: Some(Libraries {
        variable: "NODE_PATH",
        install: || {
            // Change the name whenever package.json changes.
            let directory = cache::filled("connect-clients-node-1", |directory| {
                for file in ["package.json", "package-lock.json"] {
                    std::fs::copy(Path::new(CLIENTS).join(file), directory.join(file))?;
                }
                cache::run(Command::new("npm").args(["ci", "--ignore-scripts"]).current_dir(directory))
            })?;
            Ok(directory.join("node_modules"))
        },
    }),
};

const ALL: [(&str, Kind); 7] = [
    ("as_people_type.sh", SHELL),
    ("as_kcctl.sh", SHELL),
    ("with_kpops.py", PYTHON),
    ("with_kafka_connect_py.py", PYTHON),
    ("with_kafka_connect_api.py", PYTHON),
    ("with_kafka_connect_client.js", NODE),
    ("with_schemathesis.py", PYTHON),
];

impl Kind {
    fn command(self, client: &str) -> Result<Command> {
        let file = Path::new(CLIENTS).join(client);
        let Some(libraries) = self.libraries else { return Ok(Command::new(file)) };
        let mut command = Command::new(self.programs[0]);
        command.arg(file).env(libraries.variable, (libraries.install)()?);
        Ok(command)
    }
}

struct ClientFixture {
    cluster: TestCluster,
    feed: Feed,
}

impl ClientFixture {
    fn set() -> Result<Self> {
        let cluster = TestCluster::start(3);
        let options = FeedOptions { rate: Some(50), ..FeedOptions::default() };
        let feed = Feed::start(cluster.dir(), IpAddr::V4(Ipv4Addr::LOCALHOST), &options)?;
        Ok(Self { cluster, feed })
    }

    /// Starts a client against this node. Its connector is named after the client's file.
    fn begin(&self, client: &str, kind: Kind, node: usize) -> Result<Process> {
        let name = format!("{}-{node}", client.split('.').next().unwrap_or(client).replace('_', "-"));
        let url = format!("http://{}", self.cluster.nodes[node].connect);
        let mut command = kind.command(client)?;
        command.args([url, name.clone(), self.feed.url("a")]).current_dir(self.cluster.dir());
        Process::start(&name, self.cluster.dir(), &mut command)
    }
}

fn expect_success(mut client: Process) -> Result<()> {
    let (code, stdout) = client.wait_with_stdout(CLIENT_MAX)?;
    ensure!(code == 0, "exit code {code}:\n{stdout}\n{}", client.log_tail());
    Ok(())
}

/// Restarts each node in turn while the clients use another one.
fn clients_do_all_they_can(clients: &[(&str, Kind)]) -> Result<()> {
    let mut fixture = ClientFixture::set()?;
    for node in 0..fixture.cluster.nodes.len() {
        let name = fixture.cluster.nodes[node].name.clone();
        let other = (node + 1) % fixture.cluster.nodes.len();
        let at_work: Vec<Process> =
            clients.iter().map(|&(client, kind)| fixture.begin(client, kind, other)).collect::<Result<_>>()?;
        fixture.cluster.terminate(&name)?;
        fixture.cluster.start_node(&name)?;
        at_work.into_iter().try_for_each(expect_success).with_context(|| format!("while {name} restarts"))?;
        fixture.cluster.wait_settled()?;
    }
    Ok(())
}

pub(crate) fn trials() -> Vec<Trial> {
    let missing = || ALL.iter().find_map(|(_, kind)| MissingRequirement::program(kind.programs));
    let trial = Tier::Full.trial("connect_clients::clients_do_all_they_can", missing, || clients_do_all_they_can(&ALL));
    vec![trial]
}
