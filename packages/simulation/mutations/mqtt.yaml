- name: mqtt-delivery-unstored
  why: A message with QoS 2 is sent before its packet id is stored.
  edits:
    - file: mqtt/src/services/deliveries.ts
      right: |-
        if (mustStore) {
      wrong: |-
        if (false) {
  caughtBy: { scenario: drills, profile: unstored-delivery, seed: 1 }
  says: 'D2: \S+ gets'

- name: mqtt-packet-ids-forgotten
  why: A resumed session forgets which messages with QoS 2 wait for PUBREL.
  edits:
    - file: mqtt/src/services/publisher.ts
      right: |-
        this.received = new Set(received);
      wrong: |-
        this.received = new Set([]);
  caughtBy: { scenario: swarm, profile: mqtt, seed: 1 }
  says: 'D2: .* in the log'

- name: mqtt-outbox-renumbered
  why: A batch of the outbox is written again with a new producer id or epoch.
  edits:
    - file: mqtt/src/services/outbox-writer.ts
      right: |-
        batch.producer,
      wrong: |-
        producer,
  caughtBy: { scenario: drills, profile: repeated-outbox, seed: 1 }
  says: 'D2: .* in the log|D6: .* has 2'

- name: mqtt-queued-is-sent
  why: The stored position of a session passes messages that are read but not sent.
  edits:
    - file: mqtt/src/services/inbox.ts
      right: |-
        if (from === 'log' && hasPosition) positions[message.partition] ??= message.offset;
      wrong: ''
  caughtBy: { scenario: swarm, profile: mqtt, seed: 2 }
  says: 'D1: .* does not get'

- name: mqtt-retained-behind-log
  why: A subscription gets retained messages that are older than the start of its live ones.
  edits:
    - file: coordination/src/mqtt/retained-shard.ts
      right: |-
        if (this.#hasReached(request.before))
          return {
            ...EMPTY_COORDINATOR_DECISION,
            replies: coordinatorReply(to, this.#find(request)),
          };
      wrong: |-
        return { ...EMPTY_COORDINATOR_DECISION, replies: coordinatorReply(to, this.#find(request)) };
  caughtBy: { scenario: drills, profile: lagging-retained, seed: 1 }
  says: 'D5:'

- name: mqtt-will-dies-with-broker
  why: The connections of a silent broker never end, so their wills are not sent.
  edits:
    - file: coordination/src/mqtt/hosts.ts
      right: |-
        return [...this.#hosts.values()].flatMap((host) => {
      wrong: |-
        return [];
        return [...this.#hosts.values()].flatMap((host) => {
  caughtBy: { scenario: swarm, profile: mqtt, seed: 4 }
  says: 'D6: .* is not sent'

- name: mqtt-share-forgets-held
  why: What a member of a shared subscription has not acknowledged goes to no other.
  edits:
    - file: mqtt/src/services/shared-subscriptions.ts
      right: |-
        const again = [...member.held.values()].filter(({ packetId }) => packetId !== 0);
      wrong: |-
        member.held.clear();
        const again = [...member.held.values()].filter(({ packetId }) => packetId !== 0);
  caughtBy: { scenario: swarm, profile: mqtt, seed: 26 }
  says: 'D7:'

- name: mqtt-repeats-unlimited
  why: Deliveries that are repeated after a reconnect ignore the Receive Maximum.
  edits:
    - file: mqtt/src/services/deliveries.ts
      right: |-
        } else if (this.#sentCount >= owner.receiveMaximum && next.qos > 0) break;
        else if (next.message === undefined && !next.isReleased) void this.#readAgain(next);
      wrong: |-
        } else if (next.message === undefined && !next.isReleased) void this.#readAgain(next);
  caughtBy: { scenario: swarm, profile: mqtt, seed: 2 }
  says: 'D8:'

- name: mqtt-epochs-ignored
  why: A leader appends the messages of a replaced MQTT connection.
  edits:
    - file: services/src/relay/relay-writer-epoch-fencing.ts
      right: |-
        if (this.#bytes > BYTES_MAX) this.#forget();
      wrong: |-
        return undefined;
        if (this.#bytes > BYTES_MAX) this.#forget();
  caughtBy: { scenario: drills, profile: delayed-publish, seed: 1 }
  says: 'D10:'

- name: mqtt-stall-unnoticed
  why: A broker that was frozen goes on with its MQTT requests at once.
  edits:
    - file: mqtt/src/services/process-stall-detector.ts
      right: |-
        if (nowMs - this.#awakeMs > STALL_MS && this.#timer !== undefined)
          [this.#startMs, this.#endMs] = [this.#awakeMs, nowMs];
      wrong: ''
  caughtBy: { scenario: drills, profile: frozen-publish, seed: 1 }
  says: 'D10:'

- name: mqtt-same-will-ignored
  why: A device with a new client id does not wait for its earlier will.
  edits:
    - file: mqtt/src/services/session-takeover.ts
      right: |-
        const request = { key: mqttWillComparisonKey(will) };
      wrong: |-
        return [];
        const request = { key: mqttWillComparisonKey(will) };
  caughtBy: { scenario: drills, profile: late-will, seed: 1 }
  says: 'D10:'

- name: mqtt-late-connect-wins
  why: A CONNECT that has waited in a broker replaces a newer connection.
  edits:
    - file: mqtt/src/services/connections.ts
      right: |-
        const arrivedMs = stalls.arrivalMs(readMs);
      wrong: |-
        const arrivedMs = Infinity;
  caughtBy: { scenario: drills, profile: late-connect, seed: 1 }
  says: 'D10:'

- name: mqtt-session-taken-twice
  why: A connection takes its session again after a lost answer, though its will was sent meanwhile.
  edits:
    - file: mqtt/src/services/connections.ts
      right: |-
        const arrivedMs = stalls.arrivalMs(readMs);
      wrong: |-
        const arrivedMs = Infinity;
    - file: mqtt/src/services/connections.ts
      right: |-
        if (state === null && will) break;
      wrong: ''
  caughtBy: { scenario: drills, profile: unanswered-connect, seed: 1 }
  says: 'D6: .* has 2'
