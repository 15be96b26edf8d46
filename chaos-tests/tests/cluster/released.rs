//! The released public Rust items. This file stops compiling if one is removed, or renamed without an alias.

#![allow(deprecated, unused_imports, reason = "the imports are the check")]

mod twinfeed_chaos_bench {
    use ::twinfeed_chaos::bench::{Part, ROUNDS, run, run_parts};
}
mod twinfeed_chaos_bench_databases {
    use ::twinfeed_chaos::bench::databases::run;
}
mod twinfeed_chaos_bench_paired {
    use ::twinfeed_chaos::bench::paired::run;
}
mod twinfeed_chaos_broker {
    use ::twinfeed_chaos::broker::{
        ADDRESS_VARIABLE, Broker, BrokerCluster, BrokerClusterOptions, BrokerOptions, ClusterOptions, Error,
    };
}
mod twinfeed_chaos_broker_acls {
    use ::twinfeed_chaos::broker::acls::{
        Acl, Login, OPTIONAL_ACLS, Operation, PASSWORD, REQUIRED_ACLS, Resource, SecureAccess, USER,
    };
}
mod twinfeed_chaos_broker_rights {
    use ::twinfeed_chaos::broker::rights::{FURTHER, Guard, LEAST, Login, Operation, PASSWORD, Resource, Right, USER};
}
mod twinfeed_chaos_cache {
    use ::twinfeed_chaos::cache::{filled, run};
}
mod twinfeed_chaos_fixture {
    use ::twinfeed_chaos::fixture::{
        CONNECTOR, Fixture, FixtureOptions, Roles, SILENT_PATHS, VERIFIER_TIMEOUT, further_connector_name,
    };
}
mod twinfeed_chaos_harness {
    use ::twinfeed_chaos::harness::{
        Action, Admin, Armed, ArmedFailpoint, Audience, BadClients, ClientBehaviour, Cluster, ClusterCertificates,
        ClusterEvent, ClusterOptions, Connection, ConsumerMeasurements, Content, Crowd, Disk, Distribution, EventLine,
        FailpointAction, Feed, FeedOptions, Gap, Heard, Kafka, KafkaOptions, Keys, Ledger, LiveConsumer, Manner,
        Missing, MissingRange, Node, NodeHistory, NodeLife, Numbers, OLD_NODE, PATIENCE, Process, RAFT_TIMEOUTS,
        ReaderBooks, Recorder, Refusal, Silence, StoredRecord, StreamId, Streams, Tls, Verifier, VerifierReport,
        Writes, binary, build_faulty_node, build_shim, contents, create_topic, create_topics, delete_topic,
        delete_topics, exposition, let_pass, metric, numbers, records, sleep_for, values, wait_for,
    };
}
mod twinfeed_chaos_harness_connect {
    use ::twinfeed_chaos::harness::connect::{CONNECTOR, SOURCES, Worker, jars, java};
}
mod twinfeed_chaos_harness_firewall {
    use ::twinfeed_chaos::harness::firewall::{Cut, Direction, DropRule, Peer, Share};
}
mod twinfeed_chaos_harness_http {
    use ::twinfeed_chaos::harness::http::{Answer, HttpResponse, Request, ask, send};
}
mod twinfeed_chaos_harness_kafka_proxy {
    use ::twinfeed_chaos::harness::kafka_proxy::{Action, Api, KafkaProxy, RequestFault};
}
mod twinfeed_chaos_harness_network {
    use ::twinfeed_chaos::harness::network::{Error, Host, Network};
}
mod twinfeed_chaos_harness_proxy {
    use ::twinfeed_chaos::harness::proxy::{Link, Proxy, Way};
}
mod twinfeed_chaos_invariants {
    use ::twinfeed_chaos::invariants::Invariant;
}
mod twinfeed_chaos_linearizability {
    use ::twinfeed_chaos::linearizability::{Call, Found, History, Operation, Outcome, Refusal, Violation};
}
mod twinfeed_chaos_maven {
    use ::twinfeed_chaos::maven::fetched;
}
mod twinfeed_chaos_observation {
    use ::twinfeed_chaos::observation::{
        Fault, Look, Observation, Recovery, RedundancyPoll, SilentLine, SilentSubscription,
    };
}
mod twinfeed_chaos_port {
    use ::twinfeed_chaos::port::Port;
}
mod twinfeed_chaos_reference {
    use ::twinfeed_chaos::reference::{check_page, hold_against, page, undocumented};
}
mod twinfeed_chaos_results {
    use ::twinfeed_chaos::results::{append, headlines, read, table};
}
mod twinfeed_chaos_run {
    use ::twinfeed_chaos::run::{Settings, run, until_valid};
}
mod twinfeed_chaos_scenario {
    use ::twinfeed_chaos::scenario::{Scale, Scenario, ScenarioInfo, Unproven, proof};
}
mod twinfeed_chaos_scenarios {
    use ::twinfeed_chaos::scenarios::{ALL, find};
}
mod twinfeed_chaos_self_test {
    use ::twinfeed_chaos::self_test::{Outcome, bugs, run};
}
mod twinfeed_chaos_stage {
    use ::twinfeed_chaos::stage::{CONNECTOR, PATIENCE, QUIET, Roles, Stage, StageOptions, sharer};
}
mod twinfeed_chaos_story {
    use ::twinfeed_chaos::story::{Facts, Scale, Story, Unproven, proof};
}
mod twinfeed_chaos_tier {
    use ::twinfeed_chaos::tier::{Missing, MissingRequirement, Tier, shared};
}
mod twinfeed_chaos_verdict {
    use ::twinfeed_chaos::verdict::{RunResult, Silences, Verdict};
}
mod twinfeed_test_databases {
    use ::twinfeed_test_databases::{Database, MariaDb, Postgres, Server};
}
