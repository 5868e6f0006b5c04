/** Cases about single records: what one side writes, the other reads. */
import { expect } from 'vitest';
import { until } from '../lib/wait.ts';
import type { PlainRecord, ReadRecord } from './program.ts';
import { CODECS, TIME_MS } from './stage.ts';
import type { Stage } from './stage.ts';

/** Long enough that a compressed batch is clearly smaller. */
const LONG = 'all work and no play '.repeat(1000);

const SAMPLES: readonly PlainRecord[] = [
  { partition: 0, key: 'k1', value: LONG, headers: [['source', 'web']] },
  { partition: 0, key: null, value: 'without a key', headers: [] },
  { partition: 0, key: 'tombstone', value: null, headers: [] },
  {
    partition: 0,
    key: '\0\u00ff bytes',
    value: '\u00fe\0\u0080',
    headers: [
      ['empty', ''],
      ['bytes', '\0\u00ff'],
    ],
  },
  { partition: 0, key: 'k2', value: '', headers: [['null', null]] },
];

const samplesFor = (stage: Stage): readonly PlainRecord[] =>
  SAMPLES.filter((sample) => {
    const text = JSON.stringify(sample);
    return (
      (stage.can('bytes') || !text.includes('bytes')) &&
      (stage.can('empty values') || !text.includes('""')) &&
      (stage.can('null headers') || !text.includes('["null",null]'))
    );
  }).map((sample, at) =>
    stage.can('timestamps') ? { ...sample, timestamp: TIME_MS + at } : sample,
  );

/** How they are read. If the client chose the times, those are as they were read. */
const asRead = (
  records: readonly PlainRecord[],
  read: readonly ReadRecord[],
): readonly ReadRecord[] =>
  records.map((record, offset) => ({
    offset,
    timestamp: read[offset]?.timestamp ?? 0,
    headers: [],
    ...record,
  }));

export async function theSdkReadsWhatItWrites(stage: Stage): Promise<void> {
  const topic = await stage.newTopic();
  const written: PlainRecord[] = [];
  let sizeBefore = 0;
  for (const compression of CODECS) {
    const records = samplesFor(stage);
    const offsets = await stage.program.ask('produce', { topic, records, compression });
    const wanted = records.map((_, at) => written.length + at);
    expect(offsets ?? wanted, compression).toEqual(wanted);
    written.push(...records);
    const size = await sizeOf(stage, topic);
    expect(size - sizeBefore < LONG.length, `compressed with ${compression}`).toBe(
      compression !== 'none',
    );
    sizeBefore = size;
  }
  const read = await stage.read(topic, written.length);
  expect(read).toEqual(asRead(written, read));
  const place = { topic, partition: 0, offset: 0, count: written.length };
  expect(await stage.program.ask('read', place)).toEqual(read);
}

async function sizeOf({ relevo }: Stage, topic: string): Promise<number> {
  const [first] = (await relevo.admin.describeTopic(topic)).partitions;
  const dirs = await relevo.admin.describeLogDirs({ topics: [topic] });
  return dirs.find(({ broker }) => broker === first?.leader)?.sizeBytes ?? 0;
}

export async function itReadsWhatTheSdkWrites(stage: Stage): Promise<void> {
  const topic = await stage.newTopic();
  const written: PlainRecord[] = [];
  for (const codec of CODECS) {
    const records = samplesFor(stage).map((record, at) => ({ ...record, timestamp: TIME_MS + at }));
    await stage.write(topic, records, codec);
    written.push(...records);
  }
  const place = { topic, partition: 0, offset: 0, count: written.length };
  const read = await stage.program.ask('read', place);
  expect(read).toEqual(asRead(written, read));
}

export async function itSeeks(stage: Stage): Promise<void> {
  const topic = await stage.newTopic(2);
  const records = Array.from({ length: 300 }, (_, at) => ({
    partition: 1,
    key: `k${at}`,
    value: `${at}`,
    timestamp: TIME_MS + at * 1000,
  }));
  // In several batches.
  for (let at = 0; at < 300; at += 100) await stage.write(topic, records.slice(at, at + 100));
  const place = { topic, partition: 1 };
  const read = await stage.program.ask('read', { ...place, offset: 150, count: 3 });
  expect(read.map(({ offset, value }) => `${offset} ${value}`)).toEqual([
    '150 150',
    '151 151',
    '152 152',
  ]);
  for (const [timestamp, offset] of [
    [TIME_MS + 250_000, 250],
    [TIME_MS + 99_001, 100],
    [0, 0],
  ] as const) {
    expect(await stage.program.ask('offsetAt', { ...place, timestamp })).toBe(offset);
  }
}

/** Compaction leaves a batch with a gap at its start, and several without any record. */
export async function itReadsCompactedTopics(stage: Stage): Promise<void> {
  const topic = await stage.newTopic(1, {
    'cleanup.policy': 'compact',
    'delete.retention.ms': '0',
    'max.compaction.lag.ms': '1',
  });
  const put = (...pairs: (readonly [string, string | null])[]): Promise<void> =>
    stage.write(
      topic,
      pairs.map(([key, value]) => ({ partition: 0, key, value })),
    );
  await put(['a', 'old'], ['b', 'kept']);
  await put(['a', 'newer']);
  await put(['a', null]);
  await until('compaction', async () => (await stage.read(topic, 1))[0]?.key === 'b');
  await put(['z', 'last']);
  await until('the end of the tombstone', async () => (await stage.read(topic, 2))[1]?.key === 'z');
  const read = await stage.program.ask('read', { topic, partition: 0, offset: 0, count: 2 });
  expect(read.map(({ offset, key }) => `${offset} ${key}`)).toEqual(['1 b', '4 z']);
}
