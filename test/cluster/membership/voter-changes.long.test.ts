/** The steps of "Changing the controllers" in deploy/README.md, while a producer writes. */
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import type { BrokerProcess } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';

function set({ configFile }: BrokerProcess, name: string, value: string): void {
  const lines = readFileSync(configFile, 'utf8').split('\n');
  const others = lines.filter((line) => !line.startsWith(`${name}:`));
  writeFileSync(configFile, [`${name}: "${value}"`, ...others].join('\n'));
}

test('a broker becomes a controller, and replaces another one', async () => {
  const cluster = await TestCluster.start({ brokers: 4, settings: LONG_TIMEOUTS });
  onTestFinished(() => cluster.destroy());
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  onTestFinished(() => relevo.close());
  const voters = async (): Promise<number[]> =>
    (await relevo.admin.describeCluster()).voters.map(({ id }) => id);
  const removeVoter = async (id: number): Promise<unknown> => {
    const args = ['cluster', 'remove-voter', `${id}`, '--json'];
    const bootstrap = ['--bootstrap', cluster.broker(2).address];
    const run = promisify(execFile)(process.execPath, [cluster.cli, ...args, ...bootstrap]);
    const { stdout } = await run.catch((error: { stderr: string }) => ({ stdout: error.stderr }));
    return JSON.parse(stdout);
  };
  const restart = async (broker: BrokerProcess): Promise<void> => {
    await broker.stop();
    broker.start();
    await cluster.ready();
  };
  await relevo.admin.createTopic({ topic: 'orders', assignment: [[4, 1, 2]] });
  const producer = relevo.producer();
  const offsets: number[] = [];
  const done = new AbortController();
  const writing = (async () => {
    while (!done.signal.aborted)
      offsets.push((await producer.send({ topic: 'orders', value: 'one' })).offset);
  })();

  const all = cluster.brokers.map(({ id, address }) => `${id}@${address}`).join();
  set(cluster.broker(4), 'process.roles', 'broker,controller');
  for (const broker of cluster.brokers) {
    set(broker, 'controller.quorum.voters', all);
    await restart(broker);
  }
  await until('four voters', async () => (await voters()).length === 4);

  expect(await removeVoter(1)).toEqual({ removed: 1, changedCluster: expect.any(Object) });
  expect(await removeVoter(1)).toMatchObject({ error: { code: 'VOTER_NOT_FOUND' } });
  expect(await voters()).toEqual([2, 3, 4]);

  // Two of the first three voters are gone now.
  await cluster.broker(3).kill();
  await relevo.admin.createTopic({ topic: 'later', assignment: [[1, 2]] });
  done.abort();
  await writing;
  expect(offsets).toEqual(offsets.map((_, at) => at));
  const errors = cluster.brokers.flatMap((broker) => broker.logLines());
  expect(errors.filter(({ level }) => level === 'error')).toEqual([]);
});
