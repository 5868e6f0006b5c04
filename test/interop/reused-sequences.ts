/** Cases about clients that give new records the sequence numbers of stored ones. */
import { expect } from 'vitest';
import type { PlainRecord } from './program.ts';
import type { Stage } from './stage.ts';

const OUT_OF_ORDER = /: The broker received an out of order sequence number\n/;

export const itWritesAfterPurging =
  (before: number, after: number) =>
  async (stage: Stage): Promise<void> => {
    const { program } = stage;
    const topic = await stage.newTopic();
    const values = Array.from({ length: before + after }, (_, at) => `record ${at}`);
    const records = values.map((value) => ({ partition: 0, key: null, value }));
    // These are franz-go's defaults.
    const how = { topic, idempotent: true, compression: 'snappy' };
    await program.ask('produce', { ...how, records: records.slice(0, before) });
    await program.ask('purgeTopic', { topic });
    await program.ask('produce', { ...how, records: records.slice(before) });
    expect(await storedValues(stage, topic)).toEqual(values);
  };

export async function itIsToldOfAReusedSequence(stage: Stage): Promise<void> {
  const { topic, good, tooLarge } = await recordsForOneLeader(stage);
  const send = (...records: PlainRecord[]): Promise<null> =>
    stage.program.ask('sendTogether', { topic, records });
  await expect(send(good, tooLarge)).rejects.toThrow(/larger than the max/);
  const next = { ...good, value: 'next' };
  await expect(send(next)).rejects.toThrow(OUT_OF_ORDER);
  // KafkaJS encodes this true retry with a new timestamp.
  await send(good);
  await send(next);
  expect(await storedValues(stage, topic)).toEqual([good.value, next.value]);
}

export async function itCannotRepeatAnAbortedBatch(stage: Stage): Promise<void> {
  const { program } = stage;
  const { topic, good, tooLarge } = await recordsForOneLeader(stage);
  const id = topic;
  await program.ask('beginTransaction', { id, topic, records: [] });
  const both = program.ask('sendTogether', { id, topic, records: [good, tooLarge] });
  await expect(both).rejects.toThrow(/larger than the max/);
  await program.ask('endTransaction', { id, commits: false });
  const again = program.ask('beginTransaction', { id, topic, records: [good] });
  await expect(again).rejects.toThrow(OUT_OF_ORDER);
  await program.ask('endTransaction', { id, commits: false });
}

/** Returns records for two partitions that share a leader, so that one request has both. */
async function recordsForOneLeader(
  stage: Stage,
): Promise<{ topic: string; good: PlainRecord; tooLarge: PlainRecord }> {
  const topic = await stage.newTopic(stage.replicas + 1, { 'max.message.bytes': '1000' });
  const { partitions } = await stage.relevo.admin.describeTopic(topic);
  const leaders = partitions.map(({ leader }) => leader);
  const second = leaders.findIndex((leader, at) => leaders.indexOf(leader) < at);
  const first = leaders.findIndex((leader) => leader === leaders[second]);
  return {
    topic,
    good: { partition: first, key: null, value: 'first' },
    tooLarge: { partition: second, key: null, value: 'x'.repeat(2000) },
  };
}

async function storedValues(stage: Stage, topic: string): Promise<(string | null)[]> {
  const ends = await stage.relevo.admin.listOffsets({ topic, at: 'latest' });
  const count = ends.reduce((sum, { offset }) => sum + offset, 0);
  return (await stage.read(topic, count)).map(({ value }) => value);
}
