/** Nodes and clients of releases before 0.5 beside this version, as real processes. */
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { Relevo } from '@relevo/client';
import { describe, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { CLI } from '../../lib/paths.ts';
import { until } from '../../lib/wait.ts';
import { RELEASES, earlierVersion, hasCommit } from '../../upgrade/earlier-version.ts';
import { filesBelow } from '../../upgrade/recorded-cluster.ts';

const topic = 'orders';
const REFUSAL = 'a rolling upgrade needs Relevo 0.5 with metadata.version 22';

/** Starts a cluster of a release, with one record in it. */
async function clusterOf(level: number, options = {}) {
  const release = earlierVersion(RELEASES[level]);
  onTestFinished(() => release.remove());
  const cluster = await TestCluster.create({ cli: release.cli, secret: level > 5, ...options });
  onTestFinished(() => cluster.destroy());
  for (const broker of cluster.brokers) broker.start();
  await cluster.ready(120_000);
  await using relevo = await connect(cluster);
  await relevo.admin.createTopic({ topic, partitions: 1 });
  await relevo.producer().send({ topic, value: 'old' });
  return cluster;
}

const connect = ({ bootstrap }: TestCluster) => Relevo.connect({ bootstrap, logLevel: 'silent' });

async function expectRefusal(broker, words = REFUSAL) {
  broker.start([CLI]);
  expect(await broker.exited()).toBe(78);
  expect(broker.logText()).toContain(words);
}

async function expectWhole(cluster: TestCluster, level: number) {
  await using relevo = await connect(cluster);
  await relevo.producer().send({ topic, value: 'new' });
  const values = [];
  for await (const { value } of relevo.consumer({ topics: [topic], from: 'earliest' }))
    if (values.push(String(value)) === 2) break;
  expect(values).toEqual(['old', 'new']);
  const levelNow = async () => (await relevo.admin.describeCluster()).features[0]?.level ?? 0;
  await until(`level ${level}`, async () => (await levelNow()) === level, { state: levelNow });
}

describe.skipIf(!hasCommit(RELEASES[0]))('an upgrade', { timeout: 300_000 }, () => {
  test.for([0, 20])(
    'from level %i does not roll, and leaves the disk untouched; a full stop needs only a majority',
    async (level) => {
      const cluster = await clusterOf(level);
      const [first, ...others] = cluster.brokers;
      await first.stop();
      const before = filesBelow(first.directory);
      await expectRefusal(first);
      expect(filesBelow(first.directory)).toEqual(before);
      first.start();
      await cluster.ready(120_000);
      await using relevo = await connect(cluster);
      const isr = async () => (await relevo.admin.describeTopic(topic)).partitions[0].isr;
      await until('all replicas to be in sync', async () => (await isr()).length === 3);

      // The last ones to stop are sure to have all records.
      for (const broker of cluster.brokers) await broker.stop();
      for (const broker of others) broker.start([CLI]);
      await cluster.ready(120_000);
      await expectWhole(cluster, 22);
    },
  );

  test('from 0.5 does not roll while that is held below level 22, and the node can go back', async () => {
    const cluster = await clusterOf(22, {
      settings: { ...LONG_TIMEOUTS, 'metadata.version.max': 20 },
    });
    const broker = cluster.broker(1);
    await broker.stop();
    const before = filesBelow(broker.directory);
    await expectRefusal(broker, 'while all nodes run Relevo 0.5');
    expect(filesBelow(broker.directory)).toEqual(before);
    const config = readFileSync(broker.configFile, 'utf8');
    writeFileSync(broker.configFile, config.replace(/^.*metadata.version.max.*$/m, ''));
    broker.start([CLI]);
    expect(await broker.exited()).toBe(78);
    expect(broker.logText()).toMatch(/metadata.version 20, and this node supports 22|runs at 20/);
    writeFileSync(broker.configFile, config);
    broker.start();
    await cluster.ready(120_000);
    await expectWhole(cluster, 20);
  });

  test('leaves the command line of 0.4 with an error that names the versions', async () => {
    const release = earlierVersion(RELEASES[20]);
    onTestFinished(() => release.remove());
    const cluster = await TestCluster.start({ brokers: 1 });
    onTestFinished(() => cluster.destroy());
    const args = [release.cli, 'topic', 'list', '--bootstrap', cluster.bootstrap.join()];
    await expect(promisify(execFile)(process.execPath, args)).rejects.toThrow(
      'this client has version 0.4.0 of Relevo, and the brokers need 0.5 or later',
    );
  });
});
