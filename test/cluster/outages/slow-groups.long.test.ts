/** A group that is away for longer than retention keeps records, on real brokers: with and without protection. */
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';

const TOPICS = ['kept', 'short'];
const RECORDS = 12;
/** Two records fill a segment, and retention deletes all segments but the last. */
const SMALL = { 'segment.bytes': 65_536, 'retention.bytes': 0 };
const VALUE = 'x'.repeat(30_000);

let cluster: TestCluster;
let relevo: Relevo;

beforeAll(async () => {
  cluster = await TestCluster.start({
    settings: { 'log.retention.check.interval.ms': 200, 'metrics.groups.interval.ms': 500 },
  });
  relevo = await Relevo.connect({ brokers: cluster.bootstrap });
});

afterAll(async () => {
  await relevo.close();
  await cluster.destroy();
});

/** Reads as `billing` up to the record at offset `last` of each topic. */
async function readTo(last: number): Promise<{ offsets: Map<string, number[]>; gaps: string[] }> {
  const gaps: string[] = [];
  const offsets = new Map(TOPICS.map((topic) => [topic, [] as number[]]));
  const consumer = relevo.consumer({
    group: 'billing',
    topics: TOPICS,
    from: 'earliest',
    onOutOfRange: 'earliest',
    onGap: ({ topic, from, to }) => gaps.push(`${topic}: ${from} to ${to}`),
  });
  await consumer.run({
    handler: ({ topic, offset }) => {
      offsets.get(topic)?.push(offset);
      const isDone = [...offsets.values()].every((read) => read.includes(last));
      if (isDone) void consumer.close();
    },
  });
  return { offsets, gaps };
}

const startOf = async (topic: string): Promise<number> =>
  (await relevo.admin.listOffsets({ topic, at: 'earliest' }))[0]?.offset ?? 0;

const loggedGaps = (): string[] =>
  cluster.brokers
    .flatMap((broker) => broker.logLines())
    .filter(({ event }) => event === 'retention has deleted records that a group has not read')
    .map(({ group, gaps }) => `${String(group)} ${String(gaps)}`);

const from = (first: number): number[] =>
  Array.from({ length: RECORDS - first }, (_, at) => first + at);

test('a group finds all records of a protected topic, and is told what it has missed in another', async () => {
  const { admin } = relevo;
  await admin.createTopic({ topic: 'kept', partitions: 1, config: { 'segment.bytes': 65_536 } });
  await admin.createTopic({ topic: 'short', partitions: 1, config: SMALL });
  const producer = relevo.producer();
  const send = async (records: number): Promise<void> => {
    for (let at = 0; at < records; at++) {
      for (const topic of TOPICS) await producer.send({ topic, value: VALUE });
    }
  };
  await send(1);
  expect(await readTo(0)).toMatchObject({ gaps: [] });

  // The group is away.
  const protection = { 'retention.bytes': 0, 'group.protects.retention': true };
  await admin.alterTopicConfig({ topic: 'kept', set: protection });
  await send(RECORDS - 1);
  await until('old records are deleted', async () => (await startOf('short')) === RECORDS - 2);
  const kept = async (): Promise<boolean> =>
    (await admin.describeLogDirs({ topics: ['kept'] })).some(({ logs }) =>
      logs.some(({ keptBytes, keptFor }) => keptBytes > 5 * VALUE.length && keptFor === 'billing'),
    );
  await until('the leader keeps records for the group', kept);
  // The coordinator looks for gaps at intervals, and finds none once the group has read on.
  await until('the coordinator logs the gap', () =>
    loggedGaps().some((gap) => /^billing short-0: 1 to \d+$/.test(gap)),
  );
  const { partitions } = await admin.describeTopic('kept');
  await cluster.broker(partitions[0]?.leader ?? 0).kill();

  const { offsets, gaps } = await readTo(RECORDS - 1);
  expect(offsets.get('kept')).toEqual(from(1));
  expect(offsets.get('short')).toEqual(from(RECORDS - 2));
  expect(gaps).toEqual([`short: 1 to ${RECORDS - 2}`]);
  await until('what all groups have read is deleted', async () => (await startOf('kept')) > 1);
});
