/** `cluster degrade`, and bad input to the commands that move replicas and retire brokers, against a cluster in this process. */
import { Relevo } from '@relevo/client';
import { startCluster, type TestCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { relevo as run, type Outcome } from './host.ts';

let cluster: TestCluster;
let client: Relevo;
beforeAll(async () => {
  cluster = await startCluster();
  client = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  await client.admin.createTopic({ topic: 'orders', partitions: 4 });
});
afterAll(async () => {
  await client.close();
  await cluster.stop();
});

const relevo = (line: string): Promise<Outcome> =>
  run(line.split(' '), { env: { RELEVO_BOOTSTRAP: cluster.bootstrap.join(',') } });

const assignment = async (): Promise<unknown> =>
  (await client.admin.describeTopic('orders')).partitions.map(({ replicas }) => replicas);

/** The SDK retries for 30 s. Bad input must not wait for that. */
const BEFORE_RETRIES_END_MS = 20_000;

test.each([
  ['cluster move orders 0 --replicas 1,2,9', 1, /broker 9/],
  ['cluster move orders 0 --replicas 1,2,2', 1, /broker 2|repeat|twice/],
  ['cluster move orders 0 7 --replicas 3,2,1', 1, /has no partition 7; its last is 3/],
  ['cluster move orders 0 --replicas 1', 1, /is 3, but --replicas names 1.*--force/],
  ['cluster move orders 0 --replicas one', 2, /such as 4,2,3/],
  ['cluster move orders --replicas 1,2,3', 2, /name partitions and brokers/],
  ['cluster rebalance --execute --throttle 0', 2, /Use an integer from 1/],
  ['cluster rebalance --wait', 2, /--wait needs --execute/],
  ['cluster decommission 9', 1, /broker 9/],
  ['cluster decommission 3', 1, /broker 3.*orders/],
  ['cluster degrade 9', 1, /broker 9/],
  ['cluster can-stop 9', 1, /broker 9/],
  ['topic alter orders --replication-factor 1', 1, /min\.insync\.replicas.*force/],
  ['topic alter orders --replication-factor 4', 1, /3 /],
  ['topic alter orders --force', 2, /--force needs --replication-factor/],
  ['topic alter orders --replication-factor 1 --partitions 9', 2, /a command of its own/],
  ['topic alter orders --replication-factor 1 --config retention.ms=1d', 2, /a command of its own/],
])(
  '%s is refused with one error, and changes nothing',
  async (line, exitCode, message) => {
    const before = await assignment();
    const outcome = await relevo(line);
    expect(outcome).toMatchObject({ exitCode, stdout: '' });
    expect(outcome.stderr.replace('(use --help for usage)\n', '')).toMatch(/^relevo: .*\n$/);
    expect(outcome.stderr).toMatch(message);
    expect(await assignment()).toEqual(before);
    expect(await client.admin.moves.list()).toMatchObject({ moves: [], decommissions: [] });
  },
  BEFORE_RETRIES_END_MS,
);

test('an operator degrades a broker, all checks say so, and --end brings it back in sync', async () => {
  const second = async (): Promise<unknown> =>
    (await client.admin.describeCluster()).brokers.find(({ id }) => id === 2);
  const patiently = { timeout: 20_000 };
  expect(await relevo('cluster degrade 2')).toMatchObject({ exitCode: 0 });
  await expect.poll(second, patiently).toMatchObject({ leaders: 0, inSync: 0 });
  for (const [line, exitCode] of [
    ['cluster status --check', 1],
    ['cluster can-stop 1', 1],
    ['doctor', 0],
  ] as const) {
    const outcome = await relevo(line);
    expect(outcome.stdout).toMatch(/broker 2.*degraded: an operator asked for it/);
    expect(outcome).toMatchObject({ exitCode });
  }
  expect(await relevo('cluster can-stop 2')).toMatchObject({ exitCode: 0 });
  expect(await relevo('cluster degrade 2 --end')).toMatchObject({ exitCode: 0 });
  await expect.poll(second, patiently).toMatchObject({ degradation: '', inSync: 4 });
});
