- name: session-forgets-epoch
  why: A fetch session forgets the leader epoch after its first response.
  mistakes: [4]
  edits:
    - file: kafka-server/src/fetch-sessions.ts
      right: |-
        const isNew = highWatermark !== this.sentHighWatermark || logStart !== this.sentLogStart;
      wrong: |-
        this.leaderEpoch = -1;
        const isNew = highWatermark !== this.sentHighWatermark || logStart !== this.sentLogStart;
  caughtBy: { scenario: drills, profile: stale-fetch, seed: 1 }
  says: 'stale-epoch: the incremental'

- name: answers-overtake
  why: A connection of the Kafka protocol sends responses as they come, not in the order of the requests.
  edits:
    - file: kafka-server/src/connection.ts
      right: |-
        const next = this.#queue[0];
        if (next === undefined || !next.isAnswered || this.#isClosed || this.#hasEnded) return;
        this.#queue.shift();
      wrong: |-
        const next = this.#queue.find(({ isAnswered }) => isAnswered);
        if (next === undefined || !next.isAnswered || this.#isClosed || this.#hasEnded) return;
        this.#queue.splice(this.#queue.indexOf(next), 1);
  caughtBy: { scenario: kafka, seed: 1 }
  says: came, but \d+ was next

- name: fetched-memory-used-again
  why: Records for a client of the Kafka protocol are overwritten while they wait to be sent.
  edits:
    - file: kafka-server/src/connection.ts
      right: |2-
          this.#unread.stalled(() => this.client.close(TOO_SLOW));
        }
      wrong: |2-
          this.#unread.stalled(() => this.client.close(TOO_SLOW));
        }
        onSent?.();
  caughtBy: { scenario: kafka, seed: 1 }
  says: a damaged batch|malformed

- name: http-keys-forgotten
  why: A repeat of an unfinished request with an idempotency key uses a new producer.
  edits:
    - file: services/src/relay/idempotent-sends.ts
      right: |-
        if (!isOwn) batches = batchesOf(topic, records, plan);
      wrong: ''
  caughtBy: { scenario: swarm, profile: services, seed: 1 }
  says: H1

- name: http-leases-ignored
  why: A take gets a partition that another take has leased.
  edits:
    - file: http-server/src/stateless/group-leases.ts
      right: |-
        if (this.#leases.has(key)) return false;
      wrong: ''
  caughtBy: { scenario: swarm, profile: services, seed: 2 }
  says: H3

- name: http-stale-take-commits
  why: A take is committed although its group has moved on.
  edits:
    - file: http-server/src/stateless/group-leases.ts
      right: |-
        if (free.length < spans.length || isStale) return false;
      wrong: |-
        if (free.length < spans.length) return false;
  caughtBy: { scenario: swarm, profile: services, seed: 2 }
  says: H2

- name: send-numbers-ignored
  why: Calls numbered by the client are appended again when they are repeated.
  edits:
    - file: services/src/relay/client-sequenced-send-forwarder.ts
      right: |-
        if (missing.length === 4) return undefined;
      wrong: |-
        return undefined;
  caughtBy: { scenario: numbered-sends, seed: 1 }
  says: a repeated call returned .*\(I2\)
