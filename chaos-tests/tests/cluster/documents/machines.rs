//! The three machines of docs/cluster.md, each a loopback address with that page's configuration, with a feed, a real
//! Kafka and a real PostgreSQL. `stand_ins` maps the addresses and URLs in the pages to these.

use std::{
    fs::File,
    net::{IpAddr, Ipv4Addr},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;
use twinfeed_chaos::{
    broker::Broker,
    harness::{
        Admin, Feed, FeedOptions, Process, RAFT_TIMEOUTS, binary, connect::Worker, create_topic, delete_topic,
        sleep_for, wait_for,
    },
};
use twinfeed_test_databases::{Database, Postgres};

use super::page::{Block, Page, Step};

const MACHINES: usize = 3;
const SETTLE_MAX: Duration = Duration::from_secs(60);
/// Root token of every node. The pages create tokens, after which every call needs authentication.
const TOKEN: &str = "root-token-of-these-machines";
/// Timeout for a command. The demo takes longest: a minute, or two for a debug build on a busy machine.
const COMMAND_MAX: Duration = Duration::from_secs(150);
/// Time from the first output of a command that runs until Ctrl-C to its SIGINT.
const WATCHED_FOR: Duration = Duration::from_secs(1);
/// Kafka Connect's address in the pages.
const CONNECT: &str = "connect:8083";
/// The file that `wsctl connector create --from-file connector.json` reads.
const CONNECTOR_JSON: &str = r#"{
  "name": "btc-trades",
  "config": {
    "connector.class": "io.conduktor.connect.websocket.WebSocketSourceConnector",
    "tasks.max": "1",
    "websocket.url": "wss://feed.example/ws",
    "kafka.topic": "btc-trades"
  }
}
"#;

/// Machines `n1`, `n2` and `n3`, a feed, a Kafka and a database. Dropping it stops all but Kafka.
pub(crate) struct Machines {
    /// First three octets of the machines' addresses.
    net: String,
    nodes: Vec<Option<Process>>,
    /// Commands that the current page started with `&`.
    kept: Vec<Running>,
    admin: Admin,
    feed: Feed,
    /// Kafka Connect with the connector `quotes`, for the pages that call it.
    connect: Option<Worker>,
    kafka: String,
    postgres: Postgres,
    /// The database `shop` of the pages.
    database: Database,
    dir: TempDir,
}

impl Machines {
    /// Sets the machines up from the page's first `toml` block and `twinfeed tls init` command, and waits for the cluster.
    pub(crate) fn start(setup: &Page) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("twinfeed-documents-").tempdir()?;
        // The pages fix the ports, so each run of this test needs its own addresses.
        let pid = std::process::id();
        let net = format!("127.{}.{}", 64 + pid / 256 % 128, pid % 256);
        let admin = Admin::new((1..=MACHINES).map(|n| format!("{net}.{n}:9090")).collect())?.with_token(TOKEN)?;
        let options = FeedOptions { rate: Some(200), ..FeedOptions::default() };
        let feed = Feed::start(dir.path(), IpAddr::V4(Ipv4Addr::LOCALHOST), &options)?;
        let kafka = Broker::shared().bootstrap().to_owned();
        let postgres = Postgres::start();
        let database = postgres.create_database();
        let mut machines = Self {
            net,
            nodes: (0..MACHINES).map(|_| None).collect(),
            kept: Vec::new(),
            admin,
            feed,
            connect: None,
            kafka,
            postgres,
            database,
            dir,
        };
        let toml = setup.blocks.iter().find(|block| block.language == "toml").context("the page has no node.toml")?;
        (1..=MACHINES).try_for_each(|n| std::fs::create_dir(machines.home(n)))?;
        let steps = setup.blocks.iter().filter(|block| block.runs()).flat_map(Block::steps);
        let certify = steps.map(|step| step.command).find(|command| command.starts_with("twinfeed tls init "));
        machines.succeed(&certify.context("the page creates no certificates")?)?;
        for n in 1..=MACHINES {
            // The page shows the first machine. The others differ in name, own address and TLS directory.
            let own = toml.lines.join("\n").replace("\"n1\"", &format!("\"n{n}\""));
            let own = own.replace("\"10.0.0.1:", &format!("\"10.0.0.{n}:")).replace("tls/n1", &format!("tls/n{n}"));
            let made = machines.home(1).join(format!("tls/n{n}"));
            let own_tls = machines.home(n).join(format!("tls/n{n}"));
            if n > 1 {
                std::fs::create_dir(machines.home(n).join("tls"))?;
                std::fs::rename(made, own_tls)?;
            }
            std::fs::write(machines.home(n).join("node.toml"), machines.stand_in(&own))?;
            machines.start_node(n, "twinfeed node --config node.toml")?;
        }
        std::fs::write(machines.home(1).join("connector.json"), machines.stand_in(CONNECTOR_JSON))?;
        machines.wait_settled()?;
        Ok(machines)
    }

    /// Pairs of a text in the pages and its replacement in this test.
    fn stand_ins(&self) -> [(&'static str, String); 11] {
        [
            (CONNECT, self.connect.as_ref().map_or(CONNECT, |worker| &worker.address).to_owned()),
            ("sleep 3600", "sleep 10".to_owned()),
            // The mock keeps only 5 MB, which at the default rate would require the verifier never to lag by 3 s.
            ("./dev demo", "twinfeed demo --rate 300".to_owned()),
            ("10.0.0.11:9092,10.0.0.12:9092,10.0.0.13:9092", self.kafka.clone()),
            ("10.0.0.11:9092", self.kafka.clone()),
            ("10.0.0.", format!("{}.", self.net)),
            ("wss://feed.example/ws", self.feed.url("a")),
            ("wss://a.example/ws", self.feed.url("a")),
            ("wss://b.example/ws", self.feed.url("b")),
            // The ports 9001 and 9002, on which the pages start test feeds of their own.
            ("127.0.0.1:900", format!("{}.9:900", self.net)),
            ("jdbc:postgresql://db.example.com/shop", self.database.jdbc_url()),
        ]
    }

    fn stand_in(&self, text: &str) -> String {
        self.stand_ins().iter().fold(text.to_owned(), |text, (there, here)| text.replace(there, here))
    }

    /// Resets to the state in which a page starts: three nodes, the page's files, and the connector `trades` unless the
    /// page creates it.
    pub(crate) fn begin(&mut self, page: &Page) -> Result<()> {
        self.kept.clear();
        self.replace_removed()?;
        self.connect = None;
        if page.blocks.iter().filter(|block| block.runs()).flat_map(Block::steps).any(|it| it.command.contains(CONNECT))
        {
            self.start_connect()?;
        }
        for block in &page.blocks {
            if let Some(name) = block.tag.strip_prefix("file=") {
                std::fs::write(self.home(1).join(name), self.stand_in(&block.lines.join("\n")))?;
            }
        }
        let names = self.succeed("wsctl -q connector ls -o name")?;
        for name in names.lines().filter_map(|line| line.strip_prefix("connector/")) {
            self.succeed(&format!("wsctl connector delete {name} --yes"))?;
        }
        let makes_it = |step: &Step| step.command.starts_with("wsctl connector create trades ");
        if !page.blocks.iter().filter(|block| block.runs()).flat_map(|block| block.steps()).any(|step| makes_it(&step))
        {
            self.succeed("wsctl connector create trades --url wss://feed.example/ws --topic trades --wait")?;
            self.succeed("wsctl wait connector/trades --for=redundant")?;
        }
        Ok(())
    }

    fn replace_removed(&mut self) -> Result<()> {
        for n in 1..=MACHINES {
            if self.nodes[n - 1].is_none() {
                self.renew(n, "twinfeed node --config node.toml")?;
            }
        }
        self.wait_settled()
    }

    fn start_connect(&mut self) -> Result<()> {
        // The broker creates no topics, and another page may have used this one.
        let _ = delete_topic(&self.kafka, "quotes");
        wait_for("a new topic", SETTLE_MAX, || create_topic(&self.kafka, "quotes", &[]).ok())?;
        self.connect = Some(Worker::start(&self.kafka)?);
        let config = CONNECTOR_JSON.replace("btc-trades", "quotes");
        self.succeed(&format!(
            "curl -fsS -H 'Content-Type: application/json' -d '{config}' http://{CONNECT}/connectors"
        ))?;
        let task = format!("curl -fsS http://{CONNECT}/connectors/quotes/tasks/0/status | grep RUNNING");
        wait_for("Connect's task", SETTLE_MAX, || self.succeed(&task).ok()).map(drop)
    }

    /// Runs a command on the first machine, and returns its exit code and output.
    pub(crate) fn type_in(&mut self, command: &str) -> Result<(i32, String)> {
        let bare = command.split(" #").next().unwrap_or(command).trim();
        if bare.starts_with("twinfeed node ") {
            // Replaces a removed machine if there is one, and otherwise restarts the first with this command.
            let n = self.nodes.iter().position(Option::is_none).map_or(1, |index| index + 1);
            self.renew(n, bare)?;
            self.wait_settled()?;
            return Ok((0, String::new()));
        }
        if let Some(dead) = bare.strip_prefix("wsctl node remove n") {
            let n: usize = dead.split(' ').next().unwrap_or_default().parse().context("which node?")?;
            drop(self.nodes[n - 1].take());
            wait_for("a dead node", SETTLE_MAX, || {
                let status = self.admin.status().ok()?;
                status.members.iter().any(|member| member.name == format!("n{n}") && !member.up).then_some(())
            })?;
        }
        if let Some(retired) = bare.strip_prefix("wsctl node retire n") {
            // The examples that follow need three nodes.
            let n: usize = retired.split(' ').next().unwrap_or_default().parse().context("which node?")?;
            self.replace_removed()?;
            let printed = self.succeed(bare)?;
            drop(self.nodes[n - 1].take());
            self.replace_removed()?;
            return Ok((0, printed));
        }
        if bare.starts_with("wsctl connector restart ") {
            // A restart is refused while only one subscription is up, as happens briefly after the previous example.
            self.succeed("wsctl wait connector/trades --for=redundant")?;
        }
        if bare.starts_with("twinfeed healthcheck ") {
            // Retried like a probe, because an election may follow the restart of the leader.
            let healthy = wait_for("a healthy node", SETTLE_MAX, || self.succeed(bare).ok());
            return Ok((0, healthy.or_else(|_| self.succeed(bare))?));
        }
        if let Some(bare) = bare.strip_suffix('&') {
            let running = self.spawn(bare.trim())?;
            self.kept.push(running);
            return Ok((0, String::new()));
        }
        let mut running = self.spawn(bare)?;
        if command.contains("until Ctrl-C") {
            wait_for("the first output", SETTLE_MAX, || {
                running.printed().is_ok_and(|text| !text.is_empty()).then_some(())
            })?;
            sleep_for(WATCHED_FOR);
            kill_process_group(Pid::from_child(&running.child), Signal::INT)?;
            let code = running.wait(COMMAND_MAX)?;
            ensure!(code == 130 || code == -1, "after Ctrl-C it ended with {code}: {}", running.printed()?);
            return Ok((0, running.printed()?));
        }
        Ok((running.wait(COMMAND_MAX)?, running.printed()?))
    }

    /// Checks that no command started with `&` has failed.
    pub(crate) fn end(&mut self) -> Result<()> {
        for mut running in self.kept.drain(..) {
            if let Some(status) = running.child.try_wait()?.filter(|status| !status.success()) {
                bail!("a command started with & ended with {status}: {}", running.printed()?);
            }
        }
        Ok(())
    }

    /// Kafka's bootstrap address.
    pub(crate) fn kafka(&self) -> &str {
        &self.kafka
    }

    fn home(&self, n: usize) -> PathBuf {
        self.dir.path().join(format!("n{n}"))
    }

    fn start_node(&mut self, n: usize, line: &str) -> Result<()> {
        let mut shell = self.shell(n, &format!("exec {} --exit-with-stdin", self.stand_in(line)))?;
        shell.envs(RAFT_TIMEOUTS.iter().map(|(key, time)| (format!("TWINFEED_CLUSTER__{}", key.to_uppercase()), time)));
        self.nodes[n - 1] = Some(Process::start(&format!("n{n}"), self.dir.path(), &mut shell)?);
        Ok(())
    }

    /// Restarts a node with its data directory, or with an empty one if the node was removed.
    fn renew(&mut self, n: usize, line: &str) -> Result<()> {
        if self.nodes[n - 1].take().is_none() {
            std::fs::remove_dir_all(self.home(n).join("twinfeed-data"))?;
        }
        self.start_node(n, line)
    }

    fn wait_settled(&self) -> Result<()> {
        let settled = || {
            let status = self.admin.status().ok()?;
            let up = status.members.iter().filter(|member| member.up).count();
            (!status.leader.is_empty() && up == MACHINES && status.members.len() == MACHINES).then_some(())
        };
        // Peers do not notice a restart that is faster than their probes, so each node is also asked directly.
        let ready = |n: usize| {
            let http = format!("{}.{n}:9464", self.net);
            let asked = ask("twinfeed", &["healthcheck", "--http", &http].map(str::to_owned), self.dir.path());
            asked.is_ok_and(|(fine, _)| fine)
        };
        let logs = || self.nodes.iter().flatten().map(|node| node.log_tail() + "\n").collect::<String>();
        wait_for("three nodes and a leader", SETTLE_MAX, settled).with_context(logs)?;
        wait_for("three ready nodes", SETTLE_MAX, || (1..=MACHINES).all(ready).then_some(())).with_context(logs)
    }

    fn shell(&self, machine: usize, line: &str) -> Result<Command> {
        let binaries = binary("twinfeed")?.parent().context("a directory of binaries")?.to_owned();
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(std::iter::once(binaries).chain(std::env::split_paths(&path)))?;
        let endpoints: Vec<String> = (1..=MACHINES).map(|n| format!("{}.{n}:9090", self.net)).collect();
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(self.home(machine)).env("PATH", path);
        shell.env("WSCTL_ENDPOINTS", endpoints.join(","));
        // These listeners default to loopback, which real machines would not share.
        shell.env("TWINFEED_LISTEN__ADMIN", format!("{}.{machine}:9090", self.net));
        shell.env("TWINFEED_LISTEN__HTTP", format!("{}.{machine}:9464", self.net));
        shell.env("TWINFEED_ACCESS__ROOT_TOKEN", TOKEN).env("TWINFEED_ACCESS__METRICS", "open");
        shell.env("TWINFEED_SECRETS__BACKUP_KEY", "backup-key-of-these-machines");
        shell.env("TWINFEED_SECRET_DB", self.database.password());
        shell.env("PGHOST", "127.0.0.1").env("PGPORT", self.postgres.port().to_string());
        shell.env("PGUSER", self.database.user()).env("PGPASSWORD", self.database.password());
        shell.env("PGDATABASE", self.database.name());
        shell.env("WSCTL_TOKEN", TOKEN).env("WSCTL_CONFIG", self.home(machine).join("contexts.json"));
        Ok(shell)
    }

    fn spawn(&self, line: &str) -> Result<Running> {
        let output = self.dir.path().join("output");
        let _ = std::fs::remove_file(&output);
        Running::start(self.shell(1, &self.stand_in(line))?, output)
    }

    fn succeed(&self, line: &str) -> Result<String> {
        let mut running = self.spawn(line)?;
        let code = running.wait(COMMAND_MAX)?;
        let printed = running.printed()?;
        ensure!(code == 0, "`{line}` ended with {code}: {printed}");
        Ok(printed)
    }
}

/// A command and its process group. Dropping it kills the group.
struct Running {
    child: Child,
    output: File,
    path: PathBuf,
}

impl Running {
    fn start(mut command: Command, path: PathBuf) -> Result<Self> {
        let output = File::options().create(true).append(true).read(true).open(&path)?;
        let child = command
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output.try_clone()?)
            .process_group(0)
            .spawn()?;
        Ok(Self { child, output, path })
    }

    /// Waits for the exit code, which is -1 after a signal.
    fn wait(&mut self, limit: Duration) -> Result<i32> {
        let ended = wait_for("the command to exit", limit, || self.child.try_wait().ok().flatten());
        Ok(ended.with_context(|| self.printed().unwrap_or_default())?.code().unwrap_or(-1))
    }

    fn printed(&self) -> Result<String> {
        use std::os::unix::fs::FileExt as _;
        let length = usize::try_from(self.output.metadata()?.len())?;
        let mut bytes = vec![0; length];
        self.output.read_exact_at(&mut bytes, 0).with_context(|| self.path.display().to_string())?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The group includes any children left behind. It may already be gone.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
    }
}

/// Runs one of the project's binaries, and returns whether it succeeded and its output.
pub(crate) fn ask(program: &str, arguments: &[String], directory: &Path) -> Result<(bool, String)> {
    let output = Command::new(binary(program)?).args(arguments).current_dir(directory).output()?;
    let printed = [output.stdout, output.stderr].concat();
    Ok((output.status.success(), String::from_utf8_lossy(&printed).into_owned()))
}
