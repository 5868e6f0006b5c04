/**
 * The state of stream applications and connectors: a broker with their topics and positions, and
 * their own files. One application was stopped in the middle of its input, and one was killed.
 */
import { deepStrictEqual, doesNotMatch } from 'node:assert';
import { copyFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { CLI } from '../lib/paths.ts';
import { until } from '../lib/wait.ts';
import type { EarlierVersion } from './earlier-version.ts';
import {
  APP,
  ENDS,
  ORDERS,
  createShop,
  expectedResults,
  openShop,
  runNode,
  startApp,
} from './orders.ts';
import { filesBelow, unpackRecorded } from './recorded-cluster.ts';
import type { RecordedCluster } from './recorded-cluster.ts';

type Files = RecordedCluster['files'];

const SIGNALS = Object.entries({ stopped: 'SIGTERM', killed: 'SIGKILL' });
const SETTINGS = {
  ...LONG_TIMEOUTS,
  'default.replication.factor': 1,
  'min.insync.replicas': 1,
  'log.retention.ms': -1,
  'offsets.retention.minutes': 2 ** 31 - 1,
  'offsets.topic.num.partitions': 1,
};
const CONNECTORS = join(import.meta.dirname, 'own-connectors.mjs');

/** Without `release`, this version writes the state. */
export const recordApplications = (release?: EarlierVersion): Promise<Files> =>
  withBroker({}, release?.cli, async (relevo, cluster) => {
    const program = release ? join(release.folder, 'app.mjs') : APP;
    if (release) copyFileSync(APP, program);
    for (const [id, signal] of SIGNALS) {
      await createShop(relevo, id);
      const shop = openShop(relevo, id);
      const app = await startApp(program, { ...placeIn(cluster), id, signal, stopAt: 700 });
      await shop.order(ORDERS.slice(0, 500));
      await shop.hasReached(407);
      await shop.order(ORDERS.slice(500, 1_000));
      await app.exited;
      await shop.close();
    }
    await copyNumbers(cluster, release?.cli ?? CLI, 100);
    await relevo.close();
    await cluster.broker(1).stop();
    const files = Object.entries(filesBelow(cluster.directory));
    return Object.fromEntries(
      files.filter(([path]) => /^(broker-1\/|state\/|numbers.txt)/.test(path)),
    );
  });

/** Throws unless this version goes on from that state, with each result once. */
export const checkApplications = (files: Files): Promise<void> =>
  withBroker(files, CLI, async (relevo, cluster) => {
    const expected = expectedResults().toSorted();
    const apps = SIGNALS.map(async ([id]) => {
      const shop = openShop(relevo, id);
      await shop.order([...ORDERS.slice(1_000), ...ENDS]);
      const app = await startApp(APP, { ...placeIn(cluster), id });
      await until(`the results of ${id}`, () => shop.results.length >= expected.length, {
        state: () => [shop.results.length, app.log],
      });
      app.child.kill('SIGTERM');
      deepStrictEqual(await app.exited, [0, null], app.log);
      await shop.close();
      deepStrictEqual(shop.results.toSorted(), expected);
      doesNotMatch(app.log, /damaged|are late/);
    });
    await Promise.all([...apps, copyNumbers(cluster, CLI, 200)]);
  });

const placeIn = ({ bootstrap, directory }: TestCluster) => ({
  bootstrap,
  stateDir: join(directory, 'state'),
});

/** Runs a source of the numbers up to `last`, and a sink that appends them to a file. Each must be there once. */
async function copyNumbers({ directory, bootstrap }: TestCluster, cli: string, last: number) {
  const [file, output] = [join(directory, 'own.yaml'), join(directory, 'numbers.txt')];
  const pipelines = [
    { name: 'numbers', partitions: 1, source: { kind: `${CONNECTORS}#numbers`, last } },
    { name: 'lines', topics: 'numbers', sink: { kind: `${CONNECTORS}#lines`, path: output } },
  ];
  writeFileSync(file, pipelines.map((one) => JSON.stringify(one)).join('\n---\n'));
  const worker = runNode([cli, 'connect', 'run', file, '-b', bootstrap.join()]);
  const lines = () =>
    existsSync(output) ? readFileSync(output, 'utf8').trimEnd().split('\n') : [];
  await until(`the number ${last}`, () => lines().includes(`${last}`), { state: () => worker.log });
  worker.child.kill('SIGTERM');
  await worker.exited;
  deepStrictEqual(
    lines(),
    Array.from({ length: last }, (_, at) => `${at + 1}`),
  );
}

async function withBroker<Result>(
  files: Files,
  cli: string | undefined,
  use: (relevo: Relevo, cluster: TestCluster) => Promise<Result>,
): Promise<Result> {
  const cluster = await TestCluster.create({ brokers: 1, cli, settings: SETTINGS });
  try {
    unpackRecorded({ files }, cluster.directory);
    cluster.broker(1).start();
    await cluster.ready();
    await using relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
    return await use(relevo, cluster);
  } finally {
    await cluster.destroy();
  }
}
