/** What is monitored in a cluster under stress: readiness, fenced brokers, and memory. */
import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';
import type { Readiness } from './ask-ready.ts';

const ASKER = fileURLToPath(new URL('ask-ready.ts', import.meta.url));
const START_MS_MAX = 60_000;

/** Polls every broker's /readyz from another process between `start` and `stop`. */
export class ReadinessProbe {
  readonly #addresses: readonly string[];
  #asker: ChildProcess | undefined;

  constructor(cluster: TestCluster) {
    this.#addresses = cluster.brokers.map(({ httpAddress }) => httpAddress);
  }

  /** Resolves when the polls begin, so that they see the first moments of the stress. */
  async start(): Promise<void> {
    this.#asker = fork(ASKER, this.#addresses, { execArgv: process.execArgv });
    await once(this.#asker, 'message', { signal: AbortSignal.timeout(START_MS_MAX) });
  }

  /** Returns the results. Prints why brokers were not ready. */
  async stop(): Promise<Readiness> {
    const asker = this.#asker;
    if (asker === undefined) throw new Error('the probe was not started');
    const said = once(asker, 'message') as Promise<[Readiness]>;
    asker.send('stop');
    const [seen] = await said;
    for (const text of new Set(seen.refusals.map((one) => one.text)))
      console.log(`  unready: ${text.trim()}`);
    return seen;
  }
}

/** The values of a metric without labels, one per broker. */
export async function metric(cluster: TestCluster, name: string): Promise<number[]> {
  const values = cluster.brokers.map(async ({ httpAddress }) => {
    const text = await (await fetch(`http://${httpAddress}/metrics`)).text();
    const line = new RegExp(`^${name} (\\S+)$`, 'm').exec(text);
    return Number(line?.[1]);
  });
  return Promise.all(values);
}

export const residentBytes = (cluster: TestCluster): Promise<number[]> =>
  metric(cluster, 'process_resident_memory_bytes');

/** Memory counts as normal again if it is at most this much above its earlier level. */
export const MEMORY_SLACK_BYTES: number = 64 * 1024 * 1024;

/**
 * An idle V8 collects its old generation late, so a broker's memory may take this long to go down.
 */
const COLLECTED_WITHIN_MS = 180_000;

/**
 * How far the brokers' memory is above `before`, in bytes, after it went down or the wait timed
 * out.
 */
export async function memoryOver(cluster: TestCluster, before: readonly number[]): Promise<number> {
  let over = Infinity;
  const isBack = async (): Promise<boolean> => {
    const now = await residentBytes(cluster);
    over = Math.max(...now.map((bytes, at) => bytes - (before[at] ?? 0)));
    return over <= MEMORY_SLACK_BYTES;
  };
  await until('memory to go down', isBack, { deadlineMs: COLLECTED_WITHIN_MS, everyMs: 500 }).catch(
    () => undefined,
  );
  return over;
}

/** How many times controllers have fenced a broker since the start, counted in the log. */
export const fencings = (cluster: TestCluster): number =>
  cluster.brokers
    .flatMap((broker) => broker.logLines())
    .filter(({ event }) => event === 'broker fenced').length;
