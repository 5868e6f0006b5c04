/** `relevo start` with a cluster that grows and shrinks. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { DoctorFinding } from '#compiled/doctor/findings';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test, vi } from 'vitest';
import { relevo } from './host.ts';
import { argumentsOf, commandsIn } from './pasting.ts';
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

async function startAlone() {
  const cluster = await StartedCluster.start(1, undefined, 3);
  onTestFinished(() => cluster.destroy());
  const run = (argv: readonly string[], stdin = '') =>
    relevo(argv, { env: { RELEVO_BOOTSTRAP: cluster.bootstrap }, stdin });
  const ok = async (line: string, stdin = ''): Promise<string> => {
    const { exitCode, stdout, stderr } = await run(line.split(' '), stdin);
    expect(exitCode, stderr).toBe(0);
    return stdout;
  };
  const factors = async (): Promise<Record<string, number>> => {
    const client = await Relevo.connect({ brokers: [cluster.bootstrap] });
    const topics = await client.admin.listTopics().finally(() => client.close());
    return Object.fromEntries(
      topics.map(({ topic, replicationFactor }) => [topic, replicationFactor]),
    );
  };
  /** Runs the commands that the doctor advises for what exists only once, and returns what they were about. */
  const followDoctor = async (): Promise<string[]> => {
    const { exitCode, stdout } = await run(['doctor', '--strict', '--json']);
    const { checks } = JSON.parse(stdout) as { checks: DoctorFinding[] };
    const findings = checks.filter(({ check }) => check === 'copies');
    for (const command of findings.flatMap(({ change }) => commandsIn(change ?? ''))) {
      expect(exitCode).toBe(1);
      expect(await relevo(argumentsOf(command)), command).toMatchObject({ exitCode: 0 });
    }
    return findings.map(({ subject }) => subject);
  };
  return { cluster, ok, factors, followDoctor };
}

test('a running cluster grows from one to three: new topics get three replicas, and the doctor mends the old', async () => {
  const { cluster, ok, factors, followDoctor } = await startAlone();
  await ok('topic create old --partitions 1');
  await ok('produce old', 'a\n');
  await ok('consume old --group readers --from earliest --max 1');
  const said = await ok(`start --brokers 3 --data ${cluster.data}`);
  await ok('topic create new --partitions 1');
  await ok('produce new', 'b\n');
  await ok('consume new --share jobs --max 1');
  expect(await factors()).toMatchObject({
    old: 1,
    __consumer_offsets: 1,
    new: 3,
    __share_group_state: 3,
  });
  expect(said).toContain('default.replication.factor=3 and min.insync.replicas=2');
  expect(said).toMatch(/relevo topic alter --replication-factor 3 .* old/);

  expect((await followDoctor()).toSorted()).toEqual(['topic __consumer_offsets', 'topic old']);
  await vi.waitFor(
    async () => expect(await ok('doctor --strict')).toContain('3 of 3 voters'),
    LONG_WAIT,
  );
  expect(new Set(Object.values(await factors()))).toEqual(new Set([3]));
}, 240_000);

test('a stopped cluster grows step by step', async () => {
  const { cluster, ok, factors } = await startAlone();
  for (const size of [2, 3]) {
    await cluster.signal('SIGINT');
    await cluster.start(size);
    await ok(`topic create of-${size} --partitions 1`);
  }
  expect(await factors()).toEqual({ 'of-2': 2, 'of-3': 3 });
  expect(cluster.output).toContain('min.insync.replicas=2');
}, 240_000);

test('a default that the user has set stays, and the doctor says what it means', async () => {
  const { cluster, ok, factors, followDoctor } = await startAlone();
  await ok('config set default.replication.factor=1');
  const said = await ok(`start --brokers 3 --data ${cluster.data}`);
  expect(await followDoctor()).toEqual(['cluster']);
  expect(said).toContain('Your default.replication.factor=1 stays.');
  expect(said).not.toContain('min.insync.replicas');
  await ok('topic create new --partitions 1');
  expect(await factors()).toEqual({ new: 3 });
}, 240_000);
