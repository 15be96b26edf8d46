# shellcheck shell=bash
# Measures the quorum. Each of the first three nodes is asked ten times a second, at its pod's Service, for the list of
# connectors. A node answers that with 200 only after a leader has confirmed its leadership with a majority.

# Stopping the leader costs one election, in which no read is confirmed. Anything longer counts as a lost quorum.
NO_QUORUM_MS_MAX=1000
NODES_DOWN_MAX=1
PROBES=()

now_ms() { say $((${EPOCHREALTIME/./} / 1000)); }

# stamp NODE: prefixes each line with the time in milliseconds and the node.
stamp() {
  local line
  while read -r line; do
    say "$((${EPOCHREALTIME/./} / 1000)) $1 $line"
  done
}

has_confirmed() { grep -q ' 200$' "$STEP/quorum-$1.txt"; }

# start_quorum_probes [TLS_SECRET TOKEN_SECRET]
start_quorum_probes() {
  local node host address
  kubectl get secret "${1:-twinfeed-tls}" -o jsonpath='{.data.ca\.crt}' | base64 -d >"$WORK/probe-ca.crt"
  say "Authorization: Bearer $(kubectl get secret "${2:-twinfeed-root-token}" -o jsonpath='{.data.token}' | base64 -d)" >"$WORK/probe-header"
  for node in twinfeed-{0,1,2}; do
    host=$node.$NAMESPACE.svc
    address=$(kubectl get service "$node" -o jsonpath='{.spec.clusterIP}')
    : >"$STEP/quorum-$node.txt"
    # One process repeats the request for each number in the fragment, which is not sent. Standard error is not buffered.
    curl --silent --rate 10/s --connect-timeout 1 --max-time 10 --cacert "$WORK/probe-ca.crt" --header "@$WORK/probe-header" \
      --resolve "$host:8083:$address" --output /dev/null --write-out '%{stderr}%{http_code}%header{twinfeed-stale}\n' \
      "https://$host:8083/connectors#[1-1000000]" 2> >(stamp "$node" >>"$STEP/quorum-$node.txt") &
    PROBES+=("$!")
  done
  for node in twinfeed-{0,1,2}; do
    wait_until 20 has_confirmed "$node" || abort "$node confirmed no read before the step"
  done
  PROBING_SINCE=$(now_ms)
}

# Prints the longest time without a confirmed read from any node, and the most nodes that gave no response at the same time.
summarise_probes() {
  sort -n "$STEP"/quorum-twinfeed-*.txt | awk -v since="$PROBING_SINCE" -v until="$1" '
    BEGIN { confirmed = since }
    $1 < since || $1 > until { next }
    { down += ($3 == "000") - is_down[$2]; is_down[$2] = ($3 == "000"); if (down > most) most = down; samples++ }
    $3 == "200" { if ($1 - confirmed > longest) longest = $1 - confirmed; confirmed = $1 }
    END { if (until - confirmed > longest) longest = until - confirmed; if (samples) printf "%d %d\n", longest, most }'
}

stop_quorum_probes() {
  local until probe longest down
  ((${#PROBES[@]})) || return 0
  until=$(now_ms)
  for probe in "${PROBES[@]}"; do
    kill "$probe" || problem "a quorum probe ended early"
  done
  [[ -n ${PROBING_SINCE:-} ]] || return 0
  read -r longest down < <(summarise_probes "$until")
  at_most no_quorum_ms "$longest" "$NO_QUORUM_MS_MAX"
  at_most nodes_down "$down" "$NODES_DOWN_MAX"
}
