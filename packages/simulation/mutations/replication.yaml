- name: truncated-to-watermark
  why: A follower truncates its log to its high watermark before it subscribes.
  mistakes: [1]
  edits:
    - file: replication/src/follower-replica.ts
      right: |-
        this.#enter('subscribing', nowMs + FOLLOWER_SUBSCRIBE_TIMEOUT_MS);
      wrong: |-
        if (this.#syncedEnd > this.#highWatermark) return this.#truncateTo(this.#highWatermark);
        this.#enter('subscribing', nowMs + FOLLOWER_SUBSCRIBE_TIMEOUT_MS);
  caughtBy: { scenario: drills, profile: follower-restart, seed: 1 }
  says: P6|P5

- name: one-epoch-lookup
  why: A leader compares only the offsets if it lacks the last epoch of a follower.
  mistakes: [2]
  edits:
    - file: replication/src/divergence.ts
      right: |-
        return { kind: 'diverging', from: own };
      wrong: |-
        if (own.endOffset >= follower.endOffset) return PREFIX;
        return { kind: 'diverging', from: own };
  caughtBy: { scenario: drills, profile: fast-elections, seed: 2 }
  says: P1|P4

- name: fetch-epoch-ignored
  why: A leader serves fetches of another leader epoch.
  mistakes: [3]
  edits:
    - file: replicas/src/reading/read-checks.ts
      right: |-
        return leadershipError(image(), at, leaderEpoch, partition);
      wrong: |-
        return leadershipError(image(), at, -1, partition);
  caughtBy: { scenario: drills, profile: stale-fetch, seed: 1 }
  says: 'stale-epoch: the full'

- name: watermark-before-truncation
  why: A follower raises its high watermark over records that it must truncate.
  mistakes: [5]
  edits:
    - file: replication/src/follower-replica.ts
      right: |-
        const to = truncationPoint(log, from);
      wrong: |-
        this.#highWatermark = this.#syncedEnd;
        const to = truncationPoint(log, from);
  caughtBy: { scenario: drills, profile: unreplicated-tail, seed: 1 }
  says: P5|below the high watermark

- name: watermark-below-min-isr
  why: The high watermark advances with fewer in-sync replicas than min.insync.replicas.
  mistakes: [6]
  edits:
    - file: replication/src/leader-replica.ts
      right: |-
        if (!this.hasEnoughInSync) return false;
      wrong: ''
  caughtBy: { scenario: damaged-restart, seed: 6 }
  says: P6|P3

- name: quiet-log-leads
  why: A quiet replica becomes leader before it has checked its files.
  edits:
    - file: replicas/src/replica-reconciler.ts
      right: |-
        if (partition.log.needsCheck) return this.#checkFiles(partition);
      wrong: ''
  caughtBy: { scenario: drills, profile: quiet-successor, seed: 1 }
  says: 'L7: .* leads'

- name: quiet-log-subscribes
  why: A quiet follower reports its end before it has checked its files.
  edits:
    - file: replicas/src/replication/follower-partition-replicator.ts
      right: |-
        if (partition.log.needsCheck) return this.#checkFiles();
      wrong: ''
  caughtBy: { scenario: drills, profile: quiet-follower, seed: 1 }
  says: 'L7: .* subscribes'

- name: quiet-without-deadline
  why: A quiet replica is not woken when retention or a scrub comes due.
  edits:
    - file: replicas/src/idle-replica-suspender.ts
      right: |-
        if (dueInMs < Infinity) this.#deadlines.set(partition, Math.floor(nowMs + dueInMs));
        else this.#deadlines.delete(partition);
      wrong: |-
        this.#deadlines.delete(partition);
  caughtBy: { scenario: drills, profile: quiet-retention, seed: 1 }
  says: 'L7: .* keeps expired'

- name: degraded-ignores-minimums
  why: A degraded follower leaves without regard to min.insync.replicas and min.insync.racks.
  edits:
    - file: replication/src/leader-replica.ts
      right: |-
        const canSpare = others.length >= COPIES_MIN && this.satisfiesMinIsr(others);
      wrong: |-
        const canSpare = others.length >= COPIES_MIN;
  caughtBy: { scenario: degraded-brokers, profile: second-loss, seed: 1 }
  says: out of sync in strict.*out of sync in racks

- name: degraded-leaves-one-copy
  why: A degraded follower leaves although only one replica remains in sync.
  edits:
    - file: replication/src/leader-replica.ts
      right: |-
        const canSpare = others.length >= COPIES_MIN && this.satisfiesMinIsr(others);
      wrong: |-
        const canSpare = this.satisfiesMinIsr(others);
  caughtBy: { scenario: degraded-brokers, profile: second-loss, seed: 1 }
  says: out of sync in pair

- name: degraded-leaves-unaware
  why: A degraded former leader leaves the in-sync set before it knows its successor.
  edits:
    - file: replication/src/leader-replica.ts
      right: |-
        else if (this.hasHeardInSync) leaving.push(brokerId);
      wrong: |-
        else leaving.push(brokerId);
  caughtBy: { scenario: degraded-brokers, profile: unaware-leader, seed: 1 }
  says: P7

- name: degraded-never-rejoins
  why: A degraded follower stays out of sync when another replica is lost.
  edits:
    - file: replication/src/leader-replica.ts
      right: |-
        if (!canSpare) continue;
      wrong: |-
        if (!canSpare && inSync) continue;
  caughtBy: { scenario: degraded-brokers, profile: second-loss, seed: 1 }
  says: has rejoined

- name: leader-ignores-racks
  why: The high watermark advances with in-sync replicas in fewer racks than min.insync.racks.
  edits:
    - file: replication/src/leader-replica.ts
      right: |-
        return meetsMinInSyncReplicasAndRacks(ids, Math.max(1, this.minIsr), this.#racks);
      wrong: |-
        return meetsMinInSyncReplicasAndRacks(ids, Math.max(1, this.minIsr), undefined);
  caughtBy: { scenario: swarm, profile: zones, seed: 4 }
  says: Z1

- name: pending-shrink-counts
  why: The high watermark leaves a follower behind before the controller has agreed.
  mistakes: [7]
  edits:
    - file: replication/src/leader-replica.ts
      right: |-
        if (follower.holdsBack && follower.syncedEnd < lowest) lowest = follower.syncedEnd;
      wrong: |-
        if (this.#pending?.leaving.includes(follower.brokerId)) continue;
        if (follower.holdsBack && follower.syncedEnd < lowest) lowest = follower.syncedEnd;
  caughtBy: { scenario: drills, profile: pending-shrink, seed: 1 }
  says: P6|P3

- name: follower-reports-unsynced
  why: A follower reports records that are not yet synced to its disk.
  mistakes: [9]
  edits:
    - file: replicas/src/replication/follower-to-leader-outbox.ts
      right: |-
        syncedEndOffset: role.replica.syncedEndOffset,
      wrong: |-
        syncedEndOffset: partition.logEndOffset,
  caughtBy: { scenario: failover, seed: 12 }
  says: P6|P3

- name: absent-is-deleted
  why: Directories of topics that are not in the metadata image are removed, as if the topics were deleted.
  mistakes: [20]
  edits:
    - file: replicas/src/cleanup/deleted-topic-directory-remover.ts
      right: |-
        return deletedTopics.has(topicId);
      wrong: |-
        return true;
  caughtBy: { scenario: names, seed: 1 }
  says: N1|P6|lost-write

- name: cut-log-leads
  why: A replica whose log was truncated by recovery leads, though another in-sync replica may have more.
  mistakes: [20]
  edits:
    - file: replication/src/replica-completeness-state-machine.ts
      right: |-
        if (!isTruncated) return;
      wrong: |-
        return;
    - file: replication/src/replica-completeness-state-machine.ts
      right: |-
        const untilMs = nowMs + this.#takeOverMs;
      wrong: |-
        return COMPARE;
        const untilMs = nowMs + this.#takeOverMs;
  caughtBy: { scenario: lost-sectors, seed: 1 }
  says: found \d+ records, but|lacks that on disk|P6

- name: watermark-read-twice
  why: A read_committed fetch checks the last stable offset, but then reads up to the high watermark.
  mistakes: [29]
  edits:
    - file: replicas/src/reading/partition-reader.ts
      right: |-
        const end = readableEndOffset(partition, upTo);
      wrong: |-
        const readsAgain = upTo === 'stable' && offset < attempt.lastStableOffset;
        const end = readableEndOffset(partition, readsAgain ? 'committed' : upTo);
  caughtBy: { scenario: transactions, seed: 1 }
  says: precommitted-read

- name: reads-without-lease
  why: A leader serves reads without checking that its lease is valid.
  mistakes: [42]
  edits:
    - file: replicas/src/reading/read-checks.ts
      right: |-
        if (!hasLease) return invalidBrokerLeaseError(lease);
      wrong: ''
    - file: replicas/src/reading/read-checks.ts
      right: |-
        return this.#deps.lease.isCertain();
      wrong: |-
        return true;
  caughtBy: { scenario: stale-reads, seed: 2 }
  says: P7

- name: damage-untold
  why: A follower does not tell the leader that data arrived damaged.
  mistakes: [43]
  edits:
    - file: replicas/src/replication/follower-to-leader-outbox.ts
      right: |-
        const { topicId, number, logEndOffset: offset } = partition;
      wrong: |-
        return;
        const { topicId, number, logEndOffset: offset } = partition;
  caughtBy: { scenario: flipped-bits, seed: 1 }
  says: learns that its records arrived damaged

- name: cut-follower-leaves
  why: A follower with a truncated log leaves the in-sync sets although it has all committed records.
  edits:
    - file: replication/src/replica-completeness-state-machine.ts
      right: |-
        if (isBehind && leader !== state.longer && progress === 'caughtUp') return 'waits';
      wrong: |-
        if (progress !== 'unanswered') return 'leaves';
        if (isBehind && leader !== state.longer && progress === 'caughtUp') return 'waits';
  caughtBy: { scenario: drills, profile: gave-way, seed: 1 }
  says: the only intact replica

- name: damage-unreported
  why: A broker does not report a damaged log to the controller.
  edits:
    - file: replication/src/replica-completeness-state-machine.ts
      right: |-
        return isKnown ? undefined : { offline, mayLack: false };
      wrong: |-
        return undefined;
  caughtBy: { scenario: damaged-restart, seed: 1 }
  says: in sync

- name: damaged-replica-leaves
  why: A damaged replica goes offline, though no other replica is sure to have all of its intact records.
  edits:
    - file: replication/src/replica-completeness-state-machine.ts
      right: |-
        if (!isr.includes(localId) || offline.includes(localId)) return 'none';
      wrong: |-
        return 'none';
        if (!isr.includes(localId) || offline.includes(localId)) return 'none';
  caughtBy: { scenario: quiet-damage, seed: 6 }
  says: leader -1|expected .*stays in use

- name: damaged-replica-stays
  why: A damaged replica keeps leading though an intact one could take over.
  edits:
    - file: replication/src/replica-completeness-state-machine.ts
      right: |-
        const isFit = (id: BrokerId): boolean => id !== localId && isLive(id) && !offline.includes(id);
      wrong: |-
        return leader === localId ? 'leads' : 'follows';
        const isFit = (id: BrokerId): boolean => id !== localId && isLive(id) && !offline.includes(id);
  caughtBy: { scenario: quiet-damage, seed: 2 }
  says: '"broker-\d: a replica is offline" is logged|the error lines were'

- name: deleted-directories-stay
  why: Directories of topics that were deleted while the broker was down are kept forever.
  edits:
    - file: replicas/src/cleanup/deleted-topic-directory-remover.ts
      right: |-
        if (topicId === undefined) return false;
      wrong: |-
        return false;
  caughtBy: { scenario: names, seed: 1 }
  says: directories of its replicas \(N1\)

- name: followers-delete-alone
  why: A follower deletes old records by itself, though a group has not read them and the leader keeps them.
  edits:
    - file: replicas/src/cleanup/retention.ts
      right: |-
        const yieldsToSize = settings.groupProtectsRetention !== true;
      wrong: |-
        const yieldsToSize = true;
  caughtBy: { scenario: slow-groups, seed: 1 }
  says: G3

- name: longer-logs-out-of-sync
  why: A leader whose log has lost its end only gives way to in-sync followers, not to eligible leaders.
  edits:
    - file: replication/src/replica-completeness-state-machine.ts
      right: |-
        const untilMs = nowMs + this.#takeOverMs;
      wrong: |-
        if (!leader.isr.includes(follower)) return COMPARE;
        const untilMs = nowMs + this.#takeOverMs;
  caughtBy: { scenario: lost-sectors, seed: 13 }
  says: found \d+ records, but|lacks that on disk|P6

- name: receipt-record-uncompared
  why: A replica confirms a receipt for any record at its offset.
  edits:
    - file: replicas/src/integrity/local-replica-receipt-checker.ts
      right: |-
        if (header.isControl || !isEqual) {
      wrong: |-
        if (header.isControl) {
  caughtBy: { scenario: swarm, profile: receipts, seed: 1 }
  says: a false receipt is

- name: repeat-gets-new-epoch
  why: The receipt of a repeated batch has the epoch of the leader that answers.
  edits:
    - file: replicas/src/partition-appender.ts
      right: |-
        leaderEpoch: isRepeat ? partition.epochAt(baseOffset) : replica.leaderEpoch,
      wrong: |-
        leaderEpoch: replica.leaderEpoch,
  caughtBy: { scenario: drills, profile: lost-answer, seed: 1 }
  says: P2

- name: short-log-leads
  why: A leader whose log has lost its end keeps leading, though an in-sync follower has more records.
  edits:
    - file: replication/src/replica-completeness-state-machine.ts
      right: |-
        const untilMs = nowMs + this.#takeOverMs;
      wrong: |-
        return COMPARE;
        const untilMs = nowMs + this.#takeOverMs;
  caughtBy: { scenario: lost-sectors, seed: 11 }
  says: found \d+ records, but|lacks that on disk|P6

- name: local-retention-before-upload
  why: Local retention deletes records that are not uploaded.
  edits:
    - file: replicas/src/cleanup/retention.ts
      right: |-
        log.applyRetention(clock.wallMs(), highWatermark, [hold], limits);
      wrong: |-
        log.applyRetention(clock.wallMs(), highWatermark, [isUploaded ? keepFrom(highWatermark) : hold], limits);
  caughtBy: { scenario: swarm, profile: archive, seed: 3 }
  says: B1|wrong-upload

- name: follower-omits-aborts
  why: A follower serves records without their aborted transactions.
  edits:
    - file: replicas/src/reading/log-ranges.ts
      right: |-
        { log }: Partition,
      wrong: |-
        { log, follower }: Partition,
    - file: replicas/src/reading/log-ranges.ts
      right: |-
        if (aborted.parts.length === 0) return NO_ABORTED_TRANSACTIONS;
      wrong: |-
        if (follower) return NO_ABORTED_TRANSACTIONS;
        if (aborted.parts.length === 0) return NO_ABORTED_TRANSACTIONS;
  caughtBy: { scenario: swarm, profile: zones, seed: 1 }
  says: G1a

- name: follower-says-out-of-range
  why: A follower calls an offset that it lacks out of range.
  edits:
    - file: replicas/src/reading/partition-reader.ts
      right: |-
        const { followerReads, image } = this.#deps;
      wrong: |-
        if (options.offset > partition.logEndOffset)
          return refusedRead({ code: 'OFFSET_OUT_OF_RANGE', message: reason.kind });
        const { followerReads, image } = this.#deps;
  caughtBy: { scenario: swarm, profile: zones, seed: 3 }
  says: P8

- name: follower-serves-uncommitted
  why: A follower serves records up to the end of its log.
  edits:
    - file: replicas/src/reading/read-checks.ts
      right: |-
        if (upTo === 'stable') return partition.lastStableOffset;
      wrong: |-
        if (partition.follower) return partition.logEndOffset;
        if (upTo === 'stable') return partition.lastStableOffset;
  caughtBy: { scenario: swarm, profile: zones, seed: 1 }
  says: P8|precommitted-read

- name: remote-aborts-from-local-log
  why: Records from the store come with the aborted transactions of the local log.
  edits:
    - file: replicas/src/reading/log-ranges.ts
      right: |-
        const aborted = block.aborted.filter(
      wrong: |-
        return withLocalAborts(partition, options, batches);
        const aborted = block.aborted.filter(
  caughtBy: { scenario: swarm, profile: archive, seed: 13 }
  says: B1|B2|G1a

- name: truncation-untold
  why: A consumer is not told that records it has read are no longer in the log.
  edits:
    - file: replicas/src/reading/read-checks.ts
      right: |-
        if (lastEpoch === undefined || lastEpoch < 0) return undefined;
      wrong: |-
        return undefined;
  caughtBy: { scenario: truncations, seed: 2 }
  says: truncated|is not in the log

- name: unconfirmed-leader-admits
  why: A restarted leader that has lost records adds an outdated follower to the in-sync set.
  edits:
    - file: replication/src/replica-completeness-state-machine.ts
      right: |-
        return this.#waitsForPeers(nowMs) ? 'peers' : 'any';
      wrong: |-
        return 'any';
  caughtBy: { scenario: drills, profile: outdated-outsider, seed: 1 }
  says: lost-write|lacks that on disk

- name: unconfirmed-leader-appends
  why: A restarted leader appends before it has compared its log with the in-sync replicas.
  edits:
    - file: replication/src/replica-completeness-state-machine.ts
      right: |-
        return !this.#waitsForPeers(nowMs);
      wrong: |-
        return true;
  caughtBy: { scenario: drills, profile: two-short-logs, seed: 1 }
  says: lost-write|lacks that on disk

- name: unconfirmed-leader-confirms
  why: A follower trusts its log because it equals that of a leader that has lost records too.
  edits:
    - file: replication/src/replica-completeness-state-machine.ts
      right: |-
        const isProven = isVerified || kind === 'restored';
      wrong: |-
        const isProven = true;
  caughtBy: { scenario: drills, profile: two-short-logs, seed: 1 }
  says: lost-write|lacks that on disk

- name: unconfirmed-leader-diverges
  why: A restarted leader that has lost records tells a consumer that they are gone.
  edits:
    - file: replicas/src/reading/read-checks.ts
      right: |-
        if (!partition.state.isVerified) assertLeaderKnowsHighWatermark(partition);
      wrong: ''
  caughtBy: { scenario: drills, profile: reader-ahead, seed: 1 }
  says: were read, but

- name: unconfirmed-leader-truncates
  why: A restarted leader that has lost records truncates a follower outside the in-sync sets that has them.
  edits:
    - file: replication/src/replica-completeness-state-machine.ts
      right: |-
        if (!this.#waitsForPeers(nowMs)) return COMPARE;
      wrong: |-
        return COMPARE;
  caughtBy: { scenario: drills, profile: longer-outsider, seed: 1 }
  says: lost-write|lacks that on disk

- name: unknown-groups-are-none
  why: A new leader deletes old records before the coordinators have said which of them their groups need.
  edits:
    - file: replicas/src/cleanup/reader-holds.ts
      right: |-
        if (lowest.kind === 'none') return;
      wrong: |-
        if (lowest.kind === 'none') return;
        if (lowest.kind === 'unknown') return;
  caughtBy: { scenario: slow-groups, seed: 1 }
  says: G3

- name: moved-logs-stay
  why: A broker keeps the logs that were moved away while it was down.
  edits:
    - file: replicas/src/cleanup/unassigned-log-remover.ts
      right: |-
        else this.#waiting.set(keyOf(topicId, partition), name);
      wrong: ''
  caughtBy: { scenario: swarm, profile: moves, seed: 6 }
  says: M3

- name: old-image-deletes
  why: A starting broker deletes a log because old metadata does not place it there yet.
  edits:
    - file: replicas/src/replica-reconciler.ts
      right: |-
        if (!this.#registered) return;
      wrong: |-
        if (!this.#registered) {
          this.#unassignedLogs.start();
          for (const each of delta.partitions) this.#unassignedLogs.reconcile(each.topic.id, each.partition);
        }
        if (!this.#registered) return;
  caughtBy: { scenario: swarm, profile: moves, seed: 75 }
  says: lacks that on disk

- name: former-leader-removed
  why: A move removes a former leader that does not know of its successor.
  edits:
    - file: replication/src/leader-replica.ts
      right: |-
        return this.#followers.some(
          ({ brokerId, syncedEnd }) =>
            this.#move?.to.includes(brokerId) === false &&
            members.includes(brokerId) &&
            syncedEnd === NO_REPORT,
        );
      wrong: |-
        return this.#followers.some(({ brokerId, syncedEnd }) => false);
  caughtBy: { scenario: drills, profile: unaware-former-leader, seed: 1 }
  says: P7

- name: new-replica-unheard
  why: A leader accepts a new replica before it knows of the move, and forgets its position.
  edits:
    - file: replicas/src/replication/replication-server.ts
      right: |-
        if (!role.replica.replicas.includes(session.brokerId)) {
      wrong: |-
        if (false) {
  caughtBy: { scenario: drills, profile: early-new-replica, seed: 1 }
  says: 2 replicas are in sync

- name: deleted-log-is-lost
  why: A log whose deletion was interrupted counts as lost when its partition comes back.
  edits:
    - file: replicas/src/cleanup/unassigned-log-remover.ts
      right: |-
        if (known?.replicas.includes(localId) === true && !isNew) continue;
      wrong: |-
        if (known?.replicas.includes(localId) === true) continue;
  caughtBy: { scenario: drills, profile: interrupted-deletion, seed: 1 }
  says: L4

- name: any-epoch-confirmed
  why: A replica confirms the epoch of a leader that it no longer follows.
  edits:
    - file: replicas/src/replication/epoch-calls.ts
      right: |-
        if (knownEpoch > leaderEpoch) outdated.push(index);
        else if (follows && isExtensible(partition)) confirmed.push(index);
      wrong: |-
        confirmed.push(index);
  caughtBy: { scenario: replaced-leaders, profile: followers-move-on, seed: 1 }
  says: P9

- name: extended-lease-takes-any-acks
  why: A lease that followers extend also covers writes with acks=1.
  edits:
    - file: replicas/src/partition-appender.ts
      right: |-
        const needsAll = acks === -1;
      wrong: |-
        const needsAll = true;
  caughtBy: { scenario: replaced-leaders, profile: followers-move-on, seed: 1 }
  says: 'P7: .* acks=1'

- name: confirmations-never-expire
  why: A leader without a controller serves on after its followers have fallen silent.
  edits:
    - file: replicas/src/extended-leases.ts
      right: |-
        const oldestMs = this.#deps.clock.monotonicMs() - this.#timeoutMs();
        const isRecent = (id: BrokerId): boolean => this.#confirmedMs(id, replica) > oldestMs;
      wrong: |-
        const oldestMs = this.#deps.clock.monotonicMs() - Infinity;
        const isRecent = (id: BrokerId): boolean => this.#confirmedMs(id, replica) > oldestMs;
  caughtBy: { scenario: replaced-leaders, profile: followers-fall-silent, seed: 1 }
  says: P9

- name: one-follower-extends-lease
  why: One of several in-sync followers is enough to extend a lease.
  edits:
    - file: replicas/src/extended-leases.ts
      right: |-
        return replica.successors.every(isRecent);
      wrong: |-
        return replica.successors.some(isRecent);
        return replica.successors.every(isRecent);
  caughtBy: { scenario: replaced-leaders, profile: one-follower-stays, seed: 1 }
  says: P9

- name: eligible-leaders-unasked
  why: A leader extends its lease without the eligible leaders.
  edits:
    - file: replication/src/leader-replica.ts
      right: |-
        .filter(({ brokerId, holdsBack }) => holdsBack || this.#elr.includes(brokerId))
      wrong: |-
        .filter(({ brokerId, holdsBack }) => holdsBack || [].includes(brokerId))
  caughtBy: { scenario: replaced-leaders, profile: eligible-successor, seed: 1 }
  says: P9

- name: joining-replica-unasked
  why: A leader extends its lease without a replica that it has proposed for the in-sync set.
  edits:
    - file: replication/src/leader-replica.ts
      right: |-
        get successors(): readonly BrokerId[] {
      wrong: |-
        get successors(): readonly BrokerId[] {
          return this.peers;
  caughtBy: { scenario: replaced-leaders, profile: joining-successor, seed: 1 }
  says: P9

- name: unclean-lease-extended
  why: Followers extend the lease of a topic that allows unclean elections.
  edits:
    - file: replicas/src/extended-leases.ts
      right: |-
        return !settingsOf(topic).uncleanLeaderElectionEnable;
      wrong: |-
        return true;
  caughtBy: { scenario: replaced-leaders, profile: unclean-successor, seed: 1 }
  says: P9

- name: later-epoch-ignored
  why: A leader extends its lease though a replica that is out of sync knows a later epoch.
  edits:
    - file: replicas/src/extended-leases.ts
      right: |-
        if (isOutdated) return false;
      wrong: ''
  caughtBy: { scenario: replaced-leaders, profile: forced-successor, seed: 1 }
  says: P9

- name: lone-leader-extends-lease
  why: A leader without in-sync followers extends its own lease.
  edits:
    - file: replicas/src/extended-leases.ts
      right: |-
        const hasFollower = replica.isr.length > 1;
      wrong: |-
        const hasFollower = true;
  caughtBy: { scenario: replaced-leaders, profile: lone-leader, seed: 1 }
  says: P9

- name: confirmed-before-request
  why: A coordinator without a controller relies on confirmations from before the heartbeat.
  edits:
    - file: replicas/src/extended-leases.ts
      right: |-
        async confirm(partition: Partition | undefined): Promise<boolean> {
      wrong: |-
        async confirm(partition: Partition | undefined): Promise<boolean> {
          return this.covers(partition);
  caughtBy: { scenario: replaced-leaders, profile: replaced-coordinator, seed: 1 }
  says: G4
