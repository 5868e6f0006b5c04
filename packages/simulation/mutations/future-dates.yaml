- name: follower-expires-alone
  why: A follower deletes records by its own clock.
  edits:
    - file: replicas/src/cleanup/retention.ts
      right: |-
        const yieldsToSize = settings.groupProtectsRetention !== true;
      wrong: |-
        const yieldsToSize = settings.groupProtectsRetention !== true;
        if (yieldsToSize) return [];
  caughtBy: { scenario: drills, profile: follower-ahead, seed: 1 }
  says: deleted records by its own clock

- name: follower-drops-tombstones-alone
  why: A follower drops tombstones by its own clock.
  edits:
    - file: replicas/src/cleanup/log-cleaner.ts
      right: |-
        leaderWallMs(partition) ?? Infinity
      wrong: |-
        Infinity
  caughtBy: { scenario: drills, profile: follower-ahead, seed: 1 }
  says: dropped a tombstone

- name: future-point-stays
  why: A restore point that is dated in the future expires by that date.
  edits:
    - file: controller/src/archive/point-expiry.ts
      right: |-
        Math.max(nowMs - timeMs, countedMs)
      wrong: |-
        nowMs - timeMs
  caughtBy: { scenario: drills, profile: future-point, seed: 1 }
  says: does not expire

- name: future-point-count-is-lost
  why: Each controller counts the age of a restore point from the future anew.
  edits:
    - file: node/src/archive/future-dated-restore-point-ages.ts
      right: |-
        this.#unsaved().length > 0
      wrong: |-
        false
  caughtBy: { scenario: drills, profile: future-point, seed: 1 }
  says: does not expire

- name: points-sort-by-clock
  why: A restore point that is dated in the future counts as the latest.
  edits:
    - file: node/src/archive/make-restore-point.ts
      right: |-
        timeMs > afterMs ? 0 : afterMs + 1
      wrong: |-
        0
  caughtBy: { scenario: drills, profile: future-point, seed: 1 }
  says: not the last one made

- name: future-deletion-stays
  why: A topic whose deletion is dated in the future is purged by that date.
  edits:
    - file: controller/src/topics/purge-policy.ts
      right: |-
        this.#futureDates.elapsedSinceSeenMs(topic.id, deletedMs, now)
      wrong: |-
        0
  caughtBy: { scenario: drills, profile: future-deletion, seed: 1 }
  says: is not purged

- name: future-date-counts-by-wall-clock
  why: What seemed to lie in the future, because the clock was behind, is old when the clock is mended.
  edits:
    - file: base/src/future-dates.ts
      right: |-
        let noticed = this.#noticed.get(key);
      wrong: |-
        now = { ...now, monotonicMs: now.wallMs };
        let noticed = this.#noticed.get(key);
  caughtBy: { scenario: drills, profile: future-deletion, seed: 1 }
  says: purged a topic early

- name: future-back-off-stays
  why: A back-off that is dated in the future ends at that date.
  edits:
    - file: coordination/src/shares/future-backoffs.ts
      right: |-
        isFutureDate(this.#latestStartMs, wallMs) &&
      wrong: |-
        false &&
  caughtBy: { scenario: drills, profile: future-back-off, seed: 1 }
  says: back-off from the future

- name: back-off-length-is-not-stored
  why: The next leader cannot tell a back-off from the future from a long delay.
  edits:
    - file: coordination/src/shares/share-states.ts
      right: |-
        delays: delays ?? NO_BYTES
      wrong: |-
        delays: NO_BYTES
  caughtBy: { scenario: drills, profile: future-back-off, seed: 1 }
  says: back-off from the future

- name: schedule-waits-in-silence
  why: A schedule that has ticked in the future shows no problem.
  edits:
    - file: coordination/src/schedules/schedule-shard.ts
      right: |-
        !isFutureDate(row.reachedMs, wallMs)
      wrong: |-
        true
  caughtBy: { scenario: drills, profile: future-tick, seed: 1 }
  says: waits in silence

- name: misdated-horizon-stays
  why: Tombstones that were compacted while the clocks were a year ahead stay for a year.
  edits:
    - file: log/src/compaction/compacted-batch.ts
      right: |-
        header.nextOffset > rules.from || hasMisdatedHorizon(header, rules);
      wrong: |-
        header.nextOffset > rules.from;
  caughtBy: { scenario: wrong-clocks, profile: all-wrong, seed: 15 }
  says: late tombstone

- name: future-records-stay
  why: Retention stops at records that are dated in the future.
  edits:
    - file: replicas/src/cleanup/future-timestamp-retention.ts
      right: |-
        log.firstSegmentEndsMs(wallMs)
      wrong: |-
        -1
  caughtBy: { scenario: drills, profile: future-records, seed: 1 }
  says: retention does not delete just the records from the future

- name: future-uploads-stay
  why: Retention stops at uploads that are dated in the future.
  edits:
    - file: replicas/src/cleanup/future-timestamp-retention.ts
      right: |-
        archive.oldestEndsMs(partition)
      wrong: |-
        -1
  caughtBy: { scenario: drills, profile: future-tiered-records, seed: 1 }
  says: retention does not delete just the records from the future

- name: future-records-go-at-once
  why: Records that seem to be dated in the future are deleted when that is noticed.
  edits:
    - file: replicas/src/cleanup/future-timestamp-retention.ts
      right: |-
        leftMs > 0 || mustKeep(
      wrong: |-
        mustKeep(
  caughtBy: { scenario: drills, profile: future-records, seed: 1 }
  says: records from the future have expired early
