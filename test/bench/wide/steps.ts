/** What the benchmark of many partitions does to a cluster. */
import { readdirSync } from 'node:fs';
import { Relevo } from '@relevo/client';
import { nowMs, type TestCluster } from '../../lib/cluster.ts';
import type { Figures } from '../../lib/figures.ts';
import { pause, until } from '../../lib/wait.ts';
import { cpuS, rssMib } from '../peers/cost.ts';

export interface Scene {
  readonly cluster: TestCluster;
  readonly limitMs: number;
  readonly idleMs: number;
  /** Runs a function of `client.py`. */
  readonly ask: (action: 'connect' | 'create' | 'write' | 'write_one' | 'read') => Promise<void>;
  /** Notes a failure. The run goes on, so that a slow version still has all figures. */
  readonly fail: (what: string) => void;
}

export const STEPS: Readonly<Record<string, (scene: Scene) => Promise<Figures>>> = {
  async create(scene) {
    await scene.ask('connect');
    const seconds = stopwatch();
    await scene.ask('create');
    await untilInSync(scene);
    return { createS: seconds() };
  },

  write: async ({ ask }) => ({
    firstWritesS: await timed(ask('write')),
    secondWritesS: await timed(ask('write')),
  }),

  async settle({ idleMs }) {
    await pause(idleMs);
    return {};
  },

  async idle({ cluster, idleMs }) {
    const pids = pidsOf(cluster);
    const [seconds, startS] = [stopwatch(), cpuS(pids)];
    await pause(idleMs);
    return {
      idleCores: (cpuS(pids) - startS) / seconds(),
      rssMib: rssMib(pids),
      openFilesMax: Math.max(...pids.map((pid) => readdirSync(`/proc/${pid}/fd`).length)),
    };
  },

  async scrape({ cluster, limitMs }) {
    const seconds = stopwatch();
    let scrapesKib = 0;
    for (const { httpAddress } of cluster.brokers) {
      const signal = AbortSignal.timeout(limitMs);
      const response = await fetch(`http://${httpAddress}/metrics`, { signal });
      scrapesKib += (await response.text()).length / 1024;
    }
    return { scrapesS: seconds(), scrapesKib };
  },

  async 'kill-one'(scene) {
    const victim = scene.cluster.broker(2);
    await victim.kill();
    const writesAfterKillS = await timed(scene.ask('write'));
    victim.start();
    const inSyncAgainS = await timed(untilInSync(scene));
    return { writesAfterKillS, inSyncAgainS, writesAfterReturnS: await timed(scene.ask('write')) };
  },

  async 'kill-all'(scene) {
    const { brokers } = scene.cluster;
    await Promise.all(brokers.map((broker) => broker.kill()));
    const seconds = stopwatch();
    for (const broker of brokers) broker.start();
    await scene.ask('write_one');
    const restartFirstWriteS = seconds();
    await scene.ask('write');
    const restartAllWritesS = seconds();
    await untilInSync(scene);
    return { restartFirstWriteS, restartAllWritesS, restartInSyncS: seconds() };
  },

  /** Stops a broker that is in sync, and then one that is recovering from a kill. */
  async sigterm(scene) {
    const { cluster, limitMs, fail } = scene;
    const broker = cluster.broker(3);
    const stop = async (): Promise<void> => {
      const code = await broker.stop(limitMs);
      if (code !== 0) fail(`SIGTERM ended the broker with code ${code}`);
    };
    const sigtermS = await timed(stop());
    broker.start();
    await untilInSync(scene);
    await scene.ask('write');
    await broker.kill();
    broker.start();
    const signal = AbortSignal.timeout(limitMs);
    const probe = (): Promise<Response> => fetch(`http://${broker.httpAddress}/readyz`, { signal });
    await until('the broker to listen', probe, { deadlineMs: limitMs });
    const sigtermInRecoveryS = await timed(stop());
    broker.start();
    await untilInSync(scene);
    return { sigtermS, sigtermInRecoveryS };
  },

  read: async ({ ask }) => ({ readAllS: await timed(ask('read')) }),
};

export const pidsOf = ({ brokers }: TestCluster): number[] =>
  brokers.flatMap(({ pid, running }) => (running ? (pid ?? []) : []));

async function untilInSync({ cluster, limitMs, fail }: Scene): Promise<void> {
  let relevo: Relevo | undefined;
  let state = {};
  const isInSync = async (): Promise<boolean> => {
    relevo ??= await Relevo.connect({ brokers: cluster.bootstrap, logLevel: 'silent' });
    const { controllerId, brokers, underReplicated, offline } =
      await relevo.admin.describeCluster();
    state = { controllerId, underReplicated, offline };
    return (
      controllerId >= 0 && underReplicated + offline === 0 && !brokers.some(({ fenced }) => fenced)
    );
  };
  const options = { deadlineMs: limitMs, everyMs: 250, state: () => state };
  await until('all replicas to be in sync', isInSync, options).catch((error: unknown) =>
    fail(String(error)),
  );
  await relevo?.close();
}

function stopwatch(): () => number {
  const startMs = nowMs();
  return () => (nowMs() - startMs) / 1000;
}

const timed = (work: Promise<void>): Promise<number> => work.then(stopwatch());
