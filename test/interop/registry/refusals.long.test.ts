/** Producers report a refused record, and continue. */
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { ONE_BROKER } from '../../cluster/security/callers.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { CONFLUENT_KAFKA, JAVA } from '../clients.ts';
import { installed } from '../install.ts';
import { Program } from '../program.ts';

const SCHEMA = JSON.stringify({ properties: { cents: { type: 'integer' } } });
const BAD = 'five';
/** Each such record is a batch of its own, so that several are in flight. */
const LARGE = 'x'.repeat(600_000);
const recordsOf = (values: unknown[], padding = '') =>
  values.map((cents) => ({
    partition: 0,
    key: String(cents),
    value: JSON.stringify({ cents, padding }),
  }));

let cluster: TestCluster;
let relevo: Relevo;

beforeAll(async () => {
  cluster = await TestCluster.start({ brokers: 1, settings: { ...ONE_BROKER, ...LONG_TIMEOUTS } });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
});

afterAll(async () => {
  await relevo?.close();
  await cluster?.destroy();
});

describe.each([
  ['Java', JAVA, /InvalidRecordException: .*does not fit.*cents/],
  ['librdkafka', CONFLUENT_KAFKA, /INVALID_RECORD/],
])('%s', (name, client, report) => {
  const found = installed(client.name, client.installation);

  async function start(topic: string, skip: (why: string) => never) {
    const program = new Program(
      'command' in found ? found.command : skip(found.missing),
      cluster.kafka,
    );
    onTestFinished(() => program.kill());
    await relevo.admin.schemas.register({ subject: `${topic}-value`, type: 'JSON', text: SCHEMA });
    await relevo.admin.createTopic({
      topic,
      partitions: 1,
      config: { 'value.schema.validation': 'refuse' },
    });
    const keys = async (count: number) =>
      (await program.ask('read', { topic, partition: 0, offset: 0, count })).map(({ key }) =>
        Number(key),
      );
    return { program, keys };
  }

  test('an idempotent producer writes the later batches once and in order', async ({ skip }) => {
    const topic = `${name}-idempotent`;
    const { program, keys } = await start(topic, skip);
    const send = (values: unknown[], padding?: string) =>
      program.ask('produce', { topic, records: recordsOf(values, padding), idempotent: true });
    await expect(send([BAD, 1, 2], LARGE)).rejects.toThrow(report);
    await send([3]);
    await expect(send([4, BAD, 5, BAD, 6], LARGE)).rejects.toThrow(report);
    await send([7]);
    expect(await keys(7)).toEqual([1, 2, 3, 4, 5, 6, 7]);
  });

  test('a transaction cannot commit, and the next one can', async ({ skip }) => {
    const topic = `${name}-transactional`;
    const { program, keys } = await start(topic, skip);
    const begin = (values: unknown[]) =>
      program.ask('beginTransaction', { id: topic, topic, records: recordsOf(values, LARGE) });
    const end = (commits: boolean) => program.ask('endTransaction', { id: topic, commits });
    for (const [at, values] of [
      [BAD, -1],
      [-1, BAD, -2],
    ].entries()) {
      await expect(begin(values)).rejects.toThrow(report);
      await expect(end(true)).rejects.toThrow(report);
      await end(false);
      await begin([at]);
      await end(true);
    }
    expect(await keys(2)).toEqual([0, 1]);
  });
});
