# Alerts for a Relevo cluster, for Prometheus 2.42 or newer. Each has an entry in README.md and
# tests in alerts.test.yml. Each cluster has its own job (or namespace), and the job's name begins
# with "relevo". Only the active controller reports cluster-wide values; other nodes report 0, hence
# `max`.
#
#   critical  writes fail, or the cluster cannot make decisions: act now
#   warning   redundancy or speed is lost: act today
groups:
  - name: relevo-brokers
    rules:
      - alert: RelevoBrokerDown
        expr: up{job=~"relevo.*"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} of {{ $labels.job }} cannot be scraped'
          description: >-
            The broker at {{ $labels.instance }} has not answered /metrics for a minute: it is down,
            unreachable, or too busy. Other brokers lead its partitions, with one replica fewer.
            Check its last log lines and start it again. If it exited with code 78, fix its
            configuration first.

      - alert: RelevoNotScraped
        expr: absent(relevo_build_info)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: No Relevo broker is scraped
          description: >-
            Prometheus has had no data from any broker for five minutes, so the other alerts do not
            work. All brokers are down, or the scrape configuration does not include them: check
            Prometheus' targets page.

      - alert: RelevoBrokerRestarting
        expr: changes(process_start_time_seconds{job=~"relevo.*"}[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} of {{ $labels.job }} keeps restarting'
          description: >-
            The broker at {{ $labels.instance }} has started {{ $value }} times in 15 minutes.
            Before each start, its log says why it stopped. If it does not, the system killed the
            process: check for out-of-memory kills and the limits of its container.

      - alert: RelevoEventLoopBusy
        expr: >-
          avg_over_time(nodejs_eventloop_utilization{job=~"relevo.*"}[5m]) > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The event loop of {{ $labels.instance }} is busy {{ $value | humanizePercentage }} of the time
          description: >-
            The broker at {{ $labels.instance }} has used a full core for ten minutes. Latencies
            grow, and heartbeats may be late. Check whether it leads more partitions than others,
            whether clients send very small batches or plain records, and whether its host is
            overloaded. Otherwise add brokers.

      - alert: RelevoBrokerOverloaded
        expr: relevo_overloaded > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Clients overload {{ $labels.instance }} ({{ $labels.resource }})
          description: >-
            {{ if eq $labels.resource "thread" }}Clients wait for the broker.
            {{ with printf "topk(1, relevo_thread_request_ratio{instance=%q})" $labels.instance | query }}Its
            costliest request is {{ . | first | label "request" }}. {{ end }}`relevo doctor` and the
            console name the clients: slow them down, or add brokers.{{ else }}The broker's memory
            budget for {{ $labels.resource }} is nearly full, and new ones will have to wait.
            `relevo doctor` and the console say how to free it; or raise the heap.{{ end }}

      - alert: RelevoClockWrong
        expr: max by (job, namespace, node_id) (abs(relevo_clock_offset_seconds)) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The clock of node {{ $labels.node_id }} of {{ $labels.job }} is off by {{ $value | humanizeDuration }}
          description: >-
            If a majority of three or more nodes agrees, the cluster uses that time, but tokens and
            certificates may fail on node {{ $labels.node_id }}. Otherwise each node uses its own.
            `relevo doctor` says which. Set the clock with NTP; no restart is needed.

      - alert: RelevoOpenFilesNearLimit
        expr: process_open_fds{job=~"relevo.*"} / (process_max_fds > 0) > 0.8
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has {{ $value | humanizePercentage }} of its limit of files open'
          description: >-
            The broker at {{ $labels.instance }} is close to its limit of open files, which
            connections count towards. Before it reaches the limit, it refuses new clients. Raise
            the limit, or find the client that opens so many connections.

      - alert: RelevoMemoryNearLimit
        expr: >-
          process_resident_memory_bytes{job=~"relevo.*"} / process_memory_limit_bytes > 0.9
          or nodejs_heap_size_used_bytes{job=~"relevo.*"} / nodejs_heap_size_limit_bytes > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit'
          description: >-
            The broker at {{ $labels.instance }} is close to the limit of its container, its machine
            or its heap. At the limit it is killed. Raise the limit, and check on the dashboard
            whether memory grows steadily or came with load.

  - name: relevo-partitions
    rules:
      - alert: RelevoOfflinePartitions
        expr: max by (namespace, job) (relevo_controller_offline_partitions) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} have no leader'
          description: >-
            Nothing can be written to or read from {{ $value }} partitions: no replica with all
            acknowledged records can lead. Its broker is down, or its log is damaged. `relevo topic
            describe` says which. Start those brokers, with their disks, or see the runbook of
            RelevoDamagedReplicas. No records are lost meanwhile.

      - alert: RelevoUnderMinIsr
        expr: max by (namespace, job) (relevo_controller_under_min_isr_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} reject writes with acks=all'
          description: >-
            {{ $value }} partitions are below min.insync.replicas or min.insync.racks. Start the
            missing brokers. `relevo topic describe` shows which replicas are out of sync.

      - alert: RelevoUnderReplicated
        expr: max by (namespace, job) (relevo_controller_under_replicated_partitions) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} are under-replicated'
          description: >-
            {{ $value }} partitions have replicas that are not in sync: a broker is down, or too
            slow to follow. Records are safe, but with less redundancy. Check which broker is down
            or fenced. If none is, look for a slow disk or network.

      - alert: RelevoDamagedReplicas
        expr: relevo_offline_replicas > 0 or relevo_damaged_replicas > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} replicas on {{ $labels.instance }} are damaged or cannot be used'
          description: >-
            The logs of {{ $value }} replicas on {{ $labels.instance }} are damaged or cannot be
            written. The broker's log says which and why. Check its disk. A damaged log is copied
            again from the leader once the replica is out of the in-sync set. If no other replica
            can take over, it keeps serving its intact records until one can: bring the other
            replicas back.

      - alert: RelevoLeadersImbalanced
        expr: >-
          max by (namespace, job) (relevo_controller_not_preferred_partitions) > 0
          and max by (namespace, job) (relevo_controller_brokers_fenced) == 0
          and max by (namespace, job) (relevo_controller_under_replicated_partitions) == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} are not led by their preferred replica'
          description: >-
            All brokers are up and all replicas are in sync, but {{ $value }} partitions have not
            been led by their preferred replica for ten minutes, so the load is uneven. Search the
            log of the active controller for "leadership returned to the preferred replica" and for
            errors.

      - alert: RelevoIsrFlapping
        expr: sum by (namespace, job) (increase(relevo_isr_shrinks_total[5m])) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Replicas of {{ $labels.job }} keep leaving the in-sync sets
          description: >-
            Replicas have left in-sync sets in every five minutes of the last half hour,
            {{ $value | humanize }} in the last five. A broker is overloaded, or its network is
            unreliable. The leaders' logs name the replicas that left: check the event loop, disk
            and network of their broker.

      - alert: RelevoMovesStalled
        expr: max by (namespace, job) (relevo_controller_moves_stalled) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} moves of {{ $labels.job }} make no progress'
          description: >-
            {{ $value }} partitions have not got closer to their new replicas for five minutes.
            They keep their old replicas meanwhile. `relevo cluster moves` names the cause of each,
            and what to do.

  - name: relevo-controllers
    rules:
      - alert: RelevoQuorumWithoutLeader
        expr: sum by (namespace, job) (relevo_quorum_leader or 0 * up{job=~"relevo.*"}) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: The quorum of {{ $labels.job }} has no leader
          description: >-
            No controller leads the quorum. Topics cannot be created, and partitions get no new
            leader when a broker fails; existing leaders keep working. A majority of the controllers
            must run and reach each other: start the missing ones, and check the network between
            them.

      - alert: RelevoNoActiveController
        expr: sum by (namespace, job) (relevo_controller_active or 0 * up{job=~"relevo.*"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.job }} has no active controller'
          description: >-
            No node makes decisions for the cluster. If the quorum has no leader, see that alert. If
            it has one, its log says why it could not become active ("could not become the active
            controller").

      - alert: RelevoSeveralActiveControllers
        expr: sum by (namespace, job) (relevo_controller_active) > 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} nodes of {{ $labels.job }} report that they are the active controller'
          description: >-
            Only one of them can commit decisions, so nothing diverges. A node that reports this for
            a minute is isolated, or belongs to another cluster that is scraped under the same job.
            Compare the nodes' relevo_quorum_term, and give each cluster its own job.

      - alert: RelevoControllerUnstable
        expr: max by (namespace, job) (changes(relevo_quorum_term[15m])) > 4
        labels: { severity: warning }
        annotations:
          summary: The quorum of {{ $labels.job }} has had {{ $value }} new terms in 15 minutes
          description: >-
            Controllers keep holding elections because heartbeats are late or lost. Check the event
            loops, fsync times and network of the controllers.

      - alert: RelevoVoterLagging
        expr: >-
          max by (namespace, job, voter) (relevo_quorum_voter_lag_entries) > 1000
          or max by (namespace, job, voter) (relevo_quorum_voter_silent_seconds) > 30
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Voter {{ $labels.voter }} of the quorum of {{ $labels.job }} is behind or silent
          description: >-
            Controller {{ $labels.voter }} has been silent for more than 30 s, or is more than 1,000
            entries behind the leader. If another voter fails, the cluster may not be able to make
            decisions. Start the controller, or check its disk and its network to the other
            controllers.

      - alert: RelevoMetadataLagging
        expr: >-
          max by (namespace, job) (relevo_metadata_index)
          - on (namespace, job) group_right () relevo_metadata_index > 1000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is {{ $value }} metadata entries behind'
          description: >-
            The node at {{ $labels.instance }} does not receive the controllers' decisions, so it
            may send clients to former leaders. Check its event loop and its network to the
            controllers. If both are fine, restart it.

      - alert: RelevoBrokerDegraded
        expr: max by (namespace, job) (relevo_controller_brokers_degraded) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} brokers of {{ $labels.job }} are degraded'
          description: >-
            Writes no longer wait for {{ $value }} brokers that are slow, pause repeatedly or are in
            maintenance, so new records may have one copy fewer. `relevo cluster status` names them,
            with the figures that caused it. Check their disks and network.

      - alert: RelevoBrokerFenced
        expr: max by (namespace, job) (relevo_controller_brokers_fenced) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} brokers of {{ $labels.job }} are fenced'
          description: >-
            The active controller gets no heartbeats from {{ $value }} registered brokers, so they
            lead no partitions. `relevo cluster status` lists them. If such a broker is running, its
            log says what it is waiting for: often the network to the controllers, or a long log
            recovery.

  - name: relevo-disks-and-latency
    rules:
      - alert: RelevoAppendsRefused
        expr: relevo_appends_refused == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} is full, so writes are rejected
          description: >-
            The free space on the disk of {{ $labels.instance }} is below log.disk.reserve.bytes, so
            writes to the partitions that it leads fail. Delete topics, empty those that have been
            read (relevo topic delete-records TOPIC --before latest), or enlarge the disk.
            Writes resume automatically when there is space.

      - alert: RelevoDiskNearlyFull
        expr: >-
          relevo_disk_free_bytes < 5 * relevo_disk_reserve_bytes
          or predict_linear(relevo_disk_free_bytes[1h], 4 * 3600) < relevo_disk_reserve_bytes
          unless increase(relevo_move_in_bytes_total[1h]) > 2 ^ 30
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.instance }} is nearly full
          description: >-
            The disk of {{ $labels.instance }} is near its reserve, or will reach it within four
            hours at the rate of the last hour. Writes are then rejected. Lower retention.ms or
            retention.bytes of the largest topics, which frees only whole segments, or enlarge the disk.

      - alert: RelevoFsyncSlow
        expr: >-
          histogram_quantile(0.99,
          sum by (namespace, job, instance, le) (rate(relevo_fsync_seconds_bucket[5m]))) > 0.3
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: fsync on {{ $labels.instance }} takes {{ $value | humanizeDuration }} (p99)
          description: >-
            One in a hundred fsyncs on {{ $labels.instance }} takes more than 300 ms, and every
            acknowledgement with acks=all waits for one. Check the disk: other users, its cache, its
            health.

      - alert: RelevoProduceSlow
        expr: >-
          histogram_quantile(0.99,
          sum by (namespace, job, instance, le) (rate(relevo_produce_seconds_bucket[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Acknowledgements of {{ $labels.instance }} take {{ $value | humanizeDuration }} (p99)
          description: >-
            One in a hundred batches that {{ $labels.instance }} leads waits more than a second for
            its acknowledgement. It waits for the slowest in-sync replica: compare the fsync times
            and event loops of all brokers.

  - name: relevo-groups
    rules:
      - alert: RelevoGroupStalled
        expr: >-
          max by (namespace, job, group, topic, partition, offset, key, cause)
          (relevo_group_stalled_seconds) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.group }} is stalled at offset {{ $labels.offset }} of {{ $labels.topic }}-{{ $labels.partition }}'
          description: >-
            Group {{ $labels.group }} has not got past the record at offset {{ $labels.offset }}{{ with $labels.key }} (key
            "{{ . }}"){{ end }} of {{ $labels.topic }}-{{ $labels.partition }} for {{ $value |
            humanizeDuration }}, although its consumer is alive. {{ with $labels.cause }}The consumer
            reports the cause "{{ . }}".{{ else }}Usually the record makes its handler fail again and
            again, or wait for something.{{ end }} `relevo group describe {{ $labels.group }}` names
            the consumer: look at its log.

      - alert: RelevoReaderStalled
        expr: >-
          max by (namespace, job, group, cause) (relevo_group_problem_seconds{cause!="transaction"}) > 300
          unless on (namespace, job, group) relevo_group_stalled_seconds
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'A member of {{ $labels.group }} is stalled: {{ $labels.cause }}'
          description: >-
            A consumer, worker, processor or stream application of {{ $labels.group }} has reported
            the cause "{{ $labels.cause }}" for {{ $value | humanizeDuration }}. `relevo group
            describe {{ $labels.group }}`, or `relevo queue describe` for a queue, names the member,
            and the call or record that holds it up.

      - alert: RelevoQueueStalled
        expr: >-
          max by (namespace, job, group, topic, partition, offset) (relevo_share_stalled_seconds) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'The job at offset {{ $labels.offset }} holds up {{ $labels.topic }}-{{ $labels.partition }} of queue {{ $labels.group }}'
          description: >-
            So many jobs wait behind this one that the partition hands out no others, whatever their
            key. `relevo queue describe {{ $labels.group }}` names its key, and says why it waits.

      - alert: RelevoJobsDeleted
        expr: sum by (namespace, job) (increase(relevo_share_jobs_total{outcome="deleted"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $value | humanize }} jobs of {{ $labels.job }} were deleted unfinished'
          description: >-
            Their records are gone, so they will never run. The log of the brokers names the queue,
            and `relevo queue failed QUEUE` lists the jobs. Send them again, and start or add workers.

      - alert: RelevoDeadLettersDeleted
        expr: sum by (namespace, job) (increase(relevo_dead_letter_deletions_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: 'Retention has deleted dead letters of {{ $labels.job }}'
          description: >-
            Nobody had retried or discarded them, and retention waits only within its limits. The
            log of the brokers names the partition. Retry or discard those that are left.

      - alert: RelevoGroupLagging
        expr: max by (namespace, job, group) (relevo_group_lag_seconds) > 900
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.group }} is {{ $value | humanizeDuration }} behind'
          description: >-
            The oldest record that group {{ $labels.group }} has not read was written {{ $value |
            humanizeDuration }} ago. Its consumers are down, or too slow: start them or add more, up
            to the number of partitions. Retention may delete records before they are read. If nobody
            needs the group any more, run `relevo group delete {{ $labels.group }}`.

      - alert: RelevoGroupMissedRecords
        expr: sum by (namespace, job) (increase(relevo_group_missed_records_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $value | humanize }} records of {{ $labels.job }} were deleted unread'
          description: >-
            Retention has deleted records that a consumer group had not read yet. The log of the
            brokers names the group, its partitions and offsets. Its consumers are down, or too slow.
            To let retention wait for groups, set group.protects.retention=true on the topic.
            `relevo doctor` names abandoned groups, and how to delete them.

      - alert: RelevoGroupsEvicted
        expr: sum by (namespace, job) (increase(relevo_groups_evicted_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $value | humanize }} idle groups of {{ $labels.job }} were deleted for lack of memory'
          description: >-
            The memory budget for groups is full, so idle groups were deleted with their offsets. The
            log of the brokers names each group and its user. Look for an application that takes a new
            group name at each start, and make its groups temporary; or raise the heap.

      - alert: RelevoScheduleFailing
        expr: max by (namespace, job) (relevo_schedules_failing) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} schedules of {{ $labels.job }} cannot write their records'
          description: >-
            Their jobs do not run. `relevo schedule list` names the schedules, and says why.

  - name: relevo-transactions
    rules:
      - alert: RelevoTransactionStalled
        expr: >-
          max by (namespace, job, transactional_id, producer_id, topic, partition, offset)
          (relevo_transaction_stalled_seconds) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'A transaction of {{ $labels.transactional_id }} holds back {{ $labels.topic }}-{{ $labels.partition }}'
          description: >-
            A transaction of {{ $labels.transactional_id }} (producer {{ $labels.producer_id }}) has
            been open for {{ $value | humanizeDuration }}. Consumers with read_committed cannot read
            {{ $labels.topic }}-{{ $labels.partition }} from offset {{ $labels.offset }} on. `relevo
            transaction describe` shows its state, and `relevo transaction abort` ends it.

  - name: relevo-security
    rules:
      - alert: RelevoCertificateExpiring
        expr: relevo_certificate_expiry_timestamp_seconds - time() < 1209600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The {{ $labels.kind }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}'
          description: >-
            Less than 14 days are left. Replace the PEM files of {{ $labels.instance }}: it loads
            them without a restart. If they were renewed already, its log says why it does not use them.

      - alert: RelevoCertificateNearlyExpired
        expr: relevo_certificate_expiry_timestamp_seconds - time() < 86400
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'The {{ $labels.kind }} of {{ $labels.instance }} expires within a day, or has expired'
          description: >-
            After the expiry, neither clients nor other nodes can connect to {{ $labels.instance }}.
            Replace its PEM files now: it loads them without a restart.

      - alert: RelevoTlsFilesRefused
        expr: relevo_tls_files_refused > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} does not use its changed TLS files'
          description: >-
            They would not work, so {{ $labels.instance }} keeps the earlier ones. `relevo doctor`
            says why. Correct them before the next restart, which uses them as they are.

      - alert: RelevoAuditWaiting
        expr: relevo_audit_waiting > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value | humanize }} audit events wait on {{ $labels.instance }}'
          description: >-
            The audit topic takes no writes, so the events are only in memory, and a crash loses
            them. `relevo cluster status` shows which brokers are down: start them.

      - alert: RelevoAuditDropped
        expr: increase(relevo_audit_dropped_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has dropped {{ $value | humanize }} audit events'
          description: >-
            Too many events were waiting for the audit topic, so the audit log has a gap. Clients are
            still served. Keep the log of {{ $labels.instance }}, which has the administrative
            changes, and follow the runbook of RelevoAuditWaiting.

  - name: relevo-archive
    rules:
      - alert: RelevoBackupOverdue
        expr: relevo_backup_last_point_age_seconds > 2 * relevo_backup_interval_seconds + 600
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The last restore point of {{ $labels.job }} is {{ $value | humanizeDuration }} old'
          description: >-
            A restore would lose all that was written since then. `relevo backup status` says why:
            a point needs the store, and a leader for every partition.

      - alert: RelevoBackupFolderDisputed
        expr: max by (namespace, job) (max_over_time(relevo_backup_folder_disputed[2m])) > 0
        labels: { severity: critical }
        annotations:
          summary: 'Another cluster may have the identity of {{ $labels.job }}'
          description: >-
            Its disks were copied, moved or rolled back, so nothing is deleted or erased in the store.
            `relevo backup status` says what was found. Run `relevo backup keep-folder` at the
            cluster that keeps the folder.

      - alert: RelevoExpiryPaused
        expr: max by (namespace, job) (relevo_expiry_paused) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.job }} has paused deletion by age after a gap of more than a day'
          description: >-
            Either the cluster was stopped for that long, or its clocks are wrong. Correct wrong
            clocks before the pause ends, or all that seems old is deleted. `relevo doctor` says when
            it ends, and how to end or extend it.

      - alert: RelevoArchiveFailing
        expr: sum by (namespace, job) (rate(relevo_archive_errors_total{code=~"UNAVAILABLE|REFUSED"}[5m])) > 0.1 * sum by (namespace, job) (rate(relevo_archive_requests_total[5m]))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Requests of {{ $labels.job }} to its object store fail'
          description: >-
            Writes go on, but the disks fill, and readers of old records wait. `relevo backup status`
            names the node and the cause.

      - alert: RelevoArchiveDamaged
        expr: increase(relevo_archive_errors_total{code=~"DAMAGED|NOT_FOUND"}[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has found a damaged or missing object in the store'
          description: >-
            Its records are not served. The log of {{ $labels.instance }} and `relevo backup verify`
            name the object. Put it back from a version or a copy of the bucket.

      - alert: RelevoUploadsLagging
        expr: relevo_archive_upload_lag_bytes > 1073741824
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value | humanize1024 }}B wait for upload on {{ $labels.instance }}'
          description: >-
            The store takes records more slowly than they arrive, so the disk fills and restore points
            are late. Check the link to the store and remote.log.manager.copy.max.bytes.per.second.

  - name: relevo-mirrors
    rules:
      - alert: RelevoMirrorStopped
        expr: sum by (namespace, job, mirror) (relevo_mirror_stopped_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Mirror {{ $labels.mirror }} has stopped {{ $value }} partitions'
          description: >-
            They do not go on by themselves. `relevo mirror status {{ $labels.mirror }}` says why, and
            how to go on. If the source has lost records, this cluster may have their last copy.

      - alert: RelevoMirrorFailing
        expr: sum by (namespace, job, mirror) (relevo_mirror_failing_partitions) > 0 or sum by (namespace, job, mirror) (relevo_mirror_problems) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Mirror {{ $labels.mirror }} keeps failing'
          description: >-
            Records, schemas, settings or group offsets are not copied. The brokers keep trying. `relevo
            mirror status {{ $labels.mirror }}` names the cause.

      - alert: RelevoMirrorLagGrowing
        expr: sum by (namespace, job, mirror) (relevo_mirror_lag_offsets) > 10000 and sum by (namespace, job, mirror) (relevo_mirror_lag_offsets) > sum by (namespace, job, mirror) (relevo_mirror_lag_offsets offset 10m) and sum by (namespace, job, mirror) (relevo_mirror_paused) == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'Mirror {{ $labels.mirror }} is {{ $value | humanize }} offsets behind, and falls back'
          description: >-
            The source grows faster than it is copied. Check the mirror's rate limit, the source's
            quotas and the network.

      - alert: RelevoMirrorSkipped
        expr: sum by (namespace, job, mirror) (relevo_mirror_skipped_offsets) > (sum by (namespace, job, mirror) (relevo_mirror_skipped_offsets offset 1h) or 0 * sum by (namespace, job, mirror) (relevo_mirror_skipped_offsets))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'Mirror {{ $labels.mirror }} has skipped records'
          description: >-
            The source deleted them before they were read, and the mirror went on at its log start.
            `relevo mirror status {{ $labels.mirror }}` names the topics.

      - alert: RelevoMirrorSourceGrew
        expr: max by (namespace, job, mirror) (relevo_mirror_stranded_offsets) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The source of mirror {{ $labels.mirror }} has {{ $value | humanize }} offsets that its promoted topics lack'
          description: >-
            A producer still writes to the source, or a failover left records behind. `relevo mirror
            status {{ $labels.mirror }}` names the topics.

      - alert: RelevoMirrorMomentOld
        expr: max by (namespace, job, mirror) (relevo_mirror_moment_age_seconds) > 300
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'A failover of mirror {{ $labels.mirror }} would go back {{ $value | humanizeDuration }}'
          description: >-
            The slowest topic decides for all. `relevo mirror status {{ $labels.mirror }}` names it.

      - alert: RelevoMirrorGroupLeftBehind
        expr: max by (namespace, job, mirror) (relevo_mirror_stranded_groups) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} groups have gone on at the source of mirror {{ $labels.mirror }} after the promotion'
          description: >-
            They miss new records there, and repeat old ones here. `relevo mirror status {{ $labels.mirror }}`
            names the groups.
