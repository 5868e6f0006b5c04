- name: moved-broker-leads
  why: A broker at a new IP address does not wait until all can reach it.
  edits:
    - file: node/src/lifecycle/ip-change-handler.ts
      right: |-
        if (this.#isPending) void this.#wait();
        else this.#finish();
      wrong: |-
        this.#finish();
  caughtBy: { scenario: planned-restarts, seed: 4 }
  says: slow-write|healthy-fenced

- name: degraded-broker-leads
  why: Elections take no notice of a degradation.
  edits:
    - file: controller/src/leaders/elections.ts
      right: |-
        const may = isr.some(should) ? should : can;
      wrong: |-
        const may = can;
  caughtBy: { scenario: degraded-brokers, profile: second-loss, seed: 1 }
  says: the slow broker leads (?!the)

- name: degraded-controller-stays
  why: A degraded broker keeps the leadership of the quorum.
  edits:
    - file: node/src/controller/slow-broker-detector.ts
      right: |-
        if (to === undefined) return;
      wrong: |-
        return;
  caughtBy: { scenario: degraded-brokers, profile: second-loss, seed: 1 }
  says: leads the quorum

- name: fencings-forgotten
  why: Repeated fencings degrade nobody.
  edits:
    - file: controller/src/brokers/broker-degradation-decider.ts
      right: |-
        const reason = `it was fenced ${last.count} times in a row without a restart`;
      wrong: |-
        return undefined;
        const reason = `it was fenced ${last.count} times in a row without a restart`;
  caughtBy: { scenario: degraded-brokers, profile: probation, seed: 1 }
  says: three pauses

- name: judged-without-past
  why: A broker is degraded although it was always as slow.
  edits:
    - file: controller/src/brokers/broker-degradation-decider.ts
      right: |-
        return Math.max(SLOW_MS_MIN, SLOW_FACTOR * usualMs, explainedMs);
      wrong: |-
        return Math.max(SLOW_MS_MIN, SLOW_FACTOR * 0, explainedMs);
    - file: controller/src/brokers/broker-degradation-decider.ts
      right: |-
        const usualRatio = usualMs / Math.max(1, quantile(usual, 0.5));
      wrong: |-
        const usualRatio = 0 / Math.max(1, quantile(usual, 0.5));
  caughtBy: { scenario: degraded-brokers, profile: false-alarms, seed: 1 }
  says: 'false-alarm: a distant'

- name: judged-without-peers
  why: A broker is degraded although its peers are as slow.
  edits:
    - file: controller/src/brokers/broker-degradation-decider.ts
      right: |-
        const factor = Math.max(SLOW_FACTOR, 2 * usualRatio);
      wrong: |-
        const factor = 0;
  caughtBy: { scenario: degraded-brokers, profile: false-alarms, seed: 1 }
  says: 'false-alarm: all disks'

- name: probation-never-grows
  why: A relapse gets the shortest probation.
  edits:
    - file: controller/src/brokers/broker-degradation-decider.ts
      right: |-
        const isRelapse = nowMs - atMs < FORGIVEN_MS;
      wrong: |-
        const isRelapse = false;
  caughtBy: { scenario: degraded-brokers, profile: probation, seed: 1 }
  says: did not double

- name: restarts-count-as-fencings
  why: A broker that restarts twice is degraded.
  edits:
    - file: controller/src/brokers/broker-degradation-decider.ts
      right: |-
        if (before.epoch !== after.epoch) {
          this.#of(id).judgedFromMs = nowMs + RESTART_GRACE_MS;
          this.#fencings = undefined;
        } else if (after.fenced && !before.fenced) {
      wrong: |-
        if (after.fenced && !before.fenced) {
  caughtBy: { scenario: degraded-brokers, profile: false-alarms, seed: 1 }
  says: 'false-alarm: a restart'

- name: several-brokers-degraded
  why: The controller degrades a broker while another is degraded.
  edits:
    - file: controller/src/brokers/degradation.ts
      right: |-
        if (isAutomatic && isAnother) return atomicControllerDecisionOf([]);
      wrong: ''
    - file: controller/src/brokers/broker-degradation-decider.ts
      right: |-
        if (!mayDegrade) return undefined;
      wrong: ''
  caughtBy: { scenario: degraded-brokers, profile: false-alarms, seed: 1 }
  says: two brokers

- name: slow-broker-returns
  why: A probation ends although the broker is still slow.
  edits:
    - file: controller/src/brokers/broker-degradation-decider.ts
      right: |-
        if (isSlow) watched.wellSinceMs = nowMs;
      wrong: ''
  caughtBy: { scenario: degraded-brokers, profile: probation, seed: 1 }
  says: ended with a slow disk

- name: moved-broker-gets-hand-back
  why: A broker that registers early at a new IP address gets its leaderships back at once.
  edits:
    - file: controller/src/leaders/hand-back.ts
      right: |-
        if (this.#held.has(id) === isHeld) return false;
      wrong: |-
        return false;
  caughtBy: { scenario: planned-restarts, seed: 7 }
  says: slow-write

- name: eligible-leaders-ignore-racks
  why: The last in-sync replica of a needed rack does not become an eligible leader.
  edits:
    - file: controller/src/leaders/elections.ts
      right: |-
        const { racks } = rules;
      wrong: |-
        const racks = undefined;
  caughtBy: { scenario: swarm, profile: zones, seed: 2 }
  says: Z2

- name: move-ignores-racks
  why: A move may leave a partition in fewer racks than min.insync.racks.
  edits:
    - file: controller/src/leaders/elections.ts
      right: |-
        if (!keepsMinRacks(complete, staying, rules.racks)) return false;
      wrong: ''
    - file: controller/src/moves/move-commands.ts
      right: |-
        if (!keepsMinRacks([...from, ...known.isr, ...known.elr], to, rules.racks)) {
      wrong: |-
        if (false) {
  caughtBy: { scenario: drills, profile: move-into-one-rack, seed: 1 }
  says: Z2

- name: preferred-racks-ignored
  why: Existing partitions do not follow leader.preferred.racks.
  edits:
    - file: controller/src/leaders/elections.ts
      right: |-
        const ordered = replicasByPreferredRack(given, rules.racks);
      wrong: |-
        const ordered = given;
  caughtBy: { scenario: swarm, profile: zones, seed: 3 }
  says: Z3

- name: member-epoch-ignored
  why: A late proposal adds a broker to the in-sync set that has registered again since.
  mistakes: [8]
  edits:
    - file: controller/src/leaders/partition-commands.ts
      right: |-
        if (broker?.epoch !== member.brokerEpoch) return false;
      wrong: |-
        if (broker?.fenced === false) return true;
        if (broker?.epoch !== member.brokerEpoch) return false;
  caughtBy: { scenario: drills, profile: late-proposal, seed: 1 }
  says: P6|P4

- name: older-disk-registers
  why: A broker registers with an old copy of its data directory.
  mistakes: [8]
  edits:
    - file: controller/src/brokers/broker-commands.ts
      right: |-
        if (
          known.directoryId !== directoryId ||
          !isRestoredFromOldCopy(incarnations, known.incarnationId)
        )
          return;
      wrong: |-
        return;
        if (known.directoryId !== directoryId || !isRestoredFromOldCopy(incarnations, known.incarnationId)) return;
  caughtBy: { scenario: older-disk, seed: 5 }
  says: L6

- name: no-eligible-leaders
  why: Only the last member of an in-sync set is remembered as having all acknowledged records.
  mistakes: [9]
  edits:
    - file: controller/src/leaders/elections.ts
      right: |-
        const keepsElr = !meetsMinInSyncReplicasAndRacks(isr, rules.minIsr(assignment), racks) && !unclean;
      wrong: |-
        const keepsElr = false;
  caughtBy: { scenario: damaged-restart, seed: 1 }
  says: leader -1

- name: fenced-replica-elected
  why: The election among eligible leader replicas does not check that they are alive.
  mistakes: [10]
  edits:
    - file: controller/src/leaders/elections.ts
      right: |-
        const whole = replicas.find((id) => elr.includes(id) && isFit(id));
      wrong: |-
        const whole = replicas.find((id) => elr.includes(id));
  caughtBy: { scenario: drills, profile: all-replicas-down, seed: 1 }
  says: K6

- name: hung-disk-looks-healthy
  why: Heartbeats do not report an fsync that hangs.
  mistakes: [27]
  edits:
    - file: node/src/lifecycle/disk-health-check.ts
      right: |-
        return Math.max(lastMs, this.#diskTimeMs(this.#beganAtMs, nowMs - this.#beganAtMs));
      wrong: |-
        return 0;
        return Math.max(lastMs, this.#diskTimeMs(this.#beganAtMs, nowMs - this.#beganAtMs));
  caughtBy: { scenario: drills, profile: hung-disk, seed: 1 }
  says: the hung disk is replaced

- name: hand-back-at-once
  why: A preferred replica leads as soon as it joins the in-sync set.
  mistakes: [32]
  edits:
    - file: controller/src/leaders/elections.ts
      right: |-
        if (candidacy.wantPreferred === true) {
          const preferred = leadershipHandBackTarget(candidacy, may, candidacy.racks);
          if (preferred !== undefined) return clean(preferred);
        }
      wrong: |-
        const preferred = leadershipHandBackTarget(candidacy, may, candidacy.racks);
        if (preferred !== undefined) return clean(preferred);
  caughtBy: { scenario: drills, profile: hand-back, seed: 1 }
  says: early-hand-back

- name: quorum-among-partitions
  why: The metadata log is stored at a path that a user’s topic could also use.
  mistakes: [36]
  edits:
    - file: controller/src/topics/topic-commands.ts
      right: |-
        if (!isReserved(name)) return;
      wrong: |-
        return;
    - file: quorum/src/voter-directory.ts
      right: |-
        return `${this.#options.root}/${QUORUM_DIRECTORY}`;
      wrong: |-
        return `${this.#options.root}/${'__cluster_metadata-0'}`;
  caughtBy: { scenario: names, seed: 4 }
  says: __cluster_metadata

- name: refusals-unconfirmed
  why: A controller rejects requests without confirming with a majority that it still leads.
  mistakes: [39]
  edits:
    - file: node/src/controller/metadata-proposals.ts
      right: |-
        await Promise.all([last === undefined ? undefined : this.#join(last), this.confirmed()]);
      wrong: |-
        await Promise.all([last === undefined ? undefined : this.#join(last), undefined]);
  caughtBy: { scenario: controller-answers, seed: 1 }
  says: K3

- name: registration-leaves-isr
  why: A broker that registers again leaves its in-sync sets before it has checked its logs.
  mistakes: [46]
  edits:
    - file: controller/src/brokers/broker-commands.ts
      right: |-
        const keepsAll = syncs || !isCrash;
      wrong: |-
        const keepsAll = false;
  caughtBy: { scenario: damaged-restart, seed: 1 }
  says: leader -1

- name: controllers-only-from-settings
  why: A broker does not find the active controller if its own settings do not list it.
  edits:
    - file: node/src/controller/create-controller.ts
      right: |-
        all.push(...configuration.voters, ...configuration.learners);
      wrong: ''
    - file: node/src/controller/create-controller.ts
      right: |-
        if (leaderId !== undefined && leaderAddress) all.push({ id: leaderId, address: leaderAddress });
      wrong: ''
  caughtBy: { scenario: drills, profile: unlisted-leader, seed: 1 }
  says: are ready|is acknowledged

- name: deaf-broker-leads
  why: Heartbeats count though their broker hears no replies.
  edits:
    - file: node/src/controller/broker-heartbeat-streams.ts
      right: |-
        const counts = this.#record(connection, heartbeat, nowMs);
      wrong: |-
        const counts = this.#record(connection, heartbeat, nowMs) || true;
  caughtBy: { scenario: drills, profile: deaf-leader, seed: 1 }
  says: hears nobody still leads

- name: fenced-before-all-are-heard
  why: A new controller fences missing brokers before it knows which other brokers are alive.
  edits:
    - file: node/src/controller/broker-heartbeat-streams.ts
      right: |-
        if (unheard.size === 0) this.#finishLivenessSurvey(stock);
      wrong: |-
        this.#finishLivenessSurvey(stock);
  caughtBy: { scenario: damaged-restart, seed: 23 }
  says: leader -1

- name: first-elections-forgotten
  why: A large topic keeps partitions without a leader if the controller fails while it elects the first ones.
  edits:
    - file: node/src/controller/initial-leader-elections.ts
      right: |-
        for (const { partitions } of image.storedTopics.values()) {
      wrong: |-
        return;
        for (const { partitions } of image.storedTopics.values()) {
    - file: node/src/controller/initial-leader-elections.ts
      right: |-
        const servesAgain = delta.brokers.length > 0;
      wrong: |-
        const servesAgain = false;
  caughtBy: { scenario: large-topics, seed: 12 }
  says: lacks leaders after

- name: heartbeats-unconfirmed
  why: A controller extends leases without confirming with a majority that it still leads.
  edits:
    - file: node/src/controller/broker-heartbeat-streams.ts
      right: |-
        connection.unconfirmed++;
      wrong: |-
        connection.unconfirmed++;
        return counted();
  caughtBy: { scenario: stale-reads, seed: 1 }
  says: P7

- name: starting-broker-denies-topics
  why: A starting broker answers from old metadata that a topic does not exist.
  edits:
    - file: node/src/lifecycle/metadata-freshness.ts
      right: |-
        if (!this.#caughtUp() || !this.isCurrent) throw this.#refusal();
      wrong: |-
        return;
        if (!this.#caughtUp() || !this.isCurrent) throw this.#refusal();
    - file: node/src/lifecycle/metadata-freshness.ts
      right: |-
        #caughtUp(): boolean {
      wrong: |-
        #caughtUp(): boolean {
          return true;
  caughtBy: { scenario: numbered-sends, seed: 15 }
  says: topic "orders" does not exist

- name: unfenced-unaware
  why: A broker is unfenced before it knows that it was fenced.
  edits:
    - file: node/src/controller/broker-heartbeat-streams.ts
      right: |-
        if (after.fenced) {
          this.#sessions.fenced(after.id, after.epoch, delta.to);
        }
      wrong: ''
  caughtBy: { scenario: drills, profile: unaware-leader, seed: 1 }
  says: P7

- name: listed-is-moved
  why: A move ends before its new replicas are in sync.
  edits:
    - file: controller/src/moves/moves.ts
      right: |-
        if (!isFilled) return false;
      wrong: ''
  caughtBy: { scenario: swarm, profile: moves, seed: 2 }
  says: M2

- name: late-change-lands
  why: A delayed admin change is carried out after a later change of the same thing.
  edits:
    - file: node/src/lifecycle/admin-client.ts
      right: |-
        if (arrival === undefined || about.length === 0)
      wrong: |-
        if (true)
  caughtBy: { scenario: drills, profile: late-move, seed: 1 }
  says: K9

- name: leader-removed-unasked
  why: A move removes a live leader that has not handed over.
  edits:
    - file: controller/src/leaders/elections.ts
      right: |-
        conditions(id) !== 'gone' && (id === image.leader || image.leaderEpoch > 0);
      wrong: |-
        false;
    - file: controller/src/leaders/elections.ts
      right: |-
        return endsMove(election, image.elr, circumstances);
      wrong: |-
        return false;
  caughtBy: { scenario: drills, profile: removed-leader, seed: 1 }
  says: P7

- name: vacant-vote-forgotten
  why: A vote that no node could take at a decommission is lost for good.
  edits:
    - file: node/src/controller/voter-changes.ts
      right: |-
        const left = { ...intents, vacant: [...vacant, id] };
      wrong: |-
        const left = intents;
  caughtBy: { scenario: drills, profile: vacant-vote, seed: 1 }
  says: the vote returns

- name: cancel-drops-copies
  why: A move is cancelled although its old replicas lack acknowledged records.
  edits:
    - file: controller/src/moves/move-commands.ts
      right: |-
        if (sure.every((id) => move.from.includes(id))) return before;
      wrong: |-
        return before;
  caughtBy: { scenario: drills, profile: late-cancel, seed: 1 }
  says: M1

- name: removal-keeps-epoch
  why: A replica is removed without a new leader epoch, so its old position counts when it is added again.
  edits:
    - file: controller/src/leaders/elections.ts
      right: |-
        const isNewEpoch = leader !== image.leader || unclean || removes || change.hasNewCopy === true;
      wrong: |-
        const isNewEpoch = leader !== image.leader || unclean || change.hasNewCopy === true;
  caughtBy: { scenario: drills, profile: removed-and-added, seed: 1 }
  says: K6
