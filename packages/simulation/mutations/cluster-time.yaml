- name: time-ignores-majority
  why: A node keeps its own clock although a majority agrees on another time.
  edits:
    - file: node/src/time/vote.ts
      right: |-
        majorities.some((group) => group.includes(own.hostOriginMs))
      wrong: |-
        majorities.length > 0
  caughtBy: { scenario: wrong-clocks, profile: minority, seed: 1 }
  says: misdated|early

- name: time-of-any-two
  why: Two clocks that agree count as a majority, also among five nodes.
  edits:
    - file: node/src/time/vote.ts
      right: |-
        group.length > nodeCount / 2
      wrong: |-
        group.length > 1
  caughtBy: { scenario: drills, profile: clock-two-of-five, seed: 1 }
  says: N3

- name: time-without-holdover
  why: While a node is down, a wrong clock is believed although another node still has the majority's time.
  edits:
    - file: node/src/time/vote.ts
      right: |-
        if (confirmedOriginMs === undefined) continue;
      wrong: |-
        if (true) continue;
  caughtBy: { scenario: drills, profile: clock-holdover, seed: 1 }
  says: N3

- name: time-misses-jump
  why: A node notices that its clock has jumped only when it next asks the others.
  edits:
    - file: node/src/time/cluster-clock.ts
      right: |-
        !clocksAgree(hostOriginMs, this.#hostOriginMs)
      wrong: |-
        false
  caughtBy: { scenario: wrong-clocks, profile: minority, seed: 1 }
  says: misdated|early

- name: time-follows-jump
  why: After a jump, a node uses its machine's clock until the others have answered, also for a deletion.
  edits:
    - file: node/src/time/cluster-clock.ts
      right: |-
        if (this.#state === 'jumped') return
      wrong: |-
        if (false) return
    - file: node/src/controller/topic-deletions.ts
      right: |-
        if (!isWallClockSettled(this.#deps.clock)) throw
      wrong: |-
        if (false) throw
  caughtBy: { scenario: drills, profile: clock-cut-controller, seed: 1 }
  says: N3

- name: time-without-wait
  why: A starting node believes its clock after one round, although the deciding node is about to start.
  edits:
    - file: node/src/time/clock-synchronizer.ts
      right: |-
        failures.rounds >= MAJORITY_ROUNDS_MIN && waitedMs >= MAJORITY_WAIT_MS
      wrong: |-
        true
  caughtBy: { scenario: drills, profile: clock-starting-controller, seed: 1 }
  says: N3

- name: time-waits-for-ever
  why: Without a majority, a starting node never takes a time.
  edits:
    - file: node/src/time/clock-synchronizer.ts
      right: |-
        failures.rounds >= MAJORITY_ROUNDS_MIN && waitedMs >= MAJORITY_WAIT_MS
      wrong: |-
        false
  caughtBy: { scenario: wrong-clocks, profile: no-majority, seed: 2 }
  says: brokers are ready

- name: time-ignores-news
  why: A node does not ask again when it hears that another clock has moved, so it keeps a time that the majority has left.
  edits:
    - file: node/src/time/clock-synchronizer.ts
      right: |-
        isNews && otherNodes.addresses().has(caller.nodeId)
      wrong: |-
        false
  caughtBy: { scenario: drills, profile: clock-one-by-one, seed: 1 }
  says: N3

- name: time-of-known-nodes
  why: A node without the cluster's metadata takes a majority of the controllers for a majority of all nodes.
  edits:
    - file: node/src/time/clock-synchronizer.ts
      right: |-
        if (!this.#knowsNodes) return undefined;
      wrong: |-
        if (false) return undefined;
  caughtBy: { scenario: drills, profile: clock-two-of-five, seed: 1 }
  says: N3

- name: time-without-controller
  why: A node that starts cut off from all others soon believes its clock, and is slow to ask again.
  edits:
    - file: node/src/time/clock-synchronizer.ts
      right: |-
        !this.#knowsNodes || !hasController
      wrong: |-
        false
    - file: node/src/time/clock-synchronizer.ts
      right: |-
        const LONELY_WAIT_MS = 60_000;
      wrong: |-
        const LONELY_WAIT_MS = 5000;
    - file: node/src/time/clock-synchronizer.ts
      right: |-
        return canVote && !this.#isConfirmed && answered.size < others.size;
      wrong: |-
        return false;
  caughtBy: { scenario: drills, profile: clock-lonely-start, seed: 1 }
  says: N3

- name: unsettled-controller
  why: A node becomes the active controller, and deletes topics, before it knows the time.
  edits:
    - file: node/src/controller/controller-service.ts
      right: |-
        await this.#deps.clock.untilSettled?.();
      wrong: |-
        await undefined;
    - file: node/src/controller/topic-deletions.ts
      right: |-
        if (!isWallClockSettled(this.#deps.clock)) throw
      wrong: |-
        if (false) throw
  caughtBy: { scenario: drills, profile: clock-starting-controller, seed: 1 }
  says: N3

- name: unsettled-deletion
  why: After a sleep, a deleted topic is dated with the time before it.
  edits:
    - file: node/src/controller/topic-deletions.ts
      right: |-
        if (!isWallClockSettled(this.#deps.clock)) throw
      wrong: |-
        if (false) throw
  caughtBy: { scenario: drills, profile: clock-sleeping-controller, seed: 1 }
  says: N3

- name: unsettled-lease
  why: A broker appends before it knows the time.
  edits:
    - file: node/src/lifecycle/metadata-freshness.ts
      right: |-
        isValid: () => lifecycle.hasStrictLease && isWallClockSettled(clock),
        isValidOrExtended: () => !lifecycle.fenced && isWallClockSettled(clock),
      wrong: |-
        isValid: () => lifecycle.hasStrictLease,
        isValidOrExtended: () => !lifecycle.fenced,
  caughtBy: { scenario: drills, profile: clock-starting-broker, seed: 1 }
  says: N3

- name: unsettled-expiry
  why: A node deletes by age before it knows the time.
  edits:
    - file: node/src/metadata/retention-clock.ts
      right: |-
        isWallClockSettled(clock) ? Infinity : (this.#last?.ranMs ?? 0)
      wrong: |-
        Infinity
  caughtBy: { scenario: drills, profile: clock-starting-broker, seed: 1 }
  says: N3
