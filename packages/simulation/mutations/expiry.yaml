- name: gap-unnoticed-by-brokers
  why: A broker deletes between the jump of the clocks and the controller's decision.
  edits:
    - file: controller/src/cluster/expiry-pause.ts
      right: |-
        return wallMs - last.ranMs > DOWNTIME_GAP_MS ? { heldMs: last.ranMs, untilMs: 0 } : undefined;
      wrong: |-
        return undefined;
  caughtBy: { scenario: drills, profile: gap-without-controller, seed: 1 }
  says: deleted during the pause

- name: gap-starts-no-pause
  why: The controller records the new time after a gap, but no pause.
  edits:
    - file: controller/src/cluster/expiry-pause.ts
      right: |-
        if (pausedMs === 0) [heldMs, pausedMs] = [ranMs, wallMs];
      wrong: ''
  caughtBy: { scenario: drills, profile: gap-each-week, seed: 1 }
  says: deleted during the pause

- name: pause-outlasts-wrong-clocks
  why: A pause that began a year ahead lasts for that year when the clocks are right again.
  edits:
    - file: controller/src/cluster/expiry-pause.ts
      right: |-
        const isBack = wallMs < last.pausedMs;
      wrong: |-
        const isBack = false;
  caughtBy: { scenario: drills, profile: gap-and-back, seed: 1 }
  says: retention goes on

- name: last-run-stays-in-future
  why: The last run is not corrected when the clocks go back, so the next gap goes unnoticed.
  edits:
    - file: controller/src/cluster/expiry-pause.ts
      right: |-
        const isRecent = wallMs >= last.ranMs && wallMs - last.ranMs < RENEWAL_MS;
      wrong: |-
        const isRecent = wallMs - last.ranMs < RENEWAL_MS;
  caughtBy: { scenario: drills, profile: gap-and-back, seed: 1 }
  says: left in the future

- name: pause-never-catches-up
  why: With a gap each week, nothing is ever deleted.
  edits:
    - file: controller/src/cluster/expiry-pause.ts
      right: |-
        if (isOver()) [heldMs, pausedMs] = [pausedMs, resumedMs];
      wrong: |-
        if (isOver()) pausedMs = resumedMs;
  caughtBy: { scenario: drills, profile: gap-each-week, seed: 1 }
  says: retention goes on

- name: gap-in-pause-forgotten
  why: A gap during a pause gets no pause of its own.
  edits:
    - file: controller/src/cluster/expiry-pause.ts
      right: |-
        resumedMs = wallMs;
      wrong: |-
        if (pausedMs === 0) resumedMs = wallMs;
  caughtBy: { scenario: drills, profile: gap-extended, seed: 1 }
  says: deleted during the pause

- name: pause-ignores-setting
  why: The operator cannot extend a pause.
  edits:
    - file: node/src/metadata/retention-clock.ts
      right: |-
        settings.current['backup.restore.pause.ms']
      wrong: |-
        Math.min(settings.current['backup.restore.pause.ms'], 86_400_000)
  caughtBy: { scenario: drills, profile: gap-extended, seed: 1 }
  says: deleted during the pause

- name: pause-ignores-erasure
  why: The deadline for erasure does not limit the pause.
  edits:
    - file: node/src/metadata/retention-clock.ts
      right: |-
        settings.current['backup.restore.pause.ms']
      wrong: |-
        settings.configured['backup.restore.pause.ms']
  caughtBy: { scenario: drills, profile: gap-erasure, seed: 1 }
  says: retention goes on

- name: pause-fills-disk
  why: A nearly full disk does not override the pause.
  edits:
    - file: replicas/src/cleanup/retention.ts
      right: |-
        return this.#isDiskNearlyFull(partition) ? clock.wallMs() : expiry.nowMs();
      wrong: |-
        return expiry.nowMs();
  caughtBy: { scenario: drills, profile: gap-full-disk, seed: 1 }
  says: retention goes on

- name: idle-logs-miss-end-of-pause
  why: Idle replicas are not woken when the pause ends.
  edits:
    - file: replicas/src/idle-replica-suspender.ts
      right: |-
        if (lagMs < this.#expiryLagMs - CLOCK_JUMP_MS) this.#wakeAll();
      wrong: ''
  caughtBy: { scenario: drills, profile: gap-runs-out, seed: 1 }
  says: retention goes on

- name: erasure-ignores-pause
  why: With a deadline for erasure, records are deleted during the pause.
  edits:
    - file: replicas/src/cleanup/per-batch-retention-enforcer.ts
      right: |-
        const dueBeforeMs = retention.expiryMs(partition) - retentionMs;
      wrong: |-
        const dueBeforeMs = Infinity;
  caughtBy: { scenario: drills, profile: gap-erasure, seed: 1 }
  says: deleted during the pause

- name: tiered-records-ignore-pause
  why: Records in the object store expire during the pause.
  edits:
    - file: replicas/src/archive/remote-retention.ts
      right: |-
        return this.#parts.expiry.nowMs() - endsMs;
      wrong: |-
        return this.#parts.clock.wallMs() - endsMs;
  caughtBy: { scenario: drills, profile: gap-keeps-all, seed: 1 }
  says: during the pause.*tiered records

- name: tombstones-ignore-pause
  why: Compaction removes tombstones during the pause.
  edits:
    - file: replicas/src/cleanup/log-cleaner.ts
      right: |-
        expiryMs: this.#expiryMsOf(partition),
      wrong: ''
  caughtBy: { scenario: drills, profile: gap-keeps-all, seed: 1 }
  says: during the pause.*tombstone

- name: deleted-topics-ignore-pause
  why: Deleted topics are purged during the pause.
  edits:
    - file: node/src/controller/topic-deletions.ts
      right: |-
        expiryMs: expiry.nowMs(),
      wrong: ''
  caughtBy: { scenario: drills, profile: gap-keeps-all, seed: 1 }
  says: during the pause.*deleted topic

- name: points-ignore-pause
  why: Restore points expire during the pause.
  edits:
    - file: node/src/archive/backup-manager.ts
      right: |-
        expiry.nowMs()
      wrong: |-
        this.#deps.clock.wallMs()
  caughtBy: { scenario: drills, profile: gap-keeps-all, seed: 1 }
  says: during the pause.*restore point

- name: coordinators-ignore-pause
  why: Offsets expire during the pause.
  edits:
    - file: coordination/src/shard.ts
      right: |-
        now.expiryMs ?? now.wallMs
      wrong: |-
        now.wallMs
  caughtBy: { scenario: drills, profile: gap-keeps-all, seed: 1 }
  says: during the pause.*offsets
