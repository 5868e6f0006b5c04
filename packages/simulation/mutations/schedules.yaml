- name: schedule-change-trusts-clock
  why: A changed schedule starts at the time of a clock that is behind its last tick.
  edits:
    - file: coordination/src/schedules/stored-schedule.ts
      right: |-
        Math.max(nowMs, before.reachedMs)
      wrong: |-
        nowMs
  caughtBy: { scenario: schedules, seed: 1 }
  says: duplicate-tick

- name: schedule-change-drops-ticks
  why: A changed schedule forgets the ticks that were due under its old timing.
  edits:
    - file: coordination/src/schedules/stored-schedule.ts
      right: |-
        if (nextMs <= untilMs)
      wrong: |-
        if (false)
  caughtBy: { scenario: schedules, seed: 2 }
  says: lost-tick

- name: cron-repeats-in-autumn
  why: A fixed time ticks in both passes of a repeated hour.
  edits:
    - file: queues/src/schedules/timing.ts
      right: |-
        pattern.isFixedTime ? nextFixed : nextRecurring
      wrong: |-
        nextRecurring
  caughtBy: { scenario: schedules, seed: 1 }
  says: unplanned-tick

- name: tick-not-searched
  why: A pending tick is sent again without a search, although the log has forgotten its producer.
  edits:
    - file: queues/src/schedules/tick-writer.ts
      right: |-
        if (offset >= end) return false;
      wrong: |-
        return false;
  caughtBy: { scenario: schedules, seed: 20 }
  says: I2

- name: tick-planned-anew
  why: A new coordinator sends a pending tick with another producer id than the old one.
  edits:
    - file: queues/src/schedules/tick-writer.ts
      right: |-
        let plan = pending?.plan;
      wrong: |-
        let plan;
  caughtBy: { scenario: schedules, seed: 1 }
  says: duplicate-tick
