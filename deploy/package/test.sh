#!/usr/bin/env bash
# Builds a release and tests its .deb, .rpm and archive on a bare Debian, under systemd and against a real Kafka.
#
#   deploy/package/test.sh --binaries DIR     DIR has `twinfeed`, `wsctl` and `broker`
#
# Needs root, and the tools that `./dev test full` installs. The first run fetches Debian and Kafka into
# ~/.cache/twinfeed; DEBIAN_MIRROR sets the mirror. TWINFEED_KEEP=1 keeps the files and logs.
set -Eeuo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=deploy/package/build.sh
source "$here/build.sh"
# shellcheck source=deploy/package/machine.sh
source "$here/machine.sh"

# Standard output and error go to the log. Descriptor 3 is the terminal.
exec 3>&1
say() { printf '%4ss  %s\n' "$SECONDS" "$*" | tee -a "${log:-/dev/null}" >&3; }
fail() {
  say "FAILED: $*"
  exit 1
}

# within SECONDS COMMAND...: retries the command until it succeeds.
within() {
  local deadline=$((SECONDS + $1))
  until "${@:2}"; do
    ((SECONDS < deadline)) || fail "not within $1 s: ${*:2}"
    sleep 0.2
  done
}

# prints PATTERN COMMAND...: the command's output must match the shell pattern, whatever its exit code.
prints() {
  local printed
  printed=$("${@:2}" 2>&1 || true)
  # shellcheck disable=SC2053
  [[ $printed == $1 ]] || fail "\`${*:2}\` printed \`$printed\`, not \`$1\`"
}

refuses() { if "$@"; then fail "\`$*\` succeeded"; fi; }
unit() { inside systemctl show --value --property "$1" twinfeed; }

finish() {
  local status=$?
  if ((status)); then
    tail -n 40 "$log" >&3 || true
    [[ -z $MACHINE ]] || inside journalctl --no-pager --lines 30 >&3 || true
  fi
  # The broker stops at the end of its input.
  [[ -z $broker ]] || { exec 4>&- && wait "$broker"; } || true
  machine_stop
  if [[ -n ${TWINFEED_KEEP:-} ]]; then say "kept $work"; else rm -rf --one-file-system "$work"; fi
}

build() {
  local revision
  for revision in 1 2; do
    "$here/../release.sh" --binaries "$binaries" --out "$root/srv/$revision" --revision "$revision" --no-image --fast
  done
  cd "$root/srv/1"
  sha256sum --check SHA256SUMS
  prints 5 grep -c . SHA256SUMS
  local name
  for name in tokio rdkafka librdkafka openssl curl sqlite aws-lc; do
    jq -e --arg name "$name" 'any(.components[]; .name == $name and (.version | test("^[0-9]+\\.")))' ./*.cdx.json
  done
  jq -e 'all(.components[]; .name != "twinfeed-chaos" and .name != "proptest")' ./*.cdx.json
  say "built two revisions; the checksums match, and the SBOM has $(jq '.components | length' ./*.cdx.json) components"
  TMPDIR=$work lintian --allow-root --fail-on error ./*.deb >"$work/lintian" || fail "lintian: $(<"$work/lintian")"
  say "lintian: no errors, $(grep -c '^W:' "$work/lintian" || true) warnings"
  cd "$work"
}

start_kafka() {
  # The machine has no route to Maven, so a first start on the host fetches Kafka.
  "$binaries/broker" </dev/null
  mkfifo "$work/broker.in"
  nsenter --target "$MACHINE" --net "$binaries/broker" <"$work/broker.in" >"$work/broker.out" &
  broker=$!
  exec 4>"$work/broker.in"
  within 120 grep -qs '^listening ' "$work/broker.out"
  kafka=$(sed -n 's/^listening //p' "$work/broker.out")
}

# dead_links DIRECTORY: prints each link of the pages below DIRECTORY whose file does not exist.
dead_links() {
  local page target
  grep -rEo --include='*.md' '\]\([^):#]+[)#]' "$1" | while IFS=: read -r page target; do
    target=${target:2:-1}
    [[ -e ${page%/*}/$target ]] || echo "${page#"$1"/}: $target"
  done
}

# has_files PREFIX ZSH_DIRECTORY
has_files() {
  local program file dead
  dead=$(dead_links "$root$1/share/doc/twinfeed")
  [[ -z $dead ]] || fail "the installed manual has dead links: $dead"
  for program in twinfeed wsctl; do
    for file in "share/man/man1/$program.1.gz" "share/bash-completion/completions/$program" "share/zsh/$2/_$program" \
      "share/fish/vendor_completions.d/$program.fish"; do
      [[ -s $root$1/$file ]] || fail "$1/$file is missing"
    done
    prints '*, stripped' file "$root$1/bin/$program"
    prints "complete *$program" inside bash -c "source $1/share/bash-completion/completions/$program && complete -p $program"
  done
  for file in node cluster; do inside "$1/bin/twinfeed" config check --config "$1/share/doc/twinfeed/examples/$file.toml"; done
  prints "twinfeed $(source_version) (commit *" inside "$1/bin/twinfeed" --version
}

start_node() {
  inside systemctl "$@" twinfeed
  within 60 inside twinfeed healthcheck
}

# Sends 2,000 messages through a new connector, and compares its topic with the feed's ledger.
delivers() {
  inside systemd-run --unit "feed-$1" twinfeed feed --listen "127.0.0.1:$2" --rate 500 --count 2000 --repeats 0.3
  inside wsctl connector create "$1" --url "ws://127.0.0.1:$2/a" --topic "$1" --wait --timeout 2m
  verifies "$1" "$2"
}

verifies() {
  local verdict
  verdict=$(inside timeout 180 twinfeed verify --bootstrap "$kafka" --topic "$1" --feed "http://127.0.0.1:$2" --follow --quiet)
  [[ $verdict == *"sent=2000 written=2000 lost=0 duplicated=0 reordered=0"* ]] || fail "verify printed: $verdict"
  say "  $(grep -o 'sent=.* reordered=0' <<<"$verdict")"
}

# The unit has no flag for short parts, so a first export stores their length in the dataset.
keeps_a_dataset() {
  local data=/var/lib/twinfeed-export parts
  inside install -d -o twinfeed -g twinfeed "$data"
  inside setpriv --reuid twinfeed --regid twinfeed --clear-groups twinfeed export market --bootstrap "$kafka" --into "$data" --every 10s
  parts=$(find "$root$data" -name '*.parquet' | wc -l)
  inside systemctl start twinfeed-export@market
  within 90 inside bash -c "((\$(find $data -name '*.parquet' | wc -l) > $parts))"
  inside systemctl stop twinfeed-export@market
  prints '*trades complete, books complete*' inside twinfeed export --into "$data" --verify
  inside rm -r "$data"
}

# Runs "Record a market" of docs/walkthroughs.md. The machine has no DuckDB, so the rows are counted in a second format.
records_a_market() {
  inside systemd-run --collect --unit venue twinfeed feed market --listen 127.0.0.1:9002 --symbols 40
  within 30 inside bash -c ': </dev/tcp/127.0.0.1/9002'
  inside wsctl apply --recipe test-market --wait --timeout 2m
  sleep 10
  prints '*market.parquet: complete, *' inside twinfeed export market --bootstrap "$kafka" -o /srv/market.parquet
  inside twinfeed export market --bootstrap "$kafka" -o /srv/market.jsonl
  prints 'live 40 snapshot 40' jq -rs 'group_by(.kind) | map("\(.[0].kind) \(unique_by(.symbol) | length)") | join(" ")' "$root/srv/market.jsonl"
  keeps_a_dataset
  inside wsctl connector delete 'market-*' --yes
  inside systemctl stop venue
  say "deb: recorded a market, and exported it as complete, into a file and into a dataset"
}

# life_cycle FORMAT PORT INSTALL...: installs revision 1, delivers a feed, and upgrades to revision 2 with the command INSTALL.
life_cycle() {
  local format=$1 port=$2 install=${*:3} process connectors
  inside sh -c "$install /srv/1/*.$format"
  prints disabled unit UnitFileState
  prints inactive unit ActiveState
  prints 'root:twinfeed 640' inside stat -c '%U:%G %a' /etc/twinfeed/node.toml
  say "$format: installed; the unit is neither enabled nor started"

  inside sed -i "s/127.0.0.1:9092/$kafka/" /etc/twinfeed/node.toml
  cp "$root/etc/twinfeed/node.toml" "$work/node.toml"
  start_node enable --now
  process=$(unit MainPID)
  prints twinfeed inside stat -c %U "/proc/$process"
  prints 'directory twinfeed 700' inside stat -c '%F %U %a' /var/lib/twinfeed
  say "$format: the node runs under systemd"
  delivers "$format" "$port"

  connectors=$(inside wsctl connector export)
  [[ $connectors == *"127.0.0.1:$port"* ]] || fail "the export lacks the connector: $connectors"
  inside sh -c "$install /srv/2/*.$format"
  prints "$process" unit MainPID
  prints enabled unit UnitFileState
  cmp "$work/node.toml" "$root/etc/twinfeed/node.toml"
  inside systemctl stop "feed-$format"
  start_node restart
  [[ $(unit MainPID) != "$process" ]] || fail "the node was not restarted"
  [[ $(inside wsctl connector export) == "$connectors" ]] || fail "the upgrade changed the connectors"
  say "$format: the upgrade left the node running; after a restart it has its configuration and connectors"
  delivers "$format-upgraded" $((port + 1))
}

# After the removal of a package, only the data and the user are left.
is_removed() {
  prints inactive unit ActiveState
  refuses inside bash -c ": </dev/tcp/127.0.0.1/9090"
  prints '' inside find /etc/systemd /usr -name '*twinfeed*' -o -name '*wsctl*'
  refuses test -e "$root/etc/twinfeed/node.toml"
  prints '?*' inside find /var/lib/twinfeed -type f -user twinfeed
}

# tls_receives TEXT PROPERTY...: a TLS server must log the text when the node, which has a connector, uses these Kafka properties.
tls_receives() {
  printf '%s\n' '[kafka]' 'bootstrap = "127.0.0.1:9443"' '[kafka.properties]' "${@:2}" >"$root/etc/twinfeed/node.toml"
  inside systemctl stop tls-server || true
  inside systemd-run --collect --unit tls-server --property StandardOutput=truncate:/srv/tls.log \
    sh -c 'sleep infinity | openssl s_server -accept 127.0.0.1:9443 -cert /srv/server.crt -key /srv/server.key 2>&1'
  start_node restart
  within 60 grep -qa "$1" "$root/srv/tls.log"
}

trusts_the_system_cas() {
  local brokers=('"security.protocol" = "ssl"')
  local token_server=('"security.protocol" = "sasl_plaintext"' '"sasl.mechanism" = "OAUTHBEARER"' '"sasl.oauthbearer.method" = "oidc"'
    '"sasl.oauthbearer.token.endpoint.url" = "https://127.0.0.1:9443/token"' '"sasl.oauthbearer.client.id" = "id"'
    '"sasl.oauthbearer.client.secret" = "secret"')
  inside openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1 \
    -keyout /srv/server.key -out /srv/server.crt
  tls_receives 'alert unknown ca' "${brokers[@]}"
  inside cp /srv/server.crt /usr/local/share/ca-certificates/
  inside update-ca-certificates
  # Kafka's first request names the client's software.
  tls_receives librdkafka "${brokers[@]}"
  tls_receives 'POST /token' "${token_server[@]}"
  inside systemctl stop tls-server
  cp "$work/node.toml" "$root/etc/twinfeed/node.toml"
  say "deb: the node trusts the system's CAs, and no others, for brokers and token servers"
}

test_deb() {
  life_cycle deb 9005 apt-get install --yes
  prints '*-2' inside dpkg-query --show twinfeed
  has_files /usr vendor-completions
  records_a_market
  trusts_the_system_cas

  inside apt-get remove --yes twinfeed
  prints inactive unit ActiveState
  cmp "$work/node.toml" "$root/etc/twinfeed/node.toml"
  inside sh -c 'apt-get install --yes /srv/2/*.deb'
  start_node start
  inside wsctl wait connector/deb-upgraded --for=state=RUNNING --timeout 1m
  say "deb: removed and installed again, the node has its configuration and connectors"

  inside apt-get purge --yes twinfeed
  is_removed
  refuses test -e "$root/etc/twinfeed"
  refuses inside dpkg-statoverride --list /etc/twinfeed/node.toml
  say "deb: the purge stopped the node, and left only its data and user"
  inside sh -c 'rm -r /var/lib/twinfeed && systemctl stop "feed-*" && userdel twinfeed'
}

test_archive() {
  inside sh -c 'tar -xzf /srv/1/*.tar.gz -C /usr/local --strip-components=1 --no-overwrite-dir'
  has_files /usr/local site-functions
  inside useradd --system --user-group twinfeed
  local began=$SECONDS verdict
  verdict=$(inside timeout 60 setpriv --reuid twinfeed --regid twinfeed --clear-groups env --chdir /tmp twinfeed demo) ||
    fail "the demo did not pass within a minute: $verdict"
  say "archive: the demo passed in $((SECONDS - began)) s: $(grep -o 'sent=.* reordered=[0-9]*' <<<"$verdict" | tail -n 1)"

  inside install -D -m 0640 -g twinfeed /usr/local/share/doc/twinfeed/examples/node.toml /etc/twinfeed/node.toml
  inside systemctl daemon-reload
  start_node enable --now
  say "archive: the node runs under systemd"
  inside sh -c 'systemctl disable --now twinfeed && userdel twinfeed && rm -r /etc/twinfeed /var/lib/twinfeed &&
    find /usr/local -depth \( -name "*twinfeed*" -o -name "*wsctl*" \) -exec rm -r {} + && systemctl daemon-reload'
}

test_rpm() {
  inside apt-get install --yes --no-install-recommends --no-download rpm
  prints '*libc.so.6*' inside sh -c 'rpm --query --package --requires /srv/1/*.rpm'
  # RPM does not know Debian's packages, so it cannot check dependencies here.
  life_cycle rpm 9003 rpm --upgrade --nodeps
  prints "twinfeed-*-2.*" inside rpm --query twinfeed
  prints 'S.5....T.  c /etc/twinfeed/node.toml' inside rpm --verify --nodeps twinfeed
  has_files /usr site-functions
  inside rpm --erase twinfeed
  is_removed
  cmp "$work/node.toml" "$root/etc/twinfeed/node.toml.rpmsave"
  say "rpm: the removal stopped the node, and left only its data, its user and node.toml.rpmsave"
}

[[ $# == 2 && $1 == --binaries ]] || fail "usage: $0 --binaries DIR"
binaries=$(realpath "$2")
((EUID == 0)) || fail "this test needs root"
for tool in "$binaries"/{twinfeed,wsctl,broker} debootstrap lintian file jq java unshare nsenter findmnt pgrep; do
  command -v "$tool" >/dev/null || fail "$tool is missing; ./dev test full builds and installs what this test needs"
done

work=$(mktemp -d "${TMPDIR:-/tmp}/twinfeed-packages.XXXXXX")
root=$work/root
log=$work/log
broker=
exec >>"$log" 2>&1
trap finish EXIT
trap 'say "FAILED at line $LINENO: $BASH_COMMAND"' ERR

machine_unpack "$root"
build
machine_boot "$root"
prints '' inside bash -c 'type -p cc gcc make cargo java python3'
start_kafka
say "booted Debian $(<"$root/etc/debian_version") without a tool chain, and Kafka"
test_deb
test_archive
test_rpm
say "passed"
