- name: sequences-reset-in-flight
  why: A producer numbers its batches anew though they may be in the log.
  mistakes: [33]
  edits:
    - file: client-core/src/partition-producer.ts
      right: |-
        for (let at = 0; at < this.#inFlight; at++) this.#at(at).attempt = undefined;
      wrong: |-
        if (this.#inFlight > 0) this.#bumpEpoch(false);
        for (let at = 0; at < this.#inFlight; at++) this.#at(at).attempt = undefined;
  caughtBy: { scenario: drills, profile: lost-answer, seed: 1 }
  says: duplicate

- name: fetch-waits-for-ever
  why: A consumer keeps waiting for the answer of a leader that is gone.
  mistakes: [34]
  edits:
    - file: client/src/consumer/fetcher.ts
      right: |-
        reader.isFetching = false;
        if (reader.follower !== undefined) this.#leaveFollower(reader, 'it cannot be reached');
      wrong: |-
        if (reader.follower !== undefined) this.#leaveFollower(reader, 'it cannot be reached');
    - file: client/src/consumer/fetcher.ts
      right: |-
        reader.abandonFetch();
        reader.failedInARow = 0;
      wrong: |-
        reader.failedInARow = 0;
  caughtBy: { scenario: drills, profile: lost-answer, seed: 1 }
  says: the consumer has read all

- name: gap-untold
  why: A consumer skips deleted offsets without telling the application.
  mistakes: [35]
  edits:
    - file: client/src/consumer/partition-set.ts
      right: |-
        if (gap !== undefined) {
      wrong: |-
        if (false) {
  caughtBy: { scenario: drills, profile: deleted-offsets, seed: 1 }
  says: poll-skip

- name: unknown-fields-dropped
  why: A producer drops unknown fields of a record and sends the rest.
  mistakes: [45]
  edits:
    - file: client/src/producer/prepared-record.ts
      right: |-
        if (isField(name) || !Object.hasOwn(input, name)) continue;
      wrong: |-
        continue;
  caughtBy: { scenario: drills, profile: misspelled-field, seed: 1 }
  says: lost-write

- name: any-replica-calls-lost
  why: A replica calls a receipt lost though it is not the current leader.
  edits:
    - file: client/src/receipts/verify-receipts.ts
      right: |-
        return claim.leaderEpoch <= (this.of(claim)?.leaderEpoch ?? -Infinity);
      wrong: |-
        return this.of(claim) !== undefined;
        return claim.leaderEpoch <= (this.of(claim)?.leaderEpoch ?? -Infinity);
    - file: replicas/src/integrity/local-replica-receipt-checker.ts
      right: |-
        ): boolean => leadsEpoch !== undefined && leadsEpoch >= leaderEpoch;
      wrong: |-
        ): boolean => true;
  caughtBy: { scenario: swarm, profile: receipts, seed: 66 }
  says: a true receipt is lost

- name: reset-goes-back
  why: A consumer whose offset was deleted goes back to the earlier log start of a new leader.
  edits:
    - file: client/src/consumer/partition-reader.ts
      right: |-
        if (from !== undefined && this.#wasDeleted && offset <= from) {
      wrong: |-
        if (false) {
  caughtBy: { scenario: drills, profile: earlier-log-start, seed: 4 }
  says: nonmonotonic-poll

- name: stalled-topic-takes-buffer
  why: A producer's buffer goes to whoever comes first, so a stalled topic takes all of it.
  edits:
    - file: client/src/producer/buffer-space.ts
      right: |-
        if (this.hasCommonRoom(bytes)) return true;
      wrong: |-
        if (this.#usedBytes > 0) return this.#usedBytes + bytes <= this.#sizeBytes;
  caughtBy: { scenario: drills, profile: stalled-topic, seed: 1 }
  says: the healthy topic moves

- name: deadline-restarts-in-batch
  why: A record that has waited for room in the buffer gets a new delivery timeout in its batch.
  edits:
    - file: client/src/producer/accumulator.ts
      right: |-
        writer.append(record, handle, deadlineMs);
      wrong: |-
        writer.append(record, handle, undefined);
  caughtBy: { scenario: drills, profile: stalled-topic, seed: 1 }
  says: each send ends by its deadline

- name: record-id-holds-partition
  why: An unsettled record with an id holds up the records of all keys of its partition.
  edits:
    - file: client/src/producer/partitioner.ts
      right: |-
        typeof key === 'string' ? (murmur2OfAscii(key) ?? murmur2(utf8Encode(key))) : murmur2(key);
      wrong: |-
        0;
  caughtBy: { scenario: drills, profile: stuck-record-id, seed: 1 }
  says: other keys move
