/** Commands that list or sum, while brokers of a real cluster are dead. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { Relevo } from '@relevo/client';
import { relevo as run, type Outcome } from './host.ts';
import { StartedCluster } from './started-cluster.ts';

const LONG_WAIT = { timeout: 60_000, interval: 200 };
const GROUPS = Array.from({ length: 12 }, (_, at) => `group-${at}`);

let cluster: StartedCluster;
let client: Relevo;
beforeAll(async () => {
  // With one replica, a dead broker leaves its groups without a coordinator.
  vi.stubEnv('RELEVO_OFFSETS_TOPIC_REPLICATION_FACTOR', '1');
  cluster = await StartedCluster.start(3);
  vi.unstubAllEnvs();
  client = await Relevo.connect({ bootstrap: cluster.bootstrap });
  await client.admin.createTopic({ topic: 'orders', partitions: 3, replicationFactor: 1 });
  for (const partition of [0, 1, 2]) await relevo(`produce orders --partition ${partition}`, 'a\n');
  for (const group of GROUPS)
    await client.admin.resetGroupOffsets({
      group,
      to: 'earliest',
      topics: [{ topic: 'orders' }],
      execute: true,
    });
}, 120_000);
afterAll(async () => {
  await client.close();
  await cluster.destroy();
});

const relevo = (line: string, stdin = ''): Promise<Outcome> =>
  run(line.split(' '), { env: { RELEVO_BOOTSTRAP: cluster.bootstrap }, stdin });

function kill(broker: number): void {
  const children = readFileSync(`/proc/${cluster.pid}/task/${cluster.pid}/children`, 'utf8');
  const config = join(cluster.data, `broker-${broker}.yaml`);
  const pid = children
    .trim()
    .split(' ')
    .find((child) => readFileSync(`/proc/${child}/cmdline`, 'utf8').includes(config));
  process.kill(Number(pid), 'SIGKILL');
}

async function expectFailures(...lines: string[]): Promise<void> {
  const outcomes = await Promise.all(lines.map((line) => relevo(line)));
  for (const [at, { exitCode, stdout, stderr }] of outcomes.entries()) {
    expect.soft(exitCode, `${lines[at]}: ${stdout}${stderr}`).toBe(1);
    expect.soft(stdout, lines[at]).not.toMatch(/no (groups|queues) yet/);
  }
}

test('with one dead broker, whose partitions and groups have no leader', async () => {
  expect((await relevo('group lag')).exitCode).toBe(0);
  const { groups } = await client.admin.listGroups();
  const alive = groups.find(({ coordinator }) => coordinator !== 3)?.group;
  kill(3);
  await vi.waitFor(async () => {
    const { partitions } = await client.admin.describeTopic('orders');
    expect(partitions.map(({ leader }) => leader)).toContain(undefined);
  }, LONG_WAIT);
  await expectFailures(
    ...['group list', 'group lag', `group lag ${alive}`, `group describe ${alive}`],
    ...['queue list', 'queue lag', 'transaction find-hanging'],
    'topic delete-records orders --before latest',
  );
  const { stdout, stderr } = await relevo(`group lag ${alive}`);
  expect(stdout).toContain('at least 2');
  expect(stderr).toContain('no leader answered for 1 partition');
}, 180_000);

test('with two of three brokers dead', async () => {
  kill(2);
  await expectFailures('group list', 'group lag', 'queue list', 'queue lag', 'log dirs');
}, 180_000);
