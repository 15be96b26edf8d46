# shellcheck shell=bash
# A step's own feed, connector and verifier.

FEED_ADDRESS=$HOST:8000
SILENCE_MS_MAX=1000
# Traffic after a step's last action, in which the verifier would see late writes of a former owner.
AFTERMATH_S=2
FEED='' VERIFIER='' CONNECTOR='' FLOWING_SINCE=''
# Set by a step that stops every node. Missing messages must then lie within a reported gap.
EXPECTS_GAP=''

# start_feed [OPTION]...: names the step's connector and topic, and starts the feed and the verifier.
start_feed() {
  CONNECTOR=${STEP##*/}-$EPOCHSECONDS
  "$BINARIES/twinfeed" feed --listen "$FEED_ADDRESS" --rate "$RATE" --repeats 0.3 --skew-ms 20 --jitter-ms 3 \
    --wait-subscribers 2 "$@" >"$STEP/feed.log" 2>&1 &
  FEED=$!
  wait_until 10 is_listening "$FEED_ADDRESS"
  "$BINARIES/twinfeed" verify --follow --json --quiet --bootstrap "$BOOTSTRAP" --topic "$CONNECTOR" --feed "http://$FEED_ADDRESS" \
    --topic-wait-ms 300000 ${EXPECTS_GAP:+--gaps "$STEP/events.jsonl"} >"$STEP/verdict.json" 2>"$STEP/verifier.log" &
  VERIFIER=$!
}

wait_for_traffic() {
  ctl wait "connector/$CONNECTOR" --for delivering
  ctl wait "connector/$CONNECTOR" --for redundant
  FLOWING_SINCE=$SECONDS
}

start_traffic() {
  start_feed --seed 1
  ctl connector create "$CONNECTOR" --topic "$CONNECTOR" --url "ws://$FEED_ADDRESS/a" --secondary-url "ws://$FEED_ADDRESS/b"
  wait_for_traffic
}

has_ended() { ! kill -0 "$1" 2>/dev/null; }

verdict() { jq -r ".$1" "$STEP/verdict.json"; }

judge_traffic() {
  local flowed sent
  sleep "$AFTERMATH_S"
  flowed=$((SECONDS - FLOWING_SINCE - 1))
  ctl events --last 1000 >"$STEP/events.txt"
  ctl events --last 1000 -o jsonl >"$STEP/events.jsonl"
  curl --silent --fail --max-time 10 --request POST "http://$FEED_ADDRESS/finish" || problem "the feed could not be ended"
  if ! wait_until 60 has_ended "$VERIFIER"; then
    problem "the verifier did not end"
    return
  fi
  wait "$VERIFIER" || problem "the verifier exited with $?; see $STEP/verdict.json and verifier.log"
  VERIFIER=''
  sent=$(verdict sent)
  [[ -z $sent ]] || record sent "$sent"
  at_most duplicated "$(verdict duplicated)" 0
  [[ -z $EXPECTS_GAP ]] || return 0
  ((${sent:-0} >= flowed * RATE * 9 / 10)) || problem "the feed sent ${sent:-no} messages in $flowed s, too few for its rate"
  at_most lost "$(verdict lost)" 0
  at_most silence_ms "$(verdict longest_silence_ms)" "$SILENCE_MS_MAX"
}

# Ends the feed, and records the verifier's figures if the stream was ever running.
stop_traffic() {
  [[ -n $FEED ]] || return 0
  [[ -z $FLOWING_SINCE ]] || judge_traffic
  ctl connector delete "$CONNECTOR" --yes || rm -f "$WORK/default-release"
  kill -KILL "$FEED" ${VERIFIER:+"$VERIFIER"} 2>/dev/null
  wait "$FEED"
}
