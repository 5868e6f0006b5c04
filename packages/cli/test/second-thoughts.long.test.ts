/** An operator forces, cancels and takes back changes of a cluster of `relevo start`. */
import { appendFileSync } from 'node:fs';
import {
  planLocalCluster,
  removePidFile,
  writeLocalClusterFiles,
} from '#compiled/local-cluster/layout';
import { expect, onTestFinished, test, vi } from 'vitest';
import { relevo } from './host.ts';
import { StartedCluster } from './started-cluster.ts';

const LONG_WAIT = { timeout: 30_000, interval: 100 };

/** Broker 4 is alone on its rack. */
function withRacks(directory: string, port: number): void {
  const layout = planLocalCluster({ directory, port, brokers: 4, fresh: false });
  writeLocalClusterFiles(layout);
  removePidFile(layout);
  for (const { id, configFile } of layout.brokers) {
    appendFileSync(configFile, `broker.rack: ${id === 4 ? 'b' : 'a'}\n`);
  }
}

test('a forced decommission and a rebalance are cancelled, and a vote is given and taken', async () => {
  const cluster = await StartedCluster.start(4, withRacks);
  onTestFinished(() => cluster.destroy());
  const run = async (line: string, exitCode = 0, stdin = ''): Promise<string> => {
    const env = { RELEVO_BOOTSTRAP: cluster.bootstrap };
    const outcome = await relevo(line.split(' '), { env, stdin });
    expect(outcome.exitCode, outcome.stderr).toBe(exitCode);
    return outcome.stdout + outcome.stderr;
  };
  const eventually = (line: string, expected: RegExp): Promise<void> =>
    vi.waitFor(async () => expect(await run(line)).toMatch(expected), LONG_WAIT);
  // Its moves cannot end, so they are still there to be cancelled.
  const createPaused = async (topic: string): Promise<void> => {
    await run(`topic create ${topic} -p 1 -r 2 -c follower.replication.throttled.replicas=*`);
    await run(`produce ${topic}`, 0, 'record\n');
  };
  const replicas = async (topic: string): Promise<string | undefined> =>
    /"replicas":\[(.*?)\]/.exec(await run(`topic describe ${topic} --json`))?.[1];
  await run('config set balancer.mode=off follower.replication.throttled.rate=0');
  await createPaused('orders');
  const before = await replicas('orders');
  expect(before).toContain('4');

  expect(await run('cluster decommission 4', 1)).toMatch(/fewer racks.*--force/);
  expect(await run('cluster decommission 4 --force --no-wait')).toMatch(/broker 4: 1 move,/);
  await eventually('cluster status', /serving, leaving[^]*1 move running/);
  await createPaused('one-rack');
  expect(await run('cluster decommission 4 --cancel --no-wait', 2)).toMatch(/cannot be used with/);
  expect(await run('cluster decommission 4 --cancel')).toMatch(
    /^broker 4 stays in the cluster\nin cluster /,
  );
  await eventually('cluster moves', /^no replicas are moving\n$/);
  await vi.waitFor(async () => expect(await replicas('orders')).toEqual(before), LONG_WAIT);

  await run('cluster rebalance --execute');
  await eventually('cluster moves', /one-rack-0 .* rack /);
  expect(await run('cluster rebalance --cancel')).toBe('no rebalance runs any more\n');
  await eventually('cluster moves', /^no replicas are moving\n$/);
  await vi.waitFor(
    async () => expect(await replicas('one-rack')).toMatch(/^[123],[123]$/),
    LONG_WAIT,
  );

  expect(await run('cluster add-voter 1', 1)).toMatch(/already a voter/);
  expect(await run('cluster add-voter 9', 1)).toMatch(/not an observer.*observers: 4/);
  expect(await run('cluster add-voter 4')).toBe('voter 4 is added\n');
  expect(await run('cluster status')).toMatch(/^4 .* follower /m);
  await run('cluster remove-voter 4');
  await eventually('cluster status', /^4 .* observer /m);
});
