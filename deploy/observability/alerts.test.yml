# Run with `promtool test rules alerts.test.yml`. Each alert must fire when it should, stay quiet
# when it should not fire, and clear. A check counts the firing instances of one alert at one time.
# Series have one value per minute or per 15 seconds.
rule_files: [alerts.yml]
evaluation_interval: 15s

tests:
  - name: a broker is down for five minutes, and a foreign job permanently
    interval: 1m
    input_series:
      - { series: 'up{job="relevo", instance="a"}', values: '1 1 0x4 1x5' }
      - { series: 'up{job="relevo", instance="b"}', values: '1x12' }
      - { series: 'up{job="node", instance="a"}', values: '0x12' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoBrokerDown", alertstate="firing"}) or vector(0)
        eval_time: 1m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoBrokerDown", alertstate="firing"}) or vector(0)
        eval_time: 2m30s
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoBrokerDown", alertstate="firing"}) or vector(0)
        eval_time: 3m30s
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoBrokerDown", alertstate="firing"}) or vector(0)
        eval_time: 7m30s
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a broker misses two scrapes
    interval: 15s
    input_series:
      - { series: 'up{job="relevo", instance="a"}', values: '1x4 0x1 1x20' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoBrokerDown", alertstate="firing"}) or vector(0)
        eval_time: 1m30s
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoBrokerDown", alertstate="firing"}) or vector(0)
        eval_time: 3m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: nothing is scraped
    interval: 1m
    input_series:
      - { series: 'relevo_build_info{job="relevo", instance="a", version="1"}', values: '_x9 1x5' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoNotScraped", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoNotScraped", alertstate="firing"}) or vector(0)
        eval_time: 6m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoNotScraped", alertstate="firing"}) or vector(0)
        eval_time: 10m30s
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: one broker restarts every two minutes for a while, another one once
    interval: 1m
    input_series:
      - {
          series: 'process_start_time_seconds{job="relevo", instance="a"}',
          values: '0 0 60 60 120 120 180x40',
        }
      - { series: 'process_start_time_seconds{job="relevo", instance="b"}', values: '0x4 300x40' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoBrokerRestarting", alertstate="firing"}) or vector(0)
        eval_time: 5m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoBrokerRestarting", alertstate="firing"}) or vector(0)
        eval_time: 7m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoBrokerRestarting", alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: an event loop is busy for half an hour
    interval: 1m
    input_series:
      - {
          series: 'nodejs_eventloop_utilization{job="relevo", instance="a"}',
          values: '0.2x5 0.99x30 0.2x20',
        }
      - { series: 'nodejs_eventloop_utilization{job="relevo", instance="b"}', values: '0.8x55' }
      - { series: 'nodejs_eventloop_utilization{job="shop", instance="c"}', values: '1x55' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoEventLoopBusy", alertstate="firing"}) or vector(0)
        eval_time: 12m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoEventLoopBusy", alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoEventLoopBusy", alertstate="firing"}) or vector(0)
        eval_time: 45m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: one clock is a day behind for five minutes, and two nodes report it
    interval: 1m
    input_series:
      - series: 'relevo_clock_offset_seconds{job="relevo", instance="a", node_id="1"}'
        values: '0x12'
      - series: 'relevo_clock_offset_seconds{job="relevo", instance="a", node_id="2"}'
        values: '_ _ -86400x4 stale'
      - series: 'relevo_clock_offset_seconds{job="relevo", instance="b", node_id="2"}'
        values: '0 0 -86400x4 0x5'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoClockWrong", alertstate="firing"}) or vector(0)
        eval_time: 1m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoClockWrong", alertstate="firing", node_id="2"}) or vector(0)
        eval_time: 5m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoClockWrong", alertstate="firing"}) or vector(0)
        eval_time: 9m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a container is nearly full
    interval: 1m
    input_series:
      - {
          series: 'process_resident_memory_bytes{job="relevo", instance="a"}',
          values: '500 950x10 500x5',
        }
      - { series: 'process_memory_limit_bytes{job="relevo", instance="a"}', values: '1000x20' }
      - { series: 'process_resident_memory_bytes{job="relevo", instance="b"}', values: '800x20' }
      - { series: 'process_memory_limit_bytes{job="relevo", instance="b"}', values: '1000x20' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoMemoryNearLimit", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoMemoryNearLimit", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoMemoryNearLimit", alertstate="firing"}) or vector(0)
        eval_time: 13m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a broker is near its limit of open files
    interval: 1m
    input_series:
      - { series: 'process_open_fds{job="relevo", instance="a"}', values: '100 890x10 100x5' }
      - { series: 'process_max_fds{job="relevo", instance="a"}', values: '1024x20' }
      - { series: 'process_open_fds{job="relevo", instance="b"}', values: '890x20' }
      - { series: 'process_max_fds{job="relevo", instance="b"}', values: '0x20' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoOpenFilesNearLimit", alertstate="firing"}) or vector(0)
        eval_time: 2m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoOpenFilesNearLimit", alertstate="firing"}) or vector(0)
        eval_time: 5m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoOpenFilesNearLimit", alertstate="firing"}) or vector(0)
        eval_time: 13m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: clients overload a broker's thread
    interval: 1m
    input_series:
      - { series: 'relevo_overloaded{instance="a", resource="thread"}', values: '0 1x10 0x5' }
      - series: 'relevo_thread_request_ratio{instance="a", request="Kafka Metadata"}'
        values: '0.8x15'
      - series: 'relevo_thread_request_ratio{instance="a", request="Kafka Fetch"}'
        values: '0.1x15'
    alert_rule_test:
      - alertname: RelevoBrokerOverloaded
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, resource: thread }
            exp_annotations:
              summary: Clients overload a (thread)
              description: >-
                Clients wait for the broker. Its costliest request is Kafka Metadata. `relevo doctor`
                and the console name the clients: slow them down, or add brokers.
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoBrokerOverloaded", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoBrokerOverloaded", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoBrokerOverloaded", alertstate="firing"}) or vector(0)
        eval_time: 13m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a heap is nearly full
    interval: 1m
    input_series:
      - {
          series: 'nodejs_heap_size_used_bytes{job="relevo", instance="a"}',
          values: '500 950x10 500x5',
        }
      - { series: 'nodejs_heap_size_limit_bytes{job="relevo", instance="a"}', values: '1000x20' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoMemoryNearLimit", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoMemoryNearLimit", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoMemoryNearLimit", alertstate="firing"}) or vector(0)
        eval_time: 13m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoOfflinePartitions, the active controller counts some, then another one does
    interval: 1m
    input_series:
      - {
          series: 'relevo_controller_offline_partitions{job="relevo", instance="a"}',
          values: '0 2x2 0x10',
        }
      - {
          series: 'relevo_controller_offline_partitions{job="relevo", instance="b"}',
          values: '0x3 2x2 0x10',
        }
      - {
          series: 'relevo_controller_offline_partitions{job="relevo-b", instance="a"}',
          values: '0x20',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoOfflinePartitions", alertstate="firing"}) or vector(0)
        eval_time: 0m30s
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoOfflinePartitions", alertstate="firing"}) or vector(0)
        eval_time: 1m45s
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoOfflinePartitions", alertstate="firing"}) or vector(0)
        eval_time: 4m30s
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoOfflinePartitions", alertstate="firing"}) or vector(0)
        eval_time: 7m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoOfflinePartitions, a short time is not an alert
    interval: 15s
    input_series:
      - {
          series: 'relevo_controller_offline_partitions{job="relevo", instance="a"}',
          values: '0x2 3x1 0x10',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoOfflinePartitions", alertstate="firing"}) or vector(0)
        eval_time: 45s
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoOfflinePartitions", alertstate="firing"}) or vector(0)
        eval_time: 1m15s
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoUnderMinIsr, the active controller counts some, then another one does
    interval: 1m
    input_series:
      - {
          series: 'relevo_controller_under_min_isr_partitions{job="relevo", instance="a"}',
          values: '0 2x2 0x10',
        }
      - {
          series: 'relevo_controller_under_min_isr_partitions{job="relevo", instance="b"}',
          values: '0x3 2x2 0x10',
        }
      - {
          series: 'relevo_controller_under_min_isr_partitions{job="relevo-b", instance="a"}',
          values: '0x20',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoUnderMinIsr", alertstate="firing"}) or vector(0)
        eval_time: 1m30s
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoUnderMinIsr", alertstate="firing"}) or vector(0)
        eval_time: 2m30s
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoUnderMinIsr", alertstate="firing"}) or vector(0)
        eval_time: 4m30s
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoUnderMinIsr", alertstate="firing"}) or vector(0)
        eval_time: 7m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoUnderMinIsr, a short time is not an alert
    interval: 15s
    input_series:
      - {
          series: 'relevo_controller_under_min_isr_partitions{job="relevo", instance="a"}',
          values: '0x2 3x1 0x10',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoUnderMinIsr", alertstate="firing"}) or vector(0)
        eval_time: 45s
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoUnderMinIsr", alertstate="firing"}) or vector(0)
        eval_time: 1m15s
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoUnderReplicated, the active controller counts some, then another one does
    interval: 1m
    input_series:
      - {
          series: 'relevo_controller_under_replicated_partitions{job="relevo", instance="a"}',
          values: '0 2x2 0x10',
        }
      - {
          series: 'relevo_controller_under_replicated_partitions{job="relevo", instance="b"}',
          values: '0x3 2x2 0x10',
        }
      - {
          series: 'relevo_controller_under_replicated_partitions{job="relevo-b", instance="a"}',
          values: '0x20',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoUnderReplicated", alertstate="firing"}) or vector(0)
        eval_time: 1m30s
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoUnderReplicated", alertstate="firing"}) or vector(0)
        eval_time: 2m30s
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoUnderReplicated", alertstate="firing"}) or vector(0)
        eval_time: 4m30s
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoUnderReplicated", alertstate="firing"}) or vector(0)
        eval_time: 7m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoUnderReplicated, a short time is not an alert
    interval: 15s
    input_series:
      - {
          series: 'relevo_controller_under_replicated_partitions{job="relevo", instance="a"}',
          values: '0x2 3x1 0x10',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoUnderReplicated", alertstate="firing"}) or vector(0)
        eval_time: 45s
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoUnderReplicated", alertstate="firing"}) or vector(0)
        eval_time: 1m15s
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoMovesStalled, moves run for long, and then one stalls
    interval: 1m
    input_series:
      - { series: 'relevo_controller_moves{job="relevo", instance="a"}', values: '4x30' }
      - {
          series: 'relevo_controller_moves_stalled{job="relevo", instance="a"}',
          values: '0x9 1x9 0x10',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoMovesStalled", alertstate="firing"}) or vector(0)
        eval_time: 14m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoMovesStalled", alertstate="firing"}) or vector(0)
        eval_time: 16m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoMovesStalled", alertstate="firing"}) or vector(0)
        eval_time: 22m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a log is damaged and copied again
    interval: 1m
    input_series:
      - { series: 'relevo_offline_replicas{job="relevo", instance="a"}', values: '0 1x5 0x5' }
      - { series: 'relevo_offline_replicas{job="relevo", instance="b"}', values: '0x11' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoDamagedReplicas", alertstate="firing"}) or vector(0)
        eval_time: 2m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoDamagedReplicas", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoDamagedReplicas", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: partitions are not handed back to their preferred leaders
    interval: 1m
    input_series:
      - {
          series: 'relevo_controller_not_preferred_partitions{job="relevo", instance="a"}',
          values: '0 4x20 0x5',
        }
      - { series: 'relevo_controller_brokers_fenced{job="relevo", instance="a"}', values: '0x30' }
      - {
          series: 'relevo_controller_under_replicated_partitions{job="relevo", instance="a"}',
          values: '0x30',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoLeadersImbalanced", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoLeadersImbalanced", alertstate="firing"}) or vector(0)
        eval_time: 15m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoLeadersImbalanced", alertstate="firing"}) or vector(0)
        eval_time: 23m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: partitions cannot be handed back while a broker is down or catching up
    interval: 1m
    input_series:
      - {
          series: 'relevo_controller_not_preferred_partitions{job="relevo", instance="a"}',
          values: '4x60',
        }
      - {
          series: 'relevo_controller_brokers_fenced{job="relevo", instance="a"}',
          values: '1x20 0x40',
        }
      - {
          series: 'relevo_controller_under_replicated_partitions{job="relevo", instance="a"}',
          values: '4x40 0x20',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoLeadersImbalanced", alertstate="firing"}) or vector(0)
        eval_time: 18m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoLeadersImbalanced", alertstate="firing"}) or vector(0)
        eval_time: 38m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoLeadersImbalanced", alertstate="firing"}) or vector(0)
        eval_time: 49m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoLeadersImbalanced", alertstate="firing"}) or vector(0)
        eval_time: 55m
        exp_samples: [{ labels: '{}', value: 1 }]

  - name: replicas leave in-sync sets for an hour, and once in another cluster
    interval: 1m
    input_series:
      - {
          series: 'relevo_isr_shrinks_total{job="relevo", instance="a"}',
          values: '0x5 1+1x60 61x30',
        }
      - { series: 'relevo_isr_shrinks_total{job="relevo-b", instance="a"}', values: '0x5 8x90' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoIsrFlapping", alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoIsrFlapping", alertstate="firing"}) or vector(0)
        eval_time: 45m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoIsrFlapping", alertstate="firing"}) or vector(0)
        eval_time: 80m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoQuorumWithoutLeader, the leader dies and is replaced late
    interval: 1m
    input_series:
      - { series: 'up{job="relevo", instance="a"}', values: '1x3 0x20' }
      - { series: 'up{job="relevo", instance="b"}', values: '1x23' }
      - { series: 'relevo_quorum_leader{job="relevo", instance="a"}', values: '1x3 stale' }
      - { series: 'relevo_quorum_leader{job="relevo", instance="b"}', values: '0x8 1x10' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoQuorumWithoutLeader", alertstate="firing"}) or vector(0)
        eval_time: 2m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoQuorumWithoutLeader", alertstate="firing"}) or vector(0)
        eval_time: 5m30s
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoQuorumWithoutLeader", alertstate="firing"}) or vector(0)
        eval_time: 10m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoQuorumWithoutLeader, all are down
    interval: 1m
    input_series:
      - { series: 'up{job="relevo", instance="a"}', values: '1 0x5' }
      - { series: 'relevo_quorum_leader{job="relevo", instance="a"}', values: '1 stale' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoQuorumWithoutLeader", alertstate="firing"}) or vector(0)
        eval_time: 0m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoQuorumWithoutLeader", alertstate="firing"}) or vector(0)
        eval_time: 3m
        exp_samples: [{ labels: '{}', value: 1 }]

  - name: RelevoQuorumWithoutLeader, a short election is not an alert
    interval: 15s
    input_series:
      - { series: 'up{job="relevo", instance="a"}', values: '1x20' }
      - { series: 'relevo_quorum_leader{job="relevo", instance="a"}', values: '1x3 0x1 1x10' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoQuorumWithoutLeader", alertstate="firing"}) or vector(0)
        eval_time: 1m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoQuorumWithoutLeader", alertstate="firing"}) or vector(0)
        eval_time: 1m15s
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoNoActiveController, the leader dies and is replaced late
    interval: 1m
    input_series:
      - { series: 'up{job="relevo", instance="a"}', values: '1x3 0x20' }
      - { series: 'up{job="relevo", instance="b"}', values: '1x23' }
      - { series: 'relevo_controller_active{job="relevo", instance="a"}', values: '1x3 stale' }
      - { series: 'relevo_controller_active{job="relevo", instance="b"}', values: '0x8 1x10' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoNoActiveController", alertstate="firing"}) or vector(0)
        eval_time: 2m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoNoActiveController", alertstate="firing"}) or vector(0)
        eval_time: 5m30s
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoNoActiveController", alertstate="firing"}) or vector(0)
        eval_time: 10m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoNoActiveController, all are down
    interval: 1m
    input_series:
      - { series: 'up{job="relevo", instance="a"}', values: '1 0x5' }
      - { series: 'relevo_controller_active{job="relevo", instance="a"}', values: '1 stale' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoNoActiveController", alertstate="firing"}) or vector(0)
        eval_time: 0m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoNoActiveController", alertstate="firing"}) or vector(0)
        eval_time: 3m
        exp_samples: [{ labels: '{}', value: 1 }]

  - name: RelevoNoActiveController, a short election is not an alert
    interval: 15s
    input_series:
      - { series: 'up{job="relevo", instance="a"}', values: '1x20' }
      - { series: 'relevo_controller_active{job="relevo", instance="a"}', values: '1x3 0x1 1x10' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoNoActiveController", alertstate="firing"}) or vector(0)
        eval_time: 1m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoNoActiveController", alertstate="firing"}) or vector(0)
        eval_time: 1m15s
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: two controllers are active for several minutes
    interval: 1m
    input_series:
      - { series: 'relevo_controller_active{job="relevo", instance="a"}', values: '1x12' }
      - { series: 'relevo_controller_active{job="relevo", instance="b"}', values: '0 1 1 1 1 0x7' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoSeveralActiveControllers", alertstate="firing"}) or vector(0)
        eval_time: 1m30s
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoSeveralActiveControllers", alertstate="firing"}) or vector(0)
        eval_time: 3m30s
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoSeveralActiveControllers", alertstate="firing"}) or vector(0)
        eval_time: 7m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: two clusters have one active controller each
    interval: 1m
    input_series:
      - {
          series: 'relevo_controller_active{namespace="x", job="relevo", instance="a"}',
          values: '1x12',
        }
      - {
          series: 'relevo_controller_active{namespace="y", job="relevo", instance="b"}',
          values: '1x12',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoSeveralActiveControllers", alertstate="firing"}) or vector(0)
        eval_time: 5m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: the term changes every minute for a while
    interval: 1m
    input_series:
      - { series: 'relevo_quorum_term{job="relevo", instance="a"}', values: '1 2+1x6 8x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoControllerUnstable", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoControllerUnstable", alertstate="firing"}) or vector(0)
        eval_time: 7m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoControllerUnstable", alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: one voter is behind, another is silent, and the leader changes
    interval: 1m
    input_series:
      - {
          series: 'relevo_quorum_voter_lag_entries{job="relevo", instance="a", voter="2"}',
          values: '0 5000x4 0x10',
        }
      - {
          series: 'relevo_quorum_voter_lag_entries{job="relevo", instance="a", voter="3"}',
          values: '10x15',
        }
      - {
          series: 'relevo_quorum_voter_silent_seconds{job="relevo", instance="a", voter="3"}',
          values: '0x7 40+60x3 stale',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoVoterLagging", alertstate="firing"}) or vector(0)
        eval_time: 1m30s
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoVoterLagging", alertstate="firing"}) or vector(0)
        eval_time: 3m30s
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoVoterLagging", alertstate="firing"}) or vector(0)
        eval_time: 6m30s
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoVoterLagging", alertstate="firing"}) or vector(0)
        eval_time: 10m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoVoterLagging", alertstate="firing"}) or vector(0)
        eval_time: 13m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a node gets no metadata from the controllers
    interval: 1m
    input_series:
      - { series: 'relevo_metadata_index{job="relevo", instance="a"}', values: '1000+1000x20' }
      - {
          series: 'relevo_metadata_index{job="relevo", instance="b"}',
          values: '1000 1000x12 20000x10',
        }
      - { series: 'relevo_metadata_index{job="relevo", instance="c"}', values: '900+1000x20' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoMetadataLagging", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoMetadataLagging", alertstate="firing"}) or vector(0)
        eval_time: 9m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoMetadataLagging", alertstate="firing"}) or vector(0)
        eval_time: 15m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a broker is degraded and returns
    interval: 1m
    input_series:
      - series: 'relevo_controller_brokers_degraded{job="relevo", instance="a"}'
        values: '0 1x5 0x5'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoBrokerDegraded", alertstate="firing"}) or vector(0)
        eval_time: 2m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoBrokerDegraded", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoBrokerDegraded", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a broker is fenced and comes back
    interval: 1m
    input_series:
      - {
          series: 'relevo_controller_brokers_fenced{job="relevo", instance="a"}',
          values: '0 1x5 0x5',
        }
      - { series: 'relevo_controller_brokers_fenced{job="relevo", instance="b"}', values: '0x11' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoBrokerFenced", alertstate="firing"}) or vector(0)
        eval_time: 2m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoBrokerFenced", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoBrokerFenced", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a rolling restart is not an alert
    interval: 1m
    input_series:
      - {
          series: 'relevo_controller_brokers_fenced{job="relevo", instance="a"}',
          values: '0 1 0 1 0 1 0',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoBrokerFenced", alertstate="firing"}) or vector(0)
        eval_time: 1m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoBrokerFenced", alertstate="firing"}) or vector(0)
        eval_time: 3m30s
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoBrokerFenced", alertstate="firing"}) or vector(0)
        eval_time: 6m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a disk is full, and space is freed
    interval: 1m
    input_series:
      - { series: 'relevo_appends_refused{job="relevo", instance="a"}', values: '0 1x5 0x5' }
      - { series: 'relevo_appends_refused{job="relevo", instance="b"}', values: '0x11' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoAppendsRefused", alertstate="firing"}) or vector(0)
        eval_time: 1m15s
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoAppendsRefused", alertstate="firing"}) or vector(0)
        eval_time: 2m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoAppendsRefused", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a disk has little free space
    interval: 1m
    input_series:
      - {
          series: 'relevo_disk_free_bytes{job="relevo", instance="a"}',
          values: '4e8 3e8x30 4e9x30',
        }
      - { series: 'relevo_disk_reserve_bytes{job="relevo", instance="a"}', values: '6.7e7x61' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoDiskNearlyFull", alertstate="firing"}) or vector(0)
        eval_time: 10m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoDiskNearlyFull", alertstate="firing"}) or vector(0)
        eval_time: 25m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoDiskNearlyFull", alertstate="firing"}) or vector(0)
        eval_time: 35m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a disk fills within two hours, another within two weeks
    interval: 1m
    input_series:
      - {
          series: 'relevo_disk_free_bytes{job="relevo", instance="a"}',
          values: '1e12-8e9x60 5.2e11x90',
        }
      - { series: 'relevo_disk_reserve_bytes{job="relevo", instance="a"}', values: '6.7e7x160' }
      - { series: 'relevo_disk_free_bytes{job="relevo", instance="b"}', values: '1e12-5e7x160' }
      - { series: 'relevo_disk_reserve_bytes{job="relevo", instance="b"}', values: '6.7e7x160' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoDiskNearlyFull", alertstate="firing"}) or vector(0)
        eval_time: 10m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoDiskNearlyFull", alertstate="firing"}) or vector(0)
        eval_time: 50m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoDiskNearlyFull", alertstate="firing"}) or vector(0)
        eval_time: 140m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoFsyncSlow, for half an hour on one broker, while another is idle
    interval: 1m
    input_series:
      - {
          series: 'relevo_fsync_seconds_bucket{job="relevo", instance="a", le="0.1"}',
          values: '0+600x10 6000+500x29 20500+600x30',
        }
      - {
          series: 'relevo_fsync_seconds_bucket{job="relevo", instance="a", le="0.3"}',
          values: '0+600x10 6000+550x29 21950+600x30',
        }
      - {
          series: 'relevo_fsync_seconds_bucket{job="relevo", instance="a", le="1"}',
          values: '0+600x70',
        }
      - {
          series: 'relevo_fsync_seconds_bucket{job="relevo", instance="a", le="+Inf"}',
          values: '0+600x70',
        }
      - {
          series: 'relevo_fsync_seconds_bucket{job="relevo", instance="b", le="0.1"}',
          values: '5x70',
        }
      - {
          series: 'relevo_fsync_seconds_bucket{job="relevo", instance="b", le="+Inf"}',
          values: '5x70',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoFsyncSlow", alertstate="firing"}) or vector(0)
        eval_time: 9m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoFsyncSlow", alertstate="firing"}) or vector(0)
        eval_time: 35m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoFsyncSlow", alertstate="firing"}) or vector(0)
        eval_time: 60m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoProduceSlow, for half an hour on one broker, while another is idle
    interval: 1m
    input_series:
      - {
          series: 'relevo_produce_seconds_bucket{job="relevo", instance="a", le="0.3"}',
          values: '0+600x10 6000+500x29 20500+600x30',
        }
      - {
          series: 'relevo_produce_seconds_bucket{job="relevo", instance="a", le="1"}',
          values: '0+600x10 6000+550x29 21950+600x30',
        }
      - {
          series: 'relevo_produce_seconds_bucket{job="relevo", instance="a", le="3"}',
          values: '0+600x70',
        }
      - {
          series: 'relevo_produce_seconds_bucket{job="relevo", instance="a", le="+Inf"}',
          values: '0+600x70',
        }
      - {
          series: 'relevo_produce_seconds_bucket{job="relevo", instance="b", le="0.3"}',
          values: '5x70',
        }
      - {
          series: 'relevo_produce_seconds_bucket{job="relevo", instance="b", le="+Inf"}',
          values: '5x70',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoProduceSlow", alertstate="firing"}) or vector(0)
        eval_time: 9m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoProduceSlow", alertstate="firing"}) or vector(0)
        eval_time: 35m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoProduceSlow", alertstate="firing"}) or vector(0)
        eval_time: 60m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a group is stalled at a record, then another coordinator reports it, then it goes on
    interval: 1m
    input_series:
      - {
          series: 'relevo_group_stalled_seconds{job="relevo", instance="a", group="billing", topic="orders", partition="3", offset="120", key="k1"}',
          values: '_x3 60+60x5 stale',
        }
      - {
          series: 'relevo_group_stalled_seconds{job="relevo", instance="b", group="billing", topic="orders", partition="3", offset="120", key="k1"}',
          values: '_x9 420+60x3 stale',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoGroupStalled", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoGroupStalled", alertstate="firing"}) or vector(0)
        eval_time: 7m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoGroupStalled", alertstate="firing"}) or vector(0)
        eval_time: 11m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoGroupStalled", alertstate="firing"}) or vector(0)
        eval_time: 15m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a worker hangs, while one queue has slow jobs, one group waits for a transaction, and one has its own alert
    interval: 1m
    input_series:
      - {
          series: 'relevo_group_problem_seconds{job="relevo", instance="a", group="mail", cause="hanging"}',
          values: '30+60x10 stale',
        }
      - {
          series: 'relevo_group_problem_seconds{job="relevo", instance="a", group="videos", cause="hanging"}',
          values: '120x20',
        }
      - {
          series: 'relevo_group_problem_seconds{job="relevo", instance="a", group="audit", cause="transaction"}',
          values: '30+60x20',
        }
      - {
          series: 'relevo_group_problem_seconds{job="relevo", instance="a", group="billing", cause="failing"}',
          values: '30+60x20',
        }
      - {
          series: 'relevo_group_stalled_seconds{job="relevo", instance="a", group="billing", cause="failing"}',
          values: '60+60x20',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoReaderStalled", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoReaderStalled", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoReaderStalled", alertstate="firing"}) or vector(0)
        eval_time: 14m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: one job holds up a queue for a minute, and a later one for long
    interval: 1m
    input_series:
      - {
          series: 'relevo_share_stalled_seconds{job="relevo", instance="a", group="mail", topic="jobs", partition="0", offset="3", cause="failing"}',
          values: '5 65 stale',
        }
      - {
          series: 'relevo_share_stalled_seconds{job="relevo", instance="a", group="mail", topic="jobs", partition="0", offset="7", cause="postponed"}',
          values: '_x2 5+60x8 stale',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoQueueStalled", alertstate="firing"}) or vector(0)
        eval_time: 3m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoQueueStalled", alertstate="firing"}) or vector(0)
        eval_time: 7m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoQueueStalled", alertstate="firing"}) or vector(0)
        eval_time: 14m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: unfinished jobs are deleted
    interval: 1m
    input_series:
      - {
          series: 'relevo_share_jobs_total{job="relevo", instance="a", outcome="accepted"}',
          values: '0+60x45',
        }
      - {
          series: 'relevo_share_jobs_total{job="relevo", instance="a", outcome="deleted"}',
          values: '0x5 20x40',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoJobsDeleted", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoJobsDeleted", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoJobsDeleted", alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: dead letters are deleted
    interval: 1m
    input_series:
      - {
          series: 'relevo_dead_letter_deletions_total{job="relevo", instance="a"}',
          values: '0x5 1x40',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoDeadLettersDeleted", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoDeadLettersDeleted", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoDeadLettersDeleted", alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a group is behind for an hour, another one for a moment
    interval: 1m
    input_series:
      - {
          series: 'relevo_group_lag_seconds{job="relevo", instance="a", group="billing"}',
          values: '0x5 900+60x60 0x20',
        }
      - {
          series: 'relevo_group_lag_seconds{job="relevo", instance="a", group="search"}',
          values: '0x5 2000x5 0x75',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoGroupLagging", alertstate="firing"}) or vector(0)
        eval_time: 15m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoGroupLagging", alertstate="firing"}) or vector(0)
        eval_time: 40m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoGroupLagging", alertstate="firing"}) or vector(0)
        eval_time: 75m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: retention deletes records before a group has read them
    interval: 1m
    input_series:
      - {
          series: 'relevo_group_missed_records_total{job="relevo", instance="a"}',
          values: '0x5 300x40',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoGroupMissedRecords", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoGroupMissedRecords", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoGroupMissedRecords", alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: idle groups are evicted
    interval: 1m
    input_series:
      - { series: 'relevo_groups_evicted_total{job="relevo", instance="a"}', values: '0x5 300x40' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoGroupsEvicted", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoGroupsEvicted", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoGroupsEvicted", alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: a transaction stays open
    interval: 1m
    input_series:
      - {
          series: 'relevo_transaction_stalled_seconds{job="relevo", instance="a", transactional_id="payments", producer_id="7", topic="orders", partition="1", offset="40"}',
          values: '60+60x9 stale',
        }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoTransactionStalled", alertstate="firing"}) or vector(0)
        eval_time: 1m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoTransactionStalled", alertstate="firing"}) or vector(0)
        eval_time: 5m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoTransactionStalled", alertstate="firing"}) or vector(0)
        eval_time: 12m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: the text that an operator sees
    interval: 1m
    input_series:
      - {
          series: 'relevo_controller_offline_partitions{job="relevo", instance="a"}',
          values: '0 7x5',
        }
    alert_rule_test:
      - alertname: RelevoOfflinePartitions
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: critical, job: relevo }
            exp_annotations:
              summary: 7 partitions of relevo have no leader
              description: >-
                Nothing can be written to or read from 7 partitions: no replica with all acknowledged
                records can lead. Its broker is down, or its log is damaged. `relevo topic describe`
                says which. Start those brokers, with their disks, or see the runbook of
                RelevoDamagedReplicas. No records are lost meanwhile.

  - name: RelevoDiskNearlyFull, the rate of a move is not projected, but its result counts
    interval: 1m
    input_series:
      - {
          series: 'relevo_disk_free_bytes{job="relevo", instance="a"}',
          values: '1e11-1e9x40 1e8x30',
        }
      - { series: 'relevo_disk_reserve_bytes{job="relevo", instance="a"}', values: '64e6x70' }
      - { series: 'relevo_move_in_bytes_total{job="relevo", instance="a"}', values: '0+1e9x70' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoDiskNearlyFull", alertstate="firing"}) or vector(0)
        eval_time: 35m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoDiskNearlyFull", alertstate="firing"}) or vector(0)
        eval_time: 60m
        exp_samples: [{ labels: '{}', value: 1 }]

  - name: RelevoCertificateExpiring, until the renewal
    interval: 1m
    input_series:
      - series: 'relevo_certificate_expiry_timestamp_seconds{job="relevo", instance="a", kind="certificate"}'
        values: '1210200x20 7776000x5'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoCertificateExpiring", alertstate="firing"}) or vector(0)
        eval_time: 9m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoCertificateExpiring", alertstate="firing"}) or vector(0)
        eval_time: 18m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoCertificateExpiring", alertstate="firing"}) or vector(0)
        eval_time: 23m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoCertificateNearlyExpired, also after the expiry
    interval: 1m
    input_series:
      - series: 'relevo_certificate_expiry_timestamp_seconds{job="relevo", instance="a", kind="ca"}'
        values: '172800x10 0x9 7776000x5'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoCertificateNearlyExpired", alertstate="firing"}) or vector(0)
        eval_time: 9m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoCertificateNearlyExpired", alertstate="firing"}) or vector(0)
        eval_time: 18m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoCertificateNearlyExpired", alertstate="firing"}) or vector(0)
        eval_time: 23m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoTlsFilesRefused, but not while the files arrive one by one
    interval: 1m
    input_series:
      - series: 'relevo_tls_files_refused{job="relevo", instance="a"}'
        values: '1x2 0x5 1x10 0x5'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoTlsFilesRefused", alertstate="firing"}) or vector(0)
        eval_time: 2m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoTlsFilesRefused", alertstate="firing"}) or vector(0)
        eval_time: 18m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoTlsFilesRefused", alertstate="firing"}) or vector(0)
        eval_time: 23m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoAuditWaiting, but not during a failover
    interval: 1m
    input_series:
      - series: 'relevo_audit_waiting{job="relevo", instance="a"}'
        values: '0 3 3 0 5+5x9 0x5'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoAuditWaiting", alertstate="firing"}) or vector(0)
        eval_time: 2m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoAuditWaiting", alertstate="firing"}) or vector(0)
        eval_time: 11m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoAuditWaiting", alertstate="firing"}) or vector(0)
        eval_time: 16m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoAuditDropped, for ten minutes
    interval: 1m
    input_series:
      - series: 'relevo_audit_dropped_total{job="relevo", instance="a"}'
        values: '0x4 70x20'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoAuditDropped", alertstate="firing"}) or vector(0)
        eval_time: 3m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoAuditDropped", alertstate="firing"}) or vector(0)
        eval_time: 7m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoAuditDropped", alertstate="firing"}) or vector(0)
        eval_time: 20m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoBackupOverdue, but not between daily points
    interval: 1m
    input_series:
      - series: 'relevo_backup_last_point_age_seconds{job="relevo", instance="a"}'
        values: '30+60x19 30x5'
      - series: 'relevo_backup_interval_seconds{job="relevo", instance="a"}'
        values: '60x30'
      - series: 'relevo_backup_last_point_age_seconds{job="relevo", instance="daily"}'
        values: '80000+60x30'
      - series: 'relevo_backup_interval_seconds{job="relevo", instance="daily"}'
        values: '86400x30'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoBackupOverdue", alertstate="firing"}) or vector(0)
        eval_time: 10m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoBackupOverdue", alertstate="firing"}) or vector(0)
        eval_time: 15m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoBackupOverdue", alertstate="firing"}) or vector(0)
        eval_time: 22m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoBackupFolderDisputed, also through a change of the controller
    interval: 1m
    input_series:
      - series: 'relevo_backup_folder_disputed{job="relevo", instance="a"}'
        values: '0x4 1x4 stale'
      - series: 'relevo_backup_folder_disputed{job="relevo", instance="b"}'
        values: '_x11 1x3 0x5'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoBackupFolderDisputed", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoBackupFolderDisputed", alertstate="firing"}) or vector(0)
        eval_time: 10m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoBackupFolderDisputed", alertstate="firing"}) or vector(0)
        eval_time: 19m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoExpiryPaused, once for all nodes
    interval: 1m
    input_series:
      - series: 'relevo_expiry_paused{job="relevo", instance="a"}'
        values: '0x4 1x9 0x5'
      - series: 'relevo_expiry_paused{job="relevo", instance="b"}'
        values: '0x4 1x9 0x5'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoExpiryPaused", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoExpiryPaused", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoExpiryPaused", alertstate="firing"}) or vector(0)
        eval_time: 17m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoArchiveFailing, but not for a few errors
    interval: 1m
    input_series:
      - series: 'relevo_archive_errors_total{job="relevo", instance="a", code="UNAVAILABLE"}'
        values: '0+1x19 20+50x19 970x15'
      - series: 'relevo_archive_requests_total{job="relevo", instance="a"}'
        values: '0+100x55'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoArchiveFailing", alertstate="firing"}) or vector(0)
        eval_time: 18m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoArchiveFailing", alertstate="firing"}) or vector(0)
        eval_time: 36m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoArchiveFailing", alertstate="firing"}) or vector(0)
        eval_time: 48m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoArchiveDamaged, for an hour
    interval: 1m
    input_series:
      - series: 'relevo_archive_errors_total{job="relevo", instance="a", code="DAMAGED"}'
        values: '0x4 1x70'
      - series: 'relevo_archive_errors_total{job="relevo", instance="a", code="UNAVAILABLE"}'
        values: '0+1x75'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoArchiveDamaged", alertstate="firing"}) or vector(0)
        eval_time: 3m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoArchiveDamaged", alertstate="firing"}) or vector(0)
        eval_time: 7m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoArchiveDamaged", alertstate="firing"}) or vector(0)
        eval_time: 70m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoUploadsLagging, but not after a burst
    interval: 1m
    input_series:
      - series: 'relevo_archive_upload_lag_bytes{job="relevo", instance="a"}'
        values: '2000000000x9 0 2000000000x39 0x5'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoUploadsLagging", alertstate="firing"}) or vector(0)
        eval_time: 35m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoUploadsLagging", alertstate="firing"}) or vector(0)
        eval_time: 45m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoUploadsLagging", alertstate="firing"}) or vector(0)
        eval_time: 53m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoMirrorStopped, until the resync
    interval: 1m
    input_series:
      - series: 'relevo_mirror_stopped_partitions{job="relevo", instance="a", mirror="old"}'
        values: '0x4 2x9 0x5'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoMirrorStopped", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoMirrorStopped", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoMirrorStopped", alertstate="firing"}) or vector(0)
        eval_time: 17m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoMirrorFailing, but not for a change of leader
    interval: 1m
    input_series:
      - series: 'relevo_mirror_failing_partitions{job="relevo", instance="a", mirror="old"}'
        values: '1x2 0 1x9 0x20'
      - series: 'relevo_mirror_problems{job="relevo", instance="b", mirror="old"}'
        values: '0x19 1x9 0x4'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoMirrorFailing", alertstate="firing"}) or vector(0)
        eval_time: 6m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoMirrorFailing", alertstate="firing"}) or vector(0)
        eval_time: 11m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoMirrorFailing", alertstate="firing"}) or vector(0)
        eval_time: 16m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoMirrorFailing", alertstate="firing"}) or vector(0)
        eval_time: 27m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoMirrorFailing", alertstate="firing"}) or vector(0)
        eval_time: 32m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoMirrorLagGrowing, but not while it catches up or is paused
    interval: 1m
    input_series:
      - series: 'relevo_mirror_lag_offsets{job="relevo", instance="a", mirror="old"}'
        values: '90000-1000x39 50000+1000x50'
      - series: 'relevo_mirror_paused{job="relevo", instance="b", mirror="old"}'
        values: '0x69 1x20'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoMirrorLagGrowing", alertstate="firing"}) or vector(0)
        eval_time: 35m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoMirrorLagGrowing", alertstate="firing"}) or vector(0)
        eval_time: 65m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoMirrorLagGrowing", alertstate="firing"}) or vector(0)
        eval_time: 75m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoMirrorSkipped, for an hour, and not again at a new leader
    interval: 1m
    input_series:
      - series: 'relevo_mirror_skipped_offsets{job="relevo", instance="a", mirror="old"}'
        values: '0x4 7x69 0x15'
      - series: 'relevo_mirror_skipped_offsets{job="relevo", instance="b", mirror="old"}'
        values: '0x74 7x15'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoMirrorSkipped", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoMirrorSkipped", alertstate="firing"}) or vector(0)
        eval_time: 10m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoMirrorSkipped", alertstate="firing"}) or vector(0)
        eval_time: 70m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoMirrorSkipped", alertstate="firing"}) or vector(0)
        eval_time: 80m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoMirrorSourceGrew, until the mirror is deleted
    interval: 1m
    input_series:
      - series: 'relevo_mirror_stranded_offsets{job="relevo", instance="a", mirror="old"}'
        values: '0x4 3x9 stale'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoMirrorSourceGrew", alertstate="firing"}) or vector(0)
        eval_time: 4m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoMirrorSourceGrew", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoMirrorSourceGrew", alertstate="firing"}) or vector(0)
        eval_time: 17m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoMirrorGroupLeftBehind, until the group has moved
    interval: 1m
    input_series:
      - series: 'relevo_mirror_stranded_groups{job="relevo", instance="a", mirror="old"}'
        values: '0x4 1x9 0x5'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoMirrorGroupLeftBehind", alertstate="firing"}) or vector(0)
        eval_time: 6m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoMirrorGroupLeftBehind", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoMirrorGroupLeftBehind", alertstate="firing"}) or vector(0)
        eval_time: 17m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoScheduleFailing, until the schedule writes again
    interval: 1m
    input_series:
      - series: 'relevo_schedules_failing{job="relevo", instance="a"}'
        values: '0x4 1x9 0x5'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoScheduleFailing", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoScheduleFailing", alertstate="firing"}) or vector(0)
        eval_time: 12m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoScheduleFailing", alertstate="firing"}) or vector(0)
        eval_time: 17m
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: RelevoMirrorMomentOld, until the copy has caught up
    interval: 1m
    input_series:
      - series: 'relevo_mirror_moment_age_seconds{job="relevo", instance="a", mirror="old"}'
        values: '2x4 400x9 2x5'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RelevoMirrorMomentOld", alertstate="firing"}) or vector(0)
        eval_time: 6m
        exp_samples: [{ labels: '{}', value: 0 }]
      - expr: count(ALERTS{alertname="RelevoMirrorMomentOld", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertname="RelevoMirrorMomentOld", alertstate="firing"}) or vector(0)
        eval_time: 17m
        exp_samples: [{ labels: '{}', value: 0 }]
