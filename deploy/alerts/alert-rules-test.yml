rule_files: [alert-rules.yml]
evaluation_interval: 30s
tests:
- interval: 30s
  input_series:
  - {series: 'twinfeed_feed_connected{connector="c",feed="primary"}', values: '1x4 0x20'}
  - {series: 'twinfeed_feed_connected{connector="c",feed="secondary"}', values: '1x10 0x14'}
  - {series: 'twinfeed_feeds_configured{connector="c"}', values: '2x24'}
  - {series: 'twinfeed_queue_messages{connector="c"}', values: '9000x24'}
  - {series: 'twinfeed_queue_capacity_messages{connector="c"}', values: '10000x24'}
  alert_rule_test:
  - {eval_time: 5m, alertname: FeedRedundancyLost, exp_alerts: [{exp_labels: {connector: c, severity: warning},
     exp_annotations: {summary: 'A subscription of connector c is down', runbook_url: 'docs/troubleshooting.md#a-stream-stays-at-risk'}}]}
  - {eval_time: 5m, alertname: WebSocketDisconnected, exp_alerts: []}
  - {eval_time: 9m, alertname: WebSocketDisconnected, exp_alerts: [{exp_labels: {connector: c, severity: critical},
     exp_annotations: {summary: 'Connector c has no connection to its feed and is losing messages', runbook_url: 'docs/troubleshooting.md#no-records-arrive'}}]}
  - {eval_time: 3m, alertname: QueueNearlyFull, exp_alerts: [{exp_labels: {connector: c, severity: critical},
     exp_annotations: {summary: 'The buffer of connector c is over 80 % full', runbook_url: 'docs/kafka.md#outages'}}]}
# Being at risk for a minute, as in a planned move, does not alert. Ten minutes does.
- interval: 30s
  input_series:
  - {series: 'twinfeed_at_risk{connector="moved"}', values: '0x4 1x2 0x20'}
  - {series: 'twinfeed_at_risk{connector="alone"}', values: '0x4 1x22'}
  alert_rule_test:
  - {eval_time: 10m, alertname: StreamAtRisk, exp_alerts: [{exp_labels: {connector: alone, severity: warning},
     exp_annotations: {summary: 'One fault would lose messages of connector alone', runbook_url: 'docs/troubleshooting.md#a-stream-stays-at-risk'}}]}
# A former owner without a leader does not alert for a stream that the others have taken over. A last node does.
- interval: 30s
  input_series:
  - {series: 'twinfeed_raft_has_leader{cluster="p",instance="n1"}', values: '0x24'}
  - {series: 'twinfeed_raft_has_leader{cluster="p",instance="n2"}', values: '1x24'}
  - {series: 'twinfeed_at_risk{cluster="p",instance="n1",connector="c"}', values: '1x24'}
  - {series: 'twinfeed_at_risk{cluster="p",instance="n2",connector="c"}', values: '0x24'}
  - {series: 'twinfeed_raft_has_leader{cluster="last",instance="n1"}', values: '0x24'}
  - {series: 'twinfeed_at_risk{cluster="last",instance="n1",connector="c"}', values: '1x24'}
  alert_rule_test:
  - {eval_time: 10m, alertname: StreamAtRisk, exp_alerts: [{exp_labels: {cluster: last, connector: c, severity: warning},
     exp_annotations: {summary: 'One fault would lose messages of connector c', runbook_url: 'docs/troubleshooting.md#a-stream-stays-at-risk'}}]}
# A reported gap alerts immediately. A paused connector does not alert.
- interval: 30s
  input_series:
  - {series: 'twinfeed_last_gap_timestamp_seconds{connector="c"}', values: '120x24'}
  - {series: 'twinfeed_connector_state{connector="p",state="RUNNING"}', values: '0x20'}
  - {series: 'twinfeed_connector_state{connector="p",state="PAUSED"}', values: '1x20'}
  - {series: 'twinfeed_connector_state{connector="f",state="RUNNING"}', values: '0x20'}
  - {series: 'twinfeed_connector_state{connector="f",state="PAUSED"}', values: '0x20'}
  alert_rule_test:
  - {eval_time: 3m, alertname: GapReported, exp_alerts: [{exp_labels: {connector: c, severity: critical},
     exp_annotations: {summary: 'Connector c may have lost messages', runbook_url: 'docs/troubleshooting.md#consumers-see-duplicates-or-miss-messages'}}]}
  - {eval_time: 5m, alertname: ConnectorNotRunning, exp_alerts: [{exp_labels: {connector: f, severity: critical},
     exp_annotations: {summary: 'Connector f is not running; wsctl status says why', runbook_url: 'docs/troubleshooting.md#no-records-arrive'}}]}
# In addition to the scenarios in chaos-tests/tests/alerts: fencing is counted across all nodes; a cluster of one or two
# nodes that are all up does not alert on quorum; a feed that never reached one message per second is not slow.
- interval: 30s
  input_series:
  - {series: 'twinfeed_producer_fenced_total{cluster="p",connector="c",instance="n1"}', values: '0x4 1x40'}
  - {series: 'twinfeed_producer_fenced_total{cluster="p",connector="c",instance="n2"}', values: '0x8 1x36'}
  - {series: 'twinfeed_producer_fenced_total{cluster="p",connector="moved",instance="n2"}', values: '0x8 1x36'}
  - {series: 'up{job="twinfeed",cluster="alone",instance="n1"}', values: '1x44'}
  - {series: 'twinfeed_raft_voters{cluster="alone",instance="n1"}', values: '1x44'}
  - {series: 'up{job="twinfeed",cluster="pair",instance="n1"}', values: '1x44'}
  - {series: 'up{job="twinfeed",cluster="pair",instance="n2"}', values: '1x20 0x24'}
  - {series: 'twinfeed_raft_voters{cluster="pair",instance="n1"}', values: '2x44'}
  - {series: 'twinfeed_messages_received_total{cluster="p",connector="slow",feed="primary"}', values: '0+10x44'}
  - {series: 'twinfeed_messages_received_total{cluster="p",connector="slower",feed="primary"}', values: '0+300x20 6000x24'}
  alert_rule_test:
  - {eval_time: 6m, alertname: ProducerFenced, exp_alerts: [{exp_labels: {cluster: p, connector: c, severity: warning},
     exp_annotations: {summary: 'Kafka has repeatedly fenced the producer of connector c', runbook_url: 'docs/troubleshooting.md#owners-move-unexpectedly'}}]}
  - {eval_time: 21m, alertname: ProducerFenced, exp_alerts: []}
  - {eval_time: 9m, alertname: RaftQuorumAtRisk, exp_alerts: []}
  - {eval_time: 14m, alertname: RaftQuorumAtRisk, exp_alerts: [{exp_labels: {cluster: pair, severity: warning},
     exp_annotations: {summary: 'One more failed node would end the quorum', runbook_url: 'docs/troubleshooting.md#a-node-does-not-start-or-join'}}]}
  - {eval_time: 21m, alertname: LowThroughput, exp_alerts: [{exp_labels: {cluster: p, connector: slower, severity: warning},
     exp_annotations: {summary: 'The feed of connector slower has slowed to under one message a second', runbook_url: 'docs/troubleshooting.md#no-records-arrive'}}]}
# A single fenced producer does not alert, even when the rule is evaluated between two scrapes.
- interval: 20s
  input_series:
  - {series: 'twinfeed_producer_fenced_total{cluster="p",connector="once",instance="n1"}', values: '0x12 1x60'}
  - {series: 'twinfeed_producer_fenced_total{cluster="p",connector="twice",instance="n1"}', values: '0x12 2x60'}
  alert_rule_test:
  - {eval_time: 330s, alertname: ProducerFenced, exp_alerts: [{exp_labels: {cluster: p, connector: twice, severity: warning},
     exp_annotations: {summary: 'Kafka has repeatedly fenced the producer of connector twice', runbook_url: 'docs/troubleshooting.md#owners-move-unexpectedly'}}]}
# A healthy connector of the same name in another cluster does not mask the alert.
- interval: 30s
  input_series:
  - {series: 'twinfeed_feed_connected{cluster="a",connector="c",feed="primary"}', values: '0x20'}
  - {series: 'twinfeed_feed_connected{cluster="b",connector="c",feed="primary"}', values: '1x20'}
  alert_rule_test:
  - {eval_time: 5m, alertname: WebSocketDisconnected, exp_alerts: [{exp_labels: {cluster: a, connector: c, severity: critical},
     exp_annotations: {summary: 'Connector c has no connection to its feed and is losing messages', runbook_url: 'docs/troubleshooting.md#no-records-arrive'}}]}
# A steady lag does not alert. One that grows does, and so does one that is not worked off.
- interval: 30s
  input_series:
  - {series: 'twinfeed_task_lag{connector="steady",task="0"}', values: '500x80'}
  - {series: 'twinfeed_task_lag{connector="slow",task="0"}', values: '0+100x80'}
  - {series: 'twinfeed_task_lag{connector="held",task="0"}', values: '7x80'}
  - {series: 'twinfeed_task_last_commit_timestamp_seconds{connector="steady",task="0"}', values: '1+30x80'}
  - {series: 'twinfeed_task_last_commit_timestamp_seconds{connector="slow",task="0"}', values: '1+30x80'}
  - {series: 'twinfeed_task_last_commit_timestamp_seconds{connector="held",task="0"}', values: '1x80'}
  - {series: 'twinfeed_task_records_skipped_total{connector="steady",task="0"}', values: '3x80'}
  - {series: 'twinfeed_task_records_skipped_total{connector="slow",task="0"}', values: '0x55 1x25'}
  - {series: 'twinfeed_task_last_gap_timestamp_seconds{connector="slow",task="0"}', values: '_x55 1650x25'}
  alert_rule_test:
  - {eval_time: 30m, alertname: TaskFallingBehind, exp_alerts: [{exp_labels: {connector: slow, task: "0", severity: warning},
     exp_annotations: {summary: 'The lag of connector slow has been growing for 20 minutes', runbook_url: 'docs/troubleshooting.md#a-file-or-database-connector-is-in-trouble'}}]}
  - {eval_time: 30m, alertname: TaskStalled, exp_alerts: [{exp_labels: {connector: held, task: "0", severity: warning},
     exp_annotations: {summary: 'Connector held has lag and commits nothing', runbook_url: 'docs/troubleshooting.md#a-file-or-database-connector-is-in-trouble'}}]}
  - {eval_time: 30m, alertname: TaskSkipsRecords, exp_alerts: [{exp_labels: {connector: slow, severity: warning},
     exp_annotations: {summary: 'Connector slow has left out bad records', runbook_url: 'docs/troubleshooting.md#a-file-or-database-connector-is-in-trouble'}}]}
  - {eval_time: 30m, alertname: GapReported, exp_alerts: [{exp_labels: {connector: slow, severity: critical},
     exp_annotations: {summary: 'Connector slow may have lost messages', runbook_url: 'docs/troubleshooting.md#consumers-see-duplicates-or-miss-messages'}}]}
# A time that lags by a ping interval does not alert, nor does that of a former owner. One that stands still does.
- interval: 30s
  input_series:
  - {series: 'twinfeed_complete_through_timestamp_seconds{connector="lagging",instance="n1"}', values: '-10+30x20'}
  - {series: 'twinfeed_complete_through_timestamp_seconds{connector="moved",instance="n1"}', values: '1x20'}
  - {series: 'twinfeed_complete_through_timestamp_seconds{connector="moved",instance="n2"}', values: '0+30x20'}
  - {series: 'twinfeed_complete_through_timestamp_seconds{connector="stuck",instance="n1"}', values: '0 30 60x18'}
  alert_rule_test:
  - {eval_time: 5m, alertname: CompletenessUnknown, exp_alerts: []}
  - {eval_time: 7m, alertname: CompletenessUnknown, exp_alerts: [{exp_labels: {connector: stuck, severity: warning},
     exp_annotations: {summary: 'Connector stuck has not been proved complete for 5 minutes', runbook_url: 'docs/coverage.md'}}]}
# A lasting lag alerts, and a burst does not.
- interval: 30s
  input_series:
  - {series: 'twinfeed_feed_lag_seconds{connector="overloaded",instance="n1"}', values: '0 20x8'}
  - {series: 'twinfeed_feed_lag_seconds{connector="overloaded",instance="n2"}', values: '0x9'}
  - {series: 'twinfeed_feed_lag_seconds{connector="bursty",instance="n1"}', values: '0 0 0 20 20 0 0 0 0'}
  alert_rule_test:
  - {eval_time: 2m, alertname: FeedLagging, exp_alerts: [{exp_labels: {connector: overloaded, severity: warning},
     exp_annotations: {summary: 'The messages of connector overloaded arrive 20s after their own time', runbook_url: 'docs/guarantee.md#a-server-that-falls-behind'}}]}
# A lasting note alerts, and one that comes and goes does not.
- interval: 30s
  input_series:
  - {series: 'twinfeed_task_has_note{connector="held",task="0"}', values: '1x30'}
  - {series: 'twinfeed_task_has_note{connector="busy",task="0"}', values: '1x10 0 1x18'}
  alert_rule_test:
  - {eval_time: 12m, alertname: TaskHasNote, exp_alerts: [{exp_labels: {connector: held, severity: warning},
     exp_annotations: {summary: 'Connector held has a note, such as a held-back table, skipped rows or a field that is left out; wsctl status shows it', runbook_url: 'docs/troubleshooting.md#a-file-or-database-connector-is-in-trouble'}}]}
# A gap that is filled within minutes does not alert, nor does one failed attempt, nor a gap without an archive.
- interval: 30s
  input_series:
  - {series: 'twinfeed_open_gaps{connector="unarchived"}', values: '1x40'}
  - {series: 'twinfeed_fillable_gaps{connector="filled"}', values: '1x10 stale'}
  - {series: 'twinfeed_fill_stuck{connector="filled"}', values: '1x2 stale'}
  - {series: 'twinfeed_fillable_gaps{connector="stuck"}', values: '2x40'}
  - {series: 'twinfeed_fill_stuck{connector="stuck"}', values: '1x5 stale 1x33'}
  alert_rule_test:
  - {eval_time: 330s, alertname: FillStuck, exp_alerts: [{exp_labels: {connector: stuck, severity: warning},
     exp_annotations: {summary: 'A fill of connector stuck keeps failing; wsctl status says why', runbook_url: 'docs/backfill.md'}}]}
  - {eval_time: 14m, alertname: GapNotFilled, exp_alerts: []}
  - {eval_time: 16m, alertname: GapNotFilled, exp_alerts: [{exp_labels: {connector: stuck, severity: warning},
     exp_annotations: {summary: 'Connector stuck has had a gap for 15 minutes that its archive should fill', runbook_url: 'docs/backfill.md'}}]}
