//! A table is copied through Kafka with plain inserts while the nodes of its tasks are killed and frozen.

use serde_json::json;

use super::fixture::{Fixture, database, jdbc};

/// `TWINFEED_FAULT_ROUNDS` raises it. Each round has two kills and a freeze.
const ROUNDS: usize = 1;

#[test]
#[ignore = "runs in `./dev test ci`"]
fn every_row_is_copied_once_through_kills_and_freezes() {
    let (mut fixture, from, to) = (Fixture::start(3), database(), database());
    from.sql("create table numbers (id bigserial primary key, text text)");
    to.sql("create table numbers (id bigint, text text)");
    let source = json!({ "mode": "incrementing", "table.whitelist": "numbers", "topic.prefix": fixture.name(""), "poll.interval.ms": "20" });
    fixture.put("source", &jdbc("Source", &from, &source));
    fixture
        .put("sink", &jdbc("Sink", &to, &json!({ "topics": fixture.name("numbers"), "table.name.format": "numbers" })));
    let copied = || to.sql("select count(*) from numbers").parse::<u64>().unwrap();
    let insert = || from.sql("insert into numbers (text) select 'row' from generate_series(1, 5000)");
    let rounds = std::env::var("TWINFEED_FAULT_ROUNDS").map_or(ROUNDS, |rounds| rounds.parse().unwrap());
    for (connector, is_kill) in [("sink", true), ("source", true), ("sink", false)].repeat(rounds) {
        let before = copied();
        insert();
        fixture.wait_equal(&true, || copied() > before);
        let status = fixture.cluster.admin.connector(&fixture.name(connector)).unwrap().status.unwrap();
        let node = &status.tasks[0].node;
        insert();
        if is_kill { fixture.cluster.kill(node) } else { fixture.cluster.pause(node) }.unwrap();
        insert();
        fixture.wait_equal(&from.sql("select max(id) from numbers"), || to.sql("select max(id) from numbers"));
        if is_kill { fixture.cluster.start_node(node) } else { fixture.cluster.resume(node) }.unwrap();
        fixture.cluster.wait_settled().unwrap();
    }
    insert();
    let summary = "select count(*), count(distinct id), max(id) from numbers";
    fixture.wait_equal(&from.sql(summary), || to.sql(summary));
}
