/** `npm run bench -- record-ids [--quick]`: records of 200 B with ids per second, on three brokers and six partitions. */
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { LONG_TIMEOUTS, TestCluster, nowMs } from '../lib/cluster.ts';
import { median, printFigures } from '../lib/figures.ts';

const { quick } = parseArgs({ options: { quick: { type: 'boolean', default: false } } }).values;
const LOADS = {
  arrayPerS: { callers: 1, calls: 1, length: quick ? 100 : 10_000, key: null },
  manyCallersPerS: { callers: 200, calls: quick ? 1 : 50, length: 1, key: null },
  oneKeyPerS: { callers: 1, calls: 1, length: quick ? 10 : 500, key: 'same' },
  oneCallerPerS: { callers: 1, calls: quick ? 10 : 100, length: 1, key: null },
};

export async function run(): Promise<boolean> {
  const cluster = await TestCluster.start({ settings: LONG_TIMEOUTS });
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  try {
    const [topic, value, producer] = ['jobs', 'x'.repeat(200), relevo.producer()];
    await relevo.admin.createTopic({ topic, partitions: 6, replicationFactor: 3 });
    const figures: Record<string, number> = {};
    let id = 0;
    for (const [name, { callers, calls, length, key }] of Object.entries(LOADS)) {
      const caller = async () => {
        for (let call = 0; call < calls; call++)
          await producer.send(Array.from({ length }, () => ({ topic, key, value, id: id++ })));
      };
      const rates = [];
      for (let round = quick ? 1 : 3; round > 0; round--) {
        const startMs = nowMs();
        await Promise.all(Array.from({ length: callers }, caller));
        rates.push((1000 * callers * calls * length) / (nowMs() - startMs));
      }
      figures[name] = Math.round(median(rates));
    }
    printFigures('record ids', figures, {});
    const ends = await relevo.admin.listOffsets({ topic });
    return ends.reduce((sum, { offset }) => sum + offset, 0) === id;
  } finally {
    await relevo.close();
    await cluster.destroy();
  }
}
