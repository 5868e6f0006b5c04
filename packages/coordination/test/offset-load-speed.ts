/**
 * Measures how much CPU time a coordinator needs to load a million committed offsets, how much memory they
 * take, and what a heartbeat costs:
 *
 *     node --expose-gc --import tsx --conditions=@relevo/source packages/coordination/test/offset-load-speed.ts
 */
import process from 'node:process';
import {
  encodeCoordinatorRecordKey,
  encodeCoordinatorRecordValue,
} from '@relevo/kafka-protocol/coordinator-record';
import { offsetCommitRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import type { CoordinatorRecord } from '../src/shard.ts';
import { Coordinator, START_MS, replayAll } from './coordinator.ts';
import { Member, settle } from './member.ts';

const OFFSETS = 1_000_000;
const PARTITIONS = 200;
const HEARTBEATS = 100_000;
const TOPIC_ID = 'AAAAAAAAAAAAAAAAAAAAAQ';

const recordsOf = (order: readonly number[]): CoordinatorRecord[] =>
  order.map((i) => {
    const group = `group-${Math.floor(i / PARTITIONS) % 1000}`;
    const topic = `service-${Math.floor(i / PARTITIONS / 1000)}-events`;
    return {
      key: encodeCoordinatorRecordKey(offsetCommitRecord, {
        group,
        topic,
        partition: i % PARTITIONS,
      }),
      value: encodeCoordinatorRecordValue(offsetCommitRecord, {
        offset: i * 1000,
        leaderEpoch: 3,
        metadata: '',
        commitTimestamp: START_MS + i,
        expireTimestamp: -1,
        topicId: TOPIC_ID,
        lifetime: 1,
        user: '',
      }),
    };
  });

/** Other programs do not count. */
const cpuMs = (): number => process.cpuUsage().user / 1000;
const memory = (): number => {
  globalThis.gc?.();
  return process.memoryUsage().heapUsed;
};

const inOrder = Array.from({ length: OFFSETS }, (_, i) => i);
for (const [what, order] of [
  ['in order', inOrder],
  ['shuffled', shuffled(inOrder)],
] as const) {
  const records = recordsOf(order);
  const { shard } = new Coordinator();
  const before = memory();
  const startMs = cpuMs();
  replayAll(shard, records);
  const tookMs = cpuMs() - startMs;
  const bytes = (memory() - before) / OFFSETS;
  process.stdout.write(
    `${OFFSETS} offsets ${what}: ${tookMs.toFixed(0)} ms, ${bytes.toFixed(0)} bytes each\n`,
  );
  if (shard.nextDeadlineMs() === undefined) throw new Error('the shard was not used');
}

const coordinator = new Coordinator();
coordinator.topics.set('orders', PARTITIONS);
const members = Array.from({ length: 5 }, (_, i) => new Member(coordinator, `member ${i}`).join());
settle(coordinator, ...members);
const startMs = cpuMs();
for (let i = 0; i < HEARTBEATS; i++) members[i % 5]?.heartbeat({ owned: undefined });
const microseconds = ((cpuMs() - startMs) * 1000) / HEARTBEATS;
process.stdout.write(`a heartbeat takes ${microseconds.toFixed(1)} µs\n`);

/** The same order in every run. */
function shuffled(numbers: readonly number[]): number[] {
  const list = [...numbers];
  let random = 1;
  for (let i = list.length - 1; i > 0; i--) {
    random = (random * 48_271) % 2_147_483_647;
    const other = random % (i + 1);
    [list[i], list[other]] = [list[other] ?? 0, list[i] ?? 0];
  }
  return list;
}
