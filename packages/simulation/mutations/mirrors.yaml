- name: moment-before-copy
  why: A moment counts although the copy lacks some of its records.
  edits:
    - file: mirrors/src/moments/failover-point-tracker.ts
      right: |-
        sourceLossReason(image, entry) !== undefined || !hasReached(entry, topic, moment, progress)
      wrong: |-
        sourceLossReason(image, entry) !== undefined
  caughtBy: { scenario: swarm, profile: sites, seed: 870 }
  says: 'lost-write:|no-moment:'

- name: frozen-takes-writes
  why: The old site takes writes after a switch.
  edits:
    - file: replicas/src/partition-appender.ts
      right: |-
        if (refusal !== undefined && !header.isControl) {
      wrong: |-
        if (false) {
  caughtBy: { scenario: swarm, profile: sites, seed: 408 }
  says: 'lost-write:'

- name: frozen-takes-progress
  why: The old site takes commits and results of jobs after a switch.
  edits:
    - file: controller/src/topics/topic-state.ts
      right: |-
        publish: 'frozen', progress: 'frozen'
      wrong: |-
        publish: 'frozen'
  caughtBy: { scenario: drills, profile: frozen-commit, seed: 1 }
  says: 'repeated:'

- name: torn-transaction-unsaved
  why: A rejoin does not save the records before the cut of a transaction that committed after it.
  edits:
    - file: mirrors/src/handover/stranded-records.ts
      right: |-
        const isTorn =
          isTransactional &&
          (marker?.offset ?? Infinity) >= cutEnd &&
          !committed.includes(producerId);
      wrong: |-
        const isTorn = false;
  caughtBy: { scenario: swarm, profile: sites, seed: 745 }
  says: 'unsaved:'

- name: rewind-skipped
  why: A replica does not rewind its log.
  edits:
    - file: replicas/src/partition.ts
      right: |-
        const all = mirrorTruncationsOf(this.#deps.image().storedTopics.get(this.topicId), this.number);
      wrong: |-
        return [];
        const all = mirrorTruncationsOf(this.#deps.image().storedTopics.get(this.topicId), this.number);
  caughtBy: { scenario: swarm, profile: sites, seed: 199 }
  says: X1:|pipeline:|torn-transaction:|aborted-read:|reaches no moment

- name: records-before-schemas
  why: A mirror copies records without waiting for their schemas.
  edits:
    - file: mirrors/src/mirror-fetcher.ts
      right: |-
        const schemasTo = this.#link.registry === undefined ? Infinity : 0;
      wrong: |-
        const schemasTo = Infinity;
  caughtBy: { scenario: swarm, profile: sites, seed: 8 }
  says: 'wrong-schema:'

- name: failover-forgets-state
  why: A failover does not import the groups and queues of its moment.
  edits:
    - file: mirrors/src/handover/mirrored-topic-truncator.ts
      right: |-
        const state = moment ? await readMirroredState(this.#deps, moment) : new Map<string, Uint8Array>();
      wrong: |-
        const state = new Map<string, Uint8Array>();
  caughtBy: { scenario: swarm, profile: sites, seed: 686 }
  says: 'repeated:'

- name: stranded-unsaved
  why: A log is rewound without saving the records beyond the cut.
  edits:
    - file: mirrors/src/handover/stranded-records.ts
      right: |-
        if (start >= end) return 0;
      wrong: |-
        return 0;
  caughtBy: { scenario: swarm, profile: sites, seed: 2 }
  says: 'unsaved:'
