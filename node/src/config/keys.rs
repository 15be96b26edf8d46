//! Every configuration key of a node in one table: shape, bounds, default, and the text that becomes its
//! documentation. Reading, checking, `print-effective` and docs/configuration.md all come from here, so they agree.

use std::time::Duration;

/// What a value must look like.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    /// Any text.
    Text,
    /// 1..=63 of `[A-Za-z0-9._-]`.
    Name,
    /// `host:port`.
    Address,
    /// `host:port`, several joined by commas.
    Addresses,
    /// `name=host:port`, each name and address once.
    Members,
    /// `name=role` or `name=role:connectors`.
    Rules,
    /// A text that is shown only where it is a reference.
    Secret,
    /// A list; its room reads the elements.
    List,
    /// A table of texts.
    Properties,
    OneOf(&'static [&'static str]),
    /// Log filter directives.
    Filter,
    /// Such as `250ms` or `5s`.
    Duration {
        min: Duration,
        max: Duration,
    },
    /// Such as `64MiB`.
    Bytes {
        min: u64,
        max: u64,
    },
    /// A whole number.
    Count {
        min: u64,
        max: u64,
    },
}

/// One key.
#[derive(Debug, Clone, Copy)]
pub(super) struct Key {
    /// Dotted path: table and key.
    pub(super) path: &'static str,
    pub(super) shape: Shape,
    /// As it would be written in the file; empty when it is made from others, which `doc` explains.
    pub(super) default: &'static str,
    pub(super) doc: &'static str,
}

impl Key {
    /// The environment variable that sets the key.
    pub(super) fn variable(&self) -> String {
        format!("TWINFEED_{}", self.path.replace('.', "__").to_uppercase())
    }
}

/// The key with this path.
pub(super) fn find(path: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.path == path)
}

const MIB: u64 = 1024 * 1024;

const fn milliseconds(min: u64, max: u64) -> Shape {
    Shape::Duration { min: Duration::from_millis(min), max: Duration::from_millis(max) }
}

/// What `tls.internal` and its like can be; `config.rs` reads them.
pub(super) const TLS_MODES: [&str; 3] = ["off", "optional", "required"];

/// All keys, in the order of the documentation.
pub(super) const KEYS: [Key; 50] = [
    Key {
        path: "name",
        shape: Shape::Name,
        default: "",
        doc: "What people call the node. Unique in the cluster. Default: the host's name.",
    },
    Key {
        path: "data_dir",
        shape: Shape::Text,
        default: "./twinfeed-data",
        doc: "Where the node keeps its identity and the Raft log. One process at a time; never copied to another node.",
    },
    Key {
        path: "zone",
        shape: Shape::Text,
        default: "",
        doc: "Failure domain, such as a rack or an availability zone. Owner and standby are put into different zones where possible.",
    },
    Key {
        path: "cluster.name",
        shape: Shape::Name,
        default: "twinfeed",
        doc: "What people call the cluster. Its identity is a UUID made at the first start.",
    },
    Key {
        path: "cluster.members",
        shape: Shape::Members,
        default: "[]",
        doc: "The nodes of the first start as `name=host:port` of their internal listeners, the same list on each. Empty: a cluster of this node alone. A node that is not listed joins the cluster it finds there.",
    },
    Key {
        path: "cluster.epoch_floor",
        shape: Shape::Count { min: 0, max: 1 << 62 },
        default: "0",
        doc: "The epochs of the cluster's records are above it. For a cluster that goes on with the topics of another, or that was put back to an older state: at least the highest epoch in any of them. Read at every start; a higher floor than the cluster's raises it, a lower one changes nothing. See \"Backups\" in docs/operations.md.",
    },
    Key {
        path: "cluster.heartbeat",
        shape: milliseconds(20, 1_000),
        default: "80ms",
        doc: "How often the Raft leader calls its followers.",
    },
    Key {
        path: "cluster.election_min",
        shape: milliseconds(100, 10_000),
        default: "240ms",
        doc: "The shortest silence of the leader after which a follower stands for election. At least three heartbeats. A needless election costs nothing on the data path.",
    },
    Key {
        path: "cluster.election_max",
        shape: milliseconds(100, 20_000),
        default: "260ms",
        doc: "The longest such silence, and the leader's lease: as long after its last call no voter helps another. A silent leader is replaced after the lease and what the node has drawn between the two, one whose connection is reset and whose probe fails after the lease alone.",
    },
    Key {
        path: "cluster.dead_after",
        shape: milliseconds(300, 60_000),
        default: "1500ms",
        doc: "Silence after which the standbys of a node's streams take over, those that hold everything. At least three heartbeats. After twice as long the node is taken for dead: another gets its places, and a standby takes over with what it has. A node whose connections are reset and that refuses a probe is dead at once. One whose streams stand still while its process lives falls silent after 5 s.",
    },
    Key {
        path: "cluster.rebalance",
        shape: Shape::OneOf(&["true", "false"]),
        default: "true",
        doc: "Whether writers are moved to even out the load after restarts and when a node joins. The leader's value applies, so set it on every node. Takeovers, drains and failovers do not depend on it.",
    },
    Key {
        path: "listen.internal",
        shape: Shape::Address,
        default: "127.0.0.1:7400",
        doc: "Listener for the other nodes. Whoever may speak there can change and read everything, so it needs `tls.internal` where other hosts can reach it.",
    },
    Key {
        path: "listen.admin",
        shape: Shape::Address,
        default: "127.0.0.1:9090",
        doc: "Listener of the admin gRPC API. Where other hosts can reach it, it needs `tls.admin` and a key of `[access]`.",
    },
    Key {
        path: "listen.http",
        shape: Shape::Address,
        default: "127.0.0.1:9464",
        doc: "Listener of metrics and probes.",
    },
    Key {
        path: "listen.connect",
        shape: Shape::Address,
        default: "",
        doc: "Listener of Kafka Connect's REST API and of the status page, `/ui/`, protected as `listen.admin` is. Default: `127.0.0.1:8083`, and none where that is taken, as several nodes of one machine find it.",
    },
    Key {
        path: "listen.advertise_internal",
        shape: Shape::Address,
        default: "",
        doc: "Where other nodes reach this one. Default: the own entry in `cluster.members`, else `listen.internal`.",
    },
    Key {
        path: "listen.advertise_admin",
        shape: Shape::Address,
        default: "",
        doc: "Where admin clients reach this node. Default: `listen.admin`.",
    },
    Key {
        path: "listen.allow_unprotected",
        shape: Shape::OneOf(&["true", "false"]),
        default: "false",
        doc: "Whether listeners that other hosts can reach may do without TLS, and the admin API without asking who calls. Only for networks where every host is trusted: without this word, a node that would be open to strangers does not start.",
    },
    Key {
        path: "tls.directory",
        shape: Shape::Text,
        default: "",
        doc: "Directory with `certificate.pem`, `key.pem` and `authority.pem`; `twinfeed tls init` makes one for each node. The files are reread when they change: new connections take the new ones, and files that cannot be used change nothing.",
    },
    Key {
        path: "tls.certificate",
        shape: Shape::Text,
        default: "",
        doc: "PEM file with this node's certificate, shown on all listeners and to other nodes, where it is not in `tls.directory`.",
    },
    Key {
        path: "tls.key",
        shape: Shape::Text,
        default: "",
        doc: "PEM file with the private key of `tls.certificate`, where it is not in `tls.directory`.",
    },
    Key {
        path: "tls.authority",
        shape: Shape::Text,
        default: "",
        doc: "PEM file with the authorities whose certificates this node believes, of other nodes and of clients. Several while they are exchanged. Whoever has a certificate of one that names this cluster and a node can be that node: an authority of the cluster's own is best.",
    },
    Key {
        path: "tls.internal",
        shape: Shape::OneOf(&TLS_MODES),
        default: "off",
        doc: "TLS between nodes, with certificates on both sides. `optional` is for turning it on in a running cluster: plain text only with nodes that do not speak TLS yet. Restart the nodes one after another with `optional`, then again with `required`.",
    },
    Key {
        path: "tls.admin",
        shape: Shape::OneOf(&TLS_MODES),
        default: "off",
        doc: "TLS on `listen.admin` and `listen.connect`. With `optional`, clients may speak plain text as well.",
    },
    Key {
        path: "tls.http",
        shape: Shape::OneOf(&TLS_MODES),
        default: "off",
        doc: "TLS on `listen.http`. With `optional`, clients may speak plain text as well.",
    },
    Key {
        path: "access.root_token",
        shape: Shape::Secret,
        default: "",
        doc: "Lets in whoever has it, as `root` with all rights, at this node alone: the way in for the first admin, and back in for one who has lost his token. Best a reference such as `${file:/etc/twinfeed/secrets/root}`, resolved when the node starts. With it, and with the first token that `wsctl token create` makes, callers must say who they are.",
    },
    Key {
        path: "access.certificates",
        shape: Shape::Rules,
        default: "[]",
        doc: "What holders of client certificates may do, as `name=role` or `name=role:connectors`, with `*` for any text: `[\"alice=admin\", \"ci-*=operate:team-a-*\"]`. Roles are read, operate and admin; the first that fits counts. The certificate is of an authority in `tls.authority`; its name is that of `twinfeed tls client`, or a DNS name.",
    },
    Key {
        path: "access.issuer",
        shape: Shape::Text,
        default: "",
        doc: "An OpenID Connect provider whose signed tokens are taken, as their claim `iss` has it: `https://login.example/realms/ops`. `access.issuer_keys` and `access.claims` belong to it.",
    },
    Key {
        path: "access.issuer_keys",
        shape: Shape::Text,
        default: "",
        doc: "The provider's keys (JWKS): an `https` URL, its `jwks_uri`, within what `feeds.*` allows, or a file. New ones are taken up without a restart.",
    },
    Key {
        path: "access.issuer_authority",
        shape: Shape::Text,
        default: "",
        doc: "PEM file with authorities that the certificate at the URL in `access.issuer_keys` may come from, beside the public ones.",
    },
    Key {
        path: "access.audience",
        shape: Shape::Text,
        default: "twinfeed",
        doc: "What signed tokens must name in their claim `aud`.",
    },
    Key {
        path: "access.claims",
        shape: Shape::Rules,
        default: "[]",
        doc: "What holders of signed tokens may do, as `claim:value=role` or `claim:value=role:connectors`: `[\"groups:ops=operate\", \"/realm_access/roles:admin=admin\"]`. A claim that begins with `/` is a JSON pointer. The first that fits counts.",
    },
    Key {
        path: "access.metrics",
        shape: Shape::OneOf(&["read", "open"]),
        default: "read",
        doc: "Who may read `/metrics`: whoever has the role `read`, once callers must say who they are, or, with `open`, everybody. Probes are open in any case.",
    },
    Key {
        path: "kafka.bootstrap",
        shape: Shape::Addresses,
        default: "127.0.0.1:9092",
        doc: "Kafka brokers, joined by commas.",
    },
    Key {
        path: "kafka.properties",
        shape: Shape::Properties,
        default: "{}",
        doc: "Further librdkafka properties, such as `security.protocol`. Those that the promise rests on cannot be set; security is set here and nowhere else, a connector cannot change it. May contain references, such as `${env:…}`, resolved when the node starts. In the environment: `a.b=c;d.e=f`.",
    },
    Key {
        path: "feeds.allow",
        shape: Shape::List,
        default: "",
        doc: "Networks that are not public, and that the node may connect to for a connector all the same: `private`, `loopback`, an address, or a network such as `10.1.0.0/16`. It holds for feeds, what they redirect to, proxies and token servers, as whoever may create a connector chooses them. Of all networks that hold an address the narrowest decides, so a metadata service of a cloud is only reached if its very address is here. Default: `private`, and `loopback` as long as `listen.admin` is a loopback address.",
    },
    Key {
        path: "feeds.deny",
        shape: Shape::List,
        default: "[]",
        doc: "Networks that the node may not connect to for a connector, written as those of `feeds.allow`. With `0.0.0.0/0` and `::/0` only what `feeds.allow` names is left.",
    },
    Key {
        path: "feeds.ports",
        shape: Shape::List,
        default: "[1-65535]",
        doc: "Ports that it may connect to, such as `443` or `8000-8999`.",
    },
    Key {
        path: "feeds.schemes",
        shape: Shape::List,
        default: "[ws, wss]",
        doc: "With `wss` alone, feeds and token servers are reached by TLS only. A proxy may be plain: what goes through it has TLS of its own.",
    },
    Key {
        path: "secrets.env_prefix",
        shape: Shape::Text,
        default: "TWINFEED_SECRET_",
        doc: "References `${env:NAME}` may name only variables that begin with this. Whoever may create a connector writes references.",
    },
    Key {
        path: "secrets.file_root",
        shape: Shape::Text,
        default: "/etc/twinfeed/secrets",
        doc: "References `${file:…}` and `${directory:…}` may name only files below this directory, symbolic links followed.",
    },
    Key {
        path: "secrets.store_key",
        shape: Shape::Secret,
        default: "",
        doc: "Seals what the node keeps of the cluster on its disk, with the secrets that connectors were given as they are. Best a reference such as `${file:/etc/twinfeed/secrets/store}`, resolved when the node starts; each node may have its own. Several may stand there, a line each: the first seals, all of them open, and at its start the node seals everything with the first. A node without its key does not start.",
    },
    Key {
        path: "log.filter",
        shape: Shape::Filter,
        default: "info,openraft=off",
        doc: "What is logged, as directives such as `info,twinfeed_node::raft=debug`. The Raft library repeats every failed call to a dead peer, so it is off: what ends a node is logged all the same. `TWINFEED_LOG` and then `RUST_LOG` are stronger.",
    },
    Key {
        path: "log.format",
        shape: Shape::OneOf(&["auto", "text", "json"]),
        default: "auto",
        doc: "Log lines on stderr: text, JSON, or `auto`: text on a terminal and JSON otherwise.",
    },
    Key {
        path: "log.summary",
        shape: Shape::Duration { min: Duration::ZERO, max: Duration::from_secs(86_400) },
        default: "30s",
        doc: "How often the log says how the node's streams fare: one line for all, and one for each that is in trouble, ten at most. Where no more than ten run, each owner has a line. `0s`: never.",
    },
    Key {
        path: "metrics.compat",
        shape: Shape::List,
        default: "[]",
        doc: "Whose names `/metrics` gives beside its own, for dashboards and alerts that were there before: `conduktor-readme`, `conduktor-runbook`, `strimzi`. See docs/metrics-from-jmx.md.",
    },
    Key {
        path: "limits.internal_message_bytes_max",
        shape: Shape::Bytes { min: 16 * MIB, max: 256 * MIB },
        default: "72MiB",
        doc: "Largest message between nodes. The largest message of a feed with two subscriptions is 4MiB less. The same on each node.",
    },
    Key {
        path: "limits.admin_message_bytes_max",
        shape: Shape::Bytes { min: MIB, max: 64 * MIB },
        default: "4MiB",
        doc: "Largest message of the admin API, request or answer.",
    },
    Key {
        path: "limits.http_connections_max",
        shape: Shape::Count { min: 1, max: 10_000 },
        default: "64",
        doc: "Most HTTP connections at a time; for a further one, the one that has been silent for longest ends.",
    },
    Key {
        path: "limits.shutdown_grace",
        shape: milliseconds(1_000, 600_000),
        default: "20s",
        doc: "How long an orderly stop may take. What is not finished then is safe all the same: it is as if the process had been killed.",
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_variables_are_unique_and_defaults_within_bounds() {
        for (index, key) in KEYS.iter().enumerate() {
            assert!(KEYS[..index].iter().all(|other| other.variable() != key.variable()), "{}", key.path);
            assert!(key.doc.ends_with('.'), "{} is documented in sentences", key.path);
        }
        assert_eq!(find("cluster.members").map(Key::variable).as_deref(), Some("TWINFEED_CLUSTER__MEMBERS"));
    }
}
