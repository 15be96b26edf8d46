//! A cluster that records the test venue, the things that happen to them, and the final comparison.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Result, anyhow, ensure};
use serde_json::Value;
use twinfeed_chaos::{
    harness::{Cluster, sleep_for, wait_for},
    testing::{TestCluster, unique},
};

use crate::market::{
    audit::{Audit, Expected},
    size::Size,
    topic::Topic,
    usage::Usage,
    venue::Venue,
};

const DEFINITION: &str = include_str!("../../../deploy/examples/markets/test-market.properties");
const POLL: Duration = Duration::from_millis(500);
/// A message reaches a connection a little after its time, and later still on a loaded machine.
const LATENCY_MS_MAX: u64 = 1_000;
const LAST_RECORD_WITHIN: Duration = Duration::from_secs(30);
const FAULTS_SHOWN_MAX: usize = 20;

pub(crate) struct Recording {
    size: Size,
    pub(crate) cluster: TestCluster,
    venue: Venue,
    topic: Topic,
    usage: Usage,
    /// Every symbol that has had a connector.
    symbols: BTreeMap<String, Placed>,
    delisted: BTreeSet<String>,
    /// The gaps that `coverage` has shown for each connector.
    gaps: BTreeMap<String, Vec<RangeInclusive<u64>>>,
    kills: usize,
}

struct Placed {
    connector: String,
    /// A time at which it was subscribed. All later messages must be in the topic.
    from_ms: u64,
}

impl Recording {
    /// Records with the recipe, except for the keys in `omitted`.
    pub(crate) fn start(cluster: TestCluster, size: Size, omitted: &[&str]) -> Self {
        let topic = unique("market");
        let usage = Usage::start();
        let venue = Venue::start(&[
            ("symbols", size.symbols),
            ("interval-ms", size.interval_ms),
            ("symbols-per-connection", size.per_connection),
            ("symbols-per-message", size.per_message()),
            ("requests-per-second", size.venue_requests_per_second()),
            ("page-size", size.page_size),
        ]);
        let mut keys = BTreeMap::from_iter(DEFINITION.lines().filter_map(|line| line.split_once('=')));
        // Without a common budget, the connectors exceed the venue's limit and must obey its Retry-After.
        keys.remove("twinfeed.host.weight.per.minute");
        keys.retain(|key, _| !omitted.contains(key));
        let own = [
            ("kafka.topic", topic.clone()),
            ("twinfeed.market.symbols.per.connection", size.per_connection.to_string()),
            ("twinfeed.symbols.per.message", size.per_message().to_string()),
            ("twinfeed.snapshot.requests.per.minute", size.requests_per_minute.to_string()),
            ("twinfeed.backfill.requests.per.minute", size.requests_per_minute.to_string()),
            ("twinfeed.backfill.margin.ms", size.margin_ms.to_string()),
        ];
        keys.extend(own.iter().map(|(key, value)| (*key, value.as_str())));
        let text: String = keys.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
        std::fs::write(cluster.dir().join("market.properties"), text.replace("127.0.0.1:9002", &venue.address))
            .unwrap();
        let (symbols, delisted, gaps) = Default::default();
        let mut recording =
            Self { size, cluster, venue, topic: Topic::new(&topic), usage, symbols, delisted, gaps, kills: 0 };
        println!("{size:?}");
        recording.apply();
        let (code, printed) =
            recording.cluster.wsctl("n1", None, "connector set market-1 twinfeed.market.symbols.file=f").unwrap();
        assert!(
            code == 5 && printed.contains("Unknown configuration twinfeed.market."),
            "a node accepted it: {printed}"
        );
        recording
    }

    /// Delists one symbol and lists two, so that a connector also gains a symbol that replaces none.
    pub(crate) fn list_and_delist(&mut self) {
        self.delist();
        for suffix in ["A", "B"] {
            self.venue.control(&format!("/list/NEW{}{suffix}", self.delisted.len()));
        }
        self.apply();
    }

    pub(crate) fn kill_an_owner(&mut self) {
        let connectors = self.connectors();
        let connector = connectors.iter().cycle().nth(self.kills).unwrap();
        let owner = self.wait("an owner", |it| {
            let owner = it.cluster.admin.connector(connector)?.status.unwrap_or_default().owner;
            it.cluster.node(&owner).map(|node| node.name.clone())
        });
        self.usage.sample(&mut self.cluster);
        self.cluster.kill(&owner).unwrap();
        self.kills += 1;
        self.log(&format!("killed {owner}, the owner of {connector}"));
        self.wait_redundant(Some(&owner));
        self.cluster.start_node(&owner).unwrap();
        self.cluster.wait_answering(&owner).unwrap();
        self.cluster.wait_settled().unwrap();
        self.wait_redundant(None);
    }

    /// Restarts each node with this program. The market must have no gap.
    pub(crate) fn restart_as(&mut self, binary: &'static str) {
        self.cluster.use_binary(binary);
        for node in ["n1", "n2", "n3"] {
            self.wait_redundant(None);
            self.usage.sample(&mut self.cluster);
            assert_eq!(self.cluster.terminate(node).unwrap(), 0);
            self.cluster.start_node(node).unwrap();
            self.cluster.wait_answering(node).unwrap();
            self.cluster.wait_settled().unwrap();
            self.log(&format!("{node} runs {binary}"));
        }
        self.wait_redundant(None);
        for connector in self.connectors() {
            assert_eq!(self.wait("the coverage", |it| it.read_coverage(&connector)), [], "{connector}");
        }
    }

    /// Both connections return to a venue that rejects one of their symbols.
    pub(crate) fn outage_with_a_delisting(&mut self) {
        let outage = self.outage(Self::delist);
        self.wait_filled(outage);
        self.apply();
    }

    pub(crate) fn outage_with_a_kill_during_the_fill(&mut self) {
        let requests = |it: &Self| it.venue.get("/statistics").body["trades_requests"].as_u64().unwrap();
        let before = requests(self);
        let outage = self.outage(|_| {});
        self.wait_redundant(None);
        self.wait("a request to the archive", |it| (requests(it) > before).then_some(()).ok_or(anyhow!("none")));
        self.kill_an_owner();
        self.wait_filled(outage);
    }

    /// Ends trading, and checks the topic and the coverage.
    pub(crate) fn finish(mut self) {
        // A book is unknown between a gap and its next snapshot, and the rate of snapshots is limited.
        self.wait("a book of every symbol", |it| {
            it.topic.read()?;
            let mut listed = it.symbols.keys().filter(|symbol| !it.delisted.contains(*symbol));
            listed.find(|symbol| !it.topic.has_book(symbol)).map_or(Ok(()), |symbol| Err(anyhow!("{symbol} has none")))
        });
        self.wait("no open gap", |it| it.connectors().iter().try_for_each(|name| it.read_coverage(name).map(drop)));
        self.usage.sample(&mut self.cluster);
        self.log(&self.usage.describe(&self.cluster));
        self.venue.control("/finish");
        let mut audit = self.audit_when_quiet();
        let statistics = self.venue.get("/statistics").body;
        let mut faults = std::mem::take(&mut audit.faults);
        println!("{} symbols, {} kills, {audit:?}\nthe venue counted {statistics}", self.symbols.len(), self.kills);
        faults.extend(self.cluster.node_histories().into_iter().flat_map(|it| it.panics.into_iter().chain(it.died)));
        if !faults.is_empty() {
            let shown = faults[..faults.len().min(FAULTS_SHOWN_MAX)].join("\n");
            panic!("{} faults, with the gaps {:?}:\n{shown}", faults.len(), self.gaps);
        }
        assert!(audit.trades > 0 && audit.updates_compared > 0);
        assert_eq!(statistics["exceeded_limits"], 0);
        assert_ne!(statistics["unknown_symbols"], 0, "no subscription was rejected");
    }

    /// The last records may still be on their way, so an audit that finds faults is repeated if more records arrive.
    fn audit_when_quiet(&mut self) -> Audit {
        sleep_for(POLL);
        self.topic.read().unwrap();
        loop {
            let audit = self.audit();
            let news = || self.topic.read().ok().filter(|records| *records > 0);
            if audit.faults.is_empty() || wait_for("more records", LAST_RECORD_WITHIN, news).is_err() {
                return audit;
            }
        }
    }

    fn audit(&self) -> Audit {
        let mut total = Audit::default();
        let foreign = self.topic.entries.keys().filter(|symbol| !self.symbols.contains_key(*symbol));
        total.faults.extend(foreign.map(|symbol| format!("{symbol} has records, but never had a connector")));
        for (symbol, Placed { connector, from_ms }) in &self.symbols {
            let expected = Expected {
                history: &self.venue.history(symbol),
                from_ms: *from_ms,
                gaps: self.gaps.get(connector).map_or(&[], Vec::as_slice),
                is_listed: !self.delisted.contains(symbol),
            };
            let mut audit = Audit::of(self.topic.entries.get(symbol).map_or(&[], Vec::as_slice), &expected);
            audit.faults.iter_mut().for_each(|fault| *fault = format!("{connector}, {symbol}: {fault}"));
            total += audit;
        }
        total
    }

    /// Applies the definition, waits until it has taken effect, and checks that no symbol has moved.
    fn apply(&mut self) {
        let (code, printed) = self.cluster.wsctl("n1", None, "apply -f market.properties").unwrap();
        assert!(code == 0 && !printed.contains("GAP") && !printed.contains("wsctl.market"), "{printed}");
        self.log(&format!("applied, and {} connectors are unchanged", printed.matches("unchanged").count()));
        self.wait_redundant(None);
        let mut new = Vec::new();
        let connectors = self.cluster.admin.status().unwrap().connectors;
        for connector in connectors.iter().filter(|it| it.name.starts_with("market-")) {
            let config = self.cluster.admin.connector(&connector.name).unwrap().config;
            for symbol in config["twinfeed.symbols"].split(',') {
                assert!(!self.delisted.contains(symbol), "{symbol} is still in {}", connector.name);
                match self.symbols.get(symbol) {
                    Some(placed) => assert_eq!(placed.connector, connector.name, "{symbol} has moved"),
                    None => new.push((symbol.to_owned(), connector.name.clone())),
                }
            }
        }
        // The status may not show the change yet, but a symbol's first record does.
        self.wait("a record of each new symbol", |it| {
            it.topic.read()?;
            let lacking = new.iter().find(|(symbol, _)| !it.topic.has_message(symbol));
            lacking.map_or(Ok(()), |(symbol, _)| Err(anyhow!("{symbol} has none")))
        });
        self.wait_redundant(None);
        let from_ms = now_ms();
        self.symbols.extend(new.into_iter().map(|(symbol, connector)| (symbol, Placed { connector, from_ms })));
        assert_eq!(self.symbols.len(), self.venue.get("/symbols").body["symbols"].as_array().unwrap().len());
    }

    /// Delists a symbol. Successive calls choose from different connectors.
    fn delist(&mut self) {
        let listed: Vec<&String> = self.symbols.keys().filter(|symbol| !self.delisted.contains(*symbol)).collect();
        let symbol = listed[(1 + self.delisted.len() * (self.size.per_connection + 1)) % listed.len()].clone();
        self.venue.control(&format!("/delist/{symbol}"));
        self.log(&format!("delisted {symbol}"));
        self.delisted.insert(symbol);
        // Its last messages must arrive before the symbol is removed from its connector.
        sleep_for(Duration::from_millis(LATENCY_MS_MAX));
    }

    /// Takes the venue down, calls `meanwhile`, and returns the period of the outage.
    fn outage(&mut self, meanwhile: fn(&mut Self)) -> RangeInclusive<u64> {
        self.venue.control("/down");
        let began = (Instant::now(), now_ms());
        meanwhile(self);
        sleep_for(self.size.outage.saturating_sub(began.0.elapsed()));
        let outage = began.1..=now_ms();
        self.venue.control("/up");
        self.log(&format!("the outage {outage:?} has ended"));
        outage
    }

    fn wait_filled(&mut self, outage: RangeInclusive<u64>) {
        let middle_ms = outage.start().midpoint(*outage.end());
        let mut waiting = self.connectors();
        let mut seconds = Vec::new();
        self.wait("the fill", |it| {
            let mut outcome = Ok(());
            for connector in waiting.clone() {
                match it.read_coverage(&connector) {
                    Ok(filled) if filled.iter().any(|gap| gap.contains(&middle_ms)) => {
                        waiting.remove(&connector);
                        seconds.push((now_ms() - outage.end()) as f64 / 1_000.0);
                    }
                    other => {
                        outcome = Err(anyhow!("{connector}: {other:?}"));
                        // Each call of `coverage` costs the nodes CPU time, and the connectors finish at about the same time.
                        break;
                    }
                }
            }
            outcome
        });
        let length_s = (outage.end() - outage.start()) as f64 / 1_000.0;
        self.log(&format!("the outage of {length_s:.1} s was seen filled after {seconds:.1?} s, by connector"));
        self.usage.sample(&mut self.cluster);
        self.log(&self.usage.describe(&self.cluster));
    }

    /// Returns the connector's filled gaps, and remembers them. It is an error if one is open, except those of delisted symbols:
    /// the venue refuses such a symbol, so new gaps follow for as long as the connector asks for it.
    fn read_coverage(&mut self, connector: &str) -> Result<Vec<RangeInclusive<u64>>> {
        let (code, printed) = self.cluster.wsctl("n1", None, &format!("-q connector coverage {connector} -o json"))?;
        ensure!(code <= 1, "the coverage of {connector} is {printed}");
        let coverage: Value = serde_json::from_str(&printed)?;
        let is_delisted = |symbol: &Value| symbol.as_str().is_some_and(|symbol| self.delisted.contains(symbol));
        let is_refusal = |period: &Value| {
            period["cause"] == "symbol_refused" && period["symbols"].as_array().unwrap().iter().all(is_delisted)
        };
        let periods = coverage["periods"].as_array().unwrap().iter().filter(|period| !is_refusal(period));
        let is_open = periods.clone().any(|period| period["state"] == "STATE_GAP");
        ensure!(!is_open, "the coverage of {connector} is {printed}");
        let time = |value: &Value| unix_ms(humantime::parse_rfc3339(value.as_str().unwrap()).unwrap());
        let filled = periods.filter(|period| period["state"] == "STATE_FILLED");
        let gaps: Vec<_> = filled.map(|gap| time(&gap["startTime"]) - LATENCY_MS_MAX..=time(&gap["endTime"])).collect();
        self.gaps.insert(connector.to_owned(), gaps.clone());
        Ok(gaps)
    }

    fn connectors(&self) -> BTreeSet<String> {
        let listed = self.symbols.iter().filter(|(symbol, _)| !self.delisted.contains(*symbol));
        listed.map(|(_, placed)| placed.connector.clone()).collect()
    }

    /// Waits until every stream is redundant without the node `dead`.
    fn wait_redundant(&mut self, dead: Option<&str>) {
        self.wait("redundant connectors", |it| {
            for connector in it.cluster.admin.status()?.connectors {
                let status = connector.status.clone().unwrap_or_default();
                let is_moved = dead.is_none_or(|dead| status.owner != dead && status.standby != dead);
                let is_ready = !status.tasks.is_empty() || is_moved && Cluster::shows_redundant(&connector);
                ensure!(is_ready, "{}: {status:?}", connector.name);
            }
            Ok(())
        });
    }

    fn wait<T>(&mut self, what: &str, mut attempt: impl FnMut(&mut Self) -> Result<T>) -> T {
        let began = Instant::now();
        loop {
            match attempt(self) {
                Ok(value) => return value,
                Err(error) if began.elapsed() > self.size.patience() => {
                    panic!("waited in vain for {what}: {error:#}")
                }
                Err(_) => sleep_for((began.elapsed() / 20).clamp(POLL / 5, POLL * 10)),
            }
        }
    }

    fn log(&self, text: &str) {
        println!("{} {text}", humantime::format_rfc3339_millis(SystemTime::now()));
    }
}

fn now_ms() -> u64 {
    unix_ms(SystemTime::now())
}

fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}
