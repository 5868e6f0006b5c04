/** How the bytes of unanswered batches hold producers back. */
import type { AppendOutcome } from '@relevo/replicas/partition-io';
import { Prng } from '@relevo/simulation/prng';
import { SimulatedMetrics } from '@relevo/simulation/simulated-metrics';
import { AccessControl, INTERNAL_CALLER } from '#compiled/core/access';
import { AdaptiveProduceInFlightLimit } from '#compiled/core/adaptive-produce-in-flight-limit';
import { ProducerBackpressure } from '#compiled/core/producer-backpressure';
import { ProduceRequestHandler } from '#compiled/core/produce-request-handler';
import {
  PENDING_WRITE_BYTES_MAX,
  PendingByteCounter,
  assertWriteBufferHasRoom,
} from '#compiled/relay/partition-write-queue';
import { expect, test } from 'vitest';

const LIMIT = 10_000;

function started() {
  const appended: ((outcome: AppendOutcome) => void)[] = [];
  const produces = new ProduceRequestHandler({
    clock: { monotonicMs: () => 0, wallMs: () => 0 },
    metrics: new SimulatedMetrics(),
    partitions: { append: (_, __, ___, done) => void appended.push(done) },
    access: new AccessControl(),
    topics: { refusal: () => undefined },
    inFlightBytesMax: LIMIT,
  });
  return { produces, appended };
}

test('after a pause, the producers that had no turn are first', () => {
  const { produces } = started();
  const turns: string[] = [];
  let answered = produces.countForwarded(LIMIT);
  for (const name of ['a', 'b', 'c']) {
    // Each sends at once what fills the limit.
    const release = (): void => {
      turns.push(name);
      answered = produces.countForwarded(LIMIT);
    };
    produces.attach({ hold: () => undefined, release });
  }
  for (let turn = 0; turn < 6; turn++) answered();
  expect(turns.join('')).toBe('abcabc');
});

test('a broker is not held back by what this one has passed on, so two never wait for each other', () => {
  const { produces, appended } = started();
  const events: string[] = [];
  const outletOf = (name: string): Parameters<ProduceRequestHandler['attach']>[0] => ({
    hold: () => events.push(`hold ${name}`),
    release: () => events.push(`release ${name}`),
  });
  produces.attach(outletOf('client'));
  produces.attachBroker(outletOf('broker'));
  const answered = produces.countForwarded(LIMIT);
  expect(events.splice(0)).toEqual(['hold client']);
  answered();
  expect(events.splice(0)).toEqual(['release client']);
  const at = { topicId: 'A'.repeat(22), partition: 0, leaderEpoch: -1 };
  const batch = new Uint8Array(LIMIT);
  produces.produce(INTERNAL_CALLER, { ...at, acks: -1, timeoutMs: 0, batch }, () => undefined);
  expect(events.splice(0)).toEqual(['hold client', 'hold broker']);
  appended[0]?.({ kind: 'refused', code: 'THROTTLED', message: '', written: 'no' });
  expect(events).toEqual(['release broker', 'release client']);
});

/** Greedy producers and a canary write for 30 s through one link of 20 MB/s. The last 15 s are measured. */
function throughOneLink({
  roundTripMs = 5,
  greedy = 12,
  batchBytes = 250_000,
  canaryFromMs = 0,
  greedyFromMs = 1000,
}) {
  let [nowMs, freeMs, sentBytes] = [0, 0, 0];
  const link: { dueMs: number; done: (outcome: unknown) => void }[] = [];
  const produces = new ProduceRequestHandler({
    clock: { monotonicMs: () => nowMs },
    timers: { after: () => undefined },
    metrics: new SimulatedMetrics(),
    access: new AccessControl(),
    topics: { refusal: () => undefined },
    partitions: {
      append: (_, batch, __, done) => {
        freeMs = Math.max(freeMs, nowMs) + batch.length / 20_000;
        link.push({ dueMs: freeMs + roundTripMs, done });
      },
    },
  });
  const connect = (bytes: number, isGreedy: boolean) => {
    const request = { acks: -1, timeoutMs: 0, batch: new Uint8Array(bytes) };
    const tookMs: number[] = [];
    let isHeld = false;
    const send = (): void => {
      const fromMs = nowMs;
      const done = (): void => {
        if (nowMs < 15_000) return;
        tookMs.push(nowMs - fromMs);
        sentBytes += bytes;
      };
      if (!isHeld) produces.produce(INTERNAL_CALLER, request, done, outlet);
    };
    const release = (): void => {
      isHeld = false;
      if (isGreedy) send();
    };
    const outlet = { hold: () => void (isHeld = true), release };
    produces.attach(outlet);
    return { send, tookMs };
  };
  const canary = connect(100, false);
  const others = Array.from({ length: greedy }, () => connect(batchBytes, true));
  for (; nowMs < 30_000; nowMs += 2) {
    while (link[0]?.dueMs <= nowMs) link.shift()?.done({ kind: 'appended' });
    if (nowMs % 50 === 0 && nowMs >= canaryFromMs) canary.send();
    if (nowMs >= greedyFromMs) for (const { send } of others) send();
  }
  const counts = others.map(({ tookMs }) => tookMs.length);
  return {
    canaryMs: canary.tookMs,
    share: sentBytes / 300e6,
    fairness: Math.min(...counts) / Math.max(...counts),
  };
}

test.each([
  ['near followers', {}, 150],
  ['distant followers', { roundTripMs: 200 }, 450],
  ['a canary that comes later', { canaryFromMs: 2000 }, 150],
  ['distant followers and a later canary', { roundTripMs: 200, canaryFromMs: 1100 }, 450],
  ['the start of a burst', { greedyFromMs: 15_000 }, 350],
  ['many producers with small batches', { greedy: 40, batchBytes: 60_000 }, 150],
])(
  'greedy producers wait, share the whole rate, and let a light one pass: %s',
  (_, options, maxMs) => {
    const { canaryMs, share, fairness } = throughOneLink(options);
    expect(Math.max(...canaryMs)).toBeLessThan(maxMs);
    expect(canaryMs.length).toBeGreaterThan(290);
    expect(share).toBeGreaterThan(0.95);
    expect(fairness).toBeGreaterThan(0.8);
  },
);

test('leaders that share their disks do not drive up the targets of each other', () => {
  const windows = [1, 2, 3].map(() => new AdaptiveProduceInFlightLimit(48e6));
  const prng = new Prng(1);
  const tookMs: number[] = [];
  for (let fromMs = 0; fromMs < 300_000; fromMs += 50) {
    // A write finds each queue somewhere between empty and full.
    const queues = windows.map((one) =>
      fromMs < 10_000 ? 0 : prng.pick([0, 0.5, 1]) * one.bytesAt(fromMs),
    );
    const waitMs = 5 + (queues[0] + queues[1] + queues[2]) / 10_000;
    const at = (fromMs / 50) % 3;
    windows[at].observe({ fromMs, nowMs: fromMs + waitMs, aheadBytes: queues[at] });
    tookMs.push(waitMs);
  }
  expect(tookMs.slice(-1000).toSorted((a, b) => a - b)[500]).toBeLessThan(70);
});

test('a stuck partition pauses the heavy producers of other partitions only for seconds', () => {
  let nowMs = 0;
  let timer;
  const gate = new ProducerBackpressure(64e6, {
    clock: { monotonicMs: () => nowMs },
    timers: { after: (ms, run) => (timer = { ms, run, cancel: () => (timer = undefined) }) },
  });
  const held = new Set();
  const [light, stuck, healthy] = ['light', 'stuck', 'healthy'].map((name) => {
    const outlet = { hold: () => held.add(name), release: () => held.delete(name) };
    gate.attach(outlet);
    return outlet;
  });
  for (; nowMs < 5000; nowMs += 100) gate.take(100, light)(true);
  gate.take(8e6, stuck);
  gate.take(1e6, healthy)(true);
  expect([...held]).toEqual(['stuck', 'healthy']);
  expect(timer?.ms).toBeLessThanOrEqual(3000);
  nowMs += timer.ms;
  timer.run();
  expect([...held]).toEqual([]);
});

test('a relay that large writes have filled still takes small ones, up to a limit', () => {
  const write = (heldBytes: number, bytes: number) => () => {
    const held = new PendingByteCounter();
    held.add('orders', heldBytes);
    assertWriteBufferHasRoom(held, 'orders', [{ records: [], bytes }]);
  };
  expect(write(PENDING_WRITE_BYTES_MAX, 100)).not.toThrow();
  expect(write(PENDING_WRITE_BYTES_MAX, 100_000)).toThrow('try again later');
  expect(write(1.125 * PENDING_WRITE_BYTES_MAX, 100)).toThrow('try again later');
});
