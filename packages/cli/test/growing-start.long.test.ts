/** `relevo start` with a cluster that grows and shrinks. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { relevo } from './host.ts';
import { StartedCluster } from './started-cluster.ts';

const LONG_WAIT = { timeout: 60_000, interval: 200 };

test('it grows stopped and running, and leaves out decommissioned brokers', async () => {
  const cluster = await StartedCluster.start(1, undefined, 4);
  onTestFinished(() => cluster.destroy());
  const env = { RELEVO_BOOTSTRAP: `${cluster.bootstrap},127.0.0.1:${cluster.port + 10}` };
  const ok = async (line: string, stdin = ''): Promise<string> => {
    const { exitCode, stdout, stderr } = await relevo(line.split(' '), { env, stdin });
    expect(exitCode, stderr).toBe(0);
    return stdout;
  };
  const replicas = async (): Promise<unknown> => {
    const { brokers } = JSON.parse(await ok('cluster status --json')) as {
      brokers: Record<string, number>[];
    };
    return Object.fromEntries(brokers.map((broker) => [broker['id'], broker['replicas']]));
  };
  await ok('topic create orders --partitions 6');
  await ok('produce orders --key-separator :', 'a:1\nb:2\nc:3\nd:4\n');
  await cluster.signal('SIGINT');

  await cluster.start(2);
  expect(cluster.output).toContain('Broker 2 has joined');
  expect(await ok(`start --brokers 3 --data ${cluster.data}`)).toContain('Broker 3 has joined');
  await vi.waitFor(async () => expect(await replicas()).toEqual({ 1: 2, 2: 2, 3: 2 }), LONG_WAIT);

  await ok('cluster decommission 1');
  const told = `broker 1 was decommissioned, and is not started again; commands now need --bootstrap localhost:${cluster.port + 10}`;
  await vi.waitFor(() => expect(cluster.output).toContain(told), LONG_WAIT);
  expect(await cluster.signal('SIGINT')).toBe(0);

  // As if it had been decommissioned while `start` did not run it.
  rmSync(join(cluster.data, 'broker-1.removed'));
  await cluster.start(3);
  expect(cluster.output).toContain('2 brokers ready');
  await vi.waitFor(() => expect(cluster.output).toContain(told), LONG_WAIT);
  expect(await ok(`start --brokers 3 --data ${cluster.data}`)).toContain('Broker 4 has joined');
  expect((await ok('consume orders')).trim().split('\n').sort()).toEqual(['1', '2', '3', '4']);
}, 240_000);
