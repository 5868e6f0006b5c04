- name: worker-rejoins-silent-broker
  why: A worker whose join is not answered may ask the same silent broker again.
  edits:
    - file: client/src/queue/queue-membership.ts
      right: |-
        metadata.anyBroker.pick(this.#address, ...fenced.map(({ address }) => address));
      wrong: |-
        metadata.anyBroker.pick();
  caughtBy: { scenario: progress, profile: stale-watches, seed: 8 }
  says: C5 false-alarm
