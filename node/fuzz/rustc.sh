#!/bin/sh
# For RUSTC_WORKSPACE_WRAPPER: compiles this workspace's crates with coverage instrumentation for libFuzzer. Build scripts
# are not instrumented, because they are not linked with libFuzzer.
case " $* " in
  *" --crate-name build_script_"*) exec "$@" ;;
esac
exec "$@" -Cpasses=sancov-module -Ccodegen-units=1 -Cllvm-args=-sanitizer-coverage-level=4 \
  -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
  -Cllvm-args=-sanitizer-coverage-trace-compares
