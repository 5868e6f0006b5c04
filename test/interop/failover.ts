/** Cases about brokers that are killed while a client writes and reads. */
import { expect, onTestFailed } from 'vitest';
import { DEADLINE_MS, until } from '../lib/wait.ts';
import { untilHandedBack } from '../lib/workload.ts';
import { Member, missingIn } from './member.ts';
import type { Protocol } from './program.ts';
import type { Stage } from './stage.ts';

const PARTITIONS = 3;
/** In a request to the program. */
const RECORDS = 30;
/** Requests before and after a broker is killed, and after it is back. */
const ROUNDS = 5;

export async function outlivesBrokers(stage: Stage): Promise<void> {
  const topic = await stage.newTopic(PARTITIONS);
  const group = `group-of-${topic}`;
  const protocol: Protocol = stage.can('consumer') ? 'consumer' : 'eager';
  const members = await Promise.all(
    [1, 2].map(() => Member.join(stage.start(), { topic, group, protocol })),
  );
  // The test's own time limit may come before that of a request, and would name nothing.
  onTestFailed(() => {
    for (const { program } of [stage, ...members]) console.error(`A log ends: ${program.errors}`);
  });
  const sent: string[] = [];
  const write = async (): Promise<void> => {
    for (let round = 0; round < ROUNDS; round++) {
      const values = Array.from({ length: RECORDS }, (_, at) => `${sent.length + at}`);
      const records = values.map((value, at) => ({ partition: at % PARTITIONS, key: 'k', value }));
      await stage.program.ask('produce', { topic, records, idempotent: true });
      sent.push(...values);
    }
  };
  const restart = async (id: number): Promise<void> => {
    const broker = stage.cluster.broker(id);
    const writing = write();
    await broker.kill();
    try {
      await writing;
      await write();
    } finally {
      broker.start();
      await stage.cluster.ready();
    }
  };
  const { admin } = stage.relevo;
  await write();
  await until('all records', async () => (await missingIn(members, sent)) === 0);
  await restart((await admin.describeTopic(topic)).partitions[0]?.leader ?? 0);
  await restart((await admin.describeGroup(group)).coordinator);
  await write();

  await until('all records', async () => (await missingIn(members, sent)) === 0, {
    deadlineMs: 120_000,
    state: () =>
      members.map(({ records, partitions, program }) => [
        records.length,
        partitions,
        program.errors,
      ]),
  });
  // Once each, in the order in which they were sent.
  const ends = await admin.listOffsets({ topic, at: 'latest' });
  expect(ends.map(({ offset }) => offset)).toEqual(
    Array.from({ length: PARTITIONS }, () => sent.length / PARTITIONS),
  );
  const read = await stage.read(topic, sent.length);
  const inOrder = [0, 1, 2].flatMap((partition) =>
    sent.filter((_, at) => at % PARTITIONS === partition),
  );
  expect(read.map(({ value }) => value)).toEqual(inOrder);
  // The restarted coordinator may take its group back just now, and sarama does not repeat a leave.
  const left = await Promise.allSettled(members.map((member) => member.leave()));
  for (const outcome of left)
    if (
      outcome.status === 'rejected' &&
      !/^.*not coordinated by this broker/.test(String(outcome.reason))
    )
      throw outcome.reason;
  await Promise.all(members.map(({ program }) => program.kill()));
}

/** The consumer finds the coordinator while the preferred one is down, and is not told of the handback. */
export async function itResumesAfterHandback(stage: Stage): Promise<void> {
  const { program, cluster, relevo } = stage;
  await untilHandedBack(relevo, DEADLINE_MS);
  const topic = await stage.newTopic();
  const place = { topic, partition: 0 };
  await stage.write(
    topic,
    ['a', 'b', 'c'].map((value) => ({ partition: 0, key: null, value })),
  );
  await program.ask('commitAlone', { ...place, group: topic, offset: 1 });
  const broker = cluster.broker((await relevo.admin.describeGroup(topic)).coordinator);
  await broker.kill();
  try {
    await program.ask('commitAlone', { ...place, group: topic, offset: 2 });
  } finally {
    broker.start();
    await cluster.ready();
  }
  await untilHandedBack(relevo, DEADLINE_MS);
  expect(await program.ask('resumeAlone', place)).toBe(2);
}
