#!/usr/bin/env bash
# Runs libFuzzer for the given number of seconds per target: `run.sh 60 websocket relay`. Without target names, runs all targets.
# Failing inputs are saved in fuzz/ of the target directory. Copy them to corpora/, so that the test suite replays them.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

seconds=$1
shift
(($#)) || mapfile -t all < <(ls node/fuzz/corpora)
(($#)) || set -- "${all[@]}"

RUSTC_WORKSPACE_WRAPPER=$PWD/node/fuzz/rustc.sh \
  cargo build --locked --workspace --features twinfeed-node/fuzz --example fuzz
target=${CARGO_TARGET_DIR:-target}
for name; do
  mkdir -p "$target/fuzz/$name"
  echo "=== $name, $seconds s"
  TWINFEED_FUZZ=$name "$target/debug/examples/fuzz" -max_total_time="$seconds" -timeout=10 -max_len=4096 -verbosity=0 \
    -print_final_stats=1 -artifact_prefix="$target/fuzz/$name-" "$target/fuzz/$name" "node/fuzz/corpora/$name"
done
