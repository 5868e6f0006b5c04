- name: share-aborted-jobs-delivered
  why: A read_committed queue delivers the jobs of aborted transactions.
  edits:
    - file: queues/src/shares/job-reader.ts
      right: |-
        const filter = new ReadBatchFilter(read.aborted);
      wrong: |-
        const filter = new ReadBatchFilter([]);
  caughtBy: { scenario: queues, seed: 2 }
  says: aborted-read

- name: share-anybody-acknowledges
  why: A member can acknowledge a job that it does not hold.
  edits:
    - file: coordination/src/shares/share-partition.ts
      right: |-
        if (notHeld !== undefined) return { code: 'INVALID_RECORD_STATE', message: notHeld };
      wrong: ''
  caughtBy: { scenario: queues, seed: 1 }
  says: S2 without-lock

- name: share-confirmed-before-stored
  why: A leader answers an acknowledgement while its write is under way.
  edits:
    - file: queues/src/shares/share-state-store.ts
      right: |-
        this.#state = 'writing';
      wrong: |-
        this.#state = 'writing';
        this.#answer(() => true, undefined);
  caughtBy: { scenario: queues, seed: 1 }
  says: S4 not-stored

- name: share-dead-letter-sequence-reused
  why: New dead letters get the sequence number of the last batch, so they are dropped as duplicates.
  edits:
    - file: queues/src/shares/dead-letter-writer.ts
      right: |-
        baseSequence: batch.sequence,
      wrong: |-
        baseSequence: 0,
  caughtBy: { scenario: queues, seed: 1 }
  says: lost-job

- name: share-delayed-jobs-not-stored
  why: Delayed jobs are only in the memory of their leader.
  edits:
    - file: coordination/src/shares/unfinished-jobs.ts
      right: |-
        pages,
        events,
      wrong: |-
        pages: [],
        events,
  caughtBy: { scenario: queues, seed: 1 }
  says: lost-job

- name: share-delays-end-together
  why: The first delayed job that is due takes the later ones with it.
  edits:
    - file: coordination/src/shares/share-partition.ts
      right: |-
        admitDueJobs(this.jobs, this.#rules, now.wallMs);
      wrong: |-
        admitDueJobs(this.jobs, this.#rules, Number.MAX_SAFE_INTEGER);
  caughtBy: { scenario: queues, seed: 1 }
  says: 'early:'

- name: share-failover-costs-attempt
  why: A new leader counts an attempt that was stored, but perhaps never sent.
  edits:
    - file: coordination/src/shares/share-partition.ts
      right: |-
        if (range.member === undefined) this.#giveBack(range);
        else this.#abandon(range, ABANDONED_JOB_ERRORS.byLock, now);
      wrong: |-
        this.#abandon(range, ABANDONED_JOB_ERRORS.byLock, now);
  caughtBy: { scenario: queues, seed: 2 }
  says: S3 miscounted|unfounded-dead-letter

- name: share-lock-timer-forgotten
  why: A new lock sets no timer, so its job can be held for ever.
  edits:
    - file: coordination/src/shares/share-partition.ts
      right: |-
        this.#nextExpiryMs = Math.min(this.#nextExpiryMs, lockedUntilMs);
      wrong: |-
        return;
        this.#nextExpiryMs = Math.min(this.#nextExpiryMs, lockedUntilMs);
  caughtBy: { scenario: queues, seed: 2 }
  says: 'liveness: .* is not finished'

- name: share-renewal-ignored
  why: A renewal is confirmed, but the lock ends at its old time.
  edits:
    - file: coordination/src/shares/share-partition.ts
      right: |2-
          return this.#lock(range, now);
        case 'giveBack':
      wrong: |2-
          return undefined;
        case 'giveBack':
  caughtBy: { scenario: queues, seed: 2 }
  says: S2 two-holders

- name: share-retry-overtaken
  why: With order per key, later jobs pass one that waits for its retry.
  edits:
    - file: coordination/src/shares/job-choice.ts
      right: |-
        if (delayed.retryMsOf(key) === undefined) yield range;
      wrong: |-
        yield range;
  caughtBy: { scenario: queues, seed: 1 }
  says: key-order

- name: share-stale-writer-accepted
  why: The share coordinator stores the write of a leader that was replaced.
  edits:
    - file: coordination/src/shares/share-shard.ts
      right: |-
        if (sequence > writer.sequence + 1) {
      wrong: |-
        if (false) {
    - file: coordination/src/shares/share-shard.ts
      right: |-
        if (state !== undefined) checkLeaderEpoch(state, caller.leaderEpoch);
      wrong: |-
        if (state !== undefined) return state;
        if (state !== undefined) checkLeaderEpoch(state, caller.leaderEpoch);
  caughtBy: { scenario: queues, seed: 6 }
  says: S4 not-stored|S3 start-offset|duplicate-dead-letter

- name: hidden-jobs-forgotten
  why: The state of queues is removed when their topic is hidden.
  edits:
    - file: coordination/src/shares/share-shard.ts
      right: |-
        const isHidden = this.#deps.topics.isHidden(state.key.topicId);
      wrong: |-
        const isHidden = false;
  caughtBy: { scenario: swarm, profile: undo, seed: 2 }
  says: undo-jobs

- name: claims-not-awaited
  why: A new leader hands out jobs before the workers have presented theirs.
  edits:
    - file: coordination/src/shares/share-partition.ts
      right: |-
        hasJobs && !this.jobs.claimants.areAwaited &&
      wrong: |-
        hasJobs &&
  caughtBy: { scenario: long-jobs, seed: 2 }
  says: S7

- name: stale-claim-granted
  why: A worker that reports too late gets back a job that was delivered again.
  edits:
    - file: coordination/src/shares/acknowledgement-checks.ts
      right: |-
        return 'the worker has reported too late, or the queue was reset';
      wrong: |-
        return undefined;
  caughtBy: { scenario: long-jobs, seed: 6 }
  says: S7 stale-claim|S2 two-holders

- name: slow-failover-aborts-jobs
  why: Without order per key, a worker gives up its jobs if a failover takes longer than its lease.
  edits:
    - file: client-core/src/work/work-session.ts
      right: |-
        isUnordered ? link.leaseMs : 0;
      wrong: |-
        0;
  caughtBy: { scenario: long-jobs, seed: 7 }
  says: S7 aborted|S7 started-twice

- name: claims-drop-acknowledgements
  why: An accept that is made while the leader changes is confirmed, but never reaches the new leader.
  edits:
    - file: client-core/src/work/leader-link.ts
      right: |-
        for (const entry of entries) this.#pending.add(entry);
      wrong: |-
        for (const entry of entries) entry.done?.(undefined);
  caughtBy: { scenario: long-jobs, seed: 1 }
  says: invented-confirmation|S7 started-twice

- name: cancellations-not-loaded
  why: A new leader does not know that a running job was cancelled.
  edits:
    - file: coordination/src/shares/share-partition.ts
      right: |-
        jobs.cancelled = [...cancelled];
      wrong: ''
  caughtBy: { scenario: long-jobs, seed: 18 }
  says: S6 delivered-after-cancel

- name: postponed-job-overtaken
  why: With order per key, later jobs pass one that was postponed in its first attempt.
  edits:
    - file: coordination/src/shares/delay-page.ts
      right: |-
        job.deliveryCount > 0 || job.isPostponed === true;
      wrong: |-
        job.deliveryCount > 0;
  caughtBy: { scenario: long-jobs, seed: 5 }
  says: key-order

- name: old-leader-keeps-vouching
  why: After a planned move, the old leader does not say which jobs are lost, and vouches for them.
  edits:
    - file: queues/src/shares/running-share-partition.ts
      right: |-
        if (this.#settings.ordering !== 'key') return;
      wrong: |-
        return;
  caughtBy: { scenario: drills, profile: stale-older-worker, seed: 1 }
  says: S8

- name: new-leader-untold
  why: The old leader does not name the new one, so a worker with stale metadata cannot claim its jobs.
  edits:
    - file: queues/src/services/leader-side-queue-worker-stream.ts
      right: |-
        leaders: outbox.leaders,
      wrong: |-
        leaders: [],
  caughtBy: { scenario: drills, profile: stale-worker, seed: 1 }
  says: S8

- name: unaware-leader-vouches
  why: A leader vouches for jobs as long as its broker has a lease, although it may have missed a planned election.
  edits:
    - file: queues/src/services/key-ordered-worker-lease.ts
      right: |-
        Math.floor(workerMs - shares.doubtMs())
      wrong: |-
        workerMs
  caughtBy: { scenario: drills, profile: unaware-queue-leader, seed: 1 }
  says: S8

- name: late-timer-restarts-lease
  why: Each late timer gives a silent leader a new lease.
  edits:
    - file: client-core/src/work/worker-lease.ts
      right: |-
        this.#blockedMs = nowMs;
      wrong: |-
        this.#startMs = nowMs;
  caughtBy: { scenario: drills, profile: stepping-worker, seed: 1 }
  says: S8

- name: block-ends-lease
  why: A worker takes its own block for the silence of its leader.
  edits:
    - file: client-core/src/work/worker-lease.ts
      right: |-
        return this.#blockedMs <= this.#startMs || heartbeat?.state === 'unanswered';
      wrong: |-
        return true;
  caughtBy: { scenario: drills, profile: stepping-worker, seed: 1 }
  says: a blocked worker has dropped its jobs

- name: late-watch-kept
  why: A broker that is cut off keeps the watches that begin after its lease has ended.
  edits:
    - file: services/src/core/metadata-watches.ts
      right: |-
        this.#redirectInDoubt();
      wrong: ''
  caughtBy: { scenario: drills, profile: late-watch, seed: 1 }
  says: the watch ends
