//! Connectors under load while nodes are killed and frozen, a database restarts or hangs, and a disk fills.

use std::{
    fs::{self, File},
    io::Write as _,
    net::Ipv4Addr,
    process::{Child, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use twinfeed_chaos::harness::{
    Disk, Feed, FeedOptions, Kafka, KafkaOptions,
    kafka_proxy::{Api, RequestFault},
    sleep_for,
};
use twinfeed_test_databases::{Database, Postgres};

use super::{
    environment::{TIMEOUT, database, jdbc},
    fixture::Fixture,
};

/// Returns how often each test kills a node. `./dev test full` sets it to 20.
fn kills() -> usize {
    std::env::var("TWINFEED_TASK_KILLS").map_or(2, |kills| kills.parse().unwrap())
}

fn number(database: &Database, query: &str) -> u64 {
    database.sql(query).parse().unwrap()
}

/// Starts psql with these statements. Its session lasts until its input is closed.
fn session(database: &Database, statements: &str) -> Child {
    let mut psql = database.psql().stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    writeln!(psql.stdin.as_ref().unwrap(), "{statements}").unwrap();
    psql.stdin.as_mut().unwrap().flush().unwrap();
    psql
}

/// Starts a feed, a redundant stream `feed`, and a sink that inserts its messages into the table `messages`.
fn start_pipeline(fixture: &Fixture, database: &Database, sink: &Value) -> Feed {
    database.sql("create table messages (n bigint, pad text)");
    let options = FeedOptions { rate: Some(500), repeats: 0.0, ..FeedOptions::default() };
    let feed = Feed::start(fixture.cluster.dir(), Ipv4Addr::LOCALHOST.into(), &options).unwrap();
    fixture.cluster.admin.create(&fixture.name("feed"), &feed.connector(&fixture.name("in"))).unwrap();
    let mut config = jdbc("Sink", database, sink);
    config["topics"] = fixture.name("in").into();
    config["table.name.format"] = "messages".into();
    fixture.put("sink", &config);
    wait_healthy(fixture, database);
    feed
}

fn wait_healthy(fixture: &Fixture, database: &Database) {
    fixture.cluster.wait_settled().unwrap();
    fixture.cluster.wait_redundant(&fixture.name("feed")).unwrap();
    let before = number(database, "select count(*) from messages");
    fixture.wait_equal(&true, || number(database, "select count(*) from messages") > before);
}

fn assert_every_message_once(fixture: &Fixture, feed: &Feed, database: &Database) {
    feed.finish().unwrap();
    feed.wait_finished(TIMEOUT).unwrap();
    let sent = feed.ledger().unwrap().sent();
    fixture.wait_equal(&format!("{sent}|{sent}"), || database.sql("select count(*), count(distinct n) from messages"));
    println!("{sent} messages, each in one row");
}

/// Stops the sink's node with `fault`, and returns the time until another node has committed rows.
fn take_over(fixture: &mut Fixture, database: &Database, fault: impl FnOnce(&mut Fixture, &str)) -> (String, Duration) {
    let node = fixture.status("sink").tasks.remove(0).node;
    let epoch = number(database, "select epoch from twinfeed_offsets");
    let began = Instant::now();
    fault(fixture, &node);
    let position = || database.sql(&format!("select next_offset from twinfeed_offsets where epoch > {epoch}"));
    let mut claimed = String::new();
    fixture.wait_equal(&false, || {
        claimed = position();
        claimed.is_empty()
    });
    fixture.wait_equal(&true, || position() != claimed);
    (node, began.elapsed())
}

/// Freezes a node while the server waits for the data of its `COPY`.
fn freeze_inside_copy(fixture: &Fixture, database: &Database, node: &str) {
    let mut lock = session(database, "begin; lock table messages;");
    // A small batch is written without COPY. If its session ends, the sink starts again with a backlog.
    let is_copying = "select bool_or(case when query like 'COPY%' then true else pg_terminate_backend(pid) is null end)
        from pg_stat_activity where wait_event_type = 'Lock' and query not like '%lock table%'";
    fixture.wait_equal(&"t", || database.sql(is_copying));
    fixture.cluster.pause(node).unwrap();
    assert!(lock.wait().unwrap().success());
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_feed_reaches_its_table_once_through_kills_freezes_and_database_restarts() {
    let mut fixture = Fixture::start_with(3, &[("TWINFEED_CLUSTER__DEAD_AFTER", "1500ms")]);
    let server = Postgres::start();
    let database = server.create_database();
    let feed = start_pipeline(&fixture, &database, &json!({}));
    for round in 0..kills() {
        let (node, took) = take_over(&mut fixture, &database, |fixture, node| fixture.cluster.kill(node).unwrap());
        println!("writing again {took:.2?} after a kill");
        fixture.cluster.start_node(&node).unwrap();
        wait_healthy(&fixture, &database);
        if round % 2 == 0 {
            let (node, _) = take_over(&mut fixture, &database, |fixture, node| match round % 4 {
                0 => freeze_inside_copy(fixture, &database, node),
                _ => fixture.cluster.pause(node).unwrap(),
            });
            fixture.cluster.resume(&node).unwrap();
        } else if round % 4 == 1 {
            if round % 8 == 1 {
                server.crash()
            } else {
                server.stop()
            }
            server.start_again();
        }
        wait_healthy(&fixture, &database);
    }
    assert_every_message_once(&fixture, &feed, &database);
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_stream_is_unaffected_by_sinks_whose_database_hangs() {
    let fixture = Fixture::start(3);
    let server = Postgres::start();
    let database = server.create_database();
    let feed = start_pipeline(&fixture, &database, &json!({}));
    let before = fixture.status("feed");
    server.freeze();
    fixture.create_topic("idle", &[]);
    // Every node also gets tasks that hang while they connect.
    fixture.put("late", &jdbc("Sink", &database, &json!({ "topics": fixture.name("idle"), "tasks.max": "24" })));
    for text in ["has not responded", "cannot connect"] {
        let committed = fixture.status("feed").records_committed;
        fixture.wait_message("sink", text);
        let status = fixture.status("feed");
        assert!(status.records_committed > committed && !status.at_risk, "{status:?}");
        assert_eq!((status.epoch, &status.owner), (before.epoch, &before.owner));
    }
    server.thaw();
    assert_every_message_once(&fixture, &feed, &database);
}

/// Inserts until `stop` has a row. Some transactions are long, some roll back, and some take their id early.
const WRITER: &str = "do $$ declare early bigint; begin
    while not exists (select from stop) loop
        early := case when random() < 0.3 then nextval('events_id_seq') end;
        perform pg_sleep(random() * 0.02);
        insert into events (id) values (coalesce(early, nextval('events_id_seq')));
        perform pg_sleep(case when random() < 0.02 then 1.5 else random() * 0.02 end);
        if random() < 0.2 then rollback; else commit; end if;
    end loop; end $$;";

#[test]
#[ignore = "runs in `./dev test ci`"]
fn every_committed_row_of_eight_writers_is_read_once_through_kills() {
    let mut fixture = Fixture::start(3);
    let database = database();
    database.sql(
        "create table events (id bigserial primary key, at timestamp not null default now()); create table stop ()",
    );
    let modes = [("by-id", "incrementing"), ("by-time", "timestamp+incrementing")];
    for (name, mode) in modes {
        let mut keys = json!({
            "mode": mode, "table.whitelist": "events", "topic.prefix": fixture.name(name), "poll.interval.ms": "20",
            "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false",
        });
        if mode != "incrementing" {
            keys["timestamp.column.name"] = "at".into();
        }
        fixture.put(name, &jdbc("Source", &database, &keys));
    }
    let writers: Vec<_> =
        (0..8).map(|seed| session(&database, &format!("select setseed(0.{seed}); {WRITER}"))).collect();
    for (name, _) in modes.into_iter().cycle().take(kills()) {
        fixture.wait_equal(&true, || fixture.status(name).tasks[0].records_committed > 0);
        let node = fixture.status(name).tasks.remove(0).node;
        fixture.cluster.kill(&node).unwrap();
        fixture.wait_equal(&true, || ![&*node, ""].contains(&&*fixture.status(name).tasks[0].node));
        fixture.cluster.start_node(&node).unwrap();
        fixture.cluster.wait_settled().unwrap();
    }
    database.sql("insert into stop default values");
    assert!(writers.into_iter().all(|mut writer| writer.wait().unwrap().success()));
    let committed: Vec<u64> =
        database.sql("select id from events order by id").lines().map(|id| id.parse().unwrap()).collect();
    for (name, _) in modes {
        fixture.wait_equal(&committed, || {
            let id = |value: &str| serde_json::from_str::<Value>(value).unwrap()["id"].as_u64().unwrap();
            let mut ids: Vec<u64> = fixture.records(&format!("{name}events")).iter().map(|it| id(&it.value)).collect();
            ids.sort_unstable();
            ids
        });
    }
    println!("{} rows, each read once in both modes", committed.len());
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_source_replaces_its_producer_after_a_commit_that_was_sent_twice() {
    let kafka = Kafka::start(KafkaOptions::Own { proxied: true }, Ipv4Addr::LOCALHOST.into()).unwrap();
    let fixture = Fixture::start_on(kafka.bootstrap(), 1, &[]);
    let proxy = &kafka.proxies[0];
    let input = fixture.path("in");
    let topic = fixture.name("lines");
    let mut file = File::create(&input).unwrap();
    fixture.put("source", &json!({ "connector.class": "FileStreamSource", "file": input, "topic": topic }));
    let mut commit_line = |n: u64| {
        writeln!(file, "{n}").unwrap();
        fixture.wait_equal(&n, || fixture.status("source").records_committed);
    };
    commit_line(1);
    let initialisations = proxy.seen(Api::InitProducerId);
    proxy.set(Api::EndTxn, RequestFault::LoseResponse, 1);
    commit_line(2);
    commit_line(3);
    assert!(proxy.touched() == 1 && proxy.seen(Api::InitProducerId) > initialisations);
    let output = fixture.path("out");
    fixture.put("sink", &json!({ "connector.class": "FileStreamSink", "file": output, "topics": topic }));
    fixture.wait_file("out", "1\n2\n3\n");
}

/// Appends lines to `path` until `stop`, and rotates the file by renaming. Returns the lines.
fn write_log(path: &str, stop: &AtomicBool) -> String {
    let mut all = String::new();
    let mut file = File::create(path).unwrap();
    for n in (1..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let line = format!("{n} äö€ {}\n", "x".repeat(n % 200));
        // In two writes, so that the source also sees unfinished lines.
        let (start, end) = line.as_bytes().split_at(line.len() / 2);
        file.write_all(start).and_then(|()| file.write_all(end)).unwrap();
        all.push_str(&line);
        sleep_for(Duration::from_millis(2));
        if n % 1_500 == 0 {
            fs::rename(path, format!("{path}.{n}")).unwrap();
            file = File::create(path).unwrap();
        }
    }
    all
}

/// Sets its flag when it is dropped, so that a failed assertion also ends the other thread.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "runs in `./dev test ci`, as root"]
fn a_log_is_copied_line_for_line_through_kills_rotation_and_a_full_disk() {
    let mut fixture = Fixture::start(1);
    let input = fixture.path("app.log");
    let output = fixture.path("disk/out");
    let stop = AtomicBool::new(false);
    fs::create_dir(fixture.path("disk")).unwrap();
    let disk = Disk::small(fixture.path("disk").as_ref(), 32).unwrap();
    fixture.create_topic("lines", &[]);
    let source = json!({ "connector.class": "FileStreamSource", "file": input, "topic": fixture.name("lines"), "twinfeed.rotation.wait.ms": "100" });
    fixture.put("source", &source);
    fixture
        .put("sink", &json!({ "connector.class": "FileStreamSink", "file": output, "topics": fixture.name("lines") }));
    // The source ignores a file that was rotated before its first start.
    fixture.wait_message("source", "to be created");
    let copy = || {
        let files = (0..kills()).map(|round| format!("{output}.{round}")).chain([output.clone()]);
        files.flat_map(|file| fs::read(file).unwrap_or_default()).collect::<Vec<u8>>()
    };
    let written = std::thread::scope(|threads| {
        let writer = threads.spawn(|| write_log(&input, &stop));
        let stop = SetOnDrop(&stop);
        for round in 0..kills() {
            let before = copy().len();
            fixture.wait_equal(&true, || copy().len() > before + 20_000);
            let is_full = round % 4 == 1;
            if is_full {
                disk.fill().unwrap();
                fixture.wait_message("sink", "No space left");
            } else {
                fs::rename(&output, format!("{output}.{round}")).unwrap();
                sleep_for(Duration::from_millis(7 * round as u64));
            }
            fixture.cluster.kill("n1").unwrap();
            fixture.cluster.start_node("n1").unwrap();
            fixture.cluster.wait_settled().unwrap();
            if is_full {
                disk.free_space().unwrap();
            }
        }
        drop(stop);
        writer.join().unwrap()
    });
    fixture.wait_equal(&written.len(), || copy().len());
    assert!(copy() == written.as_bytes(), "the output differs from the input");
    println!("{} lines, each copied once", written.lines().count());
}
