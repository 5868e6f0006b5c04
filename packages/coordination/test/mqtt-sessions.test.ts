import { MqttSessionShard } from '#compiled/mqtt/session-shard';
import { expect, test } from 'vitest';

const clientId = 'pump';
const lane = { topic: 'mqtt', partition: 0 };
const entry = (byte: number) => ({
  ...lane,
  clientId,
  recordBytes: 10,
  bytes: Uint8Array.of(byte),
});
const connectionOf = (serial: number) => ({ host: 'a', serial });

function coordinator(holdOn?) {
  let shard = new MqttSessionShard(() => 0, undefined, holdOn);
  const compacted = new Map();
  const now = { monotonicMs: 0, wallMs: 0 };
  const apply = ({ records, replies }) => {
    for (const record of records) {
      shard.replay(record);
      compacted.delete(String(record.key));
      if (record.value !== null) compacted.set(String(record.key), record);
    }
    return replies[0]?.outcome.response;
  };
  const call = (kind, request) => apply(shard.handle({ kind, request }, 1, now));
  return {
    call,
    connect: (serial, more = {}) =>
      call('connect', {
        client: { clientId, user: 'u', expirySeconds: 60, connection: connectionOf(serial) },
        replaces: connectionOf(serial - 1),
        ...more,
      }),
    save: (serial, number) =>
      call('save', {
        clientId,
        connection: connectionOf(serial),
        number,
        progress: { topics: [] },
        outbox: [entry(number)],
      }),
    leave: (serial) =>
      call('leave', {
        clientId,
        connection: connectionOf(serial),
        reason: 'lost',
        sendsWill: true,
      }),
    state: () => call('read', { clientId })?.client.state,
    batch(epoch, written) {
      const batch = call('nextBatch', {
        lane,
        producer: { id: 1, epoch },
        written: written && { id: 1, epoch: written },
        bytesMax: 25,
      });
      return (
        batch && { epoch: batch.producer.epoch, bytes: batch.entries.map(({ bytes }) => bytes[0]) }
      );
    },
    pass(seconds, expiryMs?) {
      now.wallMs = now.monotonicMs += 1000 * seconds;
      Object.assign(now, { expiryMs });
      apply(shard.tick(now));
    },
    failOver() {
      shard = new MqttSessionShard(() => 0);
      for (const record of compacted.values()) shard.replay(record);
    },
  };
}

test('late copies of calls change nothing', () => {
  const sessions = coordinator();
  sessions.connect(1, { cleanStart: true });
  sessions.save(1, 1);
  sessions.failOver();
  expect(sessions.save(1, 1)).toBe(true);
  expect(sessions.connect(2)).toMatchObject({ isResumed: true, hasOutbox: true });
  expect(sessions.connect(1, { cleanStart: true })).toBeNull();
  expect(sessions.save(1, 2)).toBe(false);
  sessions.leave(1);
  expect([sessions.state(), sessions.batch(1).bytes]).toEqual(['connected', [1]]);
});

test('the next coordinator writes the same batch', () => {
  const sessions = coordinator();
  sessions.connect(1);
  sessions.save(1, 1);
  sessions.batch(1);
  for (const number of [2, 3, 4]) sessions.save(1, number);
  sessions.failOver();
  expect([
    sessions.batch(5),
    sessions.batch(6, 1),
    sessions.batch(7, 6),
    sessions.batch(8, 7),
  ]).toEqual([
    { epoch: 1, bytes: [1] },
    { epoch: 6, bytes: [2, 3] },
    { epoch: 7, bytes: [4] },
    null,
  ]);
});

test.for([
  [10, 10, 'offline'],
  [600, 60, 'ended'],
])(
  'a will with a delay of %i s is due after %i s, unless the device is back',
  ([delaySeconds, dueSeconds, state]) => {
    const sessions = coordinator();
    for (const serial of [1, 2]) {
      sessions.connect(serial, { will: { ...entry(serial), delaySeconds } });
      sessions.leave(serial);
      sessions.failOver();
      sessions.pass(dueSeconds - 1);
      expect(sessions.batch(1)).toBeNull();
    }
    sessions.pass(1);
    expect([sessions.state(), sessions.batch(1).bytes]).toEqual([state, [2]]);
    for (const seconds of [60, 7 * 86_400]) sessions.pass(seconds);
    expect([sessions.state(), sessions.batch(2, 1)]).toEqual([undefined, null]);
  },
);

test('a heartbeat ends the connections that its broker has lost, but none that is newer', () => {
  const sessions = coordinator();
  sessions.connect(2);
  expect(sessions.call('heartbeat', { host: 'a', serials: [1], lastSerial: 1 })).toEqual([1]);
  expect(sessions.state()).toBe('connected');
  sessions.call('heartbeat', { host: 'a', serials: [], lastSerial: 2 });
  expect(sessions.state()).toBe('offline');
});

test('a release that arrives after the freeze leaves the packet id in use', () => {
  const sessions = coordinator(() => ({ code: 'POLICY_VIOLATION', message: 'frozen' }));
  const save = { clientId, connection: connectionOf(1), outbox: [] };
  sessions.connect(1);
  sessions.call('save', { ...save, number: 1, progress: { topics: [], received: [7] } });
  const progress = { topics: [], received: [] };
  sessions.call('save', { ...save, number: 2, progress, releasedTopics: ['mqtt'] });
  expect(sessions.call('read', { clientId }).progress.received).toEqual([7]);
});

test.each([
  [86_399, 'ended'],
  [86_400, 'offline'],
])('while deletion by age is paused, a session of %i s is %s', (expirySeconds, state) => {
  const sessions = coordinator();
  const client = { clientId, user: 'u', expirySeconds, connection: connectionOf(1) };
  sessions.connect(1, { client });
  sessions.leave(1);
  sessions.pass(100_000, 0);
  expect(sessions.state()).toBe(state);
  sessions.pass(1);
  expect(sessions.state()).toBe('ended');
});
