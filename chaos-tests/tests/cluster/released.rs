//! The released public Rust items. This file stops compiling if one is removed, or renamed without an alias.

#![allow(deprecated, unused_imports, reason = "the imports are the check")]

mod twinfeed_chaos_bench {
    use ::twinfeed_chaos::bench::run;
}
mod twinfeed_chaos_bench_paired {
    use ::twinfeed_chaos::bench::paired::run;
}
mod twinfeed_chaos_broker {
    use ::twinfeed_chaos::broker::{ADDRESS_VARIABLE, Broker, BrokerCluster, BrokerOptions, ClusterOptions, Error};
}
mod twinfeed_chaos_broker_rights {
    use ::twinfeed_chaos::broker::rights::{FURTHER, Guard, LEAST, Login, Operation, PASSWORD, Resource, Right, USER};
}
mod twinfeed_chaos_cache {
    use ::twinfeed_chaos::cache::{filled, run};
}
mod twinfeed_chaos_harness {
    use ::twinfeed_chaos::harness::{
        Action, Admin, Armed, Audience, Cluster, ClusterOptions, Connection, Content, Crowd, Disk, Distribution,
        EventLine, Feed, FeedOptions, Gap, Heard, Kafka, KafkaOptions, Keys, Ledger, Manner, Missing, Node, NodeLife,
        Numbers, OLD_NODE, PATIENCE, Process, ReaderBooks, Recorder, Refusal, Silence, StreamId, Streams, Tls,
        Verifier, Writes, binary, build_faulty_node, build_shim, contents, create_topic, delete_topic, exposition,
        let_pass, metric, numbers, values, wait_for,
    };
}
mod twinfeed_chaos_harness_firewall {
    use ::twinfeed_chaos::harness::firewall::{Cut, Direction, Peer, Share};
}
mod twinfeed_chaos_harness_http {
    use ::twinfeed_chaos::harness::http::{Answer, Request, ask};
}
mod twinfeed_chaos_harness_kafka_proxy {
    use ::twinfeed_chaos::harness::kafka_proxy::{Action, Api, KafkaProxy};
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
    use ::twinfeed_chaos::observation::{Fault, Look, Observation, Recovery, SilentLine};
}
mod twinfeed_chaos_port {
    use ::twinfeed_chaos::port::Port;
}
mod twinfeed_chaos_reference {
    use ::twinfeed_chaos::reference::{hold_against, page, undocumented};
}
mod twinfeed_chaos_results {
    use ::twinfeed_chaos::results::{append, headlines, read, table};
}
mod twinfeed_chaos_run {
    use ::twinfeed_chaos::run::{Settings, run, until_valid};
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
    use ::twinfeed_chaos::tier::{Missing, Tier, shared};
}
mod twinfeed_chaos_verdict {
    use ::twinfeed_chaos::verdict::{RunResult, Silences, Verdict};
}
