/**
 * Bulk writes without pauses, to new clusters. All versions are loaded at the same time, because V8 shrinks
 * the young generation of a broker that waits for its turn, and that hides what collections cost.
 */
import type { Figures } from '../../lib/figures.ts';
import { ROOT } from '../../lib/paths.ts';
import { atMost, shown, type Run } from '../comparison.ts';
import { KIB, PARTITIONS } from '../systems.ts';
import { rssMib, withCpu } from './cost.ts';
import { sizedSeconds } from './options.ts';
import type { RelevoSystem } from './relevo-system.ts';
import { eachOf, versions, type Plan, type PreparedRow, type Stage } from './stage.ts';
import { STEADY_PRODUCER } from './steady-rows.ts';

const SECONDS = 6;

export const SUSTAINED_ROWS: Plan = {
  sustained: (stage) => sustained(stage, 64 * KIB),
  'sustained-defaults': (stage) => sustained(stage, 16 * KIB),
};

async function sustained(stage: Stage, batchBytes: number): Promise<PreparedRow> {
  const systems = await versions(stage);
  const topic = `sustained-${batchBytes}`;
  const loads: Record<string, () => Promise<Figures>> = {};
  for (const [name, system] of Object.entries(systems))
    loads[name] = await loadOf(stage, system, topic, batchBytes);
  return {
    runs: together(loads),
    isReadOnly: true,
    bars: [
      atMost(0.8, 'cpuSPerGb', 'before'),
      atMost(0.8, 'rssMib', 'before'),
      atMost(1, 'p99Ms', 'before'),
      shown('recordsPerS', 'before'),
    ],
    end: () => Promise.all(Object.values(systems).map((system) => system.deleteTopic(topic))),
  };
}

/** A Java producer writes as fast as it can. The p99 is that of a steady trickle of small records beside it. */
async function loadOf(stage: Stage, system: RelevoSystem, topic: string, batchBytes: number) {
  const { kafka, pids, cluster } = system;
  await system.createTopic(topic, { replicas: 3 });
  const [bulk, trickle] = [
    await stage.startJava('RateLoad'),
    stage.startNode(STEADY_PRODUCER, ROOT),
  ];
  await bulk.ask(`${kafka} ${topic} leaders`);
  const seconds = sizedSeconds(SECONDS);
  const order = {
    brokers: cluster.bootstrap,
    pids,
    topic,
    partitions: PARTITIONS,
    seconds,
    perS: 100,
  };
  // The trickle's first second is not measured.
  const writes = `produce ${1000 * (seconds + Math.min(1, seconds))} ${10 ** 9} ${KIB} ${batchBytes}`;
  return async (): Promise<Figures> => {
    const [{ records, recordsPerS, cpuS }, { p99Ms }] = await Promise.all([
      withCpu(pids, () => bulk.ask(`${kafka} ${topic} ${writes}`).then(JSON.parse)),
      trickle.ask(JSON.stringify(order)).then(JSON.parse),
    ]);
    return { recordsPerS, cpuSPerGb: (cpuS * 1e9) / (records * KIB), rssMib: rssMib(pids), p99Ms };
  };
}

/** The first run of a round starts all loads, and each run answers with its own. */
function together(loads: Readonly<Record<string, () => Promise<Figures>>>): Record<string, Run> {
  const started = new Map<() => Promise<Figures>, Promise<Figures>>();
  return eachOf(loads, async (own) => {
    if (started.size === 0) for (const load of Object.values(loads)) started.set(load, load());
    await Promise.all(started.values());
    const figures = started.get(own) as Promise<Figures>;
    started.delete(own);
    return figures;
  });
}
