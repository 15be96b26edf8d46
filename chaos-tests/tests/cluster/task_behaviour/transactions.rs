//! A source whose transactions Kafka ends too early, or only in part.
//!
//! A proxy repeats a commit request while it holds a write of the next transaction. Kafka then refuses that write. A broker that
//! does not verify writes appends it behind the marker instead, where it stays open exactly as if its marker had been skipped.

use std::{fs::File, io::Write as _, time::Duration};

use rdkafka::{
    ClientConfig,
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use serde_json::json;
use twinfeed_chaos::{
    broker::{Broker, BrokerOptions},
    harness::{
        kafka_proxy::{Api, KafkaProxy, RequestFault},
        sleep_for, wait_for,
    },
};

use super::{
    environment::{TIMEOUT, records_in},
    fixture::Fixture,
};

/// Long enough for the next transaction to begin, and shorter than the timeout of its held request.
const COPY_AFTER: Duration = Duration::from_secs(2);
const HOLD: RequestFault = RequestFault::HoldUntilReleased;
const UNVERIFIED: &str = "transaction.partition.verification.enable=false";
/// The writes of a transaction, in order.
const RECORDS: u32 = 0;
const OFFSETS: u32 = 1;
const MANIFEST: u32 = 2;
/// On a busy machine the copy can come too early, or after a slow commit has ended its producer.
const ATTEMPTS_MAX: usize = 8;

struct Source {
    fixture: Fixture,
    proxy: KafkaProxy,
    broker: Broker,
    file: File,
    lines: Vec<String>,
}

impl Source {
    fn start(properties: &str) -> Self {
        let proxy = KafkaProxy::start(([127, 0, 0, 1], 0).into()).unwrap();
        let options = BrokerOptions { proxy: Some(proxy.address()), ..BrokerOptions::default() };
        let broker = Broker::start_with(&options, properties, None).unwrap();
        proxy.set_target(broker.proxied().unwrap());
        let fixture = Fixture::start_on(&proxy.address().to_string(), 1, &[]);
        let file = File::create(fixture.path("in")).unwrap();
        let mut source = Self { fixture, proxy, broker, file, lines: Vec::new() };
        source.create("lines");
        source.settle();
        source
    }

    fn create(&self, name: &str) {
        let file = self.fixture.path("in");
        let config = json!({ "connector.class": "FileStreamSource", "file": file, "topic": name, "offsets.storage.topic": "offsets" });
        self.fixture.put(name, &config);
    }

    fn append(&mut self) {
        let line = self.lines.len().to_string();
        self.file.write_all(format!("{line}\n").as_bytes()).unwrap();
        self.lines.push(line);
    }

    fn values(&self, topic: &str) -> Vec<String> {
        records_in(self.broker.bootstrap(), topic).into_iter().map(|record| record.value).collect()
    }

    /// Returns the topic's lines once a further one has arrived.
    fn settle(&mut self) -> Vec<String> {
        self.append();
        self.fixture.wait_equal(&self.lines.last().cloned(), || self.values("lines").pop());
        self.values("lines")
    }

    /// Makes the copy of a commit request overtake this write of the next transaction. Returns whether it did.
    fn overtake(&mut self, write: u32) -> bool {
        let (touched, late) = (self.proxy.touched(), self.proxy.late());
        self.proxy.set(Api::EndTxn, RequestFault::Duplicate(COPY_AFTER), 1);
        self.append();
        self.fixture.wait_equal(&(touched + 1), || self.proxy.touched());
        let producers = self.proxy.seen(Api::InitProducerId);
        self.proxy.set_in_transaction(write, HOLD);
        self.append();
        self.fixture.wait_equal(&1, || self.proxy.held());
        let is_in_time = self.proxy.late() == late;
        self.fixture.wait_equal(&(late + 1), || self.proxy.late());
        // Kafka writes the markers after its response.
        sleep_for(Duration::from_millis(500));
        let is_same_producer = self.proxy.seen(Api::InitProducerId) == producers;
        self.proxy.release();
        is_in_time && is_same_producer
    }

    /// Repeats a fault until it has happened as planned.
    fn until(&mut self, mut fault: impl FnMut(&mut Self) -> bool) {
        for _ in 0..ATTEMPTS_MAX {
            if fault(self) {
                return;
            }
            self.proxy.clear();
            self.proxy.release();
            self.settle();
        }
        panic!("the fault has not happened in {ATTEMPTS_MAX} attempts");
    }

    /// Waits until a new producer asks to be initialised, which the source does when a marker is missing. Holds that request.
    fn holds_next_producer(&self) -> bool {
        let touched = self.proxy.touched();
        self.proxy.set(Api::InitProducerId, HOLD, 1);
        wait_for("a new producer", Duration::from_secs(20), || {
            (self.proxy.touched() > touched && self.proxy.held() == 1).then_some(())
        })
        .is_ok()
    }

    fn gaps(&self) -> usize {
        self.fixture.cluster.events(&self.fixture.name("lines"), "gap").len()
    }
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_repeated_commit_loses_nothing_and_what_it_repeats_is_reported() {
    let mut source = Source::start("");
    for write in [OFFSETS, RECORDS, MANIFEST] {
        source.until(|source| {
            let gaps = source.gaps();
            source.overtake(write);
            let mut found = source.settle();
            let count = found.len();
            found.dedup();
            assert_eq!(found, source.lines, "write {write}");
            assert!(count - found.len() <= source.gaps(), "write {write}: a repeated line is not reported");
            source.gaps() > gaps
        });
    }
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_source_that_is_killed_at_any_step_of_a_repair_writes_each_line_once() {
    let mut source = Source::start(UNVERIFIED);
    // After its initialisation, a repair writes a record and aborts. It then writes the copies and a manifest, and commits.
    let steps = [
        (Api::AddPartitionsToTxn, 0),
        (Api::Produce, 0),
        (Api::EndTxn, 0),
        (Api::Produce, 1),
        (Api::Produce, 2),
        (Api::EndTxn, 1),
    ];
    // If the offsets are open instead of the records, the line is repeated unless they are copied.
    for (write, (request, passed)) in [(OFFSETS, steps[2])].into_iter().chain(steps.map(|step| (RECORDS, step))) {
        source.until(|source| source.overtake(write) && source.holds_next_producer());
        let Source { fixture, proxy, .. } = &mut source;
        let (touched, late) = (proxy.touched(), proxy.late());
        proxy.set_after(passed, request, HOLD, 1);
        proxy.release();
        let is_held = || (proxy.touched() > touched && proxy.held() == 1).then_some(());
        wait_for("the step", TIMEOUT, is_held).unwrap();
        fixture.cluster.kill("n1").unwrap();
        proxy.release();
        fixture.wait_equal(&(late + 2), || proxy.late());
        fixture.cluster.start_node("n1").unwrap();
        assert_eq!(source.settle(), source.lines, "write {write}, killed after {request:?} {passed}");
    }
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn an_idle_source_closes_a_skipped_marker_that_another_transaction_has_hidden() {
    let mut source = Source::start(UNVERIFIED);
    let mut config = ClientConfig::new();
    let other: BaseProducer =
        config.set("bootstrap.servers", source.broker.bootstrap()).set("transactional.id", "other").create().unwrap();
    other.init_transactions(TIMEOUT).unwrap();
    source.until(|source| {
        other.begin_transaction().unwrap();
        other.send(BaseRecord::to("offsets").partition(0).key("other").payload("{}")).unwrap();
        other.flush(TIMEOUT).unwrap();
        // A new producer would wait for the other transaction, so that ends by the clock.
        std::thread::scope(|scope| {
            scope.spawn(|| {
                sleep_for(4 * COPY_AFTER);
                other.commit_transaction(TIMEOUT).unwrap();
            });
            source.overtake(MANIFEST)
        })
    });
    source.create("second");
    source.fixture.wait_equal(&source.lines, || source.values("second"));
    assert_eq!(source.settle(), source.lines);
}
