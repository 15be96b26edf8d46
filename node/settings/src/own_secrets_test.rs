//! No connector can read a secret of the node, by any route.

use std::{fs, os::unix::fs::symlink, path::PathBuf};

use tempfile::TempDir;
use twinfeed_model::secret::Secret;
use twinfeed_net::{Redactor, SecretReader};

use crate::{self as config, PreparedConfig};

const NODE_TOML: &str = r#"
    data_dir = "DIR/data"
    access.root_token = "${file:DIR/root}"
    [secrets]
    env_prefix = "CARGO_PKG_"
    file_root = "DIR"
    store_key = "${directory:DIR:store}"
    backup_key = "literal-backup-key-canary"
    scopes = ["DIR/team-a=a-*", "DIR/team-a/shared=b-1", "CARGO_PKG_VERSION*=a-*"]
    [kafka.properties]
    "security.protocol" = "sasl_plaintext"
    "sasl.mechanism" = "PLAIN"
    "sasl.username" = "${file:DIR/shared.properties:user}"
    "sasl.password" = "${file:DIR/shared.properties:kafka}${env:CARGO_PKG_NAME}"
"#;
const FILES: [(&str, &str); 7] = [
    ("root", "root-token-canary:0123456789\n"),
    ("store", "first-store-key-canary\nsecond-store-key-canary\n"),
    ("shared.properties", "user=twinfeed\nkafka=p\\:w\nfeed=for the feed\n"),
    ("data/db", "state"),
    ("team-a/token", "of a"),
    ("team-a/shared", "of a and b"),
    ("open", "for all"),
];

struct Node {
    dir: TempDir,
    prepared: PreparedConfig,
}

impl Node {
    async fn start() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let toml = NODE_TOML.replace("DIR", &dir.path().display().to_string());
        for (name, text) in FILES.into_iter().chain([("node.toml", toml.as_str())]) {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().expect("a parent")).and_then(|()| fs::write(path, text)).expect("written");
        }
        let loaded = config::load(Some(&dir.path().join("node.toml"))).expect("valid");
        Self { prepared: loaded.prepare().await.expect("usable"), dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    async fn read(&self, connector: &str, reference: &str) -> Result<String, String> {
        let sources = self.prepared.config.secrets.sources();
        let access = self.prepared.secret_access.for_connector(connector);
        let secret = Secret::new(reference.replace("DIR", &self.dir.path().display().to_string()));
        let reader = SecretReader { sources: &sources, access: &access };
        reader.resolve(&secret, &mut Redactor::default()).await.map_err(|error| error.reason())
    }

    async fn expect_refused(&self, connector: &str, reference: &str, why: &str) {
        let refusal = self.read(connector, reference).await.expect_err(reference);
        assert!(refusal.contains(why), "{reference}: {refusal}");
    }
}

#[tokio::test]
async fn a_secret_of_the_node_is_refused_by_any_path_link_copy_or_variable() {
    let node = Node::start().await;
    symlink("root", node.path("link")).expect("linked");
    fs::hard_link(node.path("root"), node.path("hard")).expect("linked");
    fs::write(node.path("copies"), "backup = \"literal-backup-key-canary\"\nold=second-store-key-canary")
        .expect("written");
    for reference in [
        "${file:DIR/root}",
        "${file:DIR/team-a/../root}",
        "${directory:DIR:root}",
        "${file:DIR/root:root-token-canary}",
        "${file:DIR/link}",
        "${file:DIR/hard}",
        "${file:DIR/store}",
        "${file:DIR/copies}",
        "${file:DIR/copies:backup}",
        "${file:DIR/copies:old}",
        "${file:DIR/shared.properties}",
        "${file:DIR/shared.properties:kafka}",
        "${file:DIR/node.toml}",
        "${file:DIR/node.toml:data_dir}",
        "Bearer ${env:CARGO_PKG_NAME}",
    ] {
        node.expect_refused("c", reference, "that the node itself uses").await;
    }
    node.expect_refused("c", "${file:DIR/data/db}", "data directory").await;
    assert_eq!(node.read("c", "${file:DIR/shared.properties:feed}").await.as_deref(), Ok("for the feed"));
    assert_eq!(node.read("c", "${file:DIR/shared.properties:user}").await.as_deref(), Ok("twinfeed"));
}

#[tokio::test]
async fn after_a_rotation_both_the_secret_in_use_and_the_next_one_are_refused() {
    let node = Node::start().await;
    fs::rename(node.path("root"), node.path("root.old")).expect("renamed");
    fs::write(node.path("root"), "next-root-token-canary").expect("written");
    for reference in ["${file:DIR/root}", "${file:DIR/root.old}"] {
        node.expect_refused("c", reference, "that the node itself uses").await;
    }
}

#[tokio::test]
async fn a_file_connector_may_not_use_a_hard_link_to_a_secret_of_the_node() {
    let node = Node::start().await;
    let elsewhere = tempfile::tempdir().expect("a directory");
    let mut files = node.prepared.connectors.files.clone();
    files.allowed.push(elsewhere.path().to_owned());
    for (name, is_allowed) in [("root", false), ("shared.properties", false), ("node.toml", false), ("open", true)] {
        fs::hard_link(node.path(name), elsewhere.path().join(name)).expect("linked");
        assert_eq!(files.check(&elsewhere.path().join(name)).is_ok(), is_allowed, "{name}");
    }
}

#[tokio::test]
async fn a_scoped_secret_is_readable_only_by_the_connectors_of_its_rules() {
    let node = Node::start().await;
    symlink("team-a/token", node.path("link")).expect("linked");
    for reference in ["${file:DIR/team-a/token}", "${file:DIR/link}", "${env:CARGO_PKG_VERSION}"] {
        assert!(node.read("a-1", reference).await.is_ok(), "{reference}");
        node.expect_refused("b-1", reference, "secrets.scopes to the connectors a-*").await;
    }
    assert_eq!(node.read("b-1", "${file:DIR/team-a/shared}").await.as_deref(), Ok("of a and b"));
    assert_eq!(node.read("b-2", "${file:DIR/open}").await.as_deref(), Ok("for all"));
    for rule in ["team-a=a-*", "/s/team-*=a-*", "/s/a.properties:key=a", "/s/a=", "/s/a"] {
        assert!(rule.parse::<twinfeed_net::SecretScope>().is_err(), "{rule}");
    }
}
