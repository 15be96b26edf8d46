//! A database for one test, and a stand-in for the node that runs a task on it.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Write},
    net::SocketAddr,
    process::{Child, ChildStdout, Stdio},
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use serde_json::Value as Json;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use twinfeed_config::KeyReader;
use twinfeed_connectors::{
    AllowedPaths, Connector, Host, Polled, Source, SourceOffset, SourceTask, TaskContext, TaskError, Unreadable,
};
use twinfeed_test_databases::{Database, MariaDb, Postgres};
use twinfeed_transform::ConnectRecord;

const WAIT_MAX: Duration = Duration::from_secs(120);

pub(crate) static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Engine {
    Postgres,
    MariaDb,
    Sqlite,
}

pub(crate) const ALL: [Engine; 3] = [Engine::Postgres, Engine::MariaDb, Engine::Sqlite];
pub(crate) const SERVERS: [Engine; 2] = [Engine::Postgres, Engine::MariaDb];
pub(crate) const INCREMENTAL: [&str; 3] = ["incrementing", "timestamp", "timestamp+incrementing"];

pub(crate) struct Site {
    pub(crate) db: Engine,
    server: Option<Database>,
    directory: TempDir,
}

impl Site {
    pub(crate) fn new(db: Engine) -> Self {
        let server = match db {
            Engine::Postgres => Some(Postgres::shared_database()),
            Engine::MariaDb => Some(MariaDb::shared_database()),
            Engine::Sqlite => None,
        };
        Self::on(db, server)
    }

    pub(crate) fn on(db: Engine, server: Option<Database>) -> Self {
        let site = Self { db, server, directory: tempfile::tempdir().unwrap() };
        if db == Engine::Sqlite {
            site.sql("PRAGMA journal_mode = WAL");
        }
        site
    }

    pub(crate) fn name(&self) -> &str {
        self.server.as_ref().map_or("", Database::name)
    }

    pub(crate) fn url(&self) -> String {
        let file = || format!("jdbc:sqlite:{}", self.directory.path().join("db").display());
        self.server.as_ref().map_or_else(file, Database::jdbc_url)
    }

    /// Returns the one of three texts that is meant for this database.
    pub(crate) fn pick<'a>(&self, postgres: &'a str, mariadb: &'a str, sqlite: &'a str) -> &'a str {
        [postgres, mariadb, sqlite][self.db as usize]
    }

    pub(crate) fn sql(&self, statements: &str) {
        match &self.server {
            Some(server) => drop(server.sql(statements)),
            None => self.session().sql(statements),
        }
    }

    /// Returns the result of a query that selects one column, with a line for each row.
    pub(crate) fn query(&self, query: &str) -> String {
        if let Some(server) = &self.server {
            return server.sql(query);
        }
        let connection = rusqlite::Connection::open(self.directory.path().join("db")).unwrap();
        let mut statement = connection.prepare(query).unwrap();
        let rows = statement.query_map([], |row| row.get::<_, i64>(0)).unwrap();
        rows.map(|row| row.unwrap().to_string()).collect::<Vec<_>>().join("\n")
    }

    /// Returns the keys by which a connector reaches this database, one on each line.
    pub(crate) fn connection_keys(&self) -> String {
        let login = |it: &Database| format!("connection.user={}\nconnection.password={}\n", it.user(), it.password());
        format!("connection.url={}\n{}", self.url(), self.server.as_ref().map(login).unwrap_or_default())
    }

    /// Creates a table with an id and a time `t` that the database sets, and a text `v`.
    pub(crate) fn create(&self, table: &str) {
        let columns = self.pick(
            "id bigserial PRIMARY KEY, t timestamptz NOT NULL DEFAULT now()",
            "id bigint AUTO_INCREMENT PRIMARY KEY, t datetime(6) NOT NULL DEFAULT (utc_timestamp(6))",
            "id integer PRIMARY KEY AUTOINCREMENT, t timestamp NOT NULL DEFAULT (datetime('now', 'subsec'))",
        );
        self.sql(&format!("CREATE TABLE {table} ({columns}, v text)"));
    }

    /// Returns a `FROM` item with the numbers `n` from 1.
    pub(crate) fn numbers(&self, count: u32) -> String {
        match self.db {
            Engine::Postgres => format!("generate_series(1, {count}) n"),
            Engine::MariaDb if MariaDb::is_mysql() => {
                format!("JSON_TABLE(CONCAT('[0', REPEAT(',0', {count} - 1), ']'), '$[*]' COLUMNS (n FOR ORDINALITY)) x")
            }
            Engine::MariaDb => format!("(SELECT seq AS n FROM seq_1_to_{count}) x"),
            Engine::Sqlite => format!(
                "(WITH RECURSIVE x(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM x LIMIT {count}) SELECT n FROM x)"
            ),
        }
    }

    pub(crate) fn session(&self) -> Session {
        let Some(server) = &self.server else {
            let connection = rusqlite::Connection::open(self.directory.path().join("db")).unwrap();
            connection.busy_timeout(WAIT_MAX).unwrap();
            return Session::File(connection);
        };
        let mut client = if self.db == Engine::Postgres { server.psql() } else { server.mariadb() };
        let mut child = client.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Session::Client(child, output)
    }

    /// Returns a task that is not open yet. `keys` has a `key=value` on each line.
    pub(crate) fn run(&self, keys: &str) -> Run {
        let mut base = self.connection_keys() + "poll.interval.ms=50\ntable.poll.interval.ms=200\n";
        if let Some(server) = &self.server {
            base += &format!("catalog.pattern={}\n", server.name());
        }
        let context = TaskContext {
            connector: "source".to_owned(),
            index: 0,
            count: 1,
            cluster: "cluster".to_owned(),
            epoch: 1,
            files: AllowedPaths { allowed: vec![self.directory.path().to_owned()], denied: Vec::new() },
            host: Arc::new(Loopback),
        };
        Run {
            source: parse(&(base + keys)).unwrap(),
            context,
            task: None,
            is_by_time: keys.contains("mode=timestamp"),
            seen: Seen::default(),
        }
    }
}

/// Reads keys that are given as a `key=value` on each line.
pub(crate) fn config(keys: &str) -> BTreeMap<String, String> {
    let pairs = keys.lines().filter_map(|line| line.trim().split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Returns the source, or the errors as `key: message`.
pub(crate) fn parse(keys: &str) -> Result<Arc<dyn Source>, String> {
    let config = config(keys);
    let mut reader = KeyReader::new(&config, &[]);
    match twinfeed_jdbc::SOURCE_CLASS.parse(&mut reader) {
        Some(Connector::Source(source)) => Ok(source),
        _ => Err(reader.errors.iter().map(|error| format!("{}: {}\n", error.key, error.message)).collect()),
    }
}

struct Loopback;

#[async_trait]
impl Host for Loopback {
    async fn resolve(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, TaskError> {
        assert_eq!(host, "127.0.0.1");
        Ok(vec![([127, 0, 0, 1], port).into()])
    }

    async fn read_secret_file(&self, path: &str) -> Result<Vec<u8>, TaskError> {
        Err(TaskError::Blocked(format!("{path} does not exist")))
    }
}

/// A connection on which a transaction can stay open.
pub(crate) enum Session {
    Client(Child, BufReader<ChildStdout>),
    File(rusqlite::Connection),
}

impl Session {
    pub(crate) fn sql(&mut self, statements: &str) {
        match self {
            Self::File(connection) => connection.execute_batch(statements).unwrap(),
            Self::Client(child, output) => {
                writeln!(child.stdin.as_ref().unwrap(), "{statements};\nSELECT 'done';").unwrap();
                assert!(output.lines().any(|line| line.unwrap() == "done"), "{statements} failed");
            }
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if let Self::Client(child, _) = self {
            let _ = child.wait();
        }
    }
}

/// What the polls of a task have returned.
#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) records: Vec<ConnectRecord>,
    pub(crate) unreadable: Vec<Unreadable>,
    pub(crate) offsets: Vec<SourceOffset>,
    pub(crate) remark: String,
    pub(crate) notices: Vec<String>,
    pub(crate) lag: Option<u64>,
    /// The number of rows in the largest poll.
    pub(crate) largest: usize,
}

pub(crate) struct Run {
    pub(crate) source: Arc<dyn Source>,
    pub(crate) context: TaskContext,
    task: Option<Box<dyn SourceTask>>,
    is_by_time: bool,
    pub(crate) seen: Seen,
}

impl Run {
    /// Polls once, after opening the task from the stored offsets if it is not open. Returns the pause.
    pub(crate) fn poll(&mut self) -> Result<Duration, TaskError> {
        let polled: Polled = RUNTIME.block_on(async {
            let mut task = match self.task.take() {
                Some(task) => task,
                None => self.source.open(&self.context, &self.seen.offsets).await?,
            };
            let polled = task.poll().await?;
            self.task = Some(task);
            Ok::<_, TaskError>(polled)
        })?;
        let seen = &mut self.seen;
        seen.largest = seen.largest.max(polled.records.len());
        for record in polled.records {
            record.map_or_else(|bad| seen.unreadable.push(bad), |record| seen.records.push(record));
        }
        for offset in polled.offsets {
            self.source.check_offset(&offset.partition, Some(&offset.offset)).unwrap();
            seen.offsets.retain(|stored| stored.partition != offset.partition);
            seen.offsets.push(offset);
        }
        seen.notices.extend(polled.notices);
        seen.remark = polled.remark.unwrap_or_default();
        seen.lag = polled.lag;
        Ok(polled.pause)
    }

    /// Drops the task, as a crash would.
    pub(crate) fn kill(&mut self) {
        let _runtime = RUNTIME.enter();
        self.task = None;
    }

    #[track_caller]
    pub(crate) fn until(&mut self, mut is_done: impl FnMut(&mut Self) -> bool) {
        let start = Instant::now();
        while !is_done(self) {
            assert!(
                start.elapsed() < WAIT_MAX,
                "timed out with {} rows and remark {:?}",
                self.count(),
                self.seen.remark
            );
            std::thread::sleep(self.poll().unwrap().min(Duration::from_millis(20)));
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.seen.records.len() + self.seen.unreadable.len()
    }

    #[track_caller]
    pub(crate) fn read(&mut self, rows: usize) -> &mut Self {
        self.until(|run| run.count() >= rows);
        self
    }

    /// Polls long enough for further rows to show, also those that wait for their timestamp to pass.
    pub(crate) fn linger(&mut self) -> &mut Self {
        let limit = Duration::from_millis(if self.is_by_time { 2200 } else { 700 });
        let start = Instant::now();
        self.until(|_| start.elapsed() > limit);
        self
    }

    /// Polls until the task fails.
    #[track_caller]
    pub(crate) fn error(&mut self) -> TaskError {
        let start = Instant::now();
        loop {
            assert!(start.elapsed() < WAIT_MAX, "no error, and remark {:?}", self.seen.remark);
            match self.poll() {
                Ok(pause) => std::thread::sleep(pause.min(Duration::from_millis(20))),
                Err(error) => return error,
            }
        }
    }

    pub(crate) fn rows(&self) -> Vec<Json> {
        let json = |it: &ConnectRecord| it.value.value.to_json(it.value.schema.as_deref()).unwrap();
        self.seen.records.iter().map(|record| serde_json::from_str(&json(record)).unwrap()).collect()
    }

    /// Returns one column of the records, as text.
    pub(crate) fn column(&self, name: &str) -> Vec<String> {
        self.rows().iter().map(|row| row[name].as_str().map_or_else(|| row[name].to_string(), str::to_owned)).collect()
    }

    pub(crate) fn topics(&self) -> Vec<&str> {
        sorted(self.seen.records.iter().map(|record| &*record.topic).collect())
    }

    pub(crate) fn offset(&self) -> Json {
        self.seen.offsets.last().unwrap().offset.clone().into()
    }

    pub(crate) fn store(&mut self, partition: Json, offset: Json) {
        let object = |json: Json| json.as_object().unwrap().clone();
        self.seen.offsets.push(SourceOffset { partition: object(partition), offset: object(offset) });
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.kill();
    }
}

pub(crate) fn sorted<T: Ord>(mut items: Vec<T>) -> Vec<T> {
    items.sort();
    items
}

/// Runs a test for each item at the same time.
pub(crate) fn each<T: Send + std::fmt::Debug>(items: impl IntoIterator<Item = T>, test: impl Fn(T) + Sync) {
    std::thread::scope(|scope| {
        for item in items {
            std::thread::Builder::new().name(format!("{item:?}")).spawn_scoped(scope, || test(item)).unwrap();
        }
    });
}

pub(crate) fn pairs<A: Copy, B: Copy>(these: &[A], those: &[B]) -> Vec<(A, B)> {
    these.iter().flat_map(|this| those.iter().map(|that| (*this, *that))).collect()
}

#[track_caller]
pub(crate) fn assert_contains(text: impl ToString, part: &str) {
    let text = text.to_string();
    assert!(text.contains(part), "{text:?} lacks {part:?}");
}
