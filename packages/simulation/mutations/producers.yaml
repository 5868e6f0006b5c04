- name: late-end-ends-next
  why: A late request to end a transaction ends the next one.
  mistakes: [28]
  edits:
    - file: coordination/src/transactions/transitions.ts
      right: |-
        if (isFormer(known, request)) return endAgain(known, request);
        if (!isCurrent(known, request)) throw notCurrent(known, request);
      wrong: |-
        if (isFormer(known, request)) return endAgain(known, request);
        const ignoresEpoch = known.state === 'Ongoing';
        if (!isCurrent(known, request) && !ignoresEpoch) throw notCurrent(known, request);
  caughtBy: { scenario: transactions, seed: 1 }
  says: torn-transaction|unwanted-commit|precommitted-read

- name: late-marker-ends-next
  why: A marker of an earlier epoch clears the open transaction of its producer.
  mistakes: [29]
  edits:
    - file: log/src/producers/producer-state.ts
      right: |-
        if (marker.transactionVersion >= EPOCH_BUMP_TRANSACTION_VERSION) {
      wrong: |-
        if (false) {
  caughtBy: { scenario: transactions, seed: 1 }
  says: not ended by its own decision

- name: verified-only-before-append
  why: A batch is appended though its transaction has ended since the coordinator confirmed it.
  mistakes: [29]
  edits:
    - file: transactions/src/services/transactional-batch-appender.ts
      right: |-
        if (!isGuard(latest) || (latest === guard && failure === undefined)) return latest;
      wrong: |-
        if (!isGuard(latest) || failure === undefined) return latest;
  caughtBy: { scenario: transactions, seed: 24 }
  says: hanging-transaction|are in one transaction

- name: expiry-ignores-markers
  why: A partition forgets a producer though its last marker is recent.
  mistakes: [30]
  edits:
    - file: log/src/producers/producer-state.ts
      right: |-
        entry.receivedMs = receivedMs;
      wrong: |-
        const isIgnored = marker !== undefined;
        entry.receivedMs = isIgnored ? (known?.receivedMs ?? 0) : receivedMs;
    - file: log/src/producers/producer-state.ts
      right: |-
        if (entry !== known || this.#entries.size > 1) {
      wrong: |-
        if (entry !== known || this.#entries.size > 1 || isIgnored) {
  caughtBy: { scenario: transactions, seed: 1 }
  says: I0

- name: needed-markers-compacted
  why: Compaction removes a marker though records of its transaction stay.
  mistakes: [30]
  edits:
    - file: log/src/compaction/compacted-transactions.ts
      right: |-
        return this.#withBatches.delete(producerId);
      wrong: |-
        return this.#withBatches.delete(producerId) && false;
  caughtBy: { scenario: transactions, seed: 1 }
  says: lost-marker

- name: producers-expire-by-record-time
  why: A producer expires when its records are older than those of other producers.
  mistakes: [30]
  edits:
    - file: log/src/producers/producer-state.ts
      right: |-
        return entry.receivedMs < nowMs - this.#expirationMs;
      wrong: |-
        const timestampOf = (one: ProducerStateEntry): number => one.batches.at(-1)?.timestamp ?? 0;
        const newest = Math.max(...[...this.#entries.values()].map(timestampOf));
        return timestampOf(entry) < newest - this.#expirationMs;
        return entry.receivedMs < nowMs - this.#expirationMs;
  caughtBy: { scenario: numbered-sends, seed: 4 }
  says: a repeated call returned .*\(I2\)|must start at sequence 0

- name: waiting-init-bumps-epoch
  why: An attempt to initialize a producer uses up an epoch though it has to wait.
  mistakes: [30]
  edits:
    - file: coordination/src/transactions/transitions.ts
      right: |-
        }
        if (isTransactionPrepared(known)) return { next: known, answer: 'wait' };
      wrong: |-
        }
        if (isTransactionPrepared(known)) {
          return { next: { ...known, producerEpoch: known.producerEpoch + 1 }, answer: 'wait' };
        }
        if (isTransactionPrepared(known)) return { next: known, answer: 'wait' };
  caughtBy: { scenario: transactions, seed: 4 }
  says: wasted-epoch

- name: producer-id-given-twice
  why: A broker gives the same producer id to two producers.
  mistakes: [40]
  edits:
    - file: services/src/core/producer-id-allocator.ts
      right: |-
        const id = producerIdOf(this.#next++, this.#deps.random.float());
      wrong: |-
        const id = producerIdOf(this.#next, 0);
  caughtBy: { scenario: numbered-sends, seed: 2 }
  says: lost-write|inconsistent-offsets|producer \d+ .*sequence|I0|I1|I2

- name: loaded-transactions-forgotten
  why: A new coordinator neither times out nor completes the transactions that it has loaded.
  edits:
    - file: coordination/src/transactions/transaction-shard.ts
      right: |-
        if (known === undefined) continue;
      wrong: |-
        continue;
  caughtBy: { scenario: transactions, seed: 4 }
  says: liveness

- name: producer-id-to-come-taken
  why: A leader accepts batches with producer ids that were not assigned yet.
  edits:
    - file: log/src/producers/batch-decision.ts
      right: |-
        if (!isIdValid) return refused('unissuedId');
      wrong: ''
    - file: services/src/core/producer-id-allocator.ts
      right: |-
        const id = producerIdOf(this.#next++, this.#deps.random.float());
      wrong: |-
        const id = producerIdOf(this.#next++, 0);
  caughtBy: { scenario: numbered-sends, seed: 1 }
  says: lost-write|I0

- name: producer-ids-guessable
  why: Producer ids are consecutive, so anybody who guesses the next one can write as that producer.
  edits:
    - file: services/src/core/producer-id-allocator.ts
      right: |-
        const id = producerIdOf(this.#next++, this.#deps.random.float());
      wrong: |-
        const id = producerIdOf(this.#next++, 0);
  caughtBy: { scenario: numbered-sends, seed: 3 }
  says: lost-write

- name: hidden-topics-get-no-markers
  why: A transaction ends without markers in its hidden topics.
  edits:
    - file: transactions/src/coordinator/marker-sender.ts
      right: |-
        const { leader, leaderEpoch } = known;
      wrong: |-
        if (topic.deletion !== undefined) return;
        const { leader, leaderEpoch } = known;
  caughtBy: { scenario: swarm, profile: undo, seed: 2 }
  says: undo-stalled

- name: restored-log-trusts-sequences
  why: A restored log takes the batches of a producer that starts again for repeats.
  edits:
    - file: log/src/producers/batch-decision.ts
      right: |-
        return decideAfterRestore(batch, kind, entry.batches, restore, usual);
      wrong: |-
        return usual;
        return decideAfterRestore(batch, kind, entry.batches, restore, usual);
  caughtBy: { scenario: swarm, profile: undo, seed: 2 }
  says: undo-records

- name: successor-does-not-fence
  why: A new producer continues the open transaction of its predecessor, in the same epoch.
  edits:
    - file: coordination/src/transactions/transitions.ts
      right: |-
        }
        if (isTransactionPrepared(known)) return { next: known, answer: 'wait' };
      wrong: |-
        }
        if (known.state === 'Ongoing') return answered(known);
        if (isTransactionPrepared(known)) return { next: known, answer: 'wait' };
  caughtBy: { scenario: transactions, seed: 15 }
  says: zombie-commit

- name: unreplicated-marker-counts
  why: The last stable offset passes a transaction whose marker is not replicated.
  edits:
    - file: log/src/producers/partition-transaction-state.ts
      right: |-
        this.#ended.push({ firstOffset, markerOffset });
      wrong: ''
  caughtBy: { scenario: transactions, seed: 2 }
  says: T2

- name: young-producer-forgotten
  why: A full budget forgets producers before their minimum age.
  edits:
    - file: log/src/producers/producer-budget.ts
      right: |-
        const { minAgeMs } = this;
      wrong: |-
        const minAgeMs = 0;
  caughtBy: { scenario: producer-budget, seed: 1 }
  says: 'I4: a repeat'

- name: open-transaction-forgotten
  why: A full budget forgets a producer whose transaction is open.
  edits:
    - file: log/src/producers/producer-state.ts
      right: |-
        if (!isOpen && !isEvictionExemptProducerId(id)) yield entry;
      wrong: |-
        if (!isEvictionExemptProducerId(id)) yield entry;
  caughtBy: { scenario: producer-budget, seed: 1 }
  says: 'I4: an open'

- name: lasting-producer-forgotten
  why: A full budget forgets the producer of an idempotency key.
  edits:
    - file: log/src/producers/producer-state.ts
      right: |-
        if (!isOpen && !isEvictionExemptProducerId(id)) yield entry;
      wrong: |-
        if (!isOpen) yield entry;
  caughtBy: { scenario: producer-budget, seed: 1 }
  says: 'I4: a lasting'

- name: shed-producer-trusted
  why: A log that had to shed young producers takes their repeats for new.
  edits:
    - file: log/src/producers/producer-state.ts
      right: |-
        return shed !== undefined && mayRepeatEvictedBatch(shed, batch);
      wrong: return false;
  caughtBy: { scenario: producer-budget, seed: 1 }
  says: 'I4: a repeat'

- name: ages-outlive-truncation
  why: New batches get the ages of the truncated ones at their offsets.
  edits:
    - file: log/src/producers/producer-state.ts
      right: |-
        if (this.history?.truncateTo(end) === true) this.#limits?.discardFile();
      wrong: |-
        return;
        if (this.history?.truncateTo(end) === true) this.#limits?.discardFile();
  caughtBy: { scenario: producer-budget, seed: 1 }
  says: 'I4: a repeat'

- name: record-ids-of-a-key-race
  why: A broker writes a record with an id without waiting for the earlier one with its key.
  edits:
    - file: services/src/relay/record-ids.ts
      right: |-
        order.turn = turn;
      wrong: ''
  caughtBy: { scenario: record-ids, seed: 2 }
  says: reordered

- name: record-without-id-overtakes
  why: The SDK batches a record without an id while an earlier one with its key and an id is unsettled.
  edits:
    - file: client/src/producer/deduplicated-record-writer.ts
      right: |-
        return key !== null && this.#keys.has(keyHash(key));
      wrong: return false;
  caughtBy: { scenario: record-ids, seed: 1 }
  says: reordered

- name: record-id-repeat-has-own-details
  why: A repeat of a record id uses its own partition and timestamp, and not those of the first send.
  edits:
    - file: services/src/relay/idempotent-sends.ts
      right: |-
        if (!isOwn) batches = batchesOf(topic, records, plan);
      wrong: |-
        if (!isOwn) batches = batchesOf(topic, records, { ...plan, details: request.details });
  caughtBy: { scenario: record-ids, seed: 1 }
  says: H1
