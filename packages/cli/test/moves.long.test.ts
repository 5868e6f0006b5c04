/** The commands that move replicas and retire brokers, against a cluster in this process. */
import { Relevo } from '@relevo/client';
import { startCluster, type TestCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { relevo as run, type Outcome } from './host.ts';

let cluster: TestCluster;
let client: Relevo;
beforeAll(async () => {
  cluster = await startCluster({ settings: { 'balancer.mode': 'suggest' } });
  client = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  await client.admin.createTopic({ topic: 'orders', partitions: 4 });
});
afterAll(async () => {
  await client.close();
  await cluster.stop();
});

const relevo = (line: string, bootstrap = cluster.bootstrap): Promise<Outcome> =>
  run(line.split(' '), { env: { RELEVO_BOOTSTRAP: bootstrap.join(',') } });

async function ok(line: string, bootstrap?: readonly string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await relevo(line, bootstrap);
  expect(exitCode, stderr).toBe(0);
  return stdout;
}

const LONG_WAIT = { timeout: 30_000, interval: 20 };
const eventually = (line: string, expected: RegExp): Promise<void> =>
  vi.waitFor(async () => expect((await relevo(line)).stdout).toMatch(expected), LONG_WAIT);

const assignment = async (): Promise<unknown> =>
  (await client.admin.describeTopic('orders')).partitions.map(({ replicas }) => replicas);

test('a move to a broker that is down names its cause everywhere, and can be cancelled', async () => {
  expect(await cluster.addBroker()).toBe(4);
  await eventually('cluster status', /the balancer suggests \d+ moves.*relevo cluster rebalance/);
  const before = await assignment();
  await cluster.kill(4);
  await ok('cluster move orders 0 --replicas 4,1,2 --throttle 2MB/s');
  await eventually(
    'cluster moves',
    /orders-0 .* 4,1,2 +user .*2\.0 MB\/s +stalled[^]*orders-0 is stalled: .*broker 4/,
  );
  expect(await ok('cluster status')).toMatch(/1 move running[^]*orders-0 is stalled/);
  await eventually('topic describe orders', /-  +moving to 4 1 2/);
  expect(await ok('topic list')).toMatch(/orders +4 +3/);
  const { stdout: findings } = await relevo('doctor');
  expect(findings).toMatch(/warn +moves +cluster: orders-0 is stalled/);
  expect(findings).not.toContain('not in sync');
  const late = await relevo('cluster moves --timeout 50ms');
  expect(late).toMatchObject({
    exitCode: 1,
    stderr: expect.stringMatching(/after 50 ms .*stalled/),
  });

  expect(await ok('cluster move orders --cancel')).toBe('cancelled the move of orders-0\n');
  await vi.waitFor(async () => expect(await assignment()).toEqual(before), LONG_WAIT);
  await cluster.restart(4);
});

test('can-stop fails while another replica is down, and can wait for it', async () => {
  await cluster.kill(2);
  await eventually('cluster can-stop 1', /broker 1 cannot stop now:\n {2}- /);
  expect(await relevo('cluster can-stop 1 --timeout 1ms')).toMatchObject({ exitCode: 1 });
  const waiting = ok('cluster can-stop 1 --wait --json');
  await cluster.restart(2);
  expect(JSON.parse(await waiting)).toEqual({ broker: 1, canStop: true, reasons: [] });
});

test('rebalance shows its plan, and --execute carries it out', async () => {
  const before = await assignment();
  expect(await ok('cluster rebalance')).toMatch(
    /orders-\d .*4.* balance [^]*moves, 0 B to copy, about/,
  );
  expect(await assignment()).toEqual(before);
  expect(JSON.parse(await ok('cluster rebalance --execute --wait --json'))).toMatchObject({
    executed: true,
  });
  expect((await client.admin.describeCluster()).brokers.map(({ replicas }) => replicas)).toEqual([
    3, 3, 3, 3,
  ]);
});

test('a broker is decommissioned through its own address, and is not started again', async () => {
  expect(await ok('cluster decommission 1', cluster.bootstrap.slice(0, 1))).toMatch(
    /^broker 1 is removed/,
  );
  await vi.waitFor(
    () => expect(cluster.kill(1)).rejects.toThrow('broker 1 was decommissioned'),
    LONG_WAIT,
  );
  await ok('topic alter orders --replication-factor 1 --force --wait');
  await eventually('topic list', /orders +4 +1/);
});
