/**
 * What users see when a partition has no leader because its only complete log is damaged, and when
 * a broker has a different secret: in commands, probes, the SDK and plain calls.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import type { Stall } from '@relevo/client';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { CLI } from '../../lib/paths.ts';
import { TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';

interface Ended {
  readonly exitCode: number | null;
  readonly out: string;
  readonly errors: string;
}

/** Runs a command. If `enough` is given, stops it once its standard error matches. */
async function run(argv: readonly string[], enough?: RegExp): Promise<Ended> {
  const child = spawn(process.execPath, [CLI, ...argv], { stdio: ['ignore', 'pipe', 'pipe'] });
  let out = '';
  let errors = '';
  child.stdout.on('data', (chunk: Buffer) => (out += chunk.toString()));
  child.stderr.on('data', (chunk: Buffer) => {
    errors += chunk.toString();
    if (enough?.test(errors) === true) child.kill('SIGTERM');
  });
  await once(child, 'close');
  return { exitCode: child.exitCode, out, errors };
}

describe('a partition whose only log is damaged', () => {
  let cluster: TestCluster;
  let relevo: Relevo;
  const cli = (argv: readonly string[], enough?: RegExp): Promise<Ended> =>
    run([...argv, '--bootstrap', cluster.broker(1).address], enough);

  beforeAll(async () => {
    // The log needs a file of its own, so that it can be damaged.
    cluster = await TestCluster.start({ settings: { 'log.young.bytes.max': 0 } });
    relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    await relevo.admin.createTopic({ topic: 'solo', assignment: [[3]] });
    await relevo.admin.createTopic({ topic: 'orders', partitions: 1, replicationFactor: 3 });
    const producer = relevo.producer();
    for (const topic of ['solo', 'orders']) await producer.send({ topic, value: 'x'.repeat(100) });
    await producer.close();
    const broker = cluster.broker(3);
    await broker.stop();
    // A log that is found damaged at startup is not opened. One that is damaged while open keeps
    // serving its intact records.
    rmSync(join(broker.directory, 'solo-0', '00000000000000000000.log'));
    broker.start();
    await cluster.ready();
    await until('the partition to have no leader', async () => {
      const { partitions } = await relevo.admin.describeTopic('solo');
      return partitions[0]?.leader === undefined;
    });
  }, 60_000);

  afterAll(async () => {
    await relevo.close();
    await cluster.destroy();
  });

  test('its broker logs one line with what to do, and is ready with a warning', async () => {
    const broker = cluster.broker(3);
    const errors = broker.logLines().filter(({ level }) => level === 'error');
    expect(errors.map(({ event, partition }) => [event, partition])).toEqual([
      ['a replica is offline', 'solo-0'],
    ]);
    expect(errors[0]?.['do']).toMatch(/no other replica is known to have all/);
    const answer = await fetch(`http://${broker.httpAddress}/readyz`);
    expect(answer.status).toBe(200);
    expect(await answer.json()).toMatchObject({
      status: 'ok',
      warnings: [expect.stringMatching(/^solo-0 is offline here: .* is lost: it has no segment/)],
    });
    const metrics = await Promise.all(
      cluster.brokers.map(async ({ httpAddress }) =>
        (await fetch(`http://${httpAddress}/metrics`)).text(),
      ),
    );
    const figures = metrics.join('').match(/^relevo_controller_offline_\w+ \d+$/gm) ?? [];
    expect(figures).toContain('relevo_controller_offline_partitions 1');
    expect(figures).toContain('relevo_controller_offline_replicas 1');
  });

  test('the commands show it, and why it has no leader', async () => {
    const topic = await cli(['topic', 'describe', 'solo']);
    expect(topic.out).toMatch(/partition.*leader.*in sync.*eligible.*offline/);
    expect(topic.out).toMatch(/none.*no leader: replica on broker 3 is offline, see its log/);
    const status = await cli(['cluster', 'status']);
    expect(status.out).toMatch(/2 partitions: 1 without a leader,.* 1 replica offline/);
    expect(status.out).toMatch(/\nsolo-0 has no leader: the log on broker 3.* cannot be used/);
    const doctor = await run(['doctor', '--bootstrap', cluster.broker(1).address]);
    expect(doctor.exitCode).toBe(1);
    expect(doctor.out).toMatch(/FAIL +partitions +cluster: 1 of 2 partitions without a leader/);
    expect(doctor.out).toMatch(/solo-0: every replica .* is offline; the log of broker 3 says why/);
    expect(doctor.out).toMatch(/warn +brokers +broker 3: offline replicas: solo-0/);
  });

  test('consumers fail if they have an end; otherwise they report it and keep trying', async () => {
    const ended = await cli(['consume', 'solo']);
    expect(ended.exitCode).not.toBe(0);
    expect(ended.errors).toMatch(/solo-0: no leader, because the replica on broker 3 is offline/);
    const told = /solo-0 could not be read for \S+ s: no leader, .* broker 3 .*; still retrying/;
    const followed = await cli(['consume', 'solo', '--follow'], told);
    expect(followed.errors).toMatch(told);
    const stalls: Stall[] = [];
    const consumer = relevo.consumer({
      topics: ['solo', 'orders'],
      from: 'earliest',
      onStalled: (stall) => stalls.push(stall),
    });
    const { value } = await consumer[Symbol.asyncIterator]().next();
    expect(value).toMatchObject({ topic: 'orders' });
    await until('the consumer to report the stall', () => stalls.length > 0);
    await consumer.close();
    expect(stalls[0]).toMatchObject({ topic: 'solo', partition: 0, code: 'LEADER_NOT_AVAILABLE' });
  }, 60_000);
});

test('a broker with a different secret logs it once and says why it is not ready', async () => {
  const cluster = await TestCluster.create();
  try {
    const [first, second, other] = cluster.brokers;
    if (first === undefined || second === undefined || other === undefined)
      throw new Error('three');
    const secret = join(cluster.directory, 'another-secret');
    writeFileSync(secret, 'another secret than the rest of the cluster has\n', { mode: 0o600 });
    const settings = readFileSync(other.configFile, 'utf8');
    writeFileSync(
      other.configFile,
      settings.replace(/^cluster\.secret\.file: .*$/m, `cluster.secret.file: "${secret}"`),
    );
    for (const broker of [first, second]) broker.start();
    // A new cluster forms only with all its voters, so the other two wait for the third.
    other.start();
    const event = 'other nodes have a different cluster secret and cannot work with this one';
    const errors = (): readonly { readonly event: string }[] =>
      other.logLines().filter(({ level }) => level === 'error');
    await until('the broker to log the wrong secret', () => errors().length > 0);
    const reason = await until(
      'the broker to give this as the reason why it is not ready',
      async () => {
        const answer = await fetch(`http://${other.httpAddress}/readyz`);
        const { reason: why } = (await answer.json()) as { readonly reason: string };
        return why.includes('secret') ? why : undefined;
      },
    );
    expect(reason).toMatch(/its cluster secret differs from that of the node at .*: put the same/);
    expect(errors().map((line) => line.event)).toEqual([event]);
    expect(other.logLines().find((line) => line.event === event)?.['do']).toMatch(
      /the same cluster\.secret\.file on every node/,
    );
  } finally {
    await cluster.destroy();
  }
}, 60_000);
