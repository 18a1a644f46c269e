# What the alerts do, for `promtool test rules`. deploy/test/alerts.py runs it and adds `rule_files`.
# Each test looks at all alerts that fire, so it fails too if another one joins in.
evaluation_interval: 1m
tests:
  - name: nobody is called while three nodes restart one after the other, each down for 45 seconds
    interval: 15s
    input_series:
      # Node a leads and stops, and for a moment the others have no leader. Then b and c restart, which only follow.
      - {series: 'meridian_group_has_leader{instance="a", group="s1"}', values: '1x79 stale _x2 0 1x156'}
      - {series: 'meridian_group_has_leader{instance="b", group="s1"}', values: '1x79 0 1x18 stale _x2 0 1x136'}
      - {series: 'meridian_group_has_leader{instance="c", group="s1"}', values: '1x79 0 1x38 stale _x2 0 1x116'}
      - {series: 'meridian_group_has_majority{instance="a", group="s1"}', values: '1x79 stale _x2 0 1x156'}
      - {series: 'meridian_group_has_majority{instance="b", group="s1"}', values: '1x99 stale _x2 0 1x136'}
      - {series: 'meridian_group_has_majority{instance="c", group="s1"}', values: '1x119 stale _x2 0 1x116'}
      - {series: 'meridian_group_copies_missing{instance="a", group="s1"}', values: '0x79 stale _x2 0x17 1x3 0x16 1x3'}
      - {series: 'meridian_group_copies_missing{instance="b", group="s1"}', values: '0x80 1x3 0x14 stale _x2 0x137'}
      - {series: 'meridian_node_reachable{instance="a", node="n2"}', values: '1x79 stale _x2 0 1x16 0x3 1x135'}
      - {series: 'meridian_node_reachable{instance="b", node="n1"}', values: '1x80 0x3 1x14 stale _x2 0 1x136'}
      - {series: 'meridian_node_reachable{instance="b", node="n3"}', values: '1x99 stale _x2 0 1x16 0x3 1x115'}
      - {series: 'meridian_build_info{instance="a", version="0.1.0"}', values: '1x79 stale'}
      - {series: 'meridian_build_info{instance="a", version="0.2.0"}', values: '_x83 1x157'}
      - {series: 'meridian_build_info{instance="b", version="0.1.0"}', values: '1x99 stale'}
      - {series: 'meridian_build_info{instance="b", version="0.2.0"}', values: '_x103 1x137'}
      - {series: 'meridian_build_info{instance="c", version="0.1.0"}', values: '1x119 stale'}
      - {series: 'meridian_build_info{instance="c", version="0.2.0"}', values: '_x123 1x117'}
      # A write a second, of which twelve find no leader at each restart.
      - {series: 'meridian_router_requests_total{endpoint="write_v2", outcome="ok"}', values: '0+15x240'}
      - {series: 'meridian_router_requests_total{endpoint="write_v2", outcome="retry"}', values: 0x80 12x19 24x19 36x99}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 1h}
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="pending"}[1h]))
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="MeridianGroupWithoutLeader"}', value: 1}
          - {labels: '{alertname="MeridianMajorityAtRisk"}', value: 1}
          - {labels: '{alertname="MeridianMixedReleases"}', value: 1}
          - {labels: '{alertname="MeridianNodeDown"}', value: 1}
          - {labels: '{alertname="MeridianWritesRefused"}', value: 1}

  - name: all nodes of a group are gone, and have been for over an hour
    interval: 1m
    input_series:
      - {series: 'meridian_group_has_leader{instance="a", group="s1"}', values: '1x20 stale'}
      - {series: 'meridian_group_has_leader{instance="b", group="s1"}', values: '1x20 stale'}
      - {series: 'meridian_group_has_majority{instance="a", group="s1"}', values: '1x20 stale'}
      - {series: 'meridian_group_has_majority{instance="b", group="s1"}', values: '1x20 stale'}
    promql_expr_test:
      - expr: &firing sum without (alertstate) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="MeridianGroupWithoutLeader", severity="critical", group="s1"}', value: 1}

  - name: the last node of a group is cut off, and still knows a leader
    interval: 1m
    input_series:
      - {series: 'meridian_group_has_leader{instance="a", group="s2"}', values: '1x60'}
      - {series: 'meridian_group_has_majority{instance="a", group="s2"}', values: '1x20 0x40'}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianGroupWithoutLeader", severity="critical", group="s2"}', value: 1}

  - name: the only router is gone, and its target too
    interval: 1m
    input_series:
      - {series: 'meridian_router_map_version{job="routers", instance="r"}', values: '8x20 stale'}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianNoRouter", severity="critical"}', value: 1}

  - name: one of two routers is down
    interval: 1m
    input_series:
      - {series: 'up{job="routers", instance="r1"}', values: '1x60'}
      - {series: 'up{job="routers", instance="r2"}', values: '1x20 0x40'}
      - {series: 'up{job="others", instance="x"}', values: '0x60'}
      - {series: 'meridian_router_map_version{job="routers", instance="r1"}', values: '8x60'}
      - {series: 'meridian_router_map_version{job="routers", instance="r2"}', values: '8x20 stale'}
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="MeridianRouterDown", severity="warning", job="routers", instance="r2"}', value: 1}

  - name: in the second of two clusters, a tenth of the writes is refused because nodes are overloaded
    interval: 1m
    input_series:
      - {series: 'meridian_router_requests_total{cluster="x", endpoint="write_v2", outcome="ok"}', values: '0+90x60'}
      - {series: 'meridian_router_requests_total{cluster="x", endpoint="write_v2", outcome="fix"}', values: '0+90x60'}
      - {series: 'meridian_router_requests_total{cluster="y", endpoint="write_v2", outcome="ok"}', values: '0+90x60'}
      - series: 'meridian_router_requests_total{cluster="y", endpoint="write_rows", outcome="overloaded"}'
        values: 0+10x60
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianWritesRefused", severity="critical", cluster="y"}', value: 1}

  - name: every query times out
    interval: 1m
    input_series:
      - {series: 'meridian_router_requests_total{endpoint="query", outcome="retry"}', values: '0+10x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianQueriesFail", severity="warning"}', value: 1}

  - name: the clock of one router is ahead, and nodes refuse what it sends
    interval: 1m
    input_series:
      - {series: 'meridian_router_requests_total{instance="r1", endpoint="write_v2", outcome="ok"}', values: '0+90x60'}
      - {series: 'meridian_router_requests_total{instance="r1", endpoint="write_v2", outcome="fix"}', values: '0+9x60'}
      - {series: 'meridian_router_requests_total{instance="r2", endpoint="write_v2", outcome="fix"}', values: '0+90x60'}
      - {series: 'meridian_node_frames_refused_total{instance="a"}', values: '0+90x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianClocksApart", severity="critical", instance="r2"}', value: 1}

  - name: one node is a year behind, a router 40 days ahead, and another node half a second
    interval: 1m
    input_series:
      - {series: 'meridian_node_clock_offset_seconds{instance="a"}', values: '-31536000x60'}
      - {series: 'meridian_node_clock_offset_seconds{instance="b"}', values: '0.5x60'}
      - {series: 'meridian_router_clock_offset_seconds{instance="r1"}', values: '3456000x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianClockWrong", severity="warning", instance="a"}', value: 1}
          - {labels: '{alertname="MeridianClockWrong", severity="warning", instance="r1"}', value: 1}

  - name: the time of one cluster has jumped, another was down for ten minutes, and a third has a wrong cutoff
    interval: 1m
    input_series:
      - {series: 'meridian_node_clock_jump_seconds{cluster="x", instance="a"}', values: '31536000x60'}
      - {series: 'meridian_node_clock_jump_seconds{cluster="y", instance="a"}', values: '600x60'}
      - {series: 'meridian_node_future_cutoffs{cluster="y", instance="a"}', values: '0x60'}
      - {series: 'meridian_node_future_cutoffs{cluster="z", instance="a"}', values: '2x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianCutoffInFuture", severity="critical", cluster="z"}', value: 1}
          - {labels: '{alertname="MeridianTimeJumped", severity="critical", cluster="x"}', value: 1}

  - name: one disk has 4 GB left of 20, another 10 GB of 100
    interval: 1m
    input_series:
      - {series: 'meridian_node_free_bytes{instance="a"}', values: '4e9x60'}
      - {series: 'meridian_node_file_bytes{instance="a"}', values: '15e9x60'}
      - {series: 'meridian_node_log_bytes{instance="a"}', values: '1e9x60'}
      - {series: 'meridian_node_free_bytes{instance="b"}', values: '10e9x60'}
      - {series: 'meridian_node_file_bytes{instance="b"}', values: '89e9x60'}
      - {series: 'meridian_node_log_bytes{instance="b"}', values: '1e9x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianDiskFullSoon", severity="critical", instance="a"}', value: 1}
          - {labels: '{alertname="MeridianDiskNearlyFull", severity="warning", instance="b"}', value: 1}

  - name: a node of three is down, so its groups lack a copy, but no copy counts as behind
    interval: 1m
    input_series:
      - {series: 'meridian_node_reachable{instance="a", node="n2"}', values: '1x60'}
      - {series: 'meridian_node_reachable{instance="a", node="n3"}', values: '1x20 0x40'}
      - {series: 'meridian_node_reachable{instance="b", node="n3"}', values: '1x20 0x40'}
      - {series: 'meridian_group_copies_missing{instance="a", group="s1"}', values: '0x20 1x40'}
      - {series: 'meridian_group_copies_missing{instance="b", group="s1"}', values: '0x60'}
      - {series: 'meridian_group_replication_lag_entries{instance="a", group="s1", node="n3"}', values: '0x20 0+900x40'}
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="MeridianMajorityAtRisk", severity="warning", group="s1"}', value: 1}
          - {labels: '{alertname="MeridianNodeDown", severity="warning", node="n3"}', value: 1}

  - name: a node answers, but one of its copies does not catch up
    interval: 1m
    input_series:
      - {series: 'meridian_node_reachable{instance="a", node="n3"}', values: '1x60'}
      - {series: 'meridian_group_replication_lag_entries{instance="a", group="s1", node="n3"}', values: '5+900x60'}
      - {series: 'meridian_group_replication_lag_entries{instance="a", group="s2", node="n3"}', values: '5x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianCopyBehind", severity="warning", group="s1", node="n3"}', value: 1}

  - name: flushes do not keep up, and the log grows to 1.5 GB
    interval: 1m
    input_series:
      - {series: 'meridian_node_log_bytes{instance="a"}', values: '1.5e9x60'}
      - {series: 'meridian_node_log_bytes{instance="b"}', values: '1.0e9x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianLogOverBudget", severity="warning", instance="a"}', value: 1}

  - name: two writes in a hundred take two seconds
    interval: 1m
    input_series:
      - {series: 'meridian_router_write_seconds_bucket{instance="r", le="1.024"}', values: '0+98x60'}
      - {series: 'meridian_router_write_seconds_bucket{instance="r", le="2.048"}', values: '0+100x60'}
      - {series: 'meridian_router_write_seconds_bucket{instance="r", le="+Inf"}', values: '0+100x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianWritesSlow", severity="warning"}', value: 1}

  - name: a damaged replica was replaced after five minutes
    interval: 1m
    input_series:
      - {series: 'meridian_node_damaged_replicas{instance="a"}', values: '0x20 1x5 0x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="MeridianReplicaDamaged", severity="warning", instance="a"}', value: 1}

  - name: a comparison found a replica that differed
    interval: 1m
    input_series:
      - {series: 'meridian_node_replicas_differing_total{instance="a"}', values: '0x20 1x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="MeridianReplicasDiffer", severity="warning", instance="a"}', value: 1}

  - name: a router has nearly all files open that it may, and so has a program that is not ours
    interval: 1m
    input_series:
      - {series: 'meridian_build_info{job="routers", instance="r", version="0.2.0"}', values: '1x60'}
      - {series: 'process_open_fds{job="routers", instance="r"}', values: '950x60'}
      - {series: 'process_max_fds{job="routers", instance="r"}', values: '1000x60'}
      - {series: 'process_open_fds{job="others", instance="x"}', values: '950x60'}
      - {series: 'process_max_fds{job="others", instance="x"}', values: '1000x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianFewFilesLeft", severity="warning", job="routers", instance="r"}', value: 1}

  - name: one node is short of memory again and again, and another was so once
    interval: 1m
    input_series:
      - {series: 'meridian_node_memory_short{instance="a"}', values: '0x20 1 1 0 1 1 0 1 1 0 1'}
      - {series: 'meridian_node_memory_short{instance="b"}', values: '0x27 1 0 0'}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianMemoryShort", severity="critical", instance="a"}', value: 1}

  # The clock of a test begins at 0.
  - name: certificates end in 15 days, in 13 days and in 12 hours, and an expired one is renewed
    interval: 1m
    input_series:
      - {series: 'meridian_certificate_expiry_timestamp_seconds{instance="a"}', values: '1296000x60'}
      - {series: 'meridian_certificate_expiry_timestamp_seconds{instance="b"}', values: '1123200x60'}
      - {series: 'meridian_certificate_expiry_timestamp_seconds{instance="c"}', values: '43200x60'}
      - {series: 'meridian_certificate_expiry_timestamp_seconds{instance="d"}', values: '60x12 7776000x47'}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="MeridianCertificateLastDay", severity="critical", instance="c"}', value: 1}
          - {labels: '{alertname="MeridianCertificateLastDay", severity="critical", instance="d"}', value: 1}
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianCertificateExpiresSoon", severity="warning", instance="b"}', value: 1}
          - {labels: '{alertname="MeridianCertificateExpiresSoon", severity="warning", instance="c"}', value: 1}
          - {labels: '{alertname="MeridianCertificateLastDay", severity="critical", instance="c"}', value: 1}

  - name: certificates for a week, a day and a year, of which some are overdue
    interval: 1m
    input_series:
      - {series: 'meridian_certificate_lifetime_seconds{instance="week"}', values: '604800x30'}
      - {series: 'meridian_certificate_expiry_timestamp_seconds{instance="week"}', values: '201600x30'}
      - {series: 'meridian_certificate_lifetime_seconds{instance="week, overdue"}', values: '604800x30'}
      - {series: 'meridian_certificate_expiry_timestamp_seconds{instance="week, overdue"}', values: '129600x30'}
      - {series: 'meridian_certificate_lifetime_seconds{instance="day"}', values: '86400x30'}
      - {series: 'meridian_certificate_expiry_timestamp_seconds{instance="day"}', values: '28800x30'}
      - {series: 'meridian_certificate_lifetime_seconds{instance="day, overdue"}', values: '86400x30'}
      - {series: 'meridian_certificate_expiry_timestamp_seconds{instance="day, overdue"}', values: '7200x30'}
      - {series: 'meridian_certificate_lifetime_seconds{instance="year"}', values: '31536000x30'}
      - {series: 'meridian_certificate_expiry_timestamp_seconds{instance="year"}', values: '1296000x30'}
      - {series: 'meridian_certificate_lifetime_seconds{instance="year, overdue"}', values: '31536000x30'}
      - {series: 'meridian_certificate_expiry_timestamp_seconds{instance="year, overdue"}', values: '1123200x30'}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianCertificateExpiresSoon", severity="warning", instance="week, overdue"}', value: 1}
          - {labels: '{alertname="MeridianCertificateExpiresSoon", severity="warning", instance="day, overdue"}', value: 1}
          - {labels: '{alertname="MeridianCertificateExpiresSoon", severity="warning", instance="year, overdue"}', value: 1}
          - {labels: '{alertname="MeridianCertificateLastDay", severity="critical", instance="day, overdue"}', value: 1}

  - name: backups have stopped in one cluster, go on in another with a node that lags, and a third never made any
    interval: 5m
    input_series:
      - {series: 'meridian_last_backup_timestamp_seconds{cluster="stopped", instance="a"}', values: '1x324'}
      - {series: 'meridian_last_backup_timestamp_seconds{cluster="daily", instance="b"}', values: '1x299 86400x24'}
      - {series: 'meridian_last_backup_timestamp_seconds{cluster="daily", instance="c"}', values: '1x324'}
      - {series: 'meridian_last_backup_timestamp_seconds{cluster="never", instance="d"}', values: '0x324'}
    promql_expr_test:
      - {expr: *firing, eval_time: 26h}
      - expr: *firing
        eval_time: 27h
        exp_samples:
          - {labels: '{alertname="MeridianBackupOld", severity="warning", cluster="stopped"}', value: 1}

  - name: a follower has died and its nodes have restarted, another goes on, and a third cluster has none
    interval: 1m
    input_series:
      - {series: 'meridian_last_restore_point_timestamp_seconds{cluster="dead", instance="a"}', values: '0+60x10 0x1600'}
      - {series: 'meridian_last_restore_point_timestamp_seconds{cluster="alive", instance="b"}', values: '0+60x1610'}
      - {series: 'meridian_last_restore_point_timestamp_seconds{cluster="never", instance="c"}', values: '0x1610'}
    promql_expr_test:
      - {expr: *firing, eval_time: 26m}
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MeridianRestorePointOld", severity="warning", cluster="dead"}', value: 1}
      - {expr: *firing, eval_time: 26h30m}

  - name: one node was forgotten in an upgrade
    interval: 5m
    input_series:
      - {series: 'meridian_build_info{instance="a", version="0.1.0"}', values: '1x60'}
      - {series: 'meridian_build_info{instance="b", version="0.2.0"}', values: '1x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 4h30m
        exp_samples:
          - {labels: '{alertname="MeridianMixedReleases", severity="info"}', value: 1}

  - name: one catalogue lost its majority after the seals, and another published while one node was cut off
    interval: 1m
    input_series:
      - {series: 'meridian_resize_overdue_seconds{cluster="stuck", instance="a"}', values: '0x10 60+60x20'}
      - {series: 'meridian_resizes_pending{cluster="stuck", instance="a"}', values: '1x30'}
      - {series: 'meridian_resizes_pending{cluster="stuck", instance="b"}', values: '0x30'}
      - {series: 'meridian_group_has_majority{cluster="stuck", instance="b", group="g0"}', values: '0x30'}
      - {series: 'meridian_resize_overdue_seconds{cluster="done", instance="c"}', values: '0x10 60+60x20'}
      - {series: 'meridian_resizes_pending{cluster="done", instance="d"}', values: '1 0x29'}
      - {series: 'meridian_group_has_majority{cluster="done", instance="d", group="g0"}', values: '1x30'}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="MeridianResizeOverdue", severity="critical", cluster="stuck"}', value: 1}

  - name: the new shards of a resize never form
    interval: 5m
    input_series:
      - {series: 'meridian_resizes_pending{instance="a"}', values: '1x60'}
      - {series: 'meridian_resize_overdue_seconds{instance="a"}', values: '0x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 4h30m
        exp_samples:
          - {labels: '{alertname="MeridianResizeUnfinished", severity="info"}', value: 1}

  - name: pipelines stop, fail, lag, reject and lose messages, while one has only a short outage and a few rejections
    interval: 1m
    input_series:
      - {series: 'up{job="connect", instance="a"}', values: '1x10 0x40'}
      - {series: 'meridian_connect_running{job="connect", instance="a", pipeline="p"}', values: '1x10 stale'}
      - {series: 'meridian_connect_running{pipeline="stopped"}', values: '1x10 0x40'}
      - {series: 'meridian_connect_errors_total{pipeline="stopped"}', values: '0x10 1x40'}
      - {series: 'meridian_connect_outages{pipeline="cut-off"}', values: '0x10 1x40'}
      - {series: 'meridian_connect_errors_total{pipeline="flaky"}', values: '0x10 0+1x40'}
      - {series: 'meridian_connect_lag_seconds{pipeline="slow"}', values: '0x10 0+60x40'}
      - {series: 'meridian_connect_received_total{pipeline="strict"}', values: '0+1000x50'}
      - {series: 'meridian_connect_rejected_total{pipeline="strict"}', values: '0x10 0+100x40'}
      - {series: 'meridian_connect_gaps_total{pipeline="returned"}', values: '_x10 1x40'}
      - {series: 'meridian_connect_outages{pipeline="well"}', values: '0x20 1x3 0x26'}
      - {series: 'meridian_connect_received_total{pipeline="well"}', values: '0+1000x50'}
      - {series: 'meridian_connect_rejected_total{pipeline="well"}', values: '0+5x50'}
      - {series: 'meridian_connect_gaps_total{pipeline="well"}', values: '0x50'}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="MeridianConnectDown", severity="warning", job="connect", instance="a"}', value: 1}
          - {labels: '{alertname="MeridianPipelineStopped", severity="warning", pipeline="stopped"}', value: 1}
          - {labels: '{alertname="MeridianPipelineFails", severity="warning", pipeline="cut-off"}', value: 1}
          - {labels: '{alertname="MeridianPipelineFails", severity="warning", pipeline="flaky"}', value: 1}
          - {labels: '{alertname="MeridianPipelineBehind", severity="warning", pipeline="slow"}', value: 1}
          - {labels: '{alertname="MeridianPipelineRejects", severity="warning", pipeline="strict"}', value: 1}
          - {labels: '{alertname="MeridianPipelineGap", severity="warning", pipeline="returned"}', value: 1}

  - name: continuous queries fail in one cluster and lag in another, while a third has lost its lease once
    interval: 1m
    input_series:
      - {series: 'meridian_router_continuous_failing{cluster="wrong", instance="a"}', values: '0x10 1x40'}
      - {series: 'meridian_router_continuous_lag_seconds{cluster="slow", instance="b"}', values: '0x10 0+60x40'}
      - {series: 'meridian_router_continuous_lag_seconds{cluster="slow", instance="c"}', values: '0x50'}
      - {series: 'meridian_router_continuous_errors_total{cluster="well", instance="d"}', values: '0x20 3x29'}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="MeridianContinuousQueryFails", severity="warning", cluster="wrong"}', value: 1}
          - {labels: '{alertname="MeridianContinuousQueryBehind", severity="warning", cluster="slow"}', value: 1}

  - name: a task fails and another lags, while one cluster has a single failed run
    interval: 1m
    input_series:
      - {series: 'meridian_router_tasks_failing{cluster="wrong", instance="a"}', values: '0x10 1x40'}
      - {series: 'meridian_router_tasks_lag_seconds{cluster="slow", instance="b"}', values: '0x10 0+60x40'}
      - {series: 'meridian_router_tasks_failing{cluster="well", instance="c"}', values: '0x30 1x4 0x15'}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="MeridianTaskFails", severity="warning", cluster="wrong"}', value: 1}
          - {labels: '{alertname="MeridianTaskBehind", severity="warning", cluster="slow"}', value: 1}

  - name: rules fail, lag or are skipped and alerts are not delivered, while one cluster has each trouble only once
    interval: 1m
    input_series:
      - {series: 'meridian_router_rules_failing{cluster="wrong", instance="a"}', values: '0x10 1x40'}
      - {series: 'meridian_router_rules_lag_seconds{cluster="late", instance="b"}', values: '0x10 0+60x40'}
      - {series: 'meridian_router_rules_skipped_total{cluster="slow", instance="c"}', values: '0x10 1+1x40'}
      - {series: 'meridian_router_rules_send_errors_total{cluster="away", instance="d"}', values: '0x10 6+6x40'}
      - {series: 'meridian_router_rules_alerts_dropped_total{cluster="unset", instance="e"}', values: '0x10 1+1x40'}
      - {series: 'meridian_router_rules_errors_total{cluster="well", instance="f"}', values: '0x22 3x27'}
      - {series: 'meridian_router_rules_skipped_total{cluster="well", instance="f"}', values: '0x22 3x27'}
      - {series: 'meridian_router_rules_send_errors_total{cluster="well", instance="f"}', values: '0x22 3x27'}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="MeridianRuleFails", severity="warning", cluster="wrong"}', value: 1}
          - {labels: '{alertname="MeridianRulesBehind", severity="warning", cluster="late"}', value: 1}
          - {labels: '{alertname="MeridianRulesBehind", severity="warning", cluster="slow"}', value: 1}
          - {labels: '{alertname="MeridianAlertsUndelivered", severity="warning", cluster="away"}', value: 1}
          - {labels: '{alertname="MeridianAlertsUndelivered", severity="warning", cluster="unset"}', value: 1}

  - name: a cold store is gone and another refuses uploads, while one cluster has a single failed request
    interval: 1m
    input_series:
      - {series: 'meridian_node_cold_failing_stores{cluster="gone", instance="a"}', values: '0x10 1x40'}
      - {series: 'meridian_node_cold_errors_total{cluster="full", operation="put"}', values: '0x10 1+1x40'}
      - {series: 'meridian_node_cold_errors_total{cluster="well", instance="c", operation="get"}', values: '0x22 1x27'}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="MeridianColdStoreFails", severity="warning", cluster="gone"}', value: 1}
          - {labels: '{alertname="MeridianColdStoreFails", severity="warning", cluster="full"}', value: 1}
