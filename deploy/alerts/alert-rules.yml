# Prometheus alert rules. They need a scrape job named `twinfeed` that gives every target a `cluster` label.
# Each alert is explained in docs/operations.md; a test checks that every metric named here exists.
# A runbook_url is a page of the manual, which the packages install in /usr/share/doc/twinfeed. Prefix it with the address of your copy.
groups:
- name: twinfeed-recording
  rules:
  - record: connector:twinfeed_queue_utilization:ratio
    expr: twinfeed_queue_messages / (twinfeed_queue_capacity_messages > 0)
  - record: connector:twinfeed_drop:ratio5m
    expr: sum by (cluster, connector)(rate(twinfeed_messages_dropped_total[5m])) / (sum by (cluster, connector)(rate(twinfeed_messages_received_total[5m])) > 0)
- name: twinfeed-alerts
  rules:
  - {alert: ConnectorDown, expr: 'up{job="twinfeed"} == 0', for: 2m, labels: {severity: critical},
     annotations: {summary: 'Node {{ $labels.instance }} does not answer scrapes', runbook_url: 'docs/troubleshooting.md#a-node-does-not-start-or-join'}}
  - {alert: ConnectorNotRunning, expr: 'max by (cluster, connector)(twinfeed_connector_state{state="RUNNING"}) == 0 unless on(cluster, connector) max by (cluster, connector)(twinfeed_connector_state{state=~"PAUSED|STOPPED"}) == 1', for: 1m, labels: {severity: critical},
     annotations: {summary: 'Connector {{ $labels.connector }} is not running; wsctl status says why', runbook_url: 'docs/troubleshooting.md#no-records-arrive'}}
  - {alert: WebSocketDisconnected, expr: 'max by (cluster, connector)(twinfeed_feed_connected) == 0', for: 2m, labels: {severity: critical},
     annotations: {summary: 'Connector {{ $labels.connector }} has no connection to its feed and is losing messages', runbook_url: 'docs/troubleshooting.md#no-records-arrive'}}
  - {alert: FeedRedundancyLost, expr: 'sum by (cluster, connector)(twinfeed_feed_connected) < on(cluster, connector) max by (cluster, connector)(twinfeed_feeds_configured)', for: 2m, labels: {severity: warning},
     annotations: {summary: 'A subscription of connector {{ $labels.connector }} is down', runbook_url: 'docs/troubleshooting.md#a-stream-stays-at-risk'}}
  # A node that is cut off from the leader reports its own streams as at risk. It counts only if no other node knows better.
  - {alert: StreamAtRisk, expr: '(max by (cluster, connector)(twinfeed_at_risk and on(cluster, instance) twinfeed_raft_has_leader == 1) or max by (cluster, connector)(twinfeed_at_risk)) == 1', for: 5m, labels: {severity: warning},
     annotations: {summary: 'One fault would lose messages of connector {{ $labels.connector }}', runbook_url: 'docs/troubleshooting.md#a-stream-stays-at-risk'}}
  # A subscription that falls behind reconnects within seconds. If it stays silent, it no longer counts as behind,
  # so the second condition looks for a connected subscription that receives nothing.
  - {alert: LineBehind, expr: 'max by (cluster, connector, feed)(twinfeed_line_behind_seconds) > 0 or (sum by (cluster, connector, feed)(increase(twinfeed_messages_received_total[2m])) == 0 and on(cluster, connector, feed) max by (cluster, connector, feed)(twinfeed_feed_connected) == 1 and on(cluster, connector) sum by (cluster, connector)(increase(twinfeed_messages_received_total[2m])) > 0)', for: 1m, labels: {severity: warning},
     annotations: {summary: 'One subscription of connector {{ $labels.connector }} lags the other', runbook_url: 'docs/troubleshooting.md#the-two-subscriptions-differ'}}
  - {alert: FeedLinesDiffer, expr: 'max by (cluster, connector, feed)(twinfeed_feed_alone_ratio) > 0.01', for: 10m, labels: {severity: warning},
     annotations: {summary: 'Over 1 % of the messages of connector {{ $labels.connector }} came on one subscription only', runbook_url: 'docs/troubleshooting.md#the-two-subscriptions-differ'}}
  - {alert: GapReported, expr: 'time() - max by (cluster, connector)(twinfeed_last_gap_timestamp_seconds or twinfeed_task_last_gap_timestamp_seconds) < 600', labels: {severity: critical},
     annotations: {summary: 'Connector {{ $labels.connector }} may have lost messages', runbook_url: 'docs/troubleshooting.md#consumers-see-duplicates-or-miss-messages'}}
  # Without an archive a gap stays open, and GapReported is its only alert.
  - {alert: GapNotFilled, expr: 'max by (cluster, connector)(twinfeed_fillable_gaps) > 0', for: 15m, labels: {severity: warning},
     annotations: {summary: 'Connector {{ $labels.connector }} has had a gap for 15 minutes that its archive should fill', runbook_url: 'docs/backfill.md'}}
  # The series may be absent during a retry or a takeover.
  - {alert: FillStuck, expr: 'max by (cluster, connector)(max_over_time(twinfeed_fill_stuck[2m])) == 1', for: 5m, labels: {severity: warning},
     annotations: {summary: 'A fill of connector {{ $labels.connector }} keeps failing; wsctl status says why', runbook_url: 'docs/backfill.md'}}
  - {alert: CompletenessUnknown, expr: 'time() - max by (cluster, connector)(twinfeed_complete_through_timestamp_seconds) > 300', labels: {severity: warning},
     annotations: {summary: 'Connector {{ $labels.connector }} has not been proved complete for 5 minutes', runbook_url: 'docs/coverage.md'}}
  - {alert: FeedLagging, expr: 'max by (cluster, connector)(twinfeed_feed_lag_seconds) > 5', for: 1m, labels: {severity: warning},
     annotations: {summary: 'The messages of connector {{ $labels.connector }} arrive {{ $value | humanizeDuration }} after their own time', runbook_url: 'docs/guarantee.md#a-server-that-falls-behind'}}
  - {alert: LowThroughput, expr: 'sum by (cluster, connector)(rate(twinfeed_messages_received_total[5m])) < 1 and on(cluster, connector) sum by (cluster, connector)(rate(twinfeed_messages_received_total[1h])) > 1', for: 5m, labels: {severity: warning},
     annotations: {summary: 'The feed of connector {{ $labels.connector }} has slowed to under one message a second', runbook_url: 'docs/troubleshooting.md#no-records-arrive'}}
  - {alert: NoMessagesReceived, expr: 'sum by (cluster, connector)(rate(twinfeed_messages_received_total[10m])) == 0 and on(cluster, connector) max by (cluster, connector)(twinfeed_feed_last_message_timestamp_seconds) > 0', for: 10m, labels: {severity: critical},
     annotations: {summary: 'The feed of connector {{ $labels.connector }} has sent nothing for 20 minutes', runbook_url: 'docs/troubleshooting.md#no-records-arrive'}}
  - {alert: StaleFeed, expr: 'time() - max by (cluster, connector)(twinfeed_feed_last_message_timestamp_seconds) > 300', labels: {severity: warning},
     annotations: {summary: 'The feed of connector {{ $labels.connector }} has sent nothing for 5 minutes', runbook_url: 'docs/troubleshooting.md#no-records-arrive'}}
  - {alert: WriteRateLagging, expr: 'sum by (cluster, connector)(rate(twinfeed_messages_accepted_total[5m])) - sum by (cluster, connector)(rate(twinfeed_records_acked_total[5m])) > 100', for: 5m, labels: {severity: warning},
     annotations: {summary: 'Connector {{ $labels.connector }} receives messages faster than Kafka accepts them', runbook_url: 'docs/operations.md#alerts'}}
  - {alert: HighProcessingLatency, expr: 'histogram_quantile(0.99, sum by (cluster, connector, le)(rate(twinfeed_end_to_end_latency_seconds_bucket[5m]))) > 1', for: 5m, labels: {severity: warning},
     annotations: {summary: 'Messages of connector {{ $labels.connector }} take over a second to reach Kafka', runbook_url: 'docs/operations.md#alerts'}}
  - {alert: HighMessageDropRate, expr: 'connector:twinfeed_drop:ratio5m > 0.01', for: 5m, labels: {severity: warning},
     annotations: {summary: 'Connector {{ $labels.connector }} drops over 1 % of its messages', runbook_url: 'docs/operations.md#alerts'}}
  - {alert: HighProcessingLag, expr: 'max by (cluster, connector)(twinfeed_unacked_records) > 10000', for: 5m, labels: {severity: warning},
     annotations: {summary: 'Over 10,000 records of connector {{ $labels.connector }} are waiting for Kafka', runbook_url: 'docs/operations.md#alerts'}}
  - {alert: QueueNearlyFull, expr: 'max by (cluster, connector)(connector:twinfeed_queue_utilization:ratio) > 0.8', for: 1m, labels: {severity: critical},
     annotations: {summary: 'The buffer of connector {{ $labels.connector }} is over 80 % full', runbook_url: 'docs/kafka.md#outages'}}
  - {alert: FrequentReconnections, expr: 'sum by (cluster, connector, feed)(increase(twinfeed_feed_reconnects_total[5m])) > 10 or sum by (cluster, connector, feed)(increase(twinfeed_feed_reconnects_total[1h])) > 5', labels: {severity: warning},
     annotations: {summary: 'Connector {{ $labels.connector }} keeps reconnecting to its feed', runbook_url: 'docs/operations.md#alerts'}}
  - {alert: TaskFallingBehind, expr: 'min by (cluster, connector, task)(min_over_time(twinfeed_task_lag[5m])) > max by (cluster, connector, task)(max_over_time(twinfeed_task_lag[5m] offset 10m))', for: 10m, labels: {severity: warning},
     annotations: {summary: 'The lag of connector {{ $labels.connector }} has been growing for 20 minutes', runbook_url: 'docs/troubleshooting.md#a-file-or-database-connector-is-in-trouble'}}
  - {alert: TaskStalled, expr: 'max by (cluster, connector, task)(twinfeed_task_lag) > 0 unless sum by (cluster, connector, task)(changes(twinfeed_task_last_commit_timestamp_seconds[5m])) > 0', for: 10m, labels: {severity: warning},
     annotations: {summary: 'Connector {{ $labels.connector }} has lag and commits nothing', runbook_url: 'docs/troubleshooting.md#a-file-or-database-connector-is-in-trouble'}}
  - {alert: TaskSkipsRecords, expr: 'sum by (cluster, connector)(increase(twinfeed_task_records_skipped_total[10m])) > 0', labels: {severity: warning},
     annotations: {summary: 'Connector {{ $labels.connector }} has left out bad records', runbook_url: 'docs/troubleshooting.md#a-file-or-database-connector-is-in-trouble'}}
  # A note that comes and goes, such as for a short transaction, does not alert.
  - {alert: TaskHasNote, expr: 'max by (cluster, connector)(twinfeed_task_has_note) == 1', for: 10m, labels: {severity: warning},
     annotations: {summary: 'Connector {{ $labels.connector }} has a note, such as a held-back table, skipped rows or a field that is left out; wsctl status shows it', runbook_url: 'docs/troubleshooting.md#a-file-or-database-connector-is-in-trouble'}}
  - {alert: RaftNoLeader, expr: 'max by (cluster)(twinfeed_raft_has_leader) == 0', for: 30s, labels: {severity: critical},
     annotations: {summary: 'The cluster has no leader, so no stream can be taken over', runbook_url: 'docs/cluster.md#recover-from-the-loss-of-a-majority'}}
  - {alert: RaftQuorumAtRisk, expr: 'sum by (cluster)(up{job="twinfeed"}) <= floor(max by (cluster)(twinfeed_raft_voters) / 2) + 1 and sum by (cluster)(up{job="twinfeed"}) < max by (cluster)(twinfeed_raft_voters)', for: 2m, labels: {severity: warning},
     annotations: {summary: 'One more failed node would end the quorum', runbook_url: 'docs/troubleshooting.md#a-node-does-not-start-or-join'}}
  - {alert: RaftLeaderFlapping, expr: 'increase(twinfeed_raft_leader_changes_total[1h]) > 3', labels: {severity: warning},
     annotations: {summary: 'The leader has changed more than three times in an hour', runbook_url: 'docs/troubleshooting.md#owners-move-unexpectedly'}}
  - {alert: CertificateExpires, expr: 'twinfeed_certificate_warning_timestamp_seconds <= time()', labels: {severity: warning},
     annotations: {summary: 'The certificate of node {{ $labels.instance }} expires soon', runbook_url: 'docs/security.md#tls-between-nodes'}}
  # Between scrapes, `increase` extrapolates one fenced producer, which is normal in a takeover, to slightly more than 1.
  - {alert: ProducerFenced, expr: 'sum by (cluster, connector)(increase(twinfeed_producer_fenced_total[10m])) > 1.5', labels: {severity: warning},
     annotations: {summary: 'Kafka has repeatedly fenced the producer of connector {{ $labels.connector }}', runbook_url: 'docs/troubleshooting.md#owners-move-unexpectedly'}}
