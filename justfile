# Recipes of the project; `just` alone lists them. `verify` never writes to the tree, `fix` does.

_default:
    @just --list --unsorted

# Everything a change must pass
verify:
    ./dev test ci

# Formats, and applies what clippy can fix by itself
fix:
    cargo fmt --all
    cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged

# Writes what is generated: docs/wsctl.md, docs/twinfeed.md, and parts of docs/configuration.md, docs/testing.md, README.md
docs:
    TWINFEED_WRITE_DOCS=1 cargo test -q -p twinfeed-ctl --bin wsctl the_document_has_not_drifted
    TWINFEED_WRITE_DOCS=1 cargo test -q -p twinfeed-node --bin twinfeed the_document_has_not_drifted
    TWINFEED_WRITE_DOCS=1 cargo test -q -p twinfeed-node --lib the_document_has_not_drifted
    TWINFEED_WRITE_DOCS=1 cargo test -q -p twinfeed-chaos --lib the_tables_have_not_drifted

fmt-check:
    cargo fmt --all --check

clippy:
    cargo clippy --workspace --all-targets -- -D warnings
    cargo clippy --workspace --features twinfeed-node/faults --all-targets -- -D warnings

# The tests of a tier: default, ci or full; see docs/testing.md
test TIER="default":
    ./dev test {{TIER}}

# Only the rules of the house: levels, sizes, the single spawner
layering:
    cargo test -q -p twinfeed-node --test layering

doc:
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps

# Licences, bans and sources of all dependencies
deny:
    cargo deny check bans licenses sources

# The same for known holes; the database is fetched
advisories:
    cargo deny check advisories

# What each binary is made of, as CycloneDX beside its Cargo.toml; needs cargo-cyclonedx
sbom:
    cargo cyclonedx --format json --describe binaries

# Alert rules and their tests; needs promtool
alerts:
    cd deploy/alerts && promtool check rules alert-rules.yml && promtool test rules alert-rules-test.yml

# The systemd unit, Dockerfiles and shell scripts of deploy/; needs systemd-analyze, hadolint and shellcheck
scripts:
    systemd-analyze security --offline=yes --threshold=20 deploy/systemd/twinfeed.service
    hadolint deploy/Dockerfile deploy/kafka/Dockerfile
    shellcheck -x deploy/*.sh deploy/kafka/start-kafka node/fuzz/*.sh

# A cluster, a feed and a takeover on this machine
demo:
    ./dev demo

# One failover story against a real broker, such as `just chaos kill-owner --runs 20`; `just chaos list` names them
chaos STORY *ARGS:
    cargo build --release --workspace --bins
    target/release/chaos {{STORY}} {{ARGS}}

# What this machine can do and what Twinfeed makes of it, in some five minutes; `--write` puts it into docs/performance.md
bench *ARGS:
    cargo build --release --workspace --bins
    target/release/chaos bench {{ARGS}}

# The drills of docs/drills.md in a container engine, such as `just drills kill-owner`; all of them without a name
drills *SCENARIOS="all":
    cargo build --release -p twinfeed-node --bin twinfeed -p twinfeed-ctl --bin wsctl
    deploy/images.sh --binaries target/release
    deploy/drill.sh {{SCENARIOS}}

# Random faults, two or three at once, for so long; each stage with the next seed
soak *ARGS:
    cargo build --release --workspace --bins
    target/release/chaos soak {{ARGS}}

# Asks Kafka Connect again what it makes of the cases in node/transform/tests/connect; needs Maven, and a JDK from 19 on in JAVA_HOME or first in PATH
record-connect:
    mvn -q -B -f chaos-tests/connect/pom.xml dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$PWD/target/connect"
    "${JAVA_HOME:+$JAVA_HOME/bin/}java" -Duser.timezone=UTC -Duser.language=en -Duser.country=US -cp 'target/connect/*' chaos-tests/connect/Record.java node/transform/tests/connect/*.json

# Lets libFuzzer look for bytes that break what reads them, so many seconds for each target: `just fuzz 60 websocket relay`
fuzz SECONDS="60" *TARGETS:
    node/fuzz/run.sh {{SECONDS}} {{TARGETS}}

# Plays the cases of Autobahn's fuzzing server to a feed session; PYTHON is a Python 2.7 with pip
autobahn PYTHON="python2.7":
    TWINFEED_PYTHON2={{PYTHON}} cargo test --workspace --test autobahn

# The takeover simulation with more seeds
simulate SEEDS="10000":
    TWINFEED_SEEDS={{SEEDS}} cargo test -p twinfeed-dedup --test takeover_simulation -- --nocapture
