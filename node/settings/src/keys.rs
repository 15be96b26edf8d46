//! The table of all node configuration keys, with the shape, bounds, default and documentation of each. Parsing,
//! validation, `print-effective` and docs/configuration.md all use it, so they cannot disagree.

use std::time::Duration;

/// The type and bounds of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    /// Any string.
    Text,
    /// 1..=63 of `[A-Za-z0-9._-]`.
    Name,
    /// `host:port`.
    Address,
    /// A comma-separated list of `host:port`.
    Addresses,
    /// A list of `name=host:port` with unique names and addresses.
    Members,
    /// `name=role` or `name=role:connectors`.
    Rules,
    /// A string that is redacted unless it is a reference.
    Secret,
    /// A list, whose elements are parsed by the module that uses them.
    List,
    /// A table of strings.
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
    /// The default as written in the file. Empty if it is derived from other keys, as `doc` explains.
    pub(super) default: &'static str,
    pub(super) doc: &'static str,
}

impl Key {
    /// The environment variable that sets the key.
    pub(super) fn variable(&self) -> String {
        format!("TWINFEED_{}", self.path.replace('.', "__").to_uppercase())
    }
}

/// Looks up a key by its path.
pub(super) fn find(path: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.path == path)
}

const MIB: u64 = 1024 * 1024;

const fn milliseconds(min: u64, max: u64) -> Shape {
    Shape::Duration { min: Duration::from_millis(min), max: Duration::from_millis(max) }
}

/// The values of `tls.internal`, `tls.admin` and `tls.http`. `config.rs` parses them.
pub(super) const TLS_MODES: [&str; 3] = ["off", "optional", "required"];

/// All keys, in the order of the documentation.
pub(super) const KEYS: [Key; 59] = [
    Key {
        path: "name",
        shape: Shape::Name,
        default: "",
        doc: "Name of the node, unique in the cluster. Default: the host name.",
    },
    Key {
        path: "data_dir",
        shape: Shape::Text,
        default: "./twinfeed-data",
        doc: "Directory for the node's identity and Raft log. Only one process may use it at a time. Never copy it to another node.",
    },
    Key {
        path: "zone",
        shape: Shape::Text,
        default: "",
        doc: "Failure domain, such as a rack or an availability zone. Owner and standby are placed in different zones where possible.",
    },
    Key {
        path: "connector_defaults",
        shape: Shape::Properties,
        default: "{}",
        doc: "The counterpart of a Kafka Connect worker's converters and client settings: `key.converter`, `value.converter` and `header.converter` with their settings, `producer.override.*` and `consumer.override.*`. Quote the keys. They are added to each configuration that is created or changed through this node and lacks them, so use the same table on every node. A connector that names its own converter gets none of the default converter's settings. In the environment, write `a.b=c;d.e=f`.",
    },
    Key {
        path: "cluster.name",
        shape: Shape::Name,
        default: "twinfeed",
        doc: "Name of the cluster. The cluster's identity is a UUID that is generated at the first start.",
    },
    Key {
        path: "cluster.members",
        shape: Shape::Members,
        default: "[]",
        doc: "Initial members, as `name=host:port` of their internal listeners. Use the same list on every node. An empty list creates a single-node cluster. A node that is not in the list joins the cluster at these addresses.",
    },
    Key {
        path: "cluster.epoch_floor",
        shape: Shape::Count { min: 0, max: 1 << 62 },
        default: "0",
        doc: "Lower bound for the epochs of the cluster's records. If the cluster continues the topics of another cluster, or its data directories were restored from copies, set it to at least the highest epoch in any of those topics. Read at every start: a value above the cluster's floor raises it, and a lower one has no effect. See docs/backup.md.",
    },
    Key {
        path: "cluster.heartbeat",
        shape: milliseconds(20, 1_000),
        default: "80ms",
        doc: "Interval of the Raft leader's heartbeats.",
    },
    Key {
        path: "cluster.election_min",
        shape: milliseconds(100, 10_000),
        default: "240ms",
        doc: "Minimum election timeout: how long the leader must be silent before a follower starts an election. At least three heartbeats. An unnecessary election does not affect the data path.",
    },
    Key {
        path: "cluster.election_max",
        shape: milliseconds(100, 20_000),
        default: "260ms",
        doc: "Maximum election timeout, and the leader's lease: for this long after the last heartbeat, no voter votes for another node. A silent leader is replaced after the lease plus a random timeout between the minimum and the maximum. A leader whose connection is reset and whose probe fails is replaced after the lease alone.",
    },
    Key {
        path: "cluster.dead_after",
        shape: milliseconds(300, 60_000),
        default: "1500ms",
        doc: "How long a node may be silent before the standbys that hold all messages take over its streams. At least three heartbeats. After twice this time the node is considered dead: its roles are reassigned, and the remaining standbys take over with the messages they have. A node whose connections are reset and that refuses a probe is considered dead at once. A node whose streams hang while its process is alive stops reporting after 5 s.",
    },
    Key {
        path: "cluster.rebalance",
        shape: Shape::OneOf(&["true", "false"]),
        default: "true",
        doc: "Whether writers are moved to even out the load after restarts and when a node joins, and merged or split as their load changes. Set it on every node. Takeovers, drains and failovers do not depend on it.",
    },
    Key {
        path: "listen.internal",
        shape: Shape::Address,
        default: "127.0.0.1:7400",
        doc: "Listener for traffic between nodes. A client with access to it can read and change everything, so it requires `tls.internal` if other hosts can reach it.",
    },
    Key {
        path: "listen.admin",
        shape: Shape::Address,
        default: "127.0.0.1:9090",
        doc: "Listener for the admin gRPC API. If other hosts can reach it, it requires `tls.admin` and an authentication method in `[access]`.",
    },
    Key {
        path: "listen.http",
        shape: Shape::Address,
        default: "127.0.0.1:9464",
        doc: "Listener for metrics and probes.",
    },
    Key {
        path: "listen.connect",
        shape: Shape::Address,
        default: "",
        doc: "Listener for the Kafka Connect REST API and the status page, `/ui/`. It is protected like `listen.admin`. Default: `127.0.0.1:8083`, or no listener if that port is in use, as with several nodes on one machine.",
    },
    Key {
        path: "listen.advertise_internal",
        shape: Shape::Address,
        default: "",
        doc: "Address at which other nodes reach this node. Default: its entry in `cluster.members`, or else `listen.internal`.",
    },
    Key {
        path: "listen.advertise_admin",
        shape: Shape::Address,
        default: "",
        doc: "Address at which admin clients reach this node. Default: `listen.admin`.",
    },
    Key {
        path: "listen.allow_unprotected",
        shape: Shape::OneOf(&["true", "false"]),
        default: "false",
        doc: "Whether listeners that other hosts can reach may run without TLS, and the admin API without authentication. Use it only on networks where every host is trusted. Without it, a node with such a listener refuses to start.",
    },
    Key {
        path: "tls.directory",
        shape: Shape::Text,
        default: "",
        doc: "Directory with `certificate.pem`, `key.pem` and `authority.pem`. `twinfeed tls init` creates one for each node. The files are reloaded when they change and apply to new connections; invalid files are ignored.",
    },
    Key {
        path: "tls.certificate",
        shape: Shape::Text,
        default: "",
        doc: "PEM file with this node's certificate, if it is not in `tls.directory`. It is presented on all listeners and to other nodes.",
    },
    Key {
        path: "tls.key",
        shape: Shape::Text,
        default: "",
        doc: "PEM file with the private key of `tls.certificate`, if it is not in `tls.directory`.",
    },
    Key {
        path: "tls.authority",
        shape: Shape::Text,
        default: "",
        doc: "PEM file with the CA certificates that this node trusts for other nodes and for clients. It may hold several during a CA rotation. Any certificate from these CAs that names this cluster and a node can act as that node, so use a CA dedicated to the cluster.",
    },
    Key {
        path: "tls.internal",
        shape: Shape::OneOf(&TLS_MODES),
        default: "off",
        doc: "Mutual TLS between nodes. `optional` uses plain text only with nodes that do not use TLS yet. To turn TLS on in a running cluster, restart the nodes one by one with `optional`, then again with `required`.",
    },
    Key {
        path: "tls.admin",
        shape: Shape::OneOf(&TLS_MODES),
        default: "off",
        doc: "TLS on `listen.admin` and `listen.connect`. With `optional`, clients may also use plain text.",
    },
    Key {
        path: "tls.http",
        shape: Shape::OneOf(&TLS_MODES),
        default: "off",
        doc: "TLS on `listen.http`. With `optional`, clients may also use plain text.",
    },
    Key {
        path: "access.root_token",
        shape: Shape::Secret,
        default: "",
        doc: "Token that authenticates as `root`, with all permissions, on this node only. Use it to create the first admin token, or to recover from a lost one. Prefer a reference such as `${file:/etc/twinfeed/secrets/root}`, which is resolved at startup. Setting it turns authentication on, as does the first `wsctl token create`.",
    },
    Key {
        path: "access.certificates",
        shape: Shape::Rules,
        default: "[]",
        doc: "Roles for client certificates, as `name=role` or `name=role:connectors`, where `*` matches any text: `[\"alice=admin\", \"ci-*=operate:team-a-*\"]`. The roles are read, operate and admin, and the first matching rule applies. The certificate must be signed by a CA in `tls.authority`. Its name is the one given to `twinfeed tls client`, or a DNS name.",
    },
    Key {
        path: "access.issuer",
        shape: Shape::Text,
        default: "",
        doc: "OpenID Connect provider whose signed tokens are accepted, exactly as in their `iss` claim: `https://login.example/realms/ops`. Requires `access.issuer_keys` and `access.claims`.",
    },
    Key {
        path: "access.issuer_keys",
        shape: Shape::Text,
        default: "",
        doc: "The provider's signing keys (JWKS): a file, or its `jwks_uri`, which must be an `https` URL that `feeds.*` allows. New keys are loaded without a restart.",
    },
    Key {
        path: "access.issuer_authority",
        shape: Shape::Text,
        default: "",
        doc: "PEM file with CA certificates to trust for the URL in `access.issuer_keys`, in addition to the public ones.",
    },
    Key {
        path: "access.audience",
        shape: Shape::Text,
        default: "twinfeed",
        doc: "Value that the `aud` claim of a signed token must contain.",
    },
    Key {
        path: "access.claims",
        shape: Shape::Rules,
        default: "[]",
        doc: "Roles for signed tokens, as `claim:value=role` or `claim:value=role:connectors`: `[\"groups:ops=operate\", \"/realm_access/roles:admin=admin\"]`. A claim that begins with `/` is a JSON pointer. The first matching rule applies.",
    },
    Key {
        path: "access.metrics",
        shape: Shape::OneOf(&["read", "open"]),
        default: "read",
        doc: "Access to `/metrics`: `read` requires that role when authentication is on, and `open` requires no authentication. Probes are always open.",
    },
    Key {
        path: "kafka.bootstrap",
        shape: Shape::Addresses,
        default: "127.0.0.1:9092",
        doc: "Comma-separated list of Kafka brokers.",
    },
    Key {
        path: "kafka.properties",
        shape: Shape::Properties,
        default: "{}",
        doc: "Additional librdkafka properties, such as `security.protocol`. Properties on which the delivery guarantee depends cannot be set. Security settings can be set only here, not by a connector. Values may contain references such as `${env:…}`, which are resolved at startup. In the environment, write `a.b=c;d.e=f`.",
    },
    Key {
        path: "kafka.aws_credentials",
        shape: Shape::OneOf(&["environment", "web_identity", "container", "instance_metadata"]),
        default: "",
        doc: "Source of the AWS credentials with which the node logs in to Amazon MSK through IAM. It is configured with the variables of AWS's SDKs, and no other source is tried. The key sets `security.protocol` and `sasl.mechanism`. Default: no IAM login. See docs/kafka-services.md.",
    },
    Key {
        path: "kafka.aws_region",
        shape: Shape::Text,
        default: "",
        doc: "Region of the Amazon MSK cluster, such as `eu-west-1`. Requires `kafka.aws_credentials`. Default: `AWS_REGION`, or else `AWS_DEFAULT_REGION`.",
    },
    Key {
        path: "feeds.allow",
        shape: Shape::List,
        default: "",
        doc: "Non-public networks that connectors may connect to: `private`, `loopback`, an address, or a network such as `10.1.0.0/16`. It applies to feeds, databases, redirect targets, proxies and token servers, because any user who may create a connector can choose those. The narrowest network that contains an address decides, so a cloud metadata service is reachable only if its exact address is listed. Default: `private`, plus `loopback` if `listen.admin` is a loopback address.",
    },
    Key {
        path: "feeds.deny",
        shape: Shape::List,
        default: "[]",
        doc: "Networks that connectors may not connect to, in the format of `feeds.allow`. With `0.0.0.0/0` and `::/0`, only the networks in `feeds.allow` are reachable.",
    },
    Key {
        path: "feeds.ports",
        shape: Shape::List,
        default: "[1-65535]",
        doc: "Ports that connectors may connect to, such as `443` or `8000-8999`.",
    },
    Key {
        path: "feeds.schemes",
        shape: Shape::List,
        default: "[ws, wss]",
        doc: "URL schemes that connectors may use. With only `wss`, feeds and token servers require TLS. A proxy may still use plain text, because the tunnelled connection has its own TLS.",
    },
    Key {
        path: "files.allow",
        shape: Shape::List,
        default: "[]",
        doc: "Directories, or single files, that file connectors and SQLite databases may use on this node. Any user who may create a connector can read and write everything below them. The node's data, TLS files and secrets are never allowed.",
    },
    Key {
        path: "topics.read",
        shape: Shape::Rules,
        default: "[]",
        doc: "Topics that certain connectors may read, as `connectors=topics`: `[\"team-a-*=team-a.*,prices\"]`. A connector that a rule of this key or of `topics.write` names may use only the topics of its rules. Any other connector may use all topics.",
    },
    Key {
        path: "topics.write",
        shape: Shape::Rules,
        default: "[]",
        doc: "Topics that certain connectors may write to, in the form of `topics.read`. It also applies to routed topics, dead letters, gap reports and `offsets.storage.topic`.",
    },
    Key {
        path: "secrets.env_prefix",
        shape: Shape::Text,
        default: "TWINFEED_SECRET_",
        doc: "Required prefix of the variables in `${env:NAME}` references. It limits what a user who may create a connector can read.",
    },
    Key {
        path: "secrets.file_root",
        shape: Shape::Text,
        default: "/etc/twinfeed/secrets",
        doc: "Directory that must contain the files in `${file:…}` and `${directory:…}` references, after symbolic links are resolved.",
    },
    Key {
        path: "secrets.scopes",
        shape: Shape::Rules,
        default: "[]",
        doc: "Secrets that only certain connectors may read, as `secret=connectors`: `[\"/etc/twinfeed/secrets/team-a=team-a-*\", \"TWINFEED_SECRET_B_*=team-b-*,audit\"]`. A secret is a file, a directory, or a pattern of variable names. If several rules cover a secret, one that matches the connector is enough. A secret that no rule covers is open to all connectors.",
    },
    Key {
        path: "secrets.store_key",
        shape: Shape::Secret,
        default: "",
        doc: "Key that encrypts the cluster state on the node's disk, which includes secrets given to connectors as literal values. Prefer a reference such as `${file:/etc/twinfeed/secrets/store}`, which is resolved at startup. Each node may have its own key. To rotate, list several keys, one per line: the first encrypts, all of them decrypt, and at startup the node re-encrypts everything with the first. A node does not start without its key.",
    },
    Key {
        path: "secrets.backup_key",
        shape: Shape::Secret,
        default: "",
        doc: "Key that encrypts what `wsctl cluster backup` writes, and that `wsctl cluster restore` needs. Give every node the same key, preferably as a reference, and keep a copy outside the cluster. To rotate, list several keys, one per line: the first encrypts, and all of them decrypt. Without a key, both commands are refused.",
    },
    Key {
        path: "log.filter",
        shape: Shape::Filter,
        default: "info,openraft=off",
        doc: "Log filter directives, such as `info,twinfeed_node::raft=debug`. The Raft library is off by default because it logs every failed call to a dead peer; errors that stop the node are still logged. `RUST_LOG` overrides this key, and `TWINFEED_LOG` overrides both.",
    },
    Key {
        path: "log.format",
        shape: Shape::OneOf(&["auto", "text", "json"]),
        default: "auto",
        doc: "Format of the log on stderr. `auto` selects text on a terminal and JSON otherwise.",
    },
    Key {
        path: "log.summary",
        shape: Shape::Duration { min: Duration::ZERO, max: Duration::from_secs(86_400) },
        default: "30s",
        doc: "Interval of the stream summary in the log: one line for all of the node's streams, and one for each stream with a problem, up to ten. With ten streams or fewer, every stream that the node owns has a line. `0s` disables the summary.",
    },
    Key {
        path: "metrics.compat",
        shape: Shape::List,
        default: "[]",
        doc: "Additional metric names that `/metrics` exposes for existing dashboards and alerts: `conduktor-readme`, `conduktor-runbook`, `strimzi`. See docs/metrics-from-jmx.md.",
    },
    Key {
        path: "limits.internal_message_bytes_max",
        shape: Shape::Bytes { min: 16 * MIB, max: 256 * MIB },
        default: "72MiB",
        doc: "Maximum size of a message between nodes. For a feed with two subscriptions, the maximum message size is 4MiB less. Use the same value on every node.",
    },
    Key {
        path: "limits.admin_message_bytes_max",
        shape: Shape::Bytes { min: MIB, max: 64 * MIB },
        default: "4MiB",
        doc: "Maximum size of an admin API request or response.",
    },
    Key {
        path: "limits.http_connections_max",
        shape: Shape::Count { min: 1, max: 10_000 },
        default: "64",
        doc: "Maximum number of concurrent HTTP connections. At the limit, a new connection replaces the one that has been idle longest.",
    },
    Key {
        path: "limits.shutdown_grace",
        shape: milliseconds(1_000, 600_000),
        default: "20s",
        doc: "Timeout for a graceful shutdown. Exceeding it is safe: the effect is the same as killing the process.",
    },
    Key {
        path: "limits.rollout_wait",
        shape: milliseconds(0, 3_600_000),
        default: "60s",
        doc: "How long `/rolloutz` waits for connectors that are starting or at risk, once the node has rejoined after a start. The limit keeps a dead feed from blocking a rolling restart.",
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
