- name: rate-fresh-burst
  why: A new share coordinator starts the rate limit of a queue with a full bucket.
  edits:
    - file: queues/src/rate/permit-issuer.ts
      right: |-
        const isInherited = leaderEpoch > 0 && isLimited(term, group);
      wrong: |-
        const isInherited = false;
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
  caughtBy: { scenario: rate-limit, seed: 26 }
  says: S5

- name: rate-whole-batches
  why: A Kafka share consumer gets a whole record batch for one permit.
  edits:
    - file: queues/src/shares/acquisition.ts
      right: |-
        this.request.isStrict || permitted < Infinity;
      wrong: |-
        this.request.isStrict;
  caughtBy: { scenario: rate-limit, seed: 4 }
  says: S5
