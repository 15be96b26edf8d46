//! A database of each kind, and the sink's loop reduced to what a task sees of it.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use rusqlite::{fallible_iterator::FallibleIterator, types::ValueRef};
use tokio::runtime::Runtime;
use twinfeed_config::KeyReader;
use twinfeed_connectors::*;
use twinfeed_test_databases::{Database, MariaDb, Postgres};
use twinfeed_transform::{Chain, ChainKind, Encoded};

pub(crate) static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

pub(crate) type Keys<'a> = &'a [(&'a str, &'a str)];

pub(crate) const UPSERT: Keys<'_> = &[("insert.mode", "upsert"), ("pk.mode", "record_value"), ("pk.fields", "id")];
pub(crate) const CREATE: Keys<'_> = &[("auto.create", "true"), ("auto.evolve", "true")];

struct Loopback;

#[async_trait]
impl Host for Loopback {
    async fn resolve(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, TaskError> {
        assert_eq!(host, "127.0.0.1");
        Ok(vec![(Ipv4Addr::LOCALHOST, port).into()])
    }

    async fn read_secret_file(&self, _: &str) -> Result<Vec<u8>, TaskError> {
        panic!("no test names a certificate")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Postgres,
    MariaDb,
    Sqlite,
}

/// An empty database.
pub(crate) struct Site {
    pub(crate) kind: Kind,
    pub(crate) database: Option<Database>,
    directory: tempfile::TempDir,
}

/// Returns a database of each kind, and names it in the output of a test that fails.
pub(crate) fn sites() -> impl Iterator<Item = Site> {
    [Kind::Sqlite, Kind::Postgres, Kind::MariaDb].into_iter().map(Site::new)
}

pub(crate) fn servers() -> impl Iterator<Item = Site> {
    [Kind::Postgres, Kind::MariaDb].into_iter().map(Site::new)
}

impl Site {
    pub(crate) fn new(kind: Kind) -> Self {
        let database = match kind {
            Kind::Postgres => Some(Postgres::shared_database()),
            Kind::MariaDb => Some(MariaDb::shared_database()),
            Kind::Sqlite => None,
        };
        Self::of(kind, database)
    }

    pub(crate) fn of(kind: Kind, database: Option<Database>) -> Self {
        println!("on {kind:?}");
        Self { kind, database, directory: tempfile::tempdir().unwrap() }
    }

    pub(crate) fn pick<T>(&self, postgres: T, mariadb: T, sqlite: T) -> T {
        match self.kind {
            Kind::Postgres => postgres,
            Kind::MariaDb => mariadb,
            Kind::Sqlite => sqlite,
        }
    }

    /// Adapts what MariaDB shows to MySQL, which has no display widths, and has a type for JSON that it prints with spaces.
    pub(crate) fn shown(&self, text: &str) -> String {
        let differences = [
            ("(4)", ""),
            ("(6)", ""),
            ("(11)", ""),
            ("(20)", ""),
            ("longtext", "json"),
            ("\":", "\": "),
            (",2]", ", 2]"),
            ("],", "], "),
        ];
        let applied = differences.iter().filter(|_| self.kind == Kind::MariaDb && MariaDb::is_mysql());
        applied.fold(text.to_owned(), |text, (mariadb, mysql)| text.replace(mariadb, mysql))
    }

    /// Runs statements with standard quoting. Rows are separated by `; ` and columns by `|`; a null is empty.
    pub(crate) fn sql(&self, statements: &str) -> String {
        let rows = match (&self.database, self.kind) {
            (Some(database), Kind::Postgres) => database.sql(statements),
            (Some(database), _) => {
                let rows = database.sql(&format!("SET sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES'; {statements}"));
                rows.replace('\t', "|").replace("NULL", "")
            }
            (None, _) => self.sqlite(statements),
        };
        rows.replace('\n', "; ")
    }

    fn sqlite(&self, statements: &str) -> String {
        let connection = rusqlite::Connection::open(self.directory.path().join("test.db")).unwrap();
        let mut batch = rusqlite::Batch::new(&connection, statements);
        let mut lines = Vec::new();
        while let Some(mut statement) = batch.next().unwrap() {
            let count = statement.column_count();
            let mut rows = statement.raw_query();
            while let Some(row) = rows.next().unwrap() {
                let text = |at| match row.get_ref(at).unwrap() {
                    ValueRef::Null => String::new(),
                    ValueRef::Integer(number) => number.to_string(),
                    ValueRef::Real(number) => number.to_string(),
                    ValueRef::Text(bytes) | ValueRef::Blob(bytes) => String::from_utf8_lossy(bytes).into_owned(),
                };
                lines.push((0..count).map(text).collect::<Vec<_>>().join("|"));
            }
        }
        lines.join("\n")
    }

    /// Returns the rows of the table `t`, in the order of its first column.
    pub(crate) fn rows(&self) -> String {
        self.sql("SELECT * FROM t ORDER BY 1")
    }

    /// Returns the name and type of each column of the table `t`, and `!` if it is `NOT NULL`.
    pub(crate) fn columns(&self) -> String {
        let query = self.pick(
            "SELECT attname || ' ' || format_type(atttypid, atttypmod) || CASE WHEN attnotnull THEN '!' ELSE '' END \
             FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0 ORDER BY attnum",
            "SELECT CONCAT(COLUMN_NAME, ' ', COLUMN_TYPE, IF(IS_NULLABLE = 'NO', '!', '')) FROM information_schema.COLUMNS \
             WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME = 't' ORDER BY ORDINAL_POSITION",
            "SELECT name || ' ' || type || IIF(\"notnull\", '!', '') FROM pragma_table_info('t')",
        );
        self.sql(query)
    }

    /// Opens a task with epoch 1 that has claimed partition 0 of the topic `t`.
    pub(crate) fn writer(&self, keys: Keys<'_>) -> Writer {
        self.try_writer(keys, "t", 1).unwrap()
    }

    pub(crate) fn try_writer(&self, keys: Keys<'_>, topic: &str, epoch: u64) -> Result<Writer, TaskError> {
        self.claim(keys, TopicPartition { topic: topic.into(), partition: 0 }, epoch)
    }

    pub(crate) fn claim(&self, keys: Keys<'_>, partition: TopicPartition, epoch: u64) -> Result<Writer, TaskError> {
        let file = format!("jdbc:sqlite:{}", self.directory.path().join("test.db").display());
        let url = self.database.as_ref().map_or(file, Database::jdbc_url);
        let login = self
            .database
            .iter()
            .flat_map(|it| [("connection.user", it.user()), ("connection.password", it.password())]);
        let keys: Vec<_> = login.chain([("connection.url", &*url)]).chain(keys.iter().copied()).collect();
        let connector = keys.iter().find(|(key, _)| *key == "name").map_or("sink", |(_, name)| name).to_owned();
        let files = AllowedPaths { allowed: vec![self.directory.path().to_owned()], denied: Vec::new() };
        let cluster = "cluster".to_owned();
        let host = Arc::new(Loopback);
        let context = TaskContext { connector, index: 0, count: 1, cluster, epoch, files, host };
        let mut task = RUNTIME.block_on(parse(&keys).unwrap().open(&context))?;
        let position = RUNTIME.block_on(task.claim(std::slice::from_ref(&partition)))?[0];
        let chain = Chain::compile_for(&config(&keys), ChainKind::Sink).unwrap();
        Ok(Writer { task, chain, partition, position, pending: None, is_tolerant: true })
    }
}

fn config(keys: Keys<'_>) -> BTreeMap<String, String> {
    keys.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
}

/// Returns the sink, or the key and message of each error.
pub(crate) fn parse(keys: Keys<'_>) -> Result<Arc<dyn Sink>, String> {
    let config = config(keys);
    let mut reader = KeyReader::new(&config, &[]);
    match twinfeed_jdbc::SINK_CLASS.parse(&mut reader) {
        Some(Connector::Sink(sink)) => Ok(sink),
        _ => Err(reader.errors.iter().map(|error| format!("{}: {}\n", error.key, error.message)).collect()),
    }
}

/// A task that owns one partition. A message is a value, or a key and a value with ` => ` between them; an empty one is null.
pub(crate) struct Writer {
    pub(crate) task: Box<dyn SinkTask>,
    chain: Chain,
    pub(crate) partition: TopicPartition,
    pub(crate) position: Option<Position>,
    pending: Option<Position>,
    pub(crate) is_tolerant: bool,
}

impl Writer {
    pub(crate) fn next(&self) -> i64 {
        self.position.map_or(0, |position| position.next)
    }

    /// Converts messages to the records that follow the position.
    pub(crate) fn records(&self, messages: &[impl AsRef<str>]) -> Vec<SinkRecord> {
        let record = |(offset, message): (i64, &str)| {
            let (key, value) = message.split_once(" => ").unwrap_or(("", message));
            let [key, value] = [key, value].map(|text| (!text.is_empty()).then(|| text.to_owned().into()));
            let topic = self.partition.topic.clone();
            let partition = Some(self.partition.partition);
            let encoded = Encoded { topic, partition, timestamp_ms: None, key, value, headers: Vec::new() };
            let record = self.chain.decode(&encoded, offset).unwrap().unwrap();
            SinkRecord { origin: self.partition.clone(), offset, record }
        };
        (self.next()..).zip(messages.iter().map(AsRef::as_ref)).map(record).collect()
    }

    pub(crate) fn put(&mut self, messages: &[impl AsRef<str>]) -> Result<Vec<Rejected>, TaskError> {
        self.put_records(&self.records(messages))
    }

    pub(crate) fn put_records(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejected>, TaskError> {
        let to = Position { next: self.next() + records.len() as i64, fingerprint: -7 };
        let advances = &[Advance { partition: self.partition.clone(), from: self.position, to }];
        self.pending = Some(to);
        RUNTIME.block_on(self.task.put(SinkBatch { records, advances, is_tolerant: self.is_tolerant }))
    }

    pub(crate) fn commit(&mut self) -> Result<(), TaskError> {
        RUNTIME.block_on(self.task.commit())?;
        self.position = self.pending;
        Ok(())
    }

    pub(crate) fn check(&mut self) -> Result<(), TaskError> {
        RUNTIME.block_on(self.task.check())
    }

    /// Writes and commits a batch in which every record is good.
    #[track_caller]
    pub(crate) fn write(&mut self, messages: &[impl AsRef<str>]) {
        assert_eq!(self.put(messages), Ok(Vec::new()));
        self.commit().unwrap();
    }

    /// Writes and commits a batch, and checks the position of each bad record and a part of its reason.
    #[track_caller]
    pub(crate) fn write_rejecting(
        &mut self,
        messages: &[impl AsRef<str>],
        expected: &[(usize, &str)],
    ) -> Vec<Rejected> {
        let rejected = self.put(messages).unwrap();
        let is_expected =
            |(it, (index, text)): (&Rejected, &(usize, &str))| it.index == *index && it.reason.contains(text);
        assert!(rejected.len() == expected.len() && rejected.iter().zip(expected).all(is_expected), "{rejected:#?}");
        self.commit().unwrap();
        rejected
    }
}

/// Returns an envelope of JsonConverter. Each field is its name, its type with further members of its schema, and its value.
pub(crate) fn envelope(fields: &[(&str, &str, &str)]) -> String {
    let quote = |name: &str| serde_json::to_string(name).unwrap();
    let schemas: Vec<_> =
        fields.iter().map(|(name, kind, _)| format!(r#"{{"field":{},"type":{kind}}}"#, quote(name))).collect();
    let values: Vec<_> = fields.iter().map(|(name, _, value)| format!("{}:{value}", quote(name))).collect();
    let schemas = schemas.join(",");
    let values = values.join(",");
    format!(r#"{{"schema":{{"type":"struct","fields":[{schemas}]}},"payload":{{{values}}}}}"#)
}

pub(crate) const INT: &str = r#""int32""#;
pub(crate) const LONG: &str = r#""int64""#;
pub(crate) const STRING: &str = r#""string""#;
pub(crate) const OPTIONAL_STRING: &str = r#""string","optional":true"#;
pub(crate) const DATE: &str = r#""int32","name":"org.apache.kafka.connect.data.Date","version":1"#;
pub(crate) const TIME: &str = r#""int32","name":"org.apache.kafka.connect.data.Time","version":1"#;
pub(crate) const TIMESTAMP: &str = r#""int64","name":"org.apache.kafka.connect.data.Timestamp","version":1"#;

/// Returns the messages `{"id":N}`. A hundred of them are enough for the bulk paths.
pub(crate) fn ids(range: std::ops::Range<i64>) -> Vec<String> {
    range.map(|id| format!(r#"{{"id":{id}}}"#)).collect()
}

/// Checks the variant of an error, such as `Blocked`, and a part of its text.
#[track_caller]
pub(crate) fn assert_error<T>(result: Result<T, TaskError>, variant: &str, text: &str) {
    let error = format!("{:?}", result.err());
    assert!(error.starts_with(&format!("Some({variant}(")) && error.contains(text), "{error}");
}

#[track_caller]
pub(crate) fn wait_until(mut is_done: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_done() {
        assert!(start.elapsed() < Duration::from_secs(120), "timed out");
        std::thread::sleep(Duration::from_millis(20));
    }
}
