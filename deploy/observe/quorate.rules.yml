# Alerts for Quorate; docs/operating/monitoring.md says how to load them.
#
# They expect a scrape every 15 seconds, the job names `quorate` for nodes and `quorate-services` for services,
# and a label `cluster` on each target if there is more than one cluster. Groups of different clusters would
# otherwise be taken for one.
#
# severity: `page`, somebody has to act now; `warn`, somebody has to act within days; `info`, good to know.
groups:
  - name: quorate-cluster
    interval: 15s
    rules:
      - alert: QuorateClusterDown
        expr: max by (cluster) (up{job="quorate"}) == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: No node of the cluster answers
          description: >-
            Prometheus can't reach any node. Either all of them have stopped, and nobody can append or read,
            or the network between them and Prometheus is interrupted. Start the nodes again: nothing that was
            acknowledged is lost. See docs/troubleshooting.md#when-something-is-lost.

      # A leader that can't be scraped still commits: as long as the commit index rises, there is one.
      - alert: QuorateNoLeader
        expr: |
          max by (cluster, group) (quorate_raft_role{role="leader"}) == 0
            unless
          max by (cluster, group) (quorate_raft_commit_index)
            > max by (cluster, group) (quorate_raft_commit_index offset 1m)
        for: 30s
        labels: {severity: page}
        annotations:
          summary: Group {{ $labels.group }} has no leader
          description: >-
            Appends and linearizable reads of this group fail, because a majority of its voters is stopped or
            can't reach each other. Start the missing nodes, or repair the network between them; `quorate
            status` names who is missing. See docs/troubleshooting.md#when-something-is-lost.

      # With placement, a group whose nodes are all down has no series at all.
      - alert: QuorateGroupsDown
        expr: |
          max by (cluster) (quorate_groups)
            - count by (cluster) (count by (cluster, group) (quorate_raft_role))
            > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: No replica answers in {{ $value }} of the groups
          description: >-
            The logs of these groups are unavailable, unless their nodes are only missing from the targets of
            Prometheus. `quorate status` names the groups and their nodes. See
            docs/operating/scaling.md#when-something-fails.

      - alert: QuorateCannotServe
        expr: max by (cluster, name) (quorate_alarm{name=~"commits_stalled|node_unfit"}) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: A leader commits nothing, or a node is unfit to lead
          description: >-
            `quorate status` names the node and its fault. See
            docs/reference/nodes.md#a-leader-that-cant-serve.

      - alert: QuorateTransactionWaiting
        expr: max by (cluster) (quorate_alarm{name="transaction_waiting"}) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: A decided Kafka commit is not published completely
          description: >-
            Readers may see a part of the transaction. A gateway's log names the id and the cause. See
            docs/kafka/transactions.md#when-a-commit-waits.

      - alert: QuorateDiskStalled
        expr: max by (cluster, instance) (quorate_alarm{name="disk_stalled"}) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: A node's disk hangs
          description: >-
            The node stores nothing, and counts as down. Check the disk and the kernel's log. See
            docs/troubleshooting.md#when-something-is-lost.

      - alert: QuorateDiskFilling
        expr: max by (cluster, instance) (quorate_alarm{name=~"disk_filling|disk_full"}) == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: The data disk of node {{ $labels.instance }} is full, or nearly so
          description: >-
            A node with a full disk refuses appends. Trim logs, or enlarge the disk. See
            docs/reference/disk-and-memory.md#disk-space.

      # Most nodes have to agree, because a node that is cut off sees all other zones as down.
      - alert: QuorateZoneDown
        expr: avg by (cluster) (quorate_alarm{name="zone_down"}) > 0.5
        for: 5m
        labels: {severity: page}
        annotations:
          summary: A whole zone is down
          description: >-
            Its replicas are not rebuilt in other zones if that would spread their groups worse. `quorate
            status` names the zone. Restore it. Replace its nodes only if their disks are lost permanently.
            See docs/operating/scaling.md#when-something-fails.

      - alert: QuorateDataDamaged
        expr: quorate_damage_unrepaired > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Node {{ $labels.instance }} has found damaged data that is not repaired
          description: >-
            `quorate status` shows what the repair waits for. Start the nodes that are down, and don't remove or
            rebuild any. See docs/recovery/damage.md#when-no-intact-copy-is-found.

      - alert: QuorateDamageRepaired
        expr: quorate_alarm{name="damage_repaired"} == 1
        labels: {severity: warn}
        annotations:
          summary: Node {{ $labels.instance }} reports a repair of damaged data
          description: >-
            `quorate status` names the node that had the damage. Check its disk and memory. See
            docs/recovery/damage.md#what-you-see.

      # Waits for the repair, which begins after ten minutes. The range bridges a change of leader.
      - alert: QuorateVotersMissing
        expr: max by (cluster) (max_over_time(quorate_alarm{name="voters_missing"}[2m])) == 1
        for: 30m
        labels: {severity: warn}
        annotations:
          summary: Groups have lacked voters for half an hour
          description: >-
            Placement has not rebuilt their replicas yet. `quorate placement` shows the progress or the
            obstacle of each repair. See docs/operating/scaling.md#watch-it.

      # The range bridges the attempts of a move that keeps failing.
      - alert: QuoratePlacementBlocked
        expr: max by (cluster) (max_over_time(quorate_alarm{name="placement_blocked"}[5m])) == 1
        for: 30m
        labels: {severity: warn}
        annotations:
          summary: Replicas have been unable to move for half an hour
          description: >-
            `quorate placement` shows each obstacle. See docs/operating/scaling.md#watch-it.

      - alert: QuorateZoneMajority
        expr: max by (cluster) (max_over_time(quorate_alarm{name="zone_majority"}[2m])) == 1
        for: 30m
        labels: {severity: warn}
        annotations:
          summary: The loss of one zone would stop groups
          description: >-
            `quorate status` names the zone and the groups. Add nodes until three zones are equally large. See
            docs/operating/members.md#zones.

      - alert: QuorateClockWrong
        expr: max by (cluster) (max_over_time(quorate_alarm{name="clock_wrong"}[2m])) == 1
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: The clock of a node or of a group is wrong
          description: >-
            `quorate status` names the clock, and says whether records get wrong dates. See
            docs/reference/clocks.md#when-clocks-are-wrong.

      - alert: QuorateScheduleBlocked
        expr: max by (cluster) (max_over_time(quorate_alarm{name="schedule_blocked"}[2m])) == 1
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: Scheduled records are due, but their log can't take them
          description: >-
            `quorate status` names the schedule and the cause. See
            docs/applications/scheduled.md#when-the-log-cant-take-them.

      # The issuers of nodes differ during the rolling restart that changes them.
      - alert: QuorateLoginsAtRisk
        expr: max by (cluster) (max_over_time(quorate_alarm{name="logins_at_risk"}[2m])) == 1
        for: 15m
        labels: {severity: warn}
        annotations:
          summary: A node can't fetch the keys of an identity provider, or the nodes' issuers differ
          description: >-
            `quorate status` names the node and the cause. See
            docs/operating/logins.md#keys.

      # The leader knows how far each replica's log matches its own, and which replicas vote.
      - alert: QuorateNoSpareNode
        expr: |
          count by (cluster, group) (
            (quorate_raft_matched_index unless quorate_raft_voter == 0)
              >= on (cluster, group) group_left ()
            max by (cluster, group) (quorate_raft_commit_index offset 1m)
              and on (cluster, instance, group)
            quorate_raft_role{role="leader"} == 1
          )
            <=
          1 + floor(
            (
              count by (cluster, group) (
                (quorate_raft_matched_index unless quorate_raft_voter == 0)
                  and on (cluster, instance, group)
                quorate_raft_role{role="leader"} == 1
              )
              > 2
            ) / 2
          )
        for: 10m
        labels: {severity: page}
        annotations:
          summary: One more loss stops appends to group {{ $labels.group }}
          description: >-
            Only {{ $value }} voters keep up with the leader, which is just enough for a majority. Start the
            missing node again, or replace it if its disk is lost; `quorate status` names it. See
            docs/troubleshooting.md#when-something-is-lost.

      - alert: QuorateNodeDown
        expr: up{job="quorate"} == 0
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: Node {{ $labels.instance }} does not answer
          description: >-
            The process has ended, its machine is down, or Prometheus can't reach its HTTP port. The last line
            of the node's log and its exit code say why it ended, for example a full disk (74) or a replica
            that differs from the others (74, then 78). See docs/operating/nodes.md#exit-codes.

      # A counter is reset only when its process restarts.
      - alert: QuorateNodeRestarts
        expr: resets(process_cpu_seconds_total{job="quorate"}[30m]) > 2
        labels: {severity: warn}
        annotations:
          summary: Node {{ $labels.instance }} has restarted {{ $value }} times in half an hour
          description: >-
            Something ends the node again and again, and its supervisor starts it. The last line before each
            end in the node's log says why. See docs/operating/nodes.md#exit-codes.

      - alert: QuorateLeaderChanges
        expr: |
          max by (cluster, group) (quorate_raft_term)
            - max by (cluster, group) (quorate_raft_term offset 30m)
            >= 10
        labels: {severity: warn}
        annotations:
          summary: Group {{ $labels.group }} had {{ $value }} elections in half an hour
          description: >-
            Appends pause at each election. The network between the nodes loses messages, or their machines
            stand still for longer than followers wait for a heartbeat. Look for overloaded machines first; if
            they can't be helped, let followers wait longer. See docs/operating/sizing.md#failover-time.

      - alert: QuorateMixedVersions
        expr: count by (cluster) (count by (cluster, version) (quorate_build_info)) > 1
        for: 12h
        labels: {severity: warn}
        annotations:
          summary: The nodes have run {{ $value }} different versions for half a day
          description: >-
            An upgrade was begun and not finished. Until all nodes run the new release, the groups stay at
            their old format level, and calls that need the new one are refused. Upgrade the other nodes, or
            go back. See docs/operating/upgrading.md#node-by-node.

  - name: quorate-appends
    interval: 15s
    rules:
      - alert: QuorateAppendsUnanswered
        expr: |
          sum by (cluster) (rate(quorate_append_duration_seconds_count{outcome="unknown"}[2m]))
            / sum by (cluster) (rate(quorate_append_duration_seconds_count[2m]))
            > 0.01
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the appends end without a confirmation"
          description: >-
            The leaders take appends and can't say in time whether they took effect. Usually a majority of the
            disks is too slow or stuck, or the leader keeps changing. Look at the time of syncs on each node,
            and at `quorate status`. See docs/applications/appending.md#retries for what the clients may do.

      - alert: QuorateAppendsRefused
        expr: increase(quorate_admission_refused_total[2m]) > 0
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: Node {{ $labels.instance }} has refused appends for ten minutes, because it has too many
          description: >-
            Clients send more than the cluster can write, and have to try again. Refused appends had no
            effect. Find out whether a disk has become slow, or a client sends more than usual and needs a
            limit. See docs/operating/sizing.md#overload.

      - alert: QuorateSlowSyncs
        expr: histogram_quantile(0.99, rate(quorate_log_store_sync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: The disk of node {{ $labels.instance }} takes {{ $value | humanizeDuration }} to sync
          description: >-
            One in a hundred writes to the Raft log takes longer than that. If this is the leader or happens
            on a majority of the nodes, every append waits for it. Look for other programs that use the disk,
            for a file system mounted with `discard`, and for errors of the disk. See
            docs/operating/sizing.md#disk-space.

      - alert: QuorateTableNearlyFull
        expr: max by (cluster, group) (quorate_table_fullest_ratio) > 0.9
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: A table in group {{ $labels.group }} uses more than 90% of its limit
          description: >-
            At its limit on bytes or keys, it refuses new rows. `quorate log list` shows the tables. Delete keys,
            let them expire, or raise the limit on bytes with `quorate log table-limits`. See docs/applications/tables.md#size.

  - name: quorate-replicas
    interval: 15s
    rules:
      # Compares with what was committed two minutes ago: how many entries that is depends on the load.
      - alert: QuorateReplicaBehind
        expr: |
          quorate_raft_applied_index
            < on (cluster, group) group_left ()
          max by (cluster, group) (quorate_raft_commit_index offset 2m)
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: Node {{ $labels.instance }} is more than two minutes behind in group {{ $labels.group }}
          description: >-
            The node runs, but lacks entries that the others committed over two minutes ago. A new node, or
            one that was away for long, first has to copy the state: then wait. Otherwise its disk or its
            processors can't keep up, or the leader can't reach it; the node's log and `quorate status` say
            which. See docs/operating/monitoring.md#the-status-page.

      # Not the age itself: that also rises while nobody reads, because nobody needs a proof then.
      - alert: QuorateReadsStale
        expr: |
          sum by (cluster, instance) (
            rate(
              quorate_read_duration_seconds_count{outcome=~"too_stale|marked|deadline|unavailable"}[2m]
            )
          )
            / sum by (cluster, instance) (rate(quorate_read_duration_seconds_count[2m]))
            > 0.05
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: Node {{ $labels.instance }} can't serve {{ $value | humanizePercentage }} of its reads as requested
          description: >-
            This replica can't prove in time that its state is young enough, so it refuses reads or marks the
            answers as older. It is behind, has lost contact with its leader, or clients ask for less than a
            round trip to the leader. Send readers to other replicas until it has caught up. See
            docs/applications/reading.md#how-fresh.

      - alert: QuorateConfirmedEntriesLost
        expr: increase(quorate_peer_lost_confirmed_total[15m]) > 0
        labels: {severity: page}
        annotations:
          summary: A follower has lost entries that it had confirmed
          description: >-
            Node {{ $labels.instance }}, the leader, found that the disk of another node has lost what was
            written to it, so a later failure could lose acknowledged records. The leader's log names the
            node. Stop that node and rebuild it. See docs/recovery/README.md#rebuild-a-node.

      - alert: QuorateNodeRefused
        expr: sum by (cluster) (increase(quorate_peer_refused_callers_total[15m])) > 0
        labels: {severity: warn}
        annotations:
          summary: The cluster has refused a node because of its identity
          description: >-
            A node was started with a copied, restored or emptied data directory, after it was removed, or
            with the configuration of another cluster. It stays out, and the last line of its log says what to
            do. See docs/troubleshooting.md#when-something-is-lost.

  # Only the leader of group 0 reports these metrics. The range of a minute bridges a change of leader.
  - name: quorate-archives
    interval: 15s
    rules:
      - alert: QuorateArchiveBehind
        expr: |
          max by (cluster, archive) (max_over_time(quorate_archive_exposure_seconds[1m]))
            > max by (cluster, archive) (max_over_time(quorate_archive_exposure_limit_seconds[1m]))
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Archive {{ $labels.archive }} is {{ $value | humanizeDuration }} behind
          description: >-
            If the cluster were lost now, a restore would lack the records of that period. The archiver is down,
            or can't write to its store; its log gives the reason. If the archive is retired, run `quorate
            --profile FILE --no-env archive forget {{ $labels.archive }}` with the profile of the cluster
            {{ $labels.cluster }}. See docs/recovery/backup.md#alarms.

      - alert: QuorateArchiveGap
        expr: max by (cluster, archive) (max_over_time(quorate_archive_gaps[1m])) > 0
        labels: {severity: warn}
        annotations:
          summary: Archive {{ $labels.archive }} lacks records that the cluster has deleted
          description: >-
            Records were trimmed or expired before they were archived, and can't be restored. `quorate archive
            status` lists their logs and offsets. Fix the cause, then run `quorate archive accept-gap URL`. See
            docs/recovery/backup.md#alarms.

      - alert: QuorateArchiveDamaged
        expr: max by (cluster, archive) (max_over_time(quorate_archive_damaged[1m])) > 0
        labels: {severity: warn}
        annotations:
          summary: Archive {{ $labels.archive }} has missing or damaged objects
          description: >-
            A restore may fail until the archiver has completed a new full copy, which it starts automatically.
            `quorate archive verify` lists the affected logs. Check the store, and what else writes to it. See
            docs/recovery/backup.md#alarms.

      - alert: QuorateArchiveUnverified
        expr: max by (cluster) (max_over_time(quorate_alarm{name="archive_unverified"}[1m])) == 1
        labels: {severity: warn}
        annotations:
          summary: An archive can't be read back
          description: >-
            A restore may fail too. `quorate archive status` shows the error. Check the permission to read
            objects, and rules that move them to cold storage. See docs/recovery/backup.md#alarms.

      - alert: QuorateArchiveForgotten
        expr: max by (cluster) (max_over_time(quorate_alarm{name="archive_forgotten"}[1m])) == 1
        labels: {severity: warn}
        annotations:
          summary: An archive that seems retired holds records back from retention
          description: >-
            `quorate status` names it. Run its archiver with `--alarm-after`, or `quorate archive forget NAME`.
            See docs/recovery/backup.md#alarms.

      - alert: QuorateTopicCopiedInPart
        expr: max by (cluster, name) (max_over_time(quorate_alarm{name=~"archive_partial|link_partial"}[1m])) == 1
        labels: {severity: warn}
        annotations:
          summary: An archive or a link covers only some partitions of a topic ({{ $labels.name }})
          description: >-
            A restore or a failover would lack the other partitions. The status of the archive or the link names
            the topic, and the command that adds them. See docs/recovery/whole-topics.md#extend-a-partial-archive-or-link.

  - name: quorate-links
    interval: 15s
    rules:
      # Every node has its own proofs of age, and the worst one counts.
      - alert: QuorateLinkBehind
        expr: |
          max by (cluster, link) (
            (quorate_link_age_seconds > quorate_link_age_limit_seconds)
            or (quorate_link_age_unknown == 1 and quorate_link_age_limit_seconds)
          )
        for: 5m
        labels: {severity: page}
        annotations:
          summary: The copies of link {{ $labels.link }} are too old, or of unknown age
          description: >-
            Bounded and linearizable reads of them fail, and a forced promotion would lose the missing records.
            The runner is down, or can't reach one of the sites; `quorate mirror status` gives the reason. See
            docs/recovery/sites.md#failures.

      - alert: QuorateLinkSilent
        expr: max by (cluster, link) (quorate_link_silence_seconds > quorate_link_silence_limit_seconds)
        for: 5m
        labels: {severity: page}
        annotations:
          summary: The source of link {{ $labels.link }} has no contact with its mirror
          description: >-
            New records have no copy at the other site. That site or the runner is down, or the runner can't reach
            every node here. See docs/recovery/sites.md#failures.

      - alert: QuorateLinkDiverged
        expr: max by (cluster) (max_over_time(quorate_alarm{name="link_diverged"}[1m])) == 1
        labels: {severity: page}
        annotations:
          summary: A mirror has stopped, because its source went back in time
          description: >-
            The mirror may have acknowledged records that the source has lost. `quorate mirror status` shows how
            to continue with either history. See docs/recovery/lineage.md#a-source-that-went-back-in-time.

      - alert: QuorateLinkSkippedRecords
        expr: max by (cluster) (max_over_time(quorate_alarm{name="link_skipped"}[1m])) == 1
        labels: {severity: warn}
        annotations:
          summary: A mirror has skipped records that expired before they were copied
          description: >-
            Keep records at the source for longer than any outage of the link. `quorate mirror status` counts
            them. See docs/recovery/sites.md#failures.

      - alert: QuorateLinkRefusesAppends
        expr: max by (cluster, link) (quorate_link_unconfirmed_seconds > quorate_link_loss_limit_seconds)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: Appends to the logs of link {{ $labels.link }} are refused, because its mirror is behind
          description: >-
            They resume when the mirror has caught up. Start the runner, or repair the network between the sites.
            See docs/recovery/sites.md#failures.

      - alert: QuorateLinkNotRejoined
        expr: max by (cluster, link) (quorate_link_role{role="forced"}) == 1
        for: 1h
        labels: {severity: warn}
        annotations:
          summary: Link {{ $labels.link }} was promoted by force, and the other site has not rejoined
          description: >-
            Its logs have no mirror, and the other site may still accept appends. When that site is reachable, run
            `quorate --profile FILE --no-env mirror rejoin LINK --from OTHER_PROFILE --save-lost DIR` with the
            profile of the cluster {{ $labels.cluster }}. See docs/recovery/sites.md#failures.

  - name: quorate-services
    interval: 15s
    rules:
      # A scrape of a process that has exited fails at once. One of a process that hangs waits for its
      # timeout. The first part finds the kind of the service, if it has answered within a day.
      - alert: QuorateServiceDown
        expr: |
          (
            max by (cluster, instance, service) (max_over_time(quorate_service_info[1d]))
              or on (cluster, instance)
            max by (cluster, instance) (up{job="quorate-services"} + 1)
          )
            and on (cluster, instance)
          (
            up{job="quorate-services"} == 0
              unless
            max_over_time(scrape_duration_seconds{job="quorate-services"}[45s]) > 0.9
          )
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The {{ $labels.service }} service at {{ $labels.instance }} is down
          description: >-
            Its process has exited, or doesn't listen at this address. The last lines of its log say why.
            Start it again, and check that it has `--metrics`. See docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateServiceHangs
        expr: |
          (
            max by (cluster, instance, service) (max_over_time(quorate_service_info[1d]))
              or on (cluster, instance)
            max by (cluster, instance) (up{job="quorate-services"} + 1)
          )
            and on (cluster, instance)
          (
            up{job="quorate-services"} == 0
              and
            max_over_time(scrape_duration_seconds{job="quorate-services"}[45s]) > 0.9
          )
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The {{ $labels.service }} service at {{ $labels.instance }} hangs
          description: >-
            Scrapes time out, so the process is frozen or starved of processors or memory, or its machine is
            off or cut off. Check the machine, and restart the service. See
            docs/operating/monitoring.md#when-a-service-fails.

      # With service discovery, a deleted pod is no target that could be down.
      - alert: QuorateServiceGone
        expr: |
          max by (cluster, service) (
            max_over_time(quorate_service_info[1h]) unless on (cluster, instance) up{job="quorate-services"}
          )
            unless
          max by (cluster, service) (quorate_service_info)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The last {{ $labels.service }} service has disappeared from the targets
          description: >-
            Its pod was deleted or can't be scheduled; `kubectl describe` on its deployment or stateful set
            says why. If it was removed on purpose, this alert ends after an hour. See
            docs/operating/monitoring.md#when-a-service-fails.

      # If the service knows the cause, the alert for that cause fires instead. The same holds for the next
      # rule.
      - alert: QuorateServiceStalled
        expr: |
          (
            time() - quorate_service_last_progress_timestamp_seconds{service!="archiver"} > 60
              or
            time() - quorate_service_last_progress_timestamp_seconds{service="archiver"}
              > on (cluster, instance) group_left ()
            60 + 2 * quorate_archiver_interval_seconds
          )
            unless on (cluster, instance, service)
          quorate_service_problem == 1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: >-
            The {{ $labels.service }} service at {{ $labels.instance }} has made no progress for {{ $value |
            humanizeDuration }}
          description: >-
            It runs and reports no failure, so it waits for something that neither answers nor fails, such as
            a disk or a store. Its log shows what it did last. Check that, and restart the service. A wrong
            clock on its machine has the same effect. See docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateServiceNotReady
        expr: |
          quorate_service_ready == 0
            unless on (cluster, instance, service)
          quorate_service_problem == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The {{ $labels.service }} service at {{ $labels.instance }} is not ready
          description: >-
            It has not finished starting or stopping, or it is a Kafka gateway without its lease. Load
            balancers send it no clients. Its log says what it waits for. See
            docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateServiceCredentialFile
        expr: quorate_service_problem{cause="credential_file"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The {{ $labels.service }} service at {{ $labels.instance }} can't use a file with its credentials
          description: >-
            A file with a token, a certificate, a key or the bucket's keys is missing, unreadable or invalid.
            The service's log names it. Replace the file; the service reads it again automatically. See
            docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateServiceCertificateExpired
        expr: quorate_service_problem{cause="certificate_expired"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The {{ $labels.service }} service at {{ $labels.instance }} has an expired certificate
          description: >-
            The service's log names the file. Issue a new certificate with `quorate cert client`, and replace
            the certificate and its key; the service reads them again automatically. See
            docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateServiceCredentialsRefused
        expr: quorate_service_problem{cause=~"cluster_credentials|other_site_credentials"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            The {{ $labels.service }} service at {{ $labels.instance }} has a token or certificate that is
            refused ({{ $labels.cause }})
          description: >-
            It has expired, was revoked, or belongs to another cluster. At the site that refuses it, create a
            token with `quorate access token` or a certificate with `quorate cert client`, and replace the
            file; the service reads it again automatically. See docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateServiceLacksPermission
        expr: quorate_service_problem{cause=~"cluster_permissions|other_site_permissions"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The {{ $labels.service }} service at {{ $labels.instance }} lacks a permission ({{ $labels.cause }})
          description: >-
            The service's log names its principal and the action. Allow that action with `quorate access`; the
            service continues automatically. See docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateServiceClusterUnreachable
        expr: quorate_service_problem{cause="cluster_unreachable"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The {{ $labels.service }} service at {{ $labels.instance }} can't reach the cluster
          description: >-
            The cluster, or a Raft group that the service needs, doesn't answer in time. If `quorate status`
            shows a problem, fix that first. Otherwise check the network from the service's machine, its
            `--endpoints` and its `--ca`. See docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateServiceOtherSiteUnreachable
        expr: quorate_service_problem{cause="other_site_unreachable"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The {{ $labels.service }} service at {{ $labels.instance }} can't reach the other site
          description: >-
            That site, or a Raft group of it, doesn't answer in time. Run `quorate status` there, and check
            the network between the sites and the addresses in that site's profile. See
            docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateStoreCredentialsRefused
        expr: quorate_service_problem{cause="store_credentials"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The {{ $labels.service }} service at {{ $labels.instance }} is refused by the archive's store
          description: >-
            Nothing is archived. The keys have expired or were revoked, or they don't allow access to the
            bucket or the directory. Put valid keys into the credentials file, which the archiver reads again
            automatically, or correct the permissions. See docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateStoreUnreachable
        expr: quorate_service_problem{cause="store_unreachable"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The {{ $labels.service }} service at {{ $labels.instance }} can't reach the archive's store
          description: >-
            Nothing is archived. The store doesn't answer in time, or fails requests; the archiver's log has
            the error. Check the store and the network. The archiver continues automatically. See
            docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateStoreFull
        expr: quorate_service_problem{cause="store_full"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The {{ $labels.service }} service at {{ $labels.instance }} has found the archive's store full
          description: >-
            Nothing is archived. Add disk space or raise the quota, and don't delete the archive's objects by
            hand. The archiver continues automatically. See docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateServiceFoundDamage
        expr: quorate_service_problem{cause="damage"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The {{ $labels.service }} service at {{ $labels.instance }} has found damaged data
          description: >-
            The service's log names the data. `quorate status` shows damage in the cluster, and `quorate
            archive verify` shows damage in an archive. See docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateServiceFailing
        expr: quorate_service_problem{cause="other"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The {{ $labels.service }} service at {{ $labels.instance }} keeps failing
          description: >-
            The failure has none of the causes that the other alerts name. The service's log describes it. See
            docs/operating/monitoring.md#when-a-service-fails.

      - alert: QuorateServiceCredentialExpires
        expr: quorate_service_credential_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: >-
            The {{ $labels.credential }} of the {{ $labels.service }} service at {{ $labels.instance }}
            expires in {{ $value | humanizeDuration }}
          description: >-
            After that, its connections fail. Renew it and replace the files; the service reads them again
            automatically. See docs/operating/rotation.md#a-client-certificate.

      - alert: QuorateServiceCredentialExpiresNow
        expr: quorate_service_credential_expiry_timestamp_seconds - time() < 2 * 86400
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            The {{ $labels.credential }} of the {{ $labels.service }} service at {{ $labels.instance }}
            expires within two days
          description: >-
            After that, its connections fail. Renew it now and replace the files; the service reads them again
            automatically. See docs/operating/rotation.md#a-client-certificate.

      - alert: QuorateServiceRestarts
        expr: changes(quorate_service_start_timestamp_seconds[30m]) > 2
        labels: {severity: warn}
        annotations:
          summary: >-
            The {{ $labels.service }} service at {{ $labels.instance }} has restarted {{ $value }} times in
            half an hour
          description: >-
            It keeps exiting, and its supervisor starts it again. The last line before each exit in its log
            says why. If there is none, check its limit on memory. See
            docs/operating/monitoring.md#when-a-service-fails.

      # For services that are not scraped, and for the parts of its work that a service can't do. The
      # alerts above name the cause, so this one gives way to them.
      - alert: QuorateNodesReportService
        expr: |
          max by (cluster) (quorate_alarm{name="service_failing"}) == 1
            unless on (cluster)
          ALERTS{alertname=~"Quorate(Service|Store).*", alertstate="firing", severity="page"}
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: A gateway, an archiver or a mirror is silent, or can't do all of its work
          description: >-
            `quorate status` names the service, and says what to do. See
            docs/operating/monitoring.md#which-services-run.

  - name: quorate-consumers
    interval: 15s
    rules:
      # The gateway that reports lag can change, so the rule leaves out the instance. The age keeps it quiet
      # for a group that commits every few seconds, and for one that is only new.
      - alert: QuorateConsumerLagGrowing
        expr: |
          max by (cluster, consumer_group, topic) (quorate_kafka_consumer_lag_records)
            > max by (cluster, consumer_group, topic) (quorate_kafka_consumer_lag_records offset 10m)
            and
          max by (cluster, consumer_group, topic) (quorate_kafka_consumer_lag_seconds) > 300
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: >-
            The Kafka group {{ $labels.consumer_group }} is {{ $value | humanize }} records behind in
            {{ $labels.topic }}, and falling further behind
          description: >-
            Its consumers have stopped, are stuck at a record, or are too slow. `quorate topic lag
            {{ $labels.topic }}` shows the lag. Start or add consumers, or delete the group if it is retired.
            See docs/operating/lag.md#when-lag-grows.

      # This covers Kafka's groups too. It waits longer than the rule above, which names them.
      - alert: QuorateCursorLagGrowing
        expr: |
          max by (cluster, group) (quorate_cursor_lag_records)
            > max by (cluster, group) (quorate_cursor_lag_records offset 10m)
            and
          max by (cluster, group) (quorate_cursor_lag_seconds) > 900
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: >-
            A cursor in Raft group {{ $labels.group }} is {{ $value | humanize }} records behind, and falling
            further behind
          description: >-
            Its workers or consumers have stopped, or are too slow. `quorate cursor list LOG` and the console
            show the cursors. Start or add workers, or delete the cursor if it is retired. See
            docs/operating/lag.md#when-lag-grows.

      - alert: QuorateConsumerLagIncomplete
        expr: max by (cluster, reason) (quorate_kafka_consumer_lag_incomplete) == 1
        for: 30m
        labels: {severity: info}
        annotations:
          summary: The lag of some Kafka groups is missing or old ({{ $labels.reason }})
          description: >-
            For `permission`, allow the gateway's principal `view:*`. For `unavailable`, `quorate status`
            shows which Raft group is down. For `limit`, delete retired groups and topics. See
            docs/operating/lag.md#limits.

  - name: quorate-access
    interval: 15s
    rules:
      - alert: QuorateCertificateExpires
        expr: quorate_tls_certificate_valid_seconds < 14 * 86400
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: The certificate of node {{ $labels.instance }} ends in {{ $value | humanizeDuration }}
          description: >-
            After that, neither the other nodes nor clients can connect to it. Renew the certificate and copy
            both files to the node, which reloads them automatically. See docs/operating/security.md#renewing.

      - alert: QuorateCertificateExpiresNow
        expr: quorate_tls_certificate_valid_seconds < 2 * 86400
        for: 10m
        labels: {severity: page}
        annotations:
          summary: The certificate of node {{ $labels.instance }} ends within two days
          description: >-
            The node drops out of the cluster then, and if the others were set up on the same day, so do they.
            Renew the certificate now and copy both files to the node, which reloads them automatically.
            See docs/operating/security.md#renewing.

      - alert: QuorateCredentialExpires
        expr: min by (cluster, kind) (quorate_credential_valid_seconds) > 0
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: A {{ $labels.kind }} in use expires in {{ $value | humanizeDuration }}
          description: >-
            After that, the program that uses it is refused. `quorate status` names it, and prints the commands
            that replace it. See docs/operating/rotation.md#alarms.

      - alert: QuorateCredentialExpiresNow
        expr: min by (cluster, kind) (quorate_credential_valid_seconds) > 0 < 2 * 86400
        for: 10m
        labels: {severity: page}
        annotations:
          summary: A {{ $labels.kind }} in use expires within two days
          description: >-
            After that, the program that uses it is refused. `quorate status` names it, and prints the commands
            that replace it. See docs/operating/rotation.md#alarms.

      - alert: QuorateCredentialExpired
        expr: max by (cluster) (max_over_time(quorate_alarm{name="credential_expired"}[5m])) == 1
        labels: {severity: page}
        annotations:
          summary: A program is refused because its token or certificate has expired
          description: >-
            `quorate status` names it while the program keeps trying, and the node's log does so afterwards.
            See docs/operating/rotation.md#alarms.

      - alert: QuorateNodesNotTrusted
        expr: increase(quorate_tls_handshakes_failed_total{port="peer"}[2m]) > 0
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: Node {{ $labels.instance }} can't agree on certificates with another node
          description: >-
            TLS handshakes at the port for other nodes keep failing. A certificate has expired, the two nodes
            trust different authorities, or the clock of one of them is far off. The node's log names the
            caller and the reason; `quorate cert check` finds certificates that don't fit together. See
            docs/operating/security.md#certificates.

      - alert: QuoratePortOpen
        expr: count by (cluster, port) (quorate_plaintext_accepted{port=~"client|peer"} == 1)
        for: 12h
        labels: {severity: info}
        annotations:
          summary: The {{ $labels.port }} port of {{ $value }} nodes accepts connections without TLS
          description: >-
            What is sent there can be read on the way. If the cluster has no principals either, everybody who
            reaches the port can read, append and delete. Close the cluster, or keep the ports in a network of
            your own and remove this rule. See docs/operating/security.md#closing-a-running-cluster.
