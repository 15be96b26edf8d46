# Prometheus alert rules. They need a scrape job named `twinfeed` that gives every target a `cluster` label.
# Each alert is explained in docs/operations.md; a test checks that every metric named here exists.
groups:
- name: twinfeed-recording
  rules:
  - record: connector:twinfeed_queue_utilization:ratio
    expr: twinfeed_queue_messages / (twinfeed_queue_capacity_messages > 0)
  - record: connector:twinfeed_drop:ratio5m
    expr: sum by (cluster, connector)(rate(twinfeed_messages_dropped_total[5m])) / (sum by (cluster, connector)(rate(twinfeed_messages_received_total[5m])) > 0)
- name: twinfeed-alerts
  rules:
  - {alert: ConnectorDown, expr: 'up{job="twinfeed"} == 0', for: 2m, labels: {severity: critical}}
  - {alert: ConnectorNotRunning, expr: 'max by (cluster, connector)(twinfeed_connector_state{state="RUNNING"}) == 0 unless on(cluster, connector) max by (cluster, connector)(twinfeed_connector_state{state=~"PAUSED|STOPPED"}) == 1', for: 1m, labels: {severity: critical}}
  - {alert: WebSocketDisconnected, expr: 'max by (cluster, connector)(twinfeed_feed_connected) == 0', for: 2m, labels: {severity: critical}}
  - {alert: FeedRedundancyLost, expr: 'sum by (cluster, connector)(twinfeed_feed_connected) < on(cluster, connector) max by (cluster, connector)(twinfeed_feeds_configured)', for: 2m, labels: {severity: warning}}
  # A node that is cut off from the leader reports its own streams as at risk. It counts only if no other node knows better.
  - {alert: StreamAtRisk, expr: '(max by (cluster, connector)(twinfeed_at_risk and on(cluster, instance) twinfeed_raft_has_leader == 1) or max by (cluster, connector)(twinfeed_at_risk)) == 1', for: 5m, labels: {severity: warning}}
  # A subscription that falls behind reconnects within seconds. If it stays silent, it no longer counts as behind,
  # so the second condition looks for a connected subscription that receives nothing.
  - {alert: LineBehind, expr: 'max by (cluster, connector, feed)(twinfeed_line_behind_seconds) > 0 or (sum by (cluster, connector, feed)(increase(twinfeed_messages_received_total[2m])) == 0 and on(cluster, connector, feed) max by (cluster, connector, feed)(twinfeed_feed_connected) == 1 and on(cluster, connector) sum by (cluster, connector)(increase(twinfeed_messages_received_total[2m])) > 0)', for: 1m, labels: {severity: warning}}
  - {alert: FeedLinesDiffer, expr: 'max by (cluster, connector, feed)(twinfeed_feed_alone_ratio) > 0.01', for: 10m, labels: {severity: warning}}
  - {alert: GapReported, expr: 'time() - max by (cluster, connector)(twinfeed_last_gap_timestamp_seconds or twinfeed_task_last_gap_timestamp_seconds) < 600', labels: {severity: critical}}
  - {alert: CompletenessUnknown, expr: 'time() - max by (cluster, connector)(twinfeed_complete_through_timestamp_seconds) > 300', labels: {severity: warning}}
  - {alert: LowThroughput, expr: 'sum by (cluster, connector)(rate(twinfeed_messages_received_total[5m])) < 1 and on(cluster, connector) sum by (cluster, connector)(rate(twinfeed_messages_received_total[1h])) > 1', for: 5m, labels: {severity: warning}}
  - {alert: NoMessagesReceived, expr: 'sum by (cluster, connector)(rate(twinfeed_messages_received_total[10m])) == 0 and on(cluster, connector) max by (cluster, connector)(twinfeed_feed_last_message_timestamp_seconds) > 0', for: 10m, labels: {severity: critical}}
  - {alert: StaleFeed, expr: 'time() - max by (cluster, connector)(twinfeed_feed_last_message_timestamp_seconds) > 300', labels: {severity: warning}}
  - {alert: WriteRateLagging, expr: 'sum by (cluster, connector)(rate(twinfeed_messages_accepted_total[5m])) - sum by (cluster, connector)(rate(twinfeed_records_acked_total[5m])) > 100', for: 5m, labels: {severity: warning}}
  - {alert: HighProcessingLatency, expr: 'histogram_quantile(0.99, sum by (cluster, connector, le)(rate(twinfeed_end_to_end_latency_seconds_bucket[5m]))) > 1', for: 5m, labels: {severity: warning}}
  - {alert: HighMessageDropRate, expr: 'connector:twinfeed_drop:ratio5m > 0.01', for: 5m, labels: {severity: warning}}
  - {alert: HighProcessingLag, expr: 'max by (cluster, connector)(twinfeed_unacked_records) > 10000', for: 5m, labels: {severity: warning}}
  - {alert: QueueNearlyFull, expr: 'max by (cluster, connector)(connector:twinfeed_queue_utilization:ratio) > 0.8', for: 1m, labels: {severity: critical}}
  - {alert: FrequentReconnections, expr: 'sum by (cluster, connector, feed)(increase(twinfeed_feed_reconnects_total[5m])) > 10 or sum by (cluster, connector, feed)(increase(twinfeed_feed_reconnects_total[1h])) > 5', labels: {severity: warning}}
  - {alert: TaskFallingBehind, expr: 'min by (cluster, connector, task)(min_over_time(twinfeed_task_lag[5m])) > max by (cluster, connector, task)(max_over_time(twinfeed_task_lag[5m] offset 10m))', for: 10m, labels: {severity: warning}}
  - {alert: TaskStalled, expr: 'max by (cluster, connector, task)(twinfeed_task_lag) > 0 unless sum by (cluster, connector, task)(changes(twinfeed_task_last_commit_timestamp_seconds[5m])) > 0', for: 10m, labels: {severity: warning}}
  - {alert: TaskSkipsRecords, expr: 'sum by (cluster, connector)(increase(twinfeed_task_records_skipped_total[10m])) > 0', labels: {severity: warning}}
  - {alert: RaftNoLeader, expr: 'max by (cluster)(twinfeed_raft_has_leader) == 0', for: 30s, labels: {severity: critical}}
  - {alert: RaftQuorumAtRisk, expr: 'sum by (cluster)(up{job="twinfeed"}) <= floor(max by (cluster)(twinfeed_raft_voters) / 2) + 1 and sum by (cluster)(up{job="twinfeed"}) < max by (cluster)(twinfeed_raft_voters)', for: 2m, labels: {severity: warning}}
  - {alert: RaftLeaderFlapping, expr: 'increase(twinfeed_raft_leader_changes_total[1h]) > 3', labels: {severity: warning}}
  - {alert: CertificateExpires, expr: 'twinfeed_certificate_expiry_timestamp_seconds - time() < 14 * 86400', labels: {severity: warning}}
  # Between scrapes, `increase` extrapolates one fenced producer, which is normal in a takeover, to slightly more than 1.
  - {alert: ProducerFenced, expr: 'sum by (cluster, connector)(increase(twinfeed_producer_fenced_total[10m])) > 1.5', labels: {severity: warning}}
