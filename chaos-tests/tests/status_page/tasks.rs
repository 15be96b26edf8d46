//! The life of a database sink on the page, from its form to its deletion.

use anyhow::{Result, ensure};
use serde_json::json;
use twinfeed_chaos::{broker::Broker, harness::create_topic};
use twinfeed_proto::admin::TargetState;
use twinfeed_test_databases::{Database, Postgres};

use super::{DESK, OTHERS, PHONE, PageFixture};

const SINK: &str = "funding-db";
/// Markup in a value, which must stay text.
pub(super) const MARKUP: &str = "<img src=x onerror=alert(1)>";

impl PageFixture {
    pub(super) fn operates_a_sink(&mut self) -> Result<()> {
        let server = Postgres::start();
        let database = server.create_database();
        self.creates_the_sink(&database)?;
        database.sql("create table funding (n bigint check (n % 50 <> 0), pad text)");
        self.browser.read("bad record")?;
        self.edits_the_sink()?;
        self.browser.wait(&format!("!document.body.innerHTML.includes('{}')", database.password()))?;
        self.reads_records()?;
        self.browser.press("Restart")?;
        self.browser.press("Restart")?;
        self.browser.read(&format!("{SINK} is restarting."))?;
        self.changes_offsets()?;
        self.browser.press("Delete")?;
        self.browser.press("Delete")?;
        self.browser.read(&format!("{SINK} is deleted."))?;
        ensure!(self.cluster.admin.connector(SINK).is_err(), "the sink still exists");
        // The browser logs the refused edit, and may ask for the sink once more after its deletion.
        self.expect_only_errors("responded with a status of 40")
    }

    /// The further streams are paused, because a thousand running ones leave no processor for the browser on two cores.
    pub(super) fn operates_among_many(&mut self) -> Result<()> {
        let stream = |number| (format!("many-{number}"), self.feeds[1].connector("many"));
        let streams: Vec<_> = (OTHERS.len()..1_000).map(stream).collect();
        self.cluster.admin.create_all(&streams, TargetState::Paused)?;
        let _database = self.create_sinks(100)?;
        self.visit("n2")?;
        self.browser.read("1,100")?;
        for table in ["streams", "tasks"] {
            self.browser.wait(&format!("document.querySelectorAll('.{table} tbody tr').length === 50"))?;
        }
        self.check_accessibility("a thousand streams and a hundred tasks", &[DESK, PHONE])?;
        self.browser.fill("Search by name, topic or node", "sink-99")?;
        self.browser.wait("document.querySelectorAll('.tasks tbody tr').length === 1")?;
        self.check_accessibility("one task of a hundred", &[DESK, PHONE])?;
        self.browser.open("about:blank")?;
        self.visit("n1")?;
        self.browser.fill("Search by name, topic or node", "fund")?;
        self.browser.press("funding")?;
        self.operates_a_sink()
    }

    fn creates_the_sink(&mut self, database: &Database) -> Result<()> {
        self.browser.press("All connectors")?;
        self.browser.press("Create connector")?;
        self.browser.evaluate(
            "Object.assign(document.querySelector('#field-class'), { selectedIndex: 1 }).dispatchEvent(new Event('change'))",
        )?;
        let url = database.jdbc_url();
        let fields = [
            ("Name", SINK),
            ("Topics", "funding"),
            ("JDBC URL", &url),
            ("User", database.user()),
            ("Password", database.password()),
        ];
        fields.into_iter().try_for_each(|(field, text)| self.browser.fill(field, text))?;
        self.check_accessibility("the form of a sink", &[DESK, PHONE])?;
        self.browser.press("Create")?;
        self.browser.read("auto.create")?;
        self.browser.wait("document.querySelector('.title').innerText.includes('waiting')")?;
        self.check_accessibility("a waiting task", &[DESK, PHONE])?;
        self.browser.press("All connectors")?;
        self.browser.wait("/waiting since .*JdbcSink\\s+funding/s.test(document.querySelector('.tasks').innerText)")?;
        self.check_accessibility("the table of tasks", &[DESK, PHONE])?;
        self.browser.press(SINK)
    }

    /// Replaces the other keys in the open form.
    fn type_keys(&mut self, keys: &serde_json::Value) -> Result<()> {
        let lines = keys.as_object().unwrap().iter().map(|(key, value)| format!("{key}={}\n", value.as_str().unwrap()));
        self.browser.fill("Other keys", &lines.collect::<String>())
    }

    fn edits_the_sink(&mut self) -> Result<()> {
        self.browser.press("Edit")?;
        self.type_keys(&json!({"errors.tolerance": MARKUP}))?;
        self.browser.press("Review")?;
        self.browser.read(&format!("Invalid value {MARKUP} for configuration errors.tolerance"))?;
        self.type_keys(&json!({
            "errors.tolerance": "all",
            "errors.deadletterqueue.topic.name": "funding-dead",
            "errors.deadletterqueue.topic.replication.factor": "1",
            "errors.deadletterqueue.context.headers.enable": "true",
            "comment": MARKUP,
        }))?;
        self.browser.press("Review")?;
        self.browser.read("The tasks restart from their offsets.")?;
        self.browser.wait("document.querySelectorAll('dialog tbody tr').length === 5")?;
        self.check_accessibility("the review of an edit", &[DESK, PHONE])?;
        self.browser.press("Apply")?;
        self.browser.read(&format!("{SINK} is configured."))?;
        self.browser.read(MARKUP)?;
        self.browser.wait("document.querySelectorAll('main img').length === 0")?;
        self.browser.wait("parseInt(document.querySelectorAll('[data-key=task-0] td')[4].textContent) > 0")
    }

    fn reads_records(&mut self) -> Result<()> {
        self.browser.press("Messages")?;
        self.browser.wait("document.querySelectorAll('.records li').length === 20")?;
        self.browser.press("Close")?;
        self.browser.press("Dead letters")?;
        self.browser.read("funding-dead-0 at offset")?;
        self.browser.wait("document.querySelector('.records .refusal').innerText.includes('constraint')")?;
        self.check_accessibility("dead letters", &[DESK, PHONE])?;
        self.browser.press("Close")?;
        self.browser.fill("Filter events", "TASK.FAILED")?;
        self.browser
            .wait("[...document.querySelectorAll('#history .kind')].map((it) => it.innerText).join() === 'task.failed'")
    }

    fn changes_offsets(&mut self) -> Result<()> {
        const TEXT: &str = "document.querySelector('dialog textarea')";
        self.browser.press("Stop")?;
        self.browser.press("Stop")?;
        self.browser.wait("document.querySelector('.title').innerText.includes('stopped')")?;
        self.browser.press("Offsets")?;
        self.browser.wait(&format!("{TEXT}.value.includes('kafka_offset')"))?;
        self.browser.evaluate(&format!("{TEXT}.value = {TEXT}.value.replace(/(kafka_offset.:)\\d+/, '$17')"))?;
        self.check_accessibility("offsets", &[PHONE])?;
        self.browser.press("Change offsets")?;
        self.browser.read(&format!("The offsets of {SINK} are changed."))?;
        self.browser.press("Offsets")?;
        self.browser.wait(&format!(r#"{TEXT}.value.includes('"kafka_offset":7}}')"#))?;
        self.browser.press("Remove all offsets, and start from the beginning")?;
        self.browser.press("Change offsets")?;
        self.browser.read(&format!("The offsets of {SINK} are removed."))
    }

    /// Creates sinks that each write a topic to a table of their own. They run while the returned server does.
    fn create_sinks(&self, count: usize) -> Result<Postgres> {
        create_topic(Broker::shared().bootstrap(), "idle", &[])?;
        let server = Postgres::start_with("max_connections = 300");
        let database = server.create_database();
        let sink = |number: usize| {
            database.sql(&format!("create table t{number} (n bigint)"));
            let config = [
                ("connector.class", "JdbcSink"),
                ("connection.url", &database.jdbc_url()),
                ("connection.user", database.user()),
                ("connection.password", database.password()),
                ("topics", "idle"),
                ("table.name.format", &format!("t{number}")),
            ];
            (format!("sink-{number}"), config.map(|(key, value)| (key, value.to_owned())).to_vec())
        };
        self.cluster.admin.create_all(&(0..count).map(sink).collect::<Vec<_>>(), TargetState::Running)?;
        Ok(server)
    }
}
