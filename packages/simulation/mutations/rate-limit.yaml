- name: rate-fresh-burst
  why: A new share coordinator starts the rate limit of a queue with a full bucket.
  edits:
    - file: queues/src/rate/permit-issuer.ts
      right: |-
        new RateLimitPermitBucket(term.leaderEpoch, emptyMs)
      wrong: |-
        new RateLimitPermitBucket(term.leaderEpoch, -Infinity)
  caughtBy: { scenario: rate-limit, seed: 4 }
  says: S5

- name: rate-permits-never-expire
  why: Jobs that have waited for a stalled write are all sent together, with their old permits.
  edits:
    - file: queues/src/shares/acquisition.ts
      right: |-
        share.deliver(grant, isLate ? 0 : endOffset);
      wrong: |-
        share.deliver(grant, endOffset);
  caughtBy: { scenario: rate-limit, seed: 21 }
  says: S5

- name: rate-whole-batches
  why: A Kafka share consumer gets a whole record batch for one permit.
  edits:
    - file: queues/src/shares/acquisition.ts
      right: |-
        this.request.isStrict || permitted < Infinity;
      wrong: |-
        this.request.isStrict;
  caughtBy: { scenario: rate-limit, seed: 148 }
  says: S5

- name: rate-issuer-without-lease
  why: A share coordinator that was replaced without its knowledge goes on issuing permits.
  edits:
    - file: queues/src/rate/permit-issuer.ts
      right: |-
        !deliveryLease.isHeld({ ...at, leaderEpoch })
      wrong: |-
        false
  caughtBy: { scenario: rate-limit, seed: 26 }
  says: S5

- name: rate-wait-forgotten
  why: A new share coordinator ignores how long a slow queue still has to wait for its next permit.
  edits:
    - file: queues/src/rate/permit-issuer.ts
      right: |-
        Math.max(assumedMs, nowMs + waitMs)
      wrong: |-
        assumedMs
  caughtBy: { scenario: rate-limit, seed: 28 }
  says: S5
