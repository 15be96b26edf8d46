# Project recipes. `just` without arguments lists them. `verify` never modifies the tree; `fix` does.

_default:
    @just --list --unsorted

# Runs every check that a change must pass
verify:
    ./dev test ci

# Formats the code and applies clippy's automatic fixes
fix:
    cargo fmt --all
    ./dev cargo clippy --all-targets --fix --allow-dirty --allow-staged

# Regenerates docs/wsctl.md, docs/twinfeed.md, docs/metrics.md, and parts of docs/configuration.md, docs/contributing/fault-matrix.md and README.md
docs:
    TWINFEED_WRITE_DOCS=1 ./dev cargo test --quiet --tests not_drifted

fmt-check:
    cargo fmt --all --check

clippy:
    ./dev cargo clippy --all-targets -- -D warnings

# Runs one tier of tests: default, ci or full; see docs/contributing/testing.md
test TIER="default":
    ./dev test {{TIER}}

# Checks only the code conventions: layering, size limits and the single task spawner
layering:
    ./dev cargo test --quiet --test integration layering::

doc:
    RUSTDOCFLAGS="-D warnings" ./dev cargo doc --no-deps

# Checks the licences, bans and sources of all dependencies
deny:
    cargo deny check bans licenses sources

# Checks the dependencies for known vulnerabilities; downloads the advisory database
advisories:
    cargo deny check advisories

# Writes a CycloneDX SBOM for each binary next to its Cargo.toml; needs cargo-cyclonedx
sbom:
    cargo cyclonedx --format json --describe binaries

# Checks and tests the alert rules; needs promtool
alerts:
    cd deploy/alerts && promtool check rules alert-rules.yml && promtool test rules alert-rules-test.yml

# Lints the systemd unit, Dockerfiles and shell scripts of deploy/; needs systemd-analyze, hadolint and shellcheck
scripts:
    systemd-analyze security --offline=yes --threshold=20 deploy/systemd/twinfeed.service
    hadolint deploy/Dockerfile deploy/kafka/Dockerfile
    shellcheck -x deploy/*.sh deploy/kafka/start-kafka node/fuzz/*.sh

# Runs a cluster, a feed and a takeover on this machine
demo:
    ./dev demo

# Runs one failover scenario against a real broker, such as `just chaos kill-owner --runs 20`; `just chaos list` lists them
chaos STORY *ARGS:
    cargo build --release --workspace --bins
    target/release/chaos {{STORY}} {{ARGS}}

# Benchmarks Twinfeed beside librdkafka and Kafka Connect, in about half an hour; `--write` puts the results in docs/contributing/benchmarks.md
bench *ARGS:
    cargo build --release --workspace --bins
    target/release/chaos bench {{ARGS}}

# Runs the drills of docs/drills.md in a container engine, such as `just drills kill-owner`; all of them by default
drills *SCENARIOS="all":
    cargo build --release -p twinfeed-node --bin twinfeed -p twinfeed-ctl --bin wsctl
    deploy/images.sh --binaries target/release
    deploy/drill.sh {{SCENARIOS}}

# Runs a soak test with two or three random faults at a time; each round uses the next seed
soak *ARGS:
    cargo build --release --workspace --bins
    target/release/chaos soak {{ARGS}}

# Re-records Kafka Connect's results for the cases in node/transform/tests/connect; needs Maven, and JDK 25 or later in JAVA_HOME or first in PATH
record-connect:
    mvn -q -B -f chaos-tests/connect/pom.xml dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$PWD/target/connect"
    "${JAVA_HOME:+$JAVA_HOME/bin/}java" -Duser.timezone=UTC -Duser.language=en -Duser.country=US -cp 'target/connect/*' chaos-tests/connect/Record.java node/transform/tests/connect/*.json

# Fuzzes the parsers with libFuzzer, for SECONDS per target: `just fuzz 60 websocket relay`
fuzz SECONDS="60" *TARGETS:
    node/fuzz/run.sh {{SECONDS}} {{TARGETS}}

# Runs the cases of Autobahn's fuzzing server against a feed session; PYTHON is a Python 2.7 with pip
autobahn PYTHON="python2.7":
    TWINFEED_PYTHON2={{PYTHON}} ./dev cargo test --test autobahn -- --include-ignored

# Runs the takeover simulation with more seeds
simulate SEEDS="10000":
    TWINFEED_SEEDS={{SEEDS}} ./dev cargo test --test takeover_simulation -- --nocapture
