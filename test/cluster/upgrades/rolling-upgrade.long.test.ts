/** Brokers and SDKs of released versions next to this one, as real processes. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { Relevo } from '@relevo/client';
import { METADATA_VERSION, SUPPORTED_FEATURES } from '@relevo/controller/cluster/features';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';
import { earlierVersion, hasCommit } from '../../upgrade/earlier-version.ts';
import type { EarlierVersion } from '../../upgrade/earlier-version.ts';

const FIRST_RELEASE = 'ba7d2a1';
const SECOND_RELEASE = '8348b10d';
const MIB = 1024 * 1024;
const ANY_SIZE = { 'max.message.bytes': 2 ** 31 - 1 };
const PARTITIONS = [0, 1, 2];

describe.skipIf(!hasCommit(FIRST_RELEASE))('with released versions', () => {
  let first: EarlierVersion;
  let previous: EarlierVersion;
  let cluster: TestCluster;
  let relevo: Relevo;

  beforeAll(async () => {
    first = earlierVersion(FIRST_RELEASE);
    previous = earlierVersion(SECOND_RELEASE);
    cluster = await TestCluster.create({ settings: LONG_TIMEOUTS });
    for (const broker of cluster.brokers) broker.start([previous.cli]);
    await cluster.ready(90_000);
    relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  });

  afterAll(async () => {
    await relevo?.close();
    await cluster?.destroy();
    for (const version of [first, previous]) version?.remove();
  });

  const level = async (): Promise<number | undefined> =>
    (await relevo.admin.describeCluster()).features[0]?.level;

  test('large batches and rules are refused until the last broker is upgraded, and nothing is lost', async () => {
    const topic = 'rolled';
    await relevo.admin.createTopic({
      topic,
      partitions: 3,
      config: { 'max.message.bytes': 8 * MIB },
    });
    const producer = relevo.producer({ maxRecordBytes: BATCH_BYTES_MAX });
    const written = new Map<string, Buffer>();
    const write = async (partition: number, bytes: number): Promise<void> => {
      const value = randomBytes(bytes);
      const { offset } = await producer.send({ topic, partition, value });
      written.set(`${partition}/${offset}`, value);
    };
    const refused = (partition: number, bytes: number, why: RegExp): Promise<void> =>
      expect(write(partition, bytes)).rejects.toMatchObject({
        code: 'MESSAGE_TOO_LARGE',
        message: expect.stringMatching(why),
      });
    const grant = (): Promise<unknown> =>
      relevo.admin.security.allow({ user: 'ann', consume: topic });
    const isInSync = async (): Promise<boolean> =>
      (await relevo.admin.describeTopic(topic)).partitions.every(({ isr }) => isr.length === 3);

    await refused(0, 20 * MIB, /upgrade all nodes/);
    for (const broker of cluster.brokers) {
      await expect(grant()).rejects.toMatchObject({
        code: 'UNSUPPORTED_VERSION',
        message: expect.stringMatching(/upgrade all nodes/),
      });
      if (broker.id === 3) {
        // Only an upgraded controller takes the value.
        await broker.stop();
        await relevo.admin.alterTopicConfig({ topic, set: ANY_SIZE });
        broker.start([previous.cli]);
        await cluster.ready(90_000);
        await until('all replicas to be in sync', isInSync);
        expect(await level()).toBe(5);
        for (const partition of PARTITIONS) {
          await refused(partition, 10 * MIB, /the limit is 8388608/);
          await refused(partition, 20 * MIB, /upgrade all nodes/);
        }
      }
      for (const partition of PARTITIONS) await write(partition, partition === 0 ? 7 * MIB : 100);
      expect(await broker.stop()).toBe(0);
      for (const partition of PARTITIONS) await write(partition, 100);
      broker.start();
      await cluster.ready();
      await until('all replicas to be in sync', isInSync);
    }

    await until(
      'the new level',
      async () => (await level()) === SUPPORTED_FEATURES.get(METADATA_VERSION)?.max,
    );
    expect(await grant()).toEqual(await relevo.admin.security.acls());
    await relevo.admin.alterTopicConfig({ topic, set: { 'retention.ms': -1 } });
    for (const partition of PARTITIONS) await write(partition, BATCH_BYTES_MAX - 100);
    for await (const record of relevo.consumer({ topics: [topic], from: 'earliest' })) {
      const place = `${record.partition}/${record.offset}`;
      expect(record.value?.equals(written.get(place) ?? Buffer.alloc(0)), place).toBe(true);
      written.delete(place);
      if (written.size === 0) break;
    }
  }, 300_000);

  test('a cluster of the first release takes writes at each step of a rolling upgrade', async () => {
    const old = await TestCluster.create({ cli: first.cli, secret: false });
    onTestFinished(() => old.destroy());
    for (const broker of old.brokers) broker.start([first.cli]);
    await old.ready(90_000);
    const client = await Relevo.connect({ bootstrap: old.bootstrap, logLevel: 'silent' });
    onTestFinished(() => client.close());
    const topic = 'rolled';
    await client.admin.createTopic({ topic, partitions: 1 });
    const producers = [client.producer(), client.producer()];
    const isInSync = async (): Promise<boolean> =>
      (await client.admin.describeTopic(topic)).partitions[0]?.isr.length === 3;
    for (const broker of old.brokers) {
      await broker.stop();
      for (const producer of producers) await producer.send({ topic, value: `${broker.id}` });
      broker.start([cluster.cli]);
      await old.ready();
      await until('all replicas to be in sync', isInSync);
    }
    const values = [];
    for await (const { value } of client.consumer({ topics: [topic], from: 'earliest' })) {
      if (values.push(String(value)) === 6) break;
    }
    expect(values).toEqual(['1', '1', '2', '2', '3', '3']);
  });

  /** Lets an earlier SDK read a new topic with values of these sizes. */
  async function readWith(version: EarlierVersion, how: string, sizes: number[]): Promise<unknown> {
    const topic = `${how}-${sizes.join('-')}`;
    await relevo.admin.createTopic({ topic, partitions: 1, config: ANY_SIZE });
    const producer = relevo.producer({ maxRecordBytes: BATCH_BYTES_MAX });
    for (const size of sizes) await producer.send({ topic, value: randomBytes(size) });
    const program = join(version.folder, 'earlier-client.ts');
    copyFileSync(join(import.meta.dirname, '../../upgrade/earlier-client.ts'), program);
    const args = ['--import=tsx', program, cluster.broker(1).address, how, topic];
    const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 60_000 });
    return JSON.parse(stdout);
  }

  const failsAfter = (sizes: number[]): unknown => ({
    sizes,
    code: 'MESSAGE_TOO_LARGE',
    message: expect.stringMatching(/at offset 2 .*upgrade the SDK/),
  });

  test('the first SDK reads up to a batch that it cannot receive, and says why it stops', async () => {
    const sizes = [10, 8 * MIB];
    expect(await readWith(first, 'consumer', [...sizes, 9 * MIB])).toEqual(failsAfter(sizes));
  });

  test.each(['consumer', 'group'])('so does a %s of the previous SDK', async (how) => {
    const sizes = [10, 15 * MIB];
    expect(await readWith(previous, how, [...sizes, 16 * MIB])).toEqual(failsAfter(sizes));
  });

  test('a worker of the previous SDK leaves such a job to others', async () => {
    const sizes = [10, 13 * MIB, 20 * MIB];
    expect(await readWith(previous, 'queue', sizes)).toEqual(failsAfter(sizes.slice(0, 2)));
    const topic = `queue-${sizes.join('-')}`;
    for await (const job of relevo.queue({ group: topic, topics: [topic] })) {
      expect([job.value?.length, job.attempt]).toEqual([20 * MIB, 1]);
      await job.accept();
      break;
    }
  });
});
