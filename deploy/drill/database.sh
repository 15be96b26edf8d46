# shellcheck shell=bash
# PostgreSQL from the profile `database`, and a sink that writes a scenario's topic to a table of the same name.

SINK=

sql() { docker exec "${CONTAINER[postgres]}" psql --username twinfeed --no-align --tuples-only --command "$1" 2>/dev/null; }
rows() { sql "select count(*) from \"$CONNECTOR\""; }
has_rows() { [[ $(rows) -ge $1 ]]; }

start_database() {
  compose --profile database up --detach postgres >"$WORK/database.log" 2>&1 ||
    invalid "PostgreSQL failed to start: $(tail -n 1 "$WORK/database.log")" || return
  CONTAINER[postgres]=$(compose --profile database ps --quiet postgres)
  wait_until 60 sql 'select 1' >/dev/null || invalid "PostgreSQL does not answer"
}

create_sink() {
  start_database || return
  SINK=$CONNECTOR-sink
  # shellcheck disable=SC2016 # the nodes resolve the reference
  printf '%s\n' connector.class=JdbcSink "topics=$CONNECTOR" connection.url=jdbc:postgresql://postgres/twinfeed \
    connection.user=twinfeed 'connection.password=${env:TWINFEED_SECRET_DB}' auto.create=true auto.evolve=true |
    docker exec --interactive --env WSCTL_ENDPOINTS="$(endpoints)" "$CONSOLE" wsctl --quiet connector create "$SINK" --from-file - >/dev/null ||
    invalid "the sink could not be created" || return
  wait_until 60 has_rows "$RATE" || invalid "the sink wrote no rows before the fault"
}

# expect_more_rows WHEN
expect_more_rows() {
  wait_until 60 has_rows $(($(rows) + RATE)) || broken "no rows are written $1" || return
  step "rows are written again $1"
}

# Compares the table with the verifier's count, if the scenario has a sink. Real repeats have no number.
count_rows() {
  [[ -n $SINK && -n $BOOKS ]] || return 0
  local sent
  sent=$(book sent)
  wait_until 30 has_rows "$sent" || true
  [[ $(sql "select count(*), count(n) - count(distinct n) from \"$CONNECTOR\"") == "$sent|0" ]] ||
    broken "the table has $(rows) rows for $sent messages, or a row twice" || return
  step "the table has $sent rows, one for each message"
}

delete_sink() {
  [[ -z $SINK ]] || ctl connector delete "$SINK" --yes >/dev/null 2>&1 || true
  SINK=
}
