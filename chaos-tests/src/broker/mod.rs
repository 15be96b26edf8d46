//! Real Kafka brokers for tests: KRaft processes with their own directories, or an external broker.
//!
//! Sources, in order of preference: the address in `TWINFEED_TEST_KAFKA`, jars in the user's cache, Maven. Tests of any
//! crate may use this module. No broker outlives its test: dropping a `Broker` kills the process, and a watchdog shell
//! kills it if the test process dies, even by SIGKILL.

pub mod acls;
mod cluster;
mod process;
mod properties;
mod software;
mod tokens;

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::Path,
    sync::OnceLock,
    time::{Duration, Instant},
};

use rdkafka::{
    ClientConfig,
    consumer::{BaseConsumer, Consumer as _},
};

pub use crate::deprecated::broker::*;
pub use crate::deprecated::broker_modules::*;
#[doc(hidden)]
pub use crate::jars::directory as jars_directory;
use acls::{SecureAccess, SecurePorts};
pub(crate) use cluster::TRANSACTION_STATE;
pub use cluster::{BrokerCluster, BrokerClusterOptions};
use process::BrokerProcess;
use properties::{Properties, Proxied};
use software::KafkaInstall;

#[doc(hidden)]
pub use crate::jars::KAFKA_VERSION;
use crate::{cache, jars, port::Port};

/// Address of a broker to use instead of starting one.
pub const ADDRESS_VARIABLE: &str = "TWINFEED_TEST_KAFKA";
const READY_MS_MAX: u64 = 60_000;

/// Failure to start or control a broker.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("no Kafka for this test: {why}; set {ADDRESS_VARIABLE}=host:port, or install java 17 and mvn")]
    NoKafka { why: String },
    #[error("the test broker did not become ready within {READY_MS_MAX} ms: {log}")]
    NotReady { log: String },
    #[error("this broker was not started here, so it cannot be {verb}; unset {ADDRESS_VARIABLE}")]
    NotOurs { verb: &'static str },
    #[error("cannot {verb} the test broker")]
    Process {
        verb: &'static str,
        #[source]
        source: std::io::Error,
    },
}

/// The session timeout of a broker that a test may restart: it is admitted again only after its previous session has expired.
const SHORT_SESSION_MS: u64 = 2_000;
/// The session timeout of a broker that tests share. If a busy machine lets it expire, no partition has a leader.
const SHARED_SESSION_MS: u64 = 30_000;

/// Listeners and JVM settings of a broker.
#[derive(Debug, Clone, Copy)]
pub struct BrokerOptions {
    /// Listen address, such as that of a bridge; loopback by default.
    pub host: IpAddr,
    /// Opens a second listener (`Broker::proxied`), advertised under this proxy address.
    pub proxy: Option<SocketAddr>,
    /// Opens listeners that require authentication (`Broker::guard`). No permissions are granted initially.
    pub guarded: bool,
    /// Enables the optimising JIT compiler, at the cost of a longer warm-up. Without it, sustained TLS saturates the broker.
    pub long_lived: bool,
}

impl Default for BrokerOptions {
    fn default() -> Self {
        Self { host: IpAddr::V4(Ipv4Addr::LOCALHOST), proxy: None, guarded: false, long_lived: false }
    }
}

/// A running broker. If it was started here, dropping it kills the process and removes its directory.
#[derive(Debug)]
pub struct Broker {
    bootstrap: String,
    proxied: Option<SocketAddr>,
    guard: Option<SecureAccess>,
    own: Option<BrokerProcess>,
    _ports: Vec<Port>,
}

impl Broker {
    /// Finds or starts a broker and waits up to 60 s until it answers a metadata request.
    pub fn start() -> Result<Self, Error> {
        Self::find_or_start(false)
    }

    fn find_or_start(long_lived: bool) -> Result<Self, Error> {
        if let Some(bootstrap) = std::env::var(ADDRESS_VARIABLE).ok().filter(|address| !address.is_empty()) {
            return if answers(&bootstrap, Duration::from_millis(READY_MS_MAX)) {
                Ok(Self { bootstrap, proxied: None, guard: None, own: None, _ports: Vec::new() })
            } else {
                Err(Error::NotReady { log: format!("no answer from {bootstrap}") })
            };
        }
        Self::start_on(&cached_software()?.long_lived(long_lived), &BrokerOptions::default(), SHARED_SESSION_MS)
    }

    /// Starts a dedicated broker, for tests that need special listeners or inject faults.
    pub fn start_own(options: &BrokerOptions) -> Result<Self, Error> {
        let software = cached_software()?.long_lived(options.long_lived);
        Self::start_on(&software, options, SHORT_SESSION_MS)
    }

    /// Starts a dedicated broker with further lines in `server.properties`, and with the class in a file of Java source.
    #[doc(hidden)]
    pub fn start_with(options: &BrokerOptions, properties: &str, plugin: Option<&Path>) -> Result<Self, Error> {
        let mut software = cached_software()?.long_lived(options.long_lived);
        properties.clone_into(&mut software.properties);
        plugin.map(|source| software.add_plugin(source)).transpose()?;
        Self::start_on(&software, options, SHARED_SESSION_MS)
    }

    /// Returns the broker of this test process, started on the first call. It stops with the process.
    pub fn shared() -> &'static Self {
        Self::shared_as(false)
    }

    /// Like [`Self::shared`]. The first call decides on [`BrokerOptions::long_lived`].
    pub(crate) fn shared_as(long_lived: bool) -> &'static Self {
        static SHARED: OnceLock<Broker> = OnceLock::new();
        SHARED.get_or_init(|| Self::find_or_start(long_lived).unwrap_or_else(|error| panic!("{error}")))
    }

    /// Returns `host:port` for `bootstrap.servers`.
    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// Returns the listener behind the proxy, if `BrokerOptions::proxy` was set.
    pub fn proxied(&self) -> Option<SocketAddr> {
        self.proxied
    }

    /// Returns the authenticated listeners, if `BrokerOptions::guarded` was set.
    pub fn guard(&self) -> Option<&SecureAccess> {
        self.guard.as_ref()
    }

    /// Returns the process id; `None` for an external broker.
    pub fn pid(&self) -> Option<u32> {
        self.own.as_ref().and_then(BrokerProcess::pid)
    }

    /// Kills the process (SIGKILL) and keeps its data for `restart`.
    pub fn stop(&mut self) -> Result<(), Error> {
        self.own("stopped")?.kill();
        Ok(())
    }

    /// Restarts the process with the same port and data, killing it first if needed, and waits until it responds.
    pub fn restart(&mut self) -> Result<(), Error> {
        self.own("restarted")?.start()?;
        self.wait_ready()
    }

    /// Pauses the process (SIGSTOP). Its connections stay open but silent.
    pub fn pause(&mut self) -> Result<(), Error> {
        self.own("paused")?.pause()
    }

    /// Resumes the process (SIGCONT).
    pub fn resume(&mut self) -> Result<(), Error> {
        self.own("resumed")?.resume()
    }

    fn start_on(software: &KafkaInstall, options: &BrokerOptions, session_ms: u64) -> Result<Self, Error> {
        let host = options.host;
        let ports = reserve_ports(5)?;
        let [port, controller, proxied, sasl, certificates] = std::array::from_fn(|n| ports[n].number());
        let proxied = options.proxy.map(|advertised| Proxied { port: proxied, advertised });
        let guarded = options.guarded.then_some(SecurePorts { sasl, certificates });
        let properties = Properties {
            position: 0,
            host,
            port,
            brokers: 1,
            controllers: &[controller],
            proxied,
            guarded,
            session_ms,
        };
        let credentials = if options.guarded { SecurePorts::credentials().to_vec() } else { Vec::new() };
        let mut own = BrokerProcess::format(software, 1, &credentials, |directory| {
            if options.guarded {
                SecurePorts::prepare(directory, &host.to_string())?;
            }
            Ok(properties.text(directory) + &software.properties)
        })?;
        own.start()?;
        let at = |port| SocketAddr::new(host, port);
        let directory = own.directory().to_owned();
        let guard = match guarded {
            Some(_) => {
                let tokens = tokens::serve().map_err(process("start the token server for"))?;
                Some(SecureAccess {
                    sasl: at(sasl),
                    certificates: at(certificates),
                    plain: at(port),
                    tokens,
                    directory,
                })
            }
            None => None,
        };
        let proxied = proxied.map(|proxied| at(proxied.port));
        let broker = Self { bootstrap: at(port).to_string(), proxied, guard, own: Some(own), _ports: ports };
        broker.wait_ready()?;
        Ok(broker)
    }

    fn own(&mut self, verb: &'static str) -> Result<&mut BrokerProcess, Error> {
        self.own.as_mut().ok_or(Error::NotOurs { verb })
    }

    fn wait_ready(&self) -> Result<(), Error> {
        match &self.own {
            Some(own) => wait_ready(own, &self.bootstrap),
            None => Err(Error::NotOurs { verb: "awaited" }),
        }
    }
}

/// Returns Kafka with the start-up cache of this machine. The first call starts and stops a broker to fill the cache.
fn cached_software() -> Result<KafkaInstall, Error> {
    let software = KafkaInstall::new()?;
    let remembered = cache::filled(&format!("kafka-{}-started", jars::KAFKA_VERSION), |directory| {
        let mut first =
            Broker::start_on(&software.writing_cache(directory), &BrokerOptions::default(), SHORT_SESSION_MS)?;
        let own = first.own("stopped")?;
        KafkaInstall::cache_storage(&own.directory().join("data"), directory)?;
        Ok(own.stop()?)
    });
    let remembered = remembered.map_err(|error| Error::NoKafka { why: format!("{error:#}") })?;
    Ok(software.with_cache(&remembered))
}

/// Polls for readiness: each attempt is a metadata request with its own deadline, so there is no blind sleep.
fn wait_ready(own: &BrokerProcess, bootstrap: &str) -> Result<(), Error> {
    let deadline = Instant::now() + Duration::from_millis(READY_MS_MAX);
    while Instant::now() < deadline {
        if answers(bootstrap, Duration::from_millis(500)) {
            return Ok(());
        }
        if !own.is_alive() {
            break;
        }
    }
    Err(Error::NotReady { log: own.log_tail() })
}

fn answers(bootstrap: &str, within: Duration) -> bool {
    let consumer = client(bootstrap);
    consumer.is_ok_and(|consumer| consumer.fetch_metadata(None, within).is_ok_and(|m| !m.brokers().is_empty()))
}

fn client(bootstrap: &str) -> Result<BaseConsumer, rdkafka::error::KafkaError> {
    // This is a test's first client. It keeps OpenSSL from freeing its state at exit, while later clients may still use it.
    openssl_sys::init();
    ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("reconnect.backoff.ms", "50")
        .set("reconnect.backoff.max.ms", "50")
        // Refused connections are expected while the broker starts.
        .set("log_level", "0")
        .create()
}

fn reserve_ports(count: usize) -> Result<Vec<Port>, Error> {
    Port::reserve_many(count).map_err(process("find a port for"))
}

fn process(verb: &'static str) -> impl Fn(std::io::Error) -> Error {
    move |source| Error::Process { verb, source }
}
