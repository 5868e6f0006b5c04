/** A steady load of small records over few and over many partitions. Each version has its own SDK. */
import { fileURLToPath } from 'node:url';
import type { Figures } from '../../lib/figures.ts';
import { ROOT } from '../../lib/paths.ts';
import { atMost, shown, type Bar } from '../comparison.ts';
import { untilQuiet } from './cost.ts';
import { sizedSeconds } from './options.ts';
import type { RelevoSystem } from './relevo-system.ts';
import { eachOf, shared, versions, type Plan, type PreparedRow, type Stage } from './stage.ts';
import type { SteadyOrder } from './steady-producer.ts';

export const STEADY_PRODUCER = fileURLToPath(new URL('./steady-producer.ts', import.meta.url));
const SECONDS = 4;

/** The row that the others are compared with. */
export const FEW_PARTITIONS = 'steady-3';

export const STEADY_ROWS: Plan = {
  [FEW_PARTITIONS]: (stage) => steady(stage, 3),
  'steady-100': (stage) => steady(stage, 100, slowerAtMost(2)),
  'steady-1000': (stage) => steady(stage, 1000, slowerAtMost(3)),
};

const slowerAtMost = (ratio: number): Bar => ({
  ...atMost(ratio, 'p50Ms', 'Relevo'),
  otherRow: FEW_PARTITIONS,
});

const producer = shared(async (stage) => stage.startNode(STEADY_PRODUCER, ROOT));
const producerBefore = shared(async (stage) =>
  stage.startNode(STEADY_PRODUCER, stage.beforeRoot ?? ROOT),
);

async function steady(stage: Stage, partitions: number, ...bars: Bar[]): Promise<PreparedRow> {
  const systems = await versions(stage);
  const topic = `steady-${partitions}`;
  const send = async ({ cluster, pids }: RelevoSystem, seconds: number): Promise<Figures> => {
    const load = await (cluster === systems.Relevo.cluster ? producer : producerBefore)(stage);
    const order: SteadyOrder = {
      brokers: cluster.bootstrap,
      pids,
      topic,
      partitions,
      seconds,
      perS: 3000,
    };
    return JSON.parse(await load.ask(JSON.stringify(order))) as Figures;
  };
  for (const system of Object.values(systems)) {
    await system.createTopic(topic, { partitions, replicas: 3 });
    // The first row has new brokers, whose code is not optimised yet.
    await send(system, sizedSeconds(topic === FEW_PARTITIONS ? 10 : 1));
    await untilQuiet(system.pids);
  }
  return {
    runs: eachOf(systems, (system, share) => send(system, sizedSeconds(SECONDS * share))),
    bars: [
      ...bars,
      ...['p99Ms', 'cores'].map((figure) => shown(figure, 'before')),
      atMost(1.1, 'p50Ms', 'before'),
      shown('cpuS', 'before'),
    ],
    keepsTopics: true,
    end: () => Promise.all(Object.values(systems).map((system) => system.deleteTopic(topic))),
  };
}
