# What each alert fires on, and what it doesn't. `check.sh` runs these tests.
#
# A sample is 15 seconds, as in docs/operating/monitoring.md. `5x3` are four samples of 5, `0+2x3` are 0 2 4 6, `_x3` are
# three scrapes without a value, and `stale` is what a failed scrape leaves. Most tests ask for everything that
# fires, so they also fail if another alert does.
rule_files: [quorate.rules.yml]
evaluation_interval: 15s

tests:
  - name: an hour with a crashed leader, a failed scrape and two restarts is quiet
    interval: 15s
    input_series:
      # Node a leads and is killed at 10:00; b leads 15 seconds later. At 20:00 one scrape of b fails. At 30:00
      # c restarts, at 40:00 b does, and c takes over.
      - {series: 'up{job="quorate",instance="a"}', values: '1x39 0x1 1x198'}
      - {series: 'up{job="quorate",instance="b"}', values: '1x79 0 1x78 0x2 1x77'}
      - {series: 'up{job="quorate",instance="c"}', values: '1x119 0x2 1x117'}
      - {series: 'quorate_raft_role{instance="a",group="0",role="leader"}', values: '1x39 stale _ 0x198'}
      - {series: 'quorate_raft_role{instance="b",group="0",role="leader"}', values: '0x40 1x38 stale 1x78 stale _x2 0x77'}
      - {series: 'quorate_raft_role{instance="c",group="0",role="leader"}', values: '0x119 stale _x2 0x36 1x80'}
      - {series: 'quorate_raft_commit_index{instance="a",group="0"}', values: '1000+50x39 stale _ 3100+50x198'}
      - {series: 'quorate_raft_commit_index{instance="b",group="0"}', values: '1000+50x79 stale 5050+50x78 stale _x2 9150+50x77'}
      - {series: 'quorate_raft_commit_index{instance="c",group="0"}', values: '1000+50x119 stale _x2 7150+50x117'}
      # After its restart, a catches up within a minute.
      - {series: 'quorate_raft_applied_index{instance="a",group="0"}', values: '1000+50x39 stale _ 2950x3 3300+50x194'}
      - {series: 'quorate_raft_applied_index{instance="b",group="0"}', values: '1000+50x79 stale 5050+50x78 stale _x2 9150+50x77'}
      - {series: 'quorate_raft_applied_index{instance="c",group="0"}', values: '1000+50x119 stale _x2 7150+50x117'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="1"}', values: '1000+50x39 stale'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="2"}', values: '1000+50x39 stale'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="3"}', values: '1000+50x39 stale'}
      - {series: 'quorate_raft_matched_index{instance="b",group="0",node="1"}', values: '_x41 2950x4 3300+50x33 stale 5050+50x78 stale'}
      - {series: 'quorate_raft_matched_index{instance="b",group="0",node="2"}', values: '_x41 3050+50x38 stale 5050+50x78 stale'}
      - {series: 'quorate_raft_matched_index{instance="b",group="0",node="3"}', values: '_x41 3050+50x38 stale 5050+50x38 7000x2 7150+50x36 stale'}
      - {series: 'quorate_raft_matched_index{instance="c",group="0",node="1"}', values: '_x160 9000+50x80'}
      - {series: 'quorate_raft_matched_index{instance="c",group="0",node="2"}', values: '_x160 9000x2 9150+50x77'}
      - {series: 'quorate_raft_matched_index{instance="c",group="0",node="3"}', values: '_x160 9000+50x80'}
      - {series: 'quorate_raft_term{instance="c",group="0"}', values: '5x40 6x119 7x79'}
      - {series: 'process_cpu_seconds_total{job="quorate",instance="a"}', values: '100+1x39 stale _ 1+1x198'}
      - {series: 'process_cpu_seconds_total{job="quorate",instance="b"}', values: '100+1x79 stale 181+1x78 stale _x2 1+1x77'}
      - {series: 'quorate_build_info{instance="a",version="0.3.0"}', values: '1x240'}
      - {series: 'quorate_build_info{instance="b",version="0.3.0"}', values: '1x240'}
      # While there is no leader, appends and reads fail, and the queue of appends overflows.
      - {series: 'quorate_append_duration_seconds_count{instance="b",outcome="appended"}', values: '0+1000x240'}
      - {series: 'quorate_append_duration_seconds_count{instance="b",outcome="unknown"}', values: '0x40 600x199'}
      - {series: 'quorate_admission_refused_total{instance="b"}', values: '0x40 900x199'}
      - {series: 'quorate_read_duration_seconds_count{instance="b",level="bounded",outcome="ok"}', values: '0+1000x240'}
      - {series: 'quorate_read_duration_seconds_count{instance="b",level="bounded",outcome="too_stale"}', values: '0x40 900x199'}
      - {series: 'quorate_tls_handshakes_failed_total{instance="b",port="peer"}', values: '0x40 3x199'}
      - {series: 'quorate_tls_certificate_valid_seconds{instance="b"}', values: '3000000-15x240'}
      - {series: 'quorate_peer_lost_confirmed_total{instance="b"}', values: '0x240'}
      - {series: 'quorate_peer_refused_callers_total{instance="b"}', values: '0x240'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 1h}
      # The series are those of the rules: some of them were looked at and found to be short.
      - expr: 'count(count by (alertname) (count_over_time(ALERTS{alertstate="pending"}[1h]))) > bool 4'
        eval_time: 1h
        exp_samples: [{labels: '{}', value: 1}]

  - name: all nodes are down
    interval: 15s
    input_series:
      - {series: 'up{job="quorate",instance="a",cluster="one"}', values: '1x9 0x40'}
      - {series: 'up{job="quorate",instance="b",cluster="one"}', values: '1x9 0x40'}
      - {series: 'up{job="quorate",instance="c",cluster="two"}', values: '1x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateClusterDown",alertstate="firing",cluster="one",severity="page"}', value: 1}
      - expr: 'ALERTS{alertstate="firing",alertname="QuorateNodeDown"}'
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateNodeDown",alertstate="firing",cluster="one",instance="a",job="quorate",severity="warn"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateNodeDown",alertstate="firing",cluster="one",instance="b",job="quorate",severity="warn"}', value: 1}

  - name: two of three nodes are lost, and the last one can't lead
    interval: 15s
    input_series:
      - {series: 'quorate_raft_role{instance="a",group="0",role="leader"}', values: '1x19 stale'}
      - {series: 'quorate_raft_role{instance="b",group="0",role="leader"}', values: '0x19 stale'}
      - {series: 'quorate_raft_role{instance="c",group="0",role="leader"}', values: '0x60'}
      - {series: 'quorate_raft_role{instance="c",group="1",role="leader"}', values: '1x60'}
      - {series: 'quorate_raft_commit_index{instance="c",group="0"}', values: '1000+50x19 1950x40'}
      - {series: 'quorate_raft_commit_index{instance="c",group="1"}', values: '7x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 6m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateNoLeader",alertstate="firing",group="0",severity="page"}', value: 1}

  - name: the leader can't be scraped, but appends go on
    interval: 15s
    input_series:
      - {series: 'quorate_raft_role{instance="a",group="0",role="leader"}', values: '1x19 stale'}
      - {series: 'quorate_raft_role{instance="b",group="0",role="leader"}', values: '0x60'}
      - {series: 'quorate_raft_commit_index{instance="b",group="0"}', values: '1000+1x60'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname="QuorateNoLeader"}[15m])', eval_time: 15m}

  - name: one of three nodes is lost
    interval: 15s
    input_series:
      - {series: 'up{job="quorate",instance="a"}', values: '1x120'}
      - {series: 'up{job="quorate",instance="c"}', values: '1x19 0x100'}
      - {series: 'quorate_raft_role{instance="a",group="0",role="leader"}', values: '1x120'}
      - {series: 'quorate_raft_commit_index{instance="a",group="0"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="1"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="2"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="3"}', values: '1000+50x19 1950x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateNodeDown",alertstate="firing",instance="c",job="quorate",severity="warn"}', value: 1}
      - expr: 'ALERTS{alertstate="firing",alertname!="QuorateNodeDown"}'
        eval_time: 17m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateNoSpareNode",alertstate="firing",group="0",severity="page"}', value: 1}

  - name: one of five nodes is lost, and a sixth is a learner that copies the state
    interval: 15s
    input_series:
      - {series: 'quorate_raft_role{instance="a",group="0",role="leader"}', values: '1x120'}
      - {series: 'quorate_raft_voter{instance="a",group="0",node="6"}', values: '0x120'}
      - {series: 'quorate_raft_commit_index{instance="a",group="0"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="1"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="2"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="3"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="4"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="5"}', values: '0x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="6"}', values: '0x120'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname="QuorateNoSpareNode"}[30m])', eval_time: 30m}

  - name: a learner is no spare in group 0, and a long move is no loss in group 1
    interval: 15s
    input_series:
      - {series: 'quorate_raft_role{instance="a",group="0",role="leader"}', values: '1x120'}
      - {series: 'quorate_raft_commit_index{instance="a",group="0"}', values: '1000+50x120'}
      - {series: 'quorate_raft_voter{instance="a",group="0",node="4"}', values: '0x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="1"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="2"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="3"}', values: '0x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="4"}', values: '1000+50x120'}
      - {series: 'quorate_raft_role{instance="a",group="1",role="leader"}', values: '1x120'}
      - {series: 'quorate_raft_commit_index{instance="a",group="1"}', values: '1000+50x120'}
      - {series: 'quorate_raft_voter{instance="a",group="1",node="4"}', values: '0x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="1",node="1"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="1",node="2"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="1",node="3"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="1",node="4"}', values: '0x120'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateNoSpareNode",alertstate="firing",group="0",severity="page"}', value: 1}

  - name: all replicas of a group are down, while in another cluster it has only moved
    interval: 15s
    input_series:
      - {series: 'quorate_groups{cluster="one",instance="a"}', values: '2x60'}
      - {series: 'quorate_raft_role{cluster="one",instance="a",group="0",role="leader"}', values: '1x60'}
      - {series: 'quorate_raft_role{cluster="one",instance="b",group="1",role="leader"}', values: '1x19 stale'}
      - {series: 'quorate_groups{cluster="two",instance="a"}', values: '2x60'}
      - {series: 'quorate_raft_role{cluster="two",instance="a",group="0",role="leader"}', values: '1x60'}
      - {series: 'quorate_raft_role{cluster="two",instance="b",group="1",role="leader"}', values: '1x19 stale'}
      - {series: 'quorate_raft_role{cluster="two",instance="a",group="1",role="leader"}', values: '_x20 1x40'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateGroupsDown",alertstate="firing",cluster="one",severity="page"}', value: 1}

  - name: a node is unfit to lead, and commits have resumed
    interval: 15s
    input_series:
      - {series: 'quorate_alarm{cluster="one",instance="a",name="node_unfit"}', values: '1x10'}
      - {series: 'quorate_alarm{cluster="one",instance="b",name="commits_stalled"}', values: '1 0x9'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateCannotServe",alertstate="firing",cluster="one",name="node_unfit",severity="page"}', value: 1}

  - name: a decided commit waits
    interval: 15s
    input_series:
      - {series: 'quorate_alarm{cluster="one",instance="a",name="transaction_waiting"}', values: '1x10'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateTransactionWaiting",alertstate="firing",cluster="one",severity="page"}', value: 1}

  - name: one disk hangs, and another has recovered
    interval: 15s
    input_series:
      - {series: 'quorate_alarm{cluster="one",instance="a",name="disk_stalled"}', values: '1x10'}
      - {series: 'quorate_alarm{cluster="one",instance="b",name="disk_stalled"}', values: '1 0x9'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateDiskStalled",alertstate="firing",cluster="one",instance="a",severity="page"}', value: 1}

  - name: a disk fills up
    interval: 15s
    input_series:
      - {series: 'quorate_alarm{cluster="one",instance="a",name="disk_filling"}', values: '1x10 0x20'}
      - {series: 'quorate_alarm{cluster="one",instance="a",name="disk_full"}', values: '0x10 1x20'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateDiskFilling",alertstate="firing",cluster="one",instance="a",severity="page"}', value: 1}

  - name: a dead service has one alert, whether it is scraped or not
    interval: 15s
    input_series:
      - {series: 'quorate_alarm{cluster="one",instance="a",name="service_failing"}', values: '1x30'}
      - {series: 'quorate_alarm{cluster="two",instance="a",name="service_failing"}', values: '1x30'}
      - {series: 'up{cluster="two",instance="s",job="quorate-services"}', values: '0x30'}
    promql_expr_test:
      - expr: 'count by (alertname, alertstate, cluster) (ALERTS)'
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="QuorateNodesReportService",alertstate="firing",cluster="one"}', value: 1}
          - {labels: '{alertname="QuorateServiceDown",alertstate="firing",cluster="two"}', value: 1}

  - name: a zone is down, while in another cluster one node is cut off
    interval: 15s
    input_series:
      - {series: 'quorate_alarm{cluster="one",instance="a",name="zone_down"}', values: '1x140'}
      - {series: 'quorate_alarm{cluster="one",instance="a",name="voters_missing"}', values: '1x59 0x80'}
      - {series: 'quorate_alarm{cluster="one",instance="b",name="voters_missing"}', values: '0x63 1x76'}
      - {series: 'quorate_alarm{cluster="two",instance="a",name="zone_down"}', values: '1x140'}
      - {series: 'quorate_alarm{cluster="two",instance="b",name="zone_down"}', values: '0x140'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 32m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateZoneDown",alertstate="firing",cluster="one",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateVotersMissing",alertstate="firing",cluster="one",severity="warn"}', value: 1}

  - name: a move keeps failing, and one zone has a majority
    interval: 15s
    input_series:
      - {series: 'quorate_alarm{cluster="one",instance="a",name="placement_blocked"}', values: '1x60 0x8 1x70'}
      - {series: 'quorate_alarm{cluster="one",instance="a",name="zone_majority"}', values: '1x140'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 32m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuoratePlacementBlocked",alertstate="firing",cluster="one",severity="warn"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateZoneMajority",alertstate="firing",cluster="one",severity="warn"}', value: 1}

  - name: a clock stays wrong
    interval: 15s
    input_series:
      - {series: 'quorate_alarm{cluster="one",instance="a",name="clock_wrong"}', values: '1x40'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateClockWrong",alertstate="firing",cluster="one",severity="warn"}', value: 1}

  - name: logins stay at risk for longer than a rolling restart
    interval: 15s
    input_series:
      - {series: 'quorate_alarm{cluster="one",instance="a",name="logins_at_risk"}', values: '1x80'}
      - {series: 'quorate_alarm{cluster="two",instance="a",name="logins_at_risk"}', values: '1x40 0x39'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateLoginsAtRisk",alertstate="firing",cluster="one",severity="warn"}', value: 1}

  - name: scheduled records stay overdue
    interval: 15s
    input_series:
      - {series: 'quorate_alarm{cluster="one",instance="a",name="schedule_blocked"}', values: '1x40'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateScheduleBlocked",alertstate="firing",cluster="one",severity="warn"}', value: 1}

  - name: a cluster of one node never has a spare one, and that is no news
    interval: 15s
    input_series:
      - {series: 'quorate_raft_role{instance="a",group="0",role="leader"}', values: '1x120'}
      - {series: 'quorate_raft_commit_index{instance="a",group="0"}', values: '1000+50x120'}
      - {series: 'quorate_raft_matched_index{instance="a",group="0",node="1"}', values: '1000+50x120'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS[30m])', eval_time: 30m}

  - name: a node that ends again and again
    interval: 15s
    input_series:
      - {series: 'process_cpu_seconds_total{job="quorate",instance="a"}', values: '0+1x20 0+1x20 0+1x20 0+1x20'}
      - {series: 'process_cpu_seconds_total{job="quorate",instance="b"}', values: '0+1x20 0+1x20 0+1x41'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 15m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateNodeRestarts",alertstate="firing",instance="a",job="quorate",severity="warn"}', value: 1}

  - name: a new leader every two minutes
    interval: 2m
    input_series:
      - {series: 'quorate_raft_term{instance="a",group="0"}', values: '3x15 4+1x20'}
      - {series: 'quorate_raft_term{instance="a",group="1"}', values: '3x15 4+1x4 8x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 48m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 52m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateLeaderChanges",alertstate="firing",group="0",severity="warn"}', value: 1}

  - name: appends that nobody can confirm
    interval: 15s
    input_series:
      - {series: 'quorate_append_duration_seconds_count{instance="a",outcome="appended"}', values: '0+1000x80'}
      - {series: 'quorate_append_duration_seconds_count{instance="a",outcome="refused"}', values: '0+900x80'}
      - {series: 'quorate_append_duration_seconds_count{instance="a",outcome="unknown"}', values: '0x19 0+100x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateAppendsUnanswered",alertstate="firing",severity="page"}', value: 1}

  - name: more appends than the cluster can write
    interval: 15s
    input_series:
      - {series: 'quorate_admission_refused_total{instance="a"}', values: '0x19 0+10x80'}
      # A burst now and then.
      - {series: 'quorate_admission_refused_total{instance="b"}', values: '0x19 500x19 1000x19 1500x19 2000x19'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 17m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateAppendsRefused",alertstate="firing",instance="a",severity="warn"}', value: 1}

  - name: a slow disk, and one with a slow minute
    interval: 15s
    input_series:
      - {series: 'quorate_log_store_sync_duration_seconds_bucket{instance="a",le="0.0512"}', values: '0+95x120'}
      - {series: 'quorate_log_store_sync_duration_seconds_bucket{instance="a",le="0.1024"}', values: '0+96x120'}
      - {series: 'quorate_log_store_sync_duration_seconds_bucket{instance="a",le="1.0"}', values: '0+100x120'}
      - {series: 'quorate_log_store_sync_duration_seconds_bucket{instance="a",le="+Inf"}', values: '0+100x120'}
      - {series: 'quorate_log_store_sync_duration_seconds_bucket{instance="b",le="0.0512"}', values: '0+100x40 4000x3 4100+100x74'}
      - {series: 'quorate_log_store_sync_duration_seconds_bucket{instance="b",le="0.1024"}', values: '0+100x40 4000x3 4100+100x74'}
      - {series: 'quorate_log_store_sync_duration_seconds_bucket{instance="b",le="1.0"}', values: '0+100x120'}
      - {series: 'quorate_log_store_sync_duration_seconds_bucket{instance="b",le="+Inf"}', values: '0+100x120'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateSlowSyncs",alertstate="firing",instance="a",severity="warn"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing",instance="b"}', eval_time: 25m}

  - name: a killed service is down, a frozen one hangs, and a restart is quiet
    interval: 15s
    input_series:
      - {series: 'up{job="quorate-services",instance="a"}', values: '1x7 0x33'}
      - {series: 'scrape_duration_seconds{job="quorate-services",instance="a"}', values: '0.001x40'}
      - {series: 'quorate_service_info{instance="a",service="kafka"}', values: '1x7 stale'}
      - {series: 'up{job="quorate-services",instance="b"}', values: '1x7 0x33'}
      - {series: 'scrape_duration_seconds{job="quorate-services",instance="b"}', values: '0.001x7 10x33'}
      - {series: 'quorate_service_info{instance="b",service="mirror"}', values: '1x7 stale'}
      - {series: 'up{job="quorate-services",instance="never"}', values: '0x40'}
      - {series: 'scrape_duration_seconds{job="quorate-services",instance="never"}', values: '0.001x40'}
      - {series: 'up{job="quorate-services",instance="restarted"}', values: '1x7 0x2 1x30'}
      - {series: 'scrape_duration_seconds{job="quorate-services",instance="restarted"}', values: '0.001x40'}
      - {series: 'quorate_service_info{instance="restarted",service="http"}', values: '1x7 stale _x2 1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m45s
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateServiceDown",alertstate="firing",instance="never",severity="page"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateServiceDown",alertstate="firing",instance="never",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceDown",alertstate="firing",instance="a",service="kafka",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceHangs",alertstate="firing",instance="b",service="mirror",severity="page"}', value: 1}

  - name: the only archiver leaves the targets, and one of two gateways does
    interval: 15s
    input_series:
      - {series: 'up{job="quorate-services",instance="a"}', values: '1x7 stale'}
      - {series: 'quorate_service_info{instance="a",service="archiver"}', values: '1x7 stale'}
      - {series: 'up{job="quorate-services",instance="b"}', values: '1x7 stale'}
      - {series: 'quorate_service_info{instance="b",service="kafka"}', values: '1x7 stale'}
      - {series: 'up{job="quorate-services",instance="c"}', values: '1x280'}
      - {series: 'quorate_service_info{instance="c",service="kafka"}', values: '1x280'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateServiceGone",alertstate="firing",service="archiver",severity="page"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 65m
        exp_samples: []

  - name: a service without progress or readiness is reported, unless it names a cause
    interval: 15s
    input_series:
      - {series: 'quorate_service_last_progress_timestamp_seconds{instance="a",service="mirror"}', values: '0+15x8 120x60'}
      - {series: 'quorate_service_last_progress_timestamp_seconds{instance="b",service="archiver"}', values: '0x70'}
      - {series: 'quorate_archiver_interval_seconds{instance="b"}', values: '300x70'}
      - {series: 'quorate_service_last_progress_timestamp_seconds{instance="c",service="kafka"}', values: '0x70'}
      - {series: 'quorate_service_ready{instance="c",service="kafka"}', values: '0x70'}
      - {series: 'quorate_service_problem{instance="c",service="kafka",cause="cluster_unreachable"}', values: '1x70'}
      - {series: 'quorate_service_last_progress_timestamp_seconds{instance="d",service="kafka"}', values: '0+15x70'}
      - {series: 'quorate_service_ready{instance="d",service="kafka"}', values: '1x11 0x58'}
      - {series: 'quorate_service_problem{instance="d",service="kafka",cause="other"}', values: '0x70'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateServiceClusterUnreachable",alertstate="firing",instance="c",service="kafka",cause="cluster_unreachable",severity="page"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateServiceClusterUnreachable",alertstate="firing",instance="c",service="kafka",cause="cluster_unreachable",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceStalled",alertstate="firing",instance="a",service="mirror",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceNotReady",alertstate="firing",instance="d",service="kafka",severity="page"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateServiceClusterUnreachable",alertstate="firing",instance="c",service="kafka",cause="cluster_unreachable",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceStalled",alertstate="firing",instance="a",service="mirror",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceNotReady",alertstate="firing",instance="d",service="kafka",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceStalled",alertstate="firing",instance="b",service="archiver",severity="page"}', value: 1}

  - name: each cause has one alert, after a minute
    interval: 15s
    input_series:
      - {series: 'quorate_service_problem{instance="a",service="archiver",cause="credential_file"}', values: '0x3 1x8 0x4'}
      - {series: 'quorate_service_problem{instance="a",service="archiver",cause="certificate_expired"}', values: '0x3 1x8 0x4'}
      - {series: 'quorate_service_problem{instance="a",service="archiver",cause="cluster_credentials"}', values: '0x3 1x8 0x4'}
      - {series: 'quorate_service_problem{instance="a",service="archiver",cause="other_site_credentials"}', values: '0x3 1x8 0x4'}
      - {series: 'quorate_service_problem{instance="a",service="archiver",cause="cluster_permissions"}', values: '0x3 1x8 0x4'}
      - {series: 'quorate_service_problem{instance="a",service="archiver",cause="other_site_permissions"}', values: '0x3 1x8 0x4'}
      - {series: 'quorate_service_problem{instance="a",service="archiver",cause="cluster_unreachable"}', values: '0x3 1x8 0x4'}
      - {series: 'quorate_service_problem{instance="a",service="archiver",cause="other_site_unreachable"}', values: '0x3 1x8 0x4'}
      - {series: 'quorate_service_problem{instance="a",service="archiver",cause="store_credentials"}', values: '0x3 1x8 0x4'}
      - {series: 'quorate_service_problem{instance="a",service="archiver",cause="store_unreachable"}', values: '0x3 1x8 0x4'}
      - {series: 'quorate_service_problem{instance="a",service="archiver",cause="store_full"}', values: '0x3 1x8 0x4'}
      - {series: 'quorate_service_problem{instance="a",service="archiver",cause="damage"}', values: '0x3 1x8 0x4'}
      - {series: 'quorate_service_problem{instance="a",service="archiver",cause="other"}', values: '0x3 1x8 0x4'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m45s
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateServiceCredentialFile",alertstate="firing",instance="a",service="archiver",cause="credential_file",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceCertificateExpired",alertstate="firing",instance="a",service="archiver",cause="certificate_expired",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceCredentialsRefused",alertstate="firing",instance="a",service="archiver",cause="cluster_credentials",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceCredentialsRefused",alertstate="firing",instance="a",service="archiver",cause="other_site_credentials",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceLacksPermission",alertstate="firing",instance="a",service="archiver",cause="cluster_permissions",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceLacksPermission",alertstate="firing",instance="a",service="archiver",cause="other_site_permissions",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceClusterUnreachable",alertstate="firing",instance="a",service="archiver",cause="cluster_unreachable",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceOtherSiteUnreachable",alertstate="firing",instance="a",service="archiver",cause="other_site_unreachable",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateStoreCredentialsRefused",alertstate="firing",instance="a",service="archiver",cause="store_credentials",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateStoreUnreachable",alertstate="firing",instance="a",service="archiver",cause="store_unreachable",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateStoreFull",alertstate="firing",instance="a",service="archiver",cause="store_full",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceFoundDamage",alertstate="firing",instance="a",service="archiver",cause="damage",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceFailing",alertstate="firing",instance="a",service="archiver",cause="other",severity="page"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m30s
        exp_samples: []

  - name: certificates of services expire in 15 days, 13 days and one day
    interval: 15s
    input_series:
      - {series: 'quorate_service_credential_expiry_timestamp_seconds{instance="a",service="http",credential="certificate"}', values: '1296000x10'}
      - {series: 'quorate_service_credential_expiry_timestamp_seconds{instance="b",service="http",credential="certificate"}', values: '1123200x10'}
      - {series: 'quorate_service_credential_expiry_timestamp_seconds{instance="c",service="http",credential="certificate"}', values: '86400x10'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateServiceCredentialExpires",alertstate="firing",instance="b",service="http",credential="certificate",severity="warn"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceCredentialExpires",alertstate="firing",instance="c",service="http",credential="certificate",severity="warn"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateServiceCredentialExpiresNow",alertstate="firing",instance="c",service="http",credential="certificate",severity="page"}', value: 1}

  - name: a service restarts three times
    interval: 15s
    input_series:
      - {series: 'quorate_service_start_timestamp_seconds{instance="a",service="mirror"}', values: '0x3 60x3 120x3 180x3'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m45s
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateServiceRestarts",alertstate="firing",instance="a",service="mirror",severity="warn"}', value: 1}

  - name: a stopped Kafka group is reported across a change of gateways, and busy, recovering and idle ones are not
    interval: 15s
    input_series:
      - {series: 'quorate_kafka_consumer_lag_records{instance="a",consumer_group="stopped",topic="orders"}', values: '0+10x29 stale'}
      - {series: 'quorate_kafka_consumer_lag_seconds{instance="a",consumer_group="stopped",topic="orders"}', values: '0+15x29 stale'}
      - {series: 'quorate_kafka_consumer_lag_records{instance="b",consumer_group="stopped",topic="orders"}', values: '_x30 300+10x50'}
      - {series: 'quorate_kafka_consumer_lag_seconds{instance="b",consumer_group="stopped",topic="orders"}', values: '_x30 450+15x50'}
      - {series: 'quorate_kafka_consumer_lag_records{instance="b",consumer_group="busy",topic="orders"}', values: '0+10x80'}
      - {series: 'quorate_kafka_consumer_lag_seconds{instance="b",consumer_group="busy",topic="orders"}', values: '5x80'}
      - {series: 'quorate_kafka_consumer_lag_records{instance="b",consumer_group="recovering",topic="orders"}', values: '9000-10x80'}
      - {series: 'quorate_kafka_consumer_lag_seconds{instance="b",consumer_group="recovering",topic="orders"}', values: '3600x80'}
      - {series: 'quorate_kafka_consumer_lag_records{instance="b",consumer_group="idle",topic="orders"}', values: '50x80'}
      - {series: 'quorate_kafka_consumer_lag_seconds{instance="b",consumer_group="idle",topic="orders"}', values: '3600+15x80'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateConsumerLagGrowing",alertstate="firing",consumer_group="stopped",topic="orders",severity="warn"}', value: 1}

  - name: the workers of a cursor stop
    interval: 15s
    input_series:
      - {series: 'quorate_cursor_lag_records{instance="a",group="0"}', values: '0+10x80'}
      - {series: 'quorate_cursor_lag_seconds{instance="a",group="0"}', values: '0+15x80'}
      - {series: 'quorate_cursor_lag_records{instance="a",group="1"}', values: '0+10x80'}
      - {series: 'quorate_cursor_lag_seconds{instance="a",group="1"}', values: '2x80'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 17m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateCursorLagGrowing",alertstate="firing",group="0",severity="warn"}', value: 1}

  - name: a gateway may not view all topics
    interval: 15s
    input_series:
      - {series: 'quorate_kafka_consumer_lag_incomplete{instance="a",reason="permission"}', values: '1x130'}
      - {series: 'quorate_kafka_consumer_lag_incomplete{instance="a",reason="limit"}', values: '0x130'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 29m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 31m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateConsumerLagIncomplete",alertstate="firing",reason="permission",severity="info"}', value: 1}

  - name: one replica can't keep up, another one is a moment behind
    interval: 15s
    input_series:
      - {series: 'quorate_raft_commit_index{instance="a",group="0"}', values: '1000+5000x120'}
      - {series: 'quorate_raft_applied_index{instance="a",group="0"}', values: '1000+5000x120'}
      - {series: 'quorate_raft_applied_index{instance="b",group="0"}', values: '1000x3 1000+5000x116'}
      - {series: 'quorate_raft_applied_index{instance="c",group="0"}', values: '1000+3000x120'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 18m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateReplicaBehind",alertstate="firing",group="0",instance="c",severity="warn"}', value: 1}

  - name: a replica that can't prove its age, and one that sends linearizable readers to the leader
    interval: 15s
    input_series:
      - {series: 'quorate_read_duration_seconds_count{instance="a",level="bounded",outcome="ok"}', values: '0+90x60'}
      - {series: 'quorate_read_duration_seconds_count{instance="a",level="bounded",outcome="too_stale"}', values: '0+5x60'}
      - {series: 'quorate_read_duration_seconds_count{instance="a",level="bounded",outcome="marked"}', values: '0+5x60'}
      - {series: 'quorate_read_duration_seconds_count{instance="b",level="bounded",outcome="ok"}', values: '0+90x60'}
      - {series: 'quorate_read_duration_seconds_count{instance="b",level="linearizable",outcome="not_leader"}', values: '0+90x60'}
      # Nobody reads here, so nothing proves an age.
      - {series: 'quorate_read_duration_seconds_count{instance="c",level="bounded",outcome="ok"}', values: '5x60'}
      - {series: 'quorate_read_age_seconds{instance="c",group="0"}', values: '100+15x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateReadsStale",alertstate="firing",instance="a",severity="warn"}', value: 1}

  - name: a disk that lost entries, and a node that is refused
    interval: 15s
    input_series:
      - {series: 'quorate_peer_lost_confirmed_total{instance="a"}', values: '0x19 1x100'}
      - {series: 'quorate_peer_refused_callers_total{instance="a"}', values: '0x19 1x100'}
      - {series: 'quorate_peer_refused_callers_total{instance="b"}', values: '0x19 1x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateConfirmedEntriesLost",alertstate="firing",instance="a",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateNodeRefused",alertstate="firing",severity="warn"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25m}

  - name: certificates that end
    interval: 15s
    input_series:
      # Two weeks and five minutes; two days and five minutes; renewed in time.
      - {series: 'quorate_tls_certificate_valid_seconds{instance="a"}', values: '1209900-15x100'}
      - {series: 'quorate_tls_certificate_valid_seconds{instance="b"}', values: '173100-15x100'}
      - {series: 'quorate_tls_certificate_valid_seconds{instance="c"}', values: '1209000-15x10 157680000-15x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 14m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateCertificateExpires",alertstate="firing",instance="b",severity="warn"}', value: 1}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 17m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateCertificateExpires",alertstate="firing",instance="a",severity="warn"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateCertificateExpires",alertstate="firing",instance="b",severity="warn"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateCertificateExpiresNow",alertstate="firing",instance="b",severity="page"}', value: 1}

  - name: credentials in use that expire
    interval: 15s
    input_series:
      # 20 days; two days and five minutes; a refusal that lasts 45 seconds.
      - {series: 'quorate_credential_valid_seconds{cluster="c",instance="a",kind="token"}', values: '1728000-15x100'}
      - {series: 'quorate_credential_valid_seconds{cluster="c",instance="b",kind="certificate"}', values: '173100-15x100'}
      - {series: 'quorate_alarm{cluster="c",instance="a",name="credential_expired"}', values: '0x7 1x2 0x90'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateCredentialExpired",alertstate="firing",cluster="c",severity="page"}', value: 1}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 14m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateCredentialExpires",alertstate="firing",cluster="c",kind="token",severity="warn"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateCredentialExpires",alertstate="firing",cluster="c",kind="certificate",severity="warn"}', value: 1}
      - expr: 'ALERTS{alertstate="firing",severity="page"}'
        eval_time: 17m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateCredentialExpiresNow",alertstate="firing",cluster="c",kind="certificate",severity="page"}', value: 1}

  - name: nodes that don't trust each other, and a stranger at the port for clients
    interval: 15s
    input_series:
      - {series: 'quorate_tls_handshakes_failed_total{instance="a",port="peer"}', values: '0x19 0+1x80'}
      - {series: 'quorate_tls_handshakes_failed_total{instance="a",port="client"}', values: '0+1x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 17m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateNodesNotTrusted",alertstate="firing",instance="a",port="peer",severity="warn"}', value: 1}

  - name: an upgrade and a port that are forgotten, and others that take some hours
    interval: 5m
    input_series:
      - {series: 'quorate_build_info{instance="a",cluster="one",version="0.2.0"}', values: '1x48 stale'}
      - {series: 'quorate_build_info{instance="a",cluster="one",version="0.3.0"}', values: '_x49 1x105'}
      - {series: 'quorate_build_info{instance="b",cluster="one",version="0.3.0"}', values: '1x155'}
      - {series: 'quorate_build_info{instance="c",cluster="two",version="0.2.0"}', values: '1x155'}
      - {series: 'quorate_build_info{instance="d",cluster="two",version="0.3.0"}', values: '1x155'}
      - {series: 'quorate_plaintext_accepted{instance="a",port="client"}', values: '1x155'}
      - {series: 'quorate_plaintext_accepted{instance="b",port="client"}', values: '1x155'}
      - {series: 'quorate_plaintext_accepted{instance="a",port="peer"}', values: '1x48 0x106'}
      - {series: 'quorate_plaintext_accepted{instance="a",port="http"}', values: '1x155'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 11h}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 13h
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateMixedVersions",alertstate="firing",cluster="two",severity="warn"}', value: 1}
          - {labels: 'ALERTS{alertname="QuoratePortOpen",alertstate="firing",port="client",severity="info"}', value: 1}

  - name: a dead archiver across a change of leader, next to a current archive and one without a limit
    interval: 15s
    input_series:
      # The limit is exceeded after 5:00. Node a leads until 7:00, and b from 7:30 on.
      - {series: 'quorate_archive_exposure_seconds{instance="a",archive="dead"}', values: '0+15x28 stale'}
      - {series: 'quorate_archive_exposure_seconds{instance="b",archive="dead"}', values: '_x30 450+15x30'}
      - {series: 'quorate_archive_exposure_limit_seconds{instance="a",archive="dead"}', values: '300x28 stale'}
      - {series: 'quorate_archive_exposure_limit_seconds{instance="b",archive="dead"}', values: '_x30 300x30'}
      - {series: 'quorate_archive_exposure_seconds{instance="b",archive="current"}', values: '65x60'}
      - {series: 'quorate_archive_exposure_limit_seconds{instance="b",archive="current"}', values: '300x60'}
      - {series: 'quorate_archive_exposure_seconds{instance="b",archive="once"}', values: '86400+15x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateArchiveBehind",alertstate="firing",archive="dead",severity="page"}', value: 1}

  - name: damage that lasts, and damage that is repaired at once
    interval: 15s
    input_series:
      - {series: 'quorate_damage_unrepaired{instance="a"}', values: '1x40'}
      - {series: 'quorate_damage_unrepaired{instance="b"}', values: '0x7 1 0x31'}
      - {series: 'quorate_alarm{instance="b",name="damage_repaired"}', values: '0x8 1x31'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateDataDamaged",alertstate="firing",instance="a",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateDamageRepaired",alertstate="firing",instance="b",name="damage_repaired",severity="warn"}', value: 1}

  - name: a gap until it is accepted, and damage until there is a new copy
    interval: 15s
    input_series:
      - {series: 'quorate_archive_gaps{instance="a",archive="one"}', values: '0x7 2x11 0x20'}
      - {series: 'quorate_archive_gaps{instance="a",archive="two"}', values: '0x40'}
      - {series: 'quorate_archive_damaged{instance="a",archive="one"}', values: '0x40'}
      - {series: 'quorate_archive_damaged{instance="a",archive="two"}', values: '0x7 1x11 0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 3m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateArchiveGap",alertstate="firing",archive="one",severity="warn"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateArchiveDamaged",alertstate="firing",archive="two",severity="warn"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 7m}

  - name: an archive that can't be read and a forgotten one, until both are fixed
    interval: 15s
    input_series:
      - {series: 'quorate_alarm{cluster="one",instance="a",name="archive_unverified"}', values: '1x10 0x20'}
      - {series: 'quorate_alarm{cluster="one",instance="a",name="archive_forgotten"}', values: '1x10 0x20'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateArchiveUnverified",alertstate="firing",cluster="one",severity="warn"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateArchiveForgotten",alertstate="firing",cluster="one",severity="warn"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 6m}

  - name: a link whose source went back in time, until a history is chosen
    interval: 15s
    input_series:
      - {series: 'quorate_alarm{cluster="one",instance="a",name="link_diverged"}', values: '1x10 0x20'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateLinkDiverged",alertstate="firing",cluster="one",severity="page"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 6m}

  - name: a link that copies a part of a topic, until it is extended
    interval: 15s
    input_series:
      - {series: 'quorate_alarm{cluster="one",instance="a",name="link_partial"}', values: '1x10 0x20'}
      - {series: 'quorate_alarm{cluster="one",instance="a",name="archive_partial"}', values: '0x30'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateTopicCopiedInPart",alertstate="firing",cluster="one",name="link_partial",severity="warn"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 6m}

  - name: a link that is old, one that a node has no proof for, a restarted node, and a link without a limit
    interval: 15s
    input_series:
      - {series: 'quorate_link_age_seconds{instance="a",link="old"}', values: '0+15x60'}
      - {series: 'quorate_link_age_limit_seconds{instance="a",link="old"}', values: '60x60'}
      - {series: 'quorate_link_age_seconds{instance="a",link="unproven"}', values: '0.2x60'}
      - {series: 'quorate_link_age_limit_seconds{instance="a",link="unproven"}', values: '60x60'}
      - {series: 'quorate_link_age_unknown{instance="b",link="unproven"}', values: '1x60'}
      - {series: 'quorate_link_age_limit_seconds{instance="b",link="unproven"}', values: '60x60'}
      - {series: 'quorate_link_age_unknown{instance="a",link="restarted"}', values: '0x10 1x2 0x46'}
      - {series: 'quorate_link_age_limit_seconds{instance="a",link="restarted"}', values: '60x60'}
      - {series: 'quorate_link_age_unknown{instance="a",link="lax"}', values: '1x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateLinkBehind",alertstate="firing",link="old",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateLinkBehind",alertstate="firing",link="unproven",severity="page"}', value: 1}

  - name: a source without contact, and a mirror that has skipped records
    interval: 15s
    input_series:
      - {series: 'quorate_link_silence_seconds{instance="a",link="lost"}', values: '0+15x60'}
      - {series: 'quorate_link_silence_limit_seconds{instance="a",link="lost"}', values: '60x60'}
      - {series: 'quorate_link_silence_seconds{instance="a",link="lax"}', values: '0+15x60'}
      - {series: 'quorate_alarm{cluster="one",instance="b",name="link_skipped"}', values: '0x30 1x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateLinkSilent",alertstate="firing",link="lost",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="QuorateLinkSkippedRecords",alertstate="firing",cluster="one",severity="warn"}', value: 1}

  - name: a table near its limit
    interval: 1m
    input_series:
      - {series: 'quorate_table_fullest_ratio{instance="a",group="0"}', values: '0.5x20'}
      - {series: 'quorate_table_fullest_ratio{instance="a",group="1"}', values: '0.95x20'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateTableNearlyFull",alertstate="firing",group="1",severity="warn"}', value: 1}

  - name: a source that waits for its mirror, and a forced promotion
    interval: 1m
    input_series:
      - {series: 'quorate_link_unconfirmed_seconds{instance="a",link="one"}', values: '0 60+60x9 0x60'}
      - {series: 'quorate_link_loss_limit_seconds{instance="a",link="one"}', values: '30x70'}
      - {series: 'quorate_link_role{instance="a",link="one",role="forced"}', values: '0x70'}
      - {series: 'quorate_link_role{instance="a",link="two",role="forced"}', values: '1x70'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateLinkRefusesAppends",alertstate="firing",link="one",severity="page"}', value: 1}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 65m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateLinkNotRejoined",alertstate="firing",link="two",severity="warn"}', value: 1}
