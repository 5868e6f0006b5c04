/** What the processes of a cluster use together, from /proc. */
import { readdirSync, readFileSync } from 'node:fs';
import { processCost } from '../../lib/cluster.ts';
import type { Figures } from '../../lib/figures.ts';
import { pause } from '../../lib/wait.ts';

const QUIET_MS = 200;
const QUIET_CORES = 0.3;
const QUIET_WAIT_MS_MAX = 5000;

type Pids = readonly number[];

/** User and system time of all threads. */
export const cpuS = (pids: Pids): number => sum(pids, (pid) => processCost(pid).cpuMs) / 1000;

export const rssMib = (pids: Pids): number =>
  sum(pids, (pid) => processCost(pid).rssBytes) / 2 ** 20;

/** Reads from the page cache do not count. */
export const diskReadMb = (pids: Pids): number =>
  sum(pids, (pid) =>
    Number(/^read_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1]),
  ) / 1e6;

/** Adds `cpuS`. For JVMs also adds `jitS`, the part of their compilers, which is small once they are warm. */
export async function withCpu(pids: Pids, measure: () => Promise<Figures>): Promise<Figures> {
  const [startJitS, startS] = [sum(pids, jitS), cpuS(pids)];
  const figures = await measure();
  return {
    ...figures,
    cpuS: cpuS(pids) - startS,
    ...(startJitS > 0 && { jitS: sum(pids, jitS) - startJitS }),
  };
}

/** Brokers create and delete logs after they have answered. That must not count for the next load. */
export async function untilQuiet(pids: Pids): Promise<void> {
  for (let waitedMs = 0; waitedMs < QUIET_WAIT_MS_MAX; waitedMs += QUIET_MS) {
    const startS = cpuS(pids);
    await pause(QUIET_MS);
    if ((cpuS(pids) - startS) * 1000 < QUIET_CORES * QUIET_MS) return;
  }
}

const jitS = (pid: number): number =>
  sum(readdirSync(`/proc/${pid}/task`).map(Number), (thread) => {
    try {
      const stat = readFileSync(`/proc/${pid}/task/${thread}/stat`, 'utf8');
      const fields = stat.split('CompilerThre) ')[1]?.split(' ');
      return fields === undefined ? 0 : (Number(fields[11]) + Number(fields[12])) / 100;
    } catch {
      // The thread has ended.
      return 0;
    }
  });

const sum = (ids: Pids, amountOf: (id: number) => number): number =>
  ids.reduce((total, id) => total + amountOf(id), 0);
