import { expect, test } from 'vitest';
import { DEGRADED_BY_OPERATOR } from '#compiled/brokers/degradation';
import { imageHash } from '#compiled/metadata/image-hash';
import type { BrokerDegradationDetails } from '#compiled/parts/brokers';
import { BrokerDegradationDecider } from '#compiled/brokers/broker-degradation-decider';
import type { BrokerLatencies } from '#compiled/brokers/broker-degradation-decider';
import { imageFromRecords, imageToRecords } from '#compiled/metadata/snapshot';
import { Cluster, id, ids } from './cluster.ts';

const SLOW: BrokerDegradationDetails = {
  cause: 'disk',
  reason: 'slow',
  usualMs: 2,
  probationMs: 10_000,
};

const degrade = (broker: number, degradation: BrokerDegradationDetails | undefined) =>
  ({
    kind: 'degradeBroker',
    brokerId: id(broker),
    degradation,
    isAutomatic: degradation !== DEGRADED_BY_OPERATOR,
  }) as const;

function start(): Cluster {
  const cluster = new Cluster().start(1, 2, 3);
  cluster.create('orders', { assignment: [ids(1, 2, 3)] });
  return cluster;
}

test('a degraded broker leads only where nobody else can', () => {
  const cluster = start();
  const leaders = () =>
    [...cluster.image.topicsByName.values()].map(({ partitions }) => partitions[0]?.leader);
  cluster.run(degrade(1, SLOW));
  cluster.create('new', { assignment: [ids(1, 3)] });
  cluster.create('single', { assignment: [ids(1)] });
  expect(leaders()).toEqual([2, 3, 1]);
  cluster.fence(3);
  expect(leaders()).toEqual([2, 1, 1]);
});

test("only an operator's degradation outlasts restarts and the controller's verdicts", () => {
  const cluster = start();
  const causes = () =>
    ids(1, 2, 3).map((one) => cluster.image.brokers.get(one)?.degradation?.cause);
  for (const command of [
    degrade(1, SLOW),
    degrade(2, SLOW),
    degrade(3, DEGRADED_BY_OPERATOR),
    degrade(3, undefined),
  ])
    cluster.run(command);
  expect(causes()).toEqual(['disk', undefined, 'operator']);
  const { image } = cluster;
  expect(imageHash(imageFromRecords(imageToRecords(image), image))).toBe(imageHash(image));
  expect(imageFromRecords(imageToRecords(image), image).brokers.get(id(1))?.degradation).toEqual(
    SLOW,
  );
  cluster.restart(1);
  cluster.restart(3);
  expect(causes()).toEqual([undefined, undefined, 'operator']);
});

interface Story {
  /** The latencies of broker 3 before and after the change, and those of its peers after it. */
  readonly before?: Partial<BrokerLatencies>;
  readonly after: Partial<BrokerLatencies>;
  readonly peers?: Partial<BrokerLatencies>;
  readonly forMs?: number;
  readonly writeBytesPerSecond?: number;
}

test.each<[string, string | undefined, Story]>([
  [
    'a slow disk',
    'its syncs took 50 ms, against 2 ms on its peers and 2 ms before',
    { after: { diskSyncMs: 50 } },
  ],
  [
    'a disk that was never seen well',
    'its syncs took 400 ms, against 2 ms on its peers and 400 ms before',
    { before: { diskSyncMs: 400 }, after: { diskSyncMs: 400 } },
  ],
  ['a hiccup', undefined, { after: { diskSyncMs: 1000 }, forMs: 2500 }],
  [
    'a disk that was always slower',
    undefined,
    { before: { diskSyncMs: 30 }, after: { diskSyncMs: 60 } },
  ],
  [
    'that disk under a load on all',
    undefined,
    { before: { diskSyncMs: 12 }, after: { diskSyncMs: 120 }, peers: { diskSyncMs: 20 } },
  ],
  ['a busy event loop', undefined, { after: { diskSyncMs: 50, roundTripMs: 50, loopDelayMs: 8 } }],
  [
    'far more writes than the peers have',
    undefined,
    { after: { diskSyncMs: 200 }, writeBytesPerSecond: 50e6 },
  ],
])(
  'the verdict on %s is: %s',
  (_, reason, { before, after, peers, forMs = 5000, writeBytesPerSecond = 0 }) => {
    const { image } = start();
    const disk = { diskBytes: 0, freeBytes: 0, reserveBytes: 0, logBytes: 0, copies: () => [] };
    const report = { ...disk, replica: () => ({ bytes: 0, writeBytesPerSecond }) };
    const load = { broker: (one: number) => (one === 3 ? report : undefined) };
    const slow = new BrokerDegradationDecider({ nodeId: id(1), roundTripMs: 0, load });
    const well = { diskSyncMs: 2, roundTripMs: 0, loopDelayMs: 0 };
    let verdict;
    for (let nowMs = -5000; nowMs < forMs; nowMs += 250) {
      for (const one of ids(1, 2))
        slow.onLatencies(one, { ...well, ...(nowMs >= 0 && peers) }, nowMs);
      slow.onLatencies(id(3), { ...well, ...(nowMs >= 0 ? after : before) }, nowMs);
      verdict ??= slow.nextVerdict(image, nowMs);
    }
    expect(verdict?.degradation?.reason).toBe(reason);
  },
);
