- name: partition-passes-early
  why: A group gives a partition to a member before the last owner has given it up.
  mistakes: [31]
  edits:
    - file: coordination/src/groups/reconciliation.ts
      right: |-
        if (goal.isTaken(topicId, partition)) isComplete = false;
        else put(assigned, topicId, partition, goal.epoch);
      wrong: |-
        put(assigned, topicId, partition, goal.epoch);
  caughtBy: { scenario: groups, seed: 1 }
  says: G1|are processed

- name: internal-topic-too-small
  why: An internal topic is created without waiting for enough brokers.
  mistakes: [44]
  edits:
    - file: node/src/coordinators/internal-topics.ts
      right: |-
        await controller.createTopic({ ...request, replicationFactor, internal: true });
      wrong: |-
        await controller.createTopic({ ...request, replicationFactor: image().brokers.size, internal: true });
  caughtBy: { scenario: drills, profile: early-internal-topic, seed: 1 }
  says: too-few-replicas

- name: aborted-offsets-count
  why: Offsets of an aborted transaction become the committed offsets of the group.
  edits:
    - file: coordination/src/groups/pending-offsets.ts
      right: |-
        return result === 'commit' ? own : [];
      wrong: |-
        return own;
  caughtBy: { scenario: transactions, seed: 1 }
  says: not-processed

- name: assignment-unwritten
  why: A classic member gets an assignment whose record was refused.
  edits:
    - file: coordination/src/groups/group-coordinator-shard.ts
      right: |-
        return kind === 'syncGroup';
      wrong: |-
        return false;
  caughtBy: { scenario: drills, profile: unwritten-assignment, seed: 1 }
  says: G1

- name: commit-has-old-epoch
  why: A committed offset has the epoch of an earlier record, although markers of a later epoch lie between.
  edits:
    - file: client/src/group/ownership.ts
      right: |-
        return this.progress.open(offset, this.reader.epochBefore(offset) ?? -1);
      wrong: |-
        return this.progress.open(offset, this.reader.epochBefore(this.#firstReturned + 1) ?? -1);
  caughtBy: { scenario: drills, profile: commit-after-markers, seed: 1 }
  says: were read, but

- name: failover-ends-sessions
  why: After a failover, the members of a group have only the grace period to find the new coordinator.
  edits:
    - file: coordination/src/groups/consumer-group-state-machine.ts
      right: |-
        if (assignment.state !== 'unrevoked') continue;
      wrong: |-
        this.sessions.disconnected(group.id, id, now.monotonicMs);
        if (assignment.state !== 'unrevoked') continue;
  caughtBy: { scenario: drills, profile: silent-member, seed: 1 }
  says: G1

- name: lease-has-no-end
  why: A member of a group reads on though the coordinator has been silent for too long.
  edits:
    - file: client-core/src/group/lease.ts
      right: |-
        if (nowMs >= this.endMs) return 'over';
      wrong: |-
        if (this.#timeouts !== undefined) return 'held';
        if (nowMs >= this.endMs) return 'over';
  caughtBy: { scenario: groups, seed: 36 }
  says: G1

- name: markers-before-decision
  why: Markers are written before the decision is replicated.
  edits:
    - file: node/src/coordinators/running-shard.ts
      right: |-
        if (this.#nextOffset <= this.#highWatermark) this.#deliver(decision);
      wrong: |-
        const isEarly = notices.length > 0;
        if (this.#nextOffset <= this.#highWatermark || isEarly) this.#deliver(decision);
  caughtBy: { scenario: transactions, seed: 1 }
  says: without a replicated decision

- name: pending-offsets-ignored
  why: A member gets the committed offset though an open transaction may change it.
  edits:
    - file: coordination/src/groups/group-offsets.ts
      right: |-
        if (pending.length === 0) return found;
      wrong: |-
        return found;
  caughtBy: { scenario: transactions, seed: 10 }
  says: processed-twice

- name: replaced-coordinator-answers
  why: A coordinator returns offsets although another one may have been elected.
  edits:
    - file: coordination/src/groups/group-coordinator-shard.ts
      right: |-
        return kind === 'fetchOffsets' || kind === 'describeGroup' || kind === 'copyOffsets';
      wrong: |-
        return false;
        return kind === 'fetchOffsets' || kind === 'describeGroup' || kind === 'copyOffsets';
  caughtBy: { scenario: drills, profile: unaware-coordinator, seed: 1 }
  says: P7

- name: hidden-offsets-expire
  why: Committed offsets are removed when their topic is hidden.
  edits:
    - file: coordination/src/groups/group-offsets.ts
      right: |-
        if (owner && this.#topics.isHidden(owner.topicId)) return [];
      wrong: ''
  caughtBy: { scenario: swarm, profile: undo, seed: 2 }
  says: undo-offsets

- name: unfinished-records-committed
  why: A consumer commits records that are still being processed.
  edits:
    - file: client/src/group/progress.ts
      right: |-
        if (first === undefined) return position;
      wrong: |-
        return position;
  caughtBy: { scenario: groups, seed: 2 }
  says: is committed, but
