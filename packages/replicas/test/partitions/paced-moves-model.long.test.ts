/** How fast the new replicas of moves are filled, on simulated brokers. */
import { brokerId } from '@relevo/base/ids';
import { DEFAULT_DISK_LATENCY } from '@relevo/simulation/simulated-disk';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import { DEFAULT_NETWORK_LINK } from '@relevo/simulation/simulated-network';
import { expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import type { TestClient, WorldOptions } from '../../../server/test/partitions/partition-world.ts';

const KIB = 1024;
const MIB = 1024 * KIB;
const BATCH = ['x'.repeat(32 * KIB)];
const LOG = '/data/moved-0/00000000000000000000.log';

interface Stage {
  readonly world: PartitionWorld;
  readonly client: TestClient;
}

/** Three brokers, and for each leader a partition of `moved` with that many bytes and no other replica. */
function staged(
  layout: { leaders: number[]; bytes: number; config?: Record<string, string> } & WorldOptions,
  scenario: (stage: Stage) => Promise<void>,
): Promise<void> {
  const { leaders, bytes, config } = layout;
  const world = new PartitionWorld(1, layout);
  return world.run(async () => {
    await world.boot(1, 2, 3);
    world.upgrade();
    const replicas = leaders.map((id) => [id]);
    world.createTopic('moved', replicas, config);
    await world.world.sleep(100);
    const client = await world.client();
    const batch = client.batch(BATCH);
    for (const [partition, id] of leaders.entries()) {
      for (let sent = 0; sent < bytes; sent += 32 * KIB)
        await client.produce(id, 'moved', batch, { partition });
    }
    await scenario({ world, client });
  });
}

/** Adds a replica on broker 3 to each partition of `moved`. Returns the seconds that it took. */
async function move({ world }: Stage, bytesPerSecond = 0): Promise<number> {
  const all = () => world.image.topicsByName.get('moved')?.partitions ?? [];
  const startMs = world.world.nowMs;
  world.decide({
    kind: 'alterMoves',
    partitions: all().map(({ replicas }, partition) => ({
      topic: 'moved',
      partition,
      reason: 'user' as const,
      replicas: [...replicas, brokerId(3)],
    })),
    limit: { id: 'limit', bytesPerSecond },
  });
  const isDone = (): boolean => all().every((each) => each.move === undefined);
  await world.world.until('the moves are done', isDone, 60_000);
  return (world.world.nowMs - startMs) / 1000;
}

/** Writes until `done` resolves. Returns how long the acknowledgements took, sorted. */
async function writeUntil(
  { world, client }: Stage,
  done: Promise<unknown>,
  { topic, leader, values, everyMs }: Writes,
): Promise<number[]> {
  const tookMs: number[] = [];
  const state = { isDone: false };
  const end = (): void => void (state.isDone = true);
  done.then(end, end);
  while (!state.isDone) {
    const sentMs = world.world.nowMs;
    const { error } = await client.produce(leader, topic, values);
    if (error === 0) tookMs.push(world.world.nowMs - sentMs);
    await world.world.sleep(everyMs);
  }
  return tookMs.toSorted((a, b) => a - b);
}

interface Writes {
  readonly topic: string;
  readonly leader: number;
  readonly values: string[];
  readonly everyMs: number;
}

const quantile = (sorted: readonly number[], share: number): number =>
  sorted[Math.floor(sorted.length * share)] ?? NaN;

/** The same quantile of acknowledgements during the move, over that before. */
async function slowdown(stage: Stage, writes: Writes, share: number) {
  const before = await writeUntil(stage, stage.world.world.sleep(2000), writes);
  const moving = move(stage);
  const during = await writeUntil(stage, moving, writes);
  return { ratio: quantile(during, share) / quantile(before, share), seconds: await moving };
}

test('without clients a move soon takes all there is', () =>
  staged({ leaders: [1], bytes: 24 * MIB }, async (stage) => {
    // At the pace that it starts with, it would take 1.5 s.
    expect(await move(stage)).toBeLessThan(1);
  }));

test('acknowledgements that share a slow network with a move stay fast', () =>
  staged({ leaders: [1], bytes: 24 * MIB }, async (stage) => {
    const { world } = stage;
    world.world.network.setProfile({ ...DEFAULT_NETWORK_LINK, minMs: 2, bytesPerMs: 25_000 });
    world.createTopic('live', [[1, 3]]);
    await world.world.sleep(100);
    const writes = { topic: 'live', leader: 1, values: ['v'], everyMs: 5 };
    const { ratio, seconds } = await slowdown(stage, writes, 0.99);
    expect(ratio).toBeLessThan(2);
    expect(seconds).toBeLessThan(5);
  }));

test("a move gives way to the target's own clients when its disk gets slow", () =>
  staged({ leaders: [1], bytes: 24 * MIB }, async (stage) => {
    const { world } = stage;
    world.createTopic('live', [[3]]);
    await world.world.sleep(100);
    // Each MiB per second that was written lately makes a sync half as slow again.
    const { disk } = world.process(3);
    let [recent, atMs] = [0, 0];
    disk.writeListeners.add((_, bytes) => {
      recent = recent * Math.exp((atMs - world.world.nowMs) / 100) + bytes.length;
      atMs = world.world.nowMs;
      const sync = { meanMs: 2 * (1 + (5 * recent) / MIB), tailChance: 0, tailMs: 0 };
      disk.latency = { ...DEFAULT_DISK_LATENCY, sync };
    });
    const writes = { topic: 'live', leader: 3, values: ['v'], everyMs: 5 };
    const { ratio, seconds } = await slowdown(stage, writes, 0.9);
    expect(ratio).toBeLessThan(2.5);
    expect(seconds).toBeLessThan(24);
  }));

test('the moves of a request share its limit, also with different leaders', () =>
  staged({ leaders: [1, 1, 2], bytes: MIB }, async (stage) => {
    expect(await move(stage, MIB)).toBeCloseTo(3, 0);
  }));

test('a limit far below the write rate applies to the backlog, so the move ends', () =>
  staged({ leaders: [1], bytes: MIB }, async (stage) => {
    const moving = move(stage, 256 * KIB);
    const writes = { topic: 'moved', leader: 1, values: BATCH, everyMs: 15 };
    const tookMs = await writeUntil(stage, moving, writes);
    expect(await moving).toBeCloseTo(4, 0);
    expect(tookMs.length * 32 * KIB).toBeGreaterThan(6 * MIB);

    // The limit has ended with the move, and never applied to a replica in sync.
    const afterMs = await writeUntil(stage, stage.world.world.sleep(300), writes);
    expect(stage.world.state('moved').isr).toEqual([1, 3]);
    expect(quantile([...tookMs, ...afterMs], 0.999)).toBeLessThan(50);
  }));

test.each([{ 'retention.bytes': String(128 * KIB) }, { 'retention.ms': '500' }])(
  'a limited move ends although %o overtakes it',
  (retention) => {
    const config = { ...retention, 'segment.bytes': String(64 * KIB) };
    return staged({ leaders: [1], bytes: 512 * KIB, config }, async (stage) => {
      const moving = move(stage, 8 * KIB);
      await writeUntil(stage, moving, { topic: 'moved', leader: 1, values: BATCH, everyMs: 60 });
      expect(await moving).toBeLessThan(40);
    });
  },
);

test.each([
  ['leader', '0:1,1:2', 1],
  ['follower', '0:3,1:3', 2],
  ['follower', '*', 2],
  ['follower', '0:1,1:2', 0],
])("Kafka's %s throttle with the replicas %s", (side, listed, seconds) => {
  const config = { [`${side}.replication.throttled.replicas`]: listed };
  return staged({ leaders: [1, 2], bytes: MIB, config, throttleOf: () => MIB }, async (stage) => {
    expect(await move(stage)).toBeCloseTo(seconds, 0);
  });
});

test('a returning follower is not slowed by a limit or a throttle of its partition', () => {
  const config = { 'leader.replication.throttled.replicas': '*', 'min.insync.replicas': '1' };
  return staged({ leaders: [1], bytes: 0, throttleOf: () => 0 }, async ({ world, client }) => {
    world.createTopic('orders', [[1, 2]], config);
    await world.world.sleep(100);
    await world.kill(2);
    world.fence(2);
    for (let sent = 0; sent < 64; sent++) await client.produce(1, 'orders', BATCH);
    const replicas = [1, 2, 3].map(brokerId);
    const partitions = [{ topic: 'orders', partition: 0, replicas, reason: 'user' as const }];
    world.decide({ kind: 'alterMoves', partitions, limit: { id: 'l', bytesPerSecond: 1 } });
    await world.boot(2);
    await world.world.until('it is back', () => world.state('orders').isr.length === 2, 100);
    expect(world.state('orders').isr).toEqual([1, 2]);
    expect(world.partition(3, 'orders').logEndOffset).toBe(0);
    expect(world.broker(1).manager.newReplicas.progress()).toMatchObject([
      { target: 3, remainingBytes: world.partition(1, 'orders').log.sizeBytes, obstacle: 'paused' },
    ]);
  });
});

test.each([
  ['damaged', 1, (disk: SimulatedDisk) => disk.flipBit(LOG, 200 * KIB, 3)],
  ['unconfirmed', 3, (disk: SimulatedDisk) => disk.hang(/\.log$/)],
])('a copy that cannot go on is reported as %s', (obstacle, id, fault) =>
  staged({ leaders: [1], bytes: 256 * KIB }, async (stage) => {
    const { world } = stage;
    // Recent records are not read from the disk.
    await world.stop(1);
    world.fence(1);
    await world.boot(1);
    move(stage, 64 * KIB).catch(() => undefined);
    await world.world.sleep(1000);
    fault(world.process(id).disk);
    const seen: (string | undefined)[] = [];
    for (let second = 0; second < 12; second++) {
      seen.push(world.broker(1).manager.newReplicas.progress()[0]?.obstacle);
      await world.world.sleep(1000);
    }
    expect([...new Set(seen)]).toEqual(['', obstacle]);
  }),
);
