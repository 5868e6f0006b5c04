/** Runs a plan of faults against one cluster of containers under a recorded load. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { RecordedLoad } from '../../../lib/recorded-load.ts';
import { pause, until } from '../../../lib/wait.ts';
import { untilHandedBack } from '../../../lib/workload.ts';
import { IMAGE } from './broker-container.ts';
import { ContainerCluster, FaultMissed } from './container-cluster.ts';
import { victimOf, type Setting } from './faults.ts';
import type { PlannedFault } from './plan.ts';
import { libfaketime } from './tools.ts';

/**
 * Time limit after a fault has ended for all replicas to be in sync and all preferred leaders to
 * lead.
 */
export const WHOLE_WITHIN_MS = 15_000;
/** After this time the cluster counts as not recovering. */
const GIVE_UP_MS = 90_000;
const PROBATION = /fenced \d+ times in a row.*well for (\d+) s/;
const TOPIC = 'chaos';
/**
 * Memory limit of the largest broker after each fault and at the end, relative to the largest one
 * before the faults.
 */
const MEMORY_GROWTH_MAX = 2;
const MIB = 1024 * 1024;
const LABORATORY_BYTES = 256 * MIB;

export interface ChaosOptions {
  readonly brokers: number;
  readonly plan: Iterable<PlannedFault>;
  /** No new fault starts after this time. */
  readonly seconds: number;
  readonly setting: Setting;
  /** The image to upgrade from. Required if the setting is 'previous'. */
  readonly previousImage?: string | undefined;
  /** Keep the brokers' logs even if there are no problems. */
  readonly keepLogs: boolean;
  readonly say: (line: string) => void;
}

export interface FaultOutcome {
  readonly name: string;
  readonly victim: number;
  /**
   * The longest time that any partition had no acknowledgement, from the start of the fault until
   * the cluster was healthy.
   */
  readonly firstNewAckMs: number;
  /** From the end of the fault until the cluster was healthy. */
  readonly wholeMs: number;
  /** Memory of the largest broker when the cluster was healthy. */
  readonly memoryMb: number;
}

export interface ChaosResult {
  readonly faults: readonly FaultOutcome[];
  readonly anomalies: readonly string[];
  /** Other failed checks. */
  readonly problems: readonly string[];
  readonly totals: Totals;
}

export interface Totals {
  readonly faults: number;
  readonly acked: number;
  readonly unknown: number;
  readonly failed: number;
  readonly anomalies: number;
  readonly wholeMsMax: number;
  readonly memoryMbBeforeMax: number;
  readonly memoryMbAfterMax: number;
}

export async function chaos(options: ChaosOptions): Promise<ChaosResult> {
  const { brokers, setting, previousImage } = options;
  const laboratory = setting === 'laboratory';
  const cluster = await ContainerCluster.start({
    brokers,
    ...(laboratory && { dataBytes: LABORATORY_BYTES, fakeClock: libfaketime() }),
    ...(setting === 'previous' && previousImage !== undefined && { image: previousImage }),
  });
  try {
    return await new Run(cluster, options).run();
  } finally {
    await cluster.destroy();
  }
}

class Run {
  readonly #cluster: ContainerCluster;
  readonly #options: ChaosOptions;
  readonly #problems: string[] = [];
  readonly #faults: FaultOutcome[] = [];
  /** For the history, and for the logs if they are kept. */
  readonly #directory = mkdtempSync(join(tmpdir(), 'relevo-containers-'));
  #memoryMax = Infinity;

  constructor(cluster: ContainerCluster, options: ChaosOptions) {
    this.#cluster = cluster;
    this.#options = options;
  }

  async run(): Promise<ChaosResult> {
    try {
      return await this.#run();
    } catch (error) {
      await this.#keepLogs();
      throw error;
    }
  }

  async #run(): Promise<ChaosResult> {
    const { bootstrap } = this.#cluster;
    const relevo = await Relevo.connect({ brokers: bootstrap });
    // One partition fewer than brokers, so that one broker is only a follower.
    const partitions = this.#options.brokers - 1;
    await untilServing(relevo, this.#options.brokers);
    await relevo.admin.createTopic({ topic: TOPIC, partitions, replicationFactor: 3 });
    const load = new RecordedLoad({
      bootstrap,
      topic: TOPIC,
      partitions,
      producers: 2,
      consumers: 2,
      ratePerSecond: 150,
      historyPath: join(this.#directory, 'history.jsonl'),
    });
    await load.start();
    await pause(2_000);
    const memoryBeforeMax = Math.max(...(await this.#memory()));
    this.#memoryMax = memoryBeforeMax * MEMORY_GROWTH_MAX;
    const endMs = performance.now() + this.#options.seconds * 1000;
    for (const fault of this.#options.plan) {
      if (performance.now() > endMs) break;
      await this.#injectFaults(fault, relevo, load);
    }
    const anomalies = await load.finish();
    const memoryAfterMax = Math.max(...(await this.#memory()));
    if (memoryAfterMax > this.#memoryMax) this.#problems.push('memory use has not gone down again');
    for (const error of load.consumerErrors) this.#problems.push(`a consumer failed: ${error}`);
    await this.#reportCrashes();
    await relevo.close();
    const { keepLogs } = this.#options;
    if (keepLogs || anomalies.length + this.#problems.length > 0) await this.#keepLogs();
    else rmSync(this.#directory, { recursive: true });
    const { history } = load;
    return {
      faults: this.#faults,
      anomalies,
      problems: this.#problems,
      totals: {
        faults: this.#faults.length,
        acked: history.count('acknowledged'),
        unknown: history.count('unknown'),
        failed: history.count('failed'),
        anomalies: anomalies.length,
        wholeMsMax: Math.round(Math.max(0, ...this.#faults.map(({ wholeMs }) => wholeMs))),
        memoryMbBeforeMax: Math.round(memoryBeforeMax / MIB),
        memoryMbAfterMax: Math.round(memoryAfterMax / MIB),
      },
    };
  }

  async #injectFaults(fault: PlannedFault, relevo: Relevo, load: RecordedLoad): Promise<void> {
    const { kind, pauseMs, lastsMs, draw } = fault;
    await pause(pauseMs);
    const pick = (count: number): number => draw % count;
    const untilWhole = (): Promise<void> => untilHandedBack(relevo, GIVE_UP_MS);
    const stage = { cluster: this.#cluster, relevo, topic: TOPIC, untilWhole };
    const victim = await victimOf(kind.role, stage, pick);
    const struckMs = performance.now();
    const struckAt = new Date().toISOString();
    const scene = { cluster: this.#cluster, untilWhole, image: IMAGE };
    try {
      const undo = await kind.inject(victim, scene);
      await pause(lastsMs);
      await undo();
    } catch (error) {
      if (!(error instanceof FaultMissed)) throw error;
      this.#problems.push(`${kind.name} had no effect: ${error.message}`);
    }
    const undoneMs = performance.now();
    await untilWhole();
    const wholeMs = performance.now() - undoneMs;
    const wholeAtMs = performance.now();
    await until('an acknowledgement of every partition', () => load.ackedSince(wholeAtMs));
    const firstNewAckMs = load.longestStallMs(struckMs, performance.now());
    const memoryBytes = Math.max(...(await this.#memory()));
    const memoryMb = memoryBytes / MIB;
    this.#faults.push({ name: kind.name, victim: victim.id, firstNewAckMs, wholeMs, memoryMb });
    this.#options.say(
      `${kind.name} at ${kind.role === 'all' ? 'all' : victim.name} for ${lastsMs} ms: first new ack ` +
        `after ${firstNewAckMs.toFixed(0)} ms, healthy ${wholeMs.toFixed(0)} ms after its end, ` +
        `${memoryMb.toFixed(0)} MB`,
    );
    if (wholeMs > WHOLE_WITHIN_MS + (await this.#probationMs(victim.id, struckAt))) {
      this.#problems.push(`${kind.name}: healthy only after ${wholeMs.toFixed(0)} ms`);
    }
    if (firstNewAckMs > kind.ackWithinMs) {
      this.#problems.push(
        `${kind.name}: the first new ack came after ${firstNewAckMs.toFixed(0)} ms`,
      );
    }
    if (memoryBytes > this.#memoryMax) {
      this.#problems.push(`${kind.name}: a broker uses ${memoryMb.toFixed(0)} MB afterwards`);
    }
  }

  /** How long the controller has held a broker back since `sinceAt`, because the plan has struck it twice in a row. */
  async #probationMs(id: number, sinceAt: string): Promise<number> {
    const logs = await Promise.all(this.#cluster.brokers.map((broker) => broker.logs()));
    const lines = logs.flatMap((log) => log.split('\n')).filter((line) => PROBATION.test(line));
    const seconds = lines
      .map((line) => JSON.parse(line) as { time: string; broker?: number; reason?: string })
      .filter(({ time, broker }) => time >= sinceAt && broker === id)
      .map(({ reason = '' }) => Number(PROBATION.exec(reason)?.[1] ?? 0));
    return Math.max(0, ...seconds) * 1000;
  }

  #memory(): Promise<number[]> {
    return Promise.all(this.#cluster.brokers.map((broker) => broker.memoryBytes()));
  }

  async #keepLogs(): Promise<void> {
    for (const broker of this.#cluster.brokers) {
      writeFileSync(join(this.#directory, `${broker.name}.log`), await broker.logs());
    }
    this.#options.say(`the brokers' logs and the history are in ${this.#directory}`);
  }

  /** Reports brokers that crashed. Nothing here restarts them. */
  async #reportCrashes(): Promise<void> {
    for (const broker of this.#cluster.brokers) {
      const crashed = (await broker.logs()).split('\n').find((line) => line.includes('"crashed"'));
      if (crashed !== undefined) this.#problems.push(`${broker.name} crashed: ${crashed}`);
    }
  }
}

async function untilServing(relevo: Relevo, brokers: number): Promise<void> {
  await until('all brokers to be ready', async () => {
    const described = await relevo.admin.describeCluster();
    return described.brokers.filter(({ fenced }) => !fenced).length === brokers;
  });
}
