/** Cases with transactions (KIP-98, KIP-447, KIP-664). */
import { expect } from 'vitest';
import { until } from '../lib/wait.ts';
import type { PlainRecord, ReadRecord } from './program.ts';
import type { Stage } from './stage.ts';

const recordOf = (value: string, partition = 0): PlainRecord => ({ partition, key: null, value });
const valuesOf = (records: readonly ReadRecord[]): readonly (string | null)[] =>
  records.map(({ value }) => value);

export async function itCommitsAndAborts(stage: Stage): Promise<void> {
  const { program } = stage;
  const topic = await stage.newTopic(2);
  for (const value of ['first', 'aborted', 'last']) {
    const records = [recordOf(value, 0), recordOf(value, 1)];
    await program.ask('beginTransaction', { id: topic, topic, records });
    await program.ask('endTransaction', { id: topic, commits: value !== 'aborted' });
  }
  expect(valuesOf(await stage.read(topic, 4))).toEqual(['first', 'last', 'first', 'last']);
  expect(valuesOf(await stage.read(topic, 6, 'read_uncommitted'))).toContain('aborted');
}

export async function itReadsOnlyCommitted(stage: Stage): Promise<void> {
  const topic = await stage.newTopic();
  const [one, other] = [stage.relevo.producer(), stage.relevo.producer()];
  await one.transaction((tx) => tx.send({ topic, value: 'first' }));
  const aborted = one.transaction(
    async (tx) => {
      await tx.send({ topic, value: 'aborted' });
      await other.transaction((inner) => inner.send({ topic, value: 'between' }));
      await tx.send({ topic, value: 'aborted too' });
      throw new Error('on purpose');
    },
    { attempts: 1 },
  );
  await expect(aborted).rejects.toThrow('on purpose');
  await one.transaction((tx) => tx.send({ topic, value: 'last' }));
  await Promise.all([one.close(), other.close()]);
  const records = await stage.program.ask('read', { topic, partition: 0, offset: 0, count: 3 });
  expect(valuesOf(records)).toEqual(['first', 'between', 'last']);
}

export async function itCommitsOffsetsInTransactions(stage: Stage): Promise<void> {
  const topic = await stage.newTopic();
  const consume = (commits: boolean): Promise<number> =>
    stage.program.ask('consumeInTransaction', { id: topic, group: topic, topic, commits });
  await stage.write(topic, [recordOf('only')]);
  expect(await consume(false)).toBe(0);
  expect(await consume(true)).toBe(0);
  // The marker may be written after the commit is answered.
  await until('the committed offset', async () => {
    const { partitions } = await stage.relevo.admin.describeGroup(topic);
    return partitions[0]?.offset === 1;
  });
}

/** The producer remembers the group's coordinator, and that broker dies between two transactions. */
export async function itFindsTheNextGroupCoordinator(stage: Stage): Promise<void> {
  const { program, cluster, relevo } = stage;
  const topic = await stage.newTopic();
  const ask = { id: topic, group: topic, topic };
  await stage.write(topic, [recordOf('only')]);
  expect(await program.ask('consumeInTransaction', { ...ask, commits: false })).toBe(0);
  const broker = cluster.broker((await relevo.admin.describeGroup(topic)).coordinator);
  await broker.kill();
  try {
    await program.ask('idleInTransactions', { id: topic, topic, brokers: 2 });
    expect(await program.ask('consumeInTransaction', { ...ask, commits: true })).toBe(0);
  } finally {
    broker.start();
    await cluster.ready();
  }
}

export async function itIsFenced(stage: Stage): Promise<void> {
  const topic = await stage.newTopic();
  const [zombie, successor] = [stage.start(), stage.program];
  try {
    await zombie.ask('beginTransaction', { id: topic, topic, records: [recordOf('zombie')] });
    await successor.ask('beginTransaction', { id: topic, topic, records: [recordOf('successor')] });
    await expect(zombie.ask('endTransaction', { id: topic, commits: true })).rejects.toThrow(
      // sarama 1.43 has no name for PRODUCER_FENCED.
      /fence|old epoch|Error code = 90/i,
    );
    await successor.ask('endTransaction', { id: topic, commits: true });
    expect(valuesOf(await stage.read(topic, 1))).toEqual(['successor']);
  } finally {
    await zombie.kill();
  }
}

export async function itFindsTransactions(stage: Stage): Promise<void> {
  const { program } = stage;
  const topic = await stage.newTopic(2);
  const id = `writer-of-${topic}`;
  await program.ask('beginTransaction', { id, topic, records: [recordOf('open', 1)] });
  expect(await program.ask('openTransactions', {})).toContain(id);
  expect(await program.ask('describeTransaction', { id })).toEqual({
    state: 'Ongoing',
    partitions: [`${topic}-1`],
  });
  await program.ask('endTransaction', { id, commits: true });
  expect(await program.ask('openTransactions', {})).not.toContain(id);
  await until(
    'the markers',
    async () => (await program.ask('describeTransaction', { id })).state === 'CompleteCommit',
  );
}
