/** Relevo against the commit of `--before`. */
import { readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import type { Figures } from '../../lib/figures.ts';
import { ROOT } from '../../lib/paths.ts';
import { atLeast, atMost, shown, type Run } from '../comparison.ts';
import { at, output, source } from '../programs.ts';
import { KIB, PARTITIONS, type Load } from '../systems.ts';
import { withCpu } from './cost.ts';
import { sized } from './options.ts';
import type { RelevoSystem } from './relevo-system.ts';
import { eachOf, versions, type Plan, type PreparedRow, type Stage } from './stage.ts';

const CPU = shown('cpuS', 'before');
const NO_SLOWER = [atLeast(0.97, 'recordsPerS', 'before'), CPU];

export const BEFORE_ROWS: Plan = {
  'before-produce-1k-rf1': (stage) =>
    produce(stage, { records: 600_000, recordBytes: KIB, replicas: 1 }),
  'before-produce-1k-rf3': (stage) =>
    produce(stage, { records: 300_000, recordBytes: KIB, replicas: 3 }),
  'before-consume': async (stage) => ({
    runs: eachOf(await versions(stage), (system) => system.consume(sized(2_000_000))),
    bars: NO_SLOWER,
  }),
  'before-recovery': async (stage) => ({
    runs: eachOf(await versions(stage), recovery),
    bars: [atMost(1.1, 'recoveryMs', 'before')],
  }),
  'before-failover': ({ beforeRoot: before }) =>
    Promise.resolve({
      runs: eachOf({ Relevo: ROOT, ...(before !== undefined && { before }) }, failover),
      bars: [atMost(1.1, 'failoverMs', 'before')],
    }),
};

/** One Java producer. Both versions get the same time, not the same work. */
export const TRANSACTION_ROWS: Plan = {
  'before-transactions': async (stage) => {
    const runs: Record<string, Run> = {};
    const load = await stage.startJava('RateLoad');
    for (const [name, system] of Object.entries(await versions(stage))) {
      const { kafka, pids } = system;
      await system.createTopic('written', { partitions: 3, replicas: 3 });
      const commitFor = async (seconds: number): Promise<Figures> =>
        JSON.parse(
          await load.ask(`${kafka} written transactions ${sized(seconds * 1000)}`),
        ) as Figures;
      await commitFor(5);
      runs[name] = (share) => withCpu(pids, () => commitFor(4 * share));
    }
    return { runs, bars: [atLeast(1, 'perS', 'before'), shown('p99Ms', 'before'), CPU] };
  },
};

const produce = async (stage: Stage, load: Load): Promise<PreparedRow> => ({
  runs: eachOf(await versions(stage), (system, share) =>
    system.produce({ ...load, records: sized(load.records * share) }),
  ),
  bars: NO_SLOWER,
});

/** From the start after SIGKILL of all brokers until each partition has acknowledged a record. The batches before it fill the journal. */
function recovery(system: RelevoSystem): Promise<Figures> {
  const { brokers, bootstrap } = system.cluster;
  return system.withTopic(3, async (topic) => {
    const load = { records: sized(100_000), recordBytes: KIB };
    await system.produceTo(topic, load, '--batch-bytes', String(16 * KIB));
    await Promise.all(brokers.map((broker) => broker.kill()));
    const startMs = performance.now();
    for (const broker of brokers) broker.start();
    await system.cluster.ready();
    const relevo = await Relevo.connect({ bootstrap, logLevel: 'silent' });
    const records = Array.from({ length: PARTITIONS }, (_, partition) => ({
      topic,
      partition,
      value: '',
    }));
    await relevo.producer().send(records);
    const recoveryMs = performance.now() - startMs;
    await relevo.close();
    return { recoveryMs };
  });
}

/** How long partitions of a killed broker accept no records, as `npm run chaos` measures it. */
async function failover(root: string, share: number): Promise<Figures> {
  const file = join(tmpdir(), 'failover.json');
  const kills = String(sized(5 * share));
  const options = ['--kills', kills, '--losses-only', '--json', file];
  const chaos = [...source('test/faults/chaos/main.ts'), '--only', 'leader', ...options];
  await output(process.execPath, chaos, { cwd: root });
  const figures = JSON.parse(readFileSync(file, 'utf8')) as Figures;
  return { failoverMs: at(figures, 'failoverMsP50') };
}
