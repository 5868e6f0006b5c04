/**
 * A cluster with much data against one with a tenth of it; the sizes count all replicas. In both, a
 * consumer reads that data from the disk while a producer writes as fast as it can. The producer has
 * a temporary topic, so that the sizes are the same in every round.
 */
import { Relevo } from '@relevo/client';
import type { Figures } from '../../lib/figures.ts';
import { atLeast, atMost, shown } from '../comparison.ts';
import { evict, filesIn } from '../disk.ts';
import { output } from '../programs.ts';
import { KIB, PARTITIONS, type Load } from '../systems.ts';
import { diskReadMb, rssMib } from './cost.ts';
import { sized, storedGib } from './options.ts';
import type { RelevoSystem } from './relevo-system.ts';
import { eachOf, type Plan, type Stage } from './stage.ts';

const TOPIC = 'stored';
const TENTH = 'a tenth of the data';
const ALONE = 'a tenth, no consumer';
const REPLICAS = 3;
const SAMPLE_MS = 100;

interface Filled {
  readonly system: RelevoSystem;
  readonly records: number;
  readonly segments: readonly string[];
}

export const STORED_ROWS: Plan = {
  stored: async (stage) => {
    const [large, small] = [await fill(stage, storedGib), await fill(stage, storedGib / 10)];
    return {
      runs: {
        ...eachOf({ Relevo: large, [TENTH]: small }, produceWhileReading),
        [ALONE]: (share) => small.system.produce(loadOf(share)),
      },
      bars: [
        atLeast(0.8, 'recordsPerS', TENTH),
        // The margin is for garbage that is not collected yet.
        atMost(1.1, 'rssMib', TENTH),
        ...['cpuS', 'consumedMb', 'diskReadMb'].map((figure) => shown(figure, TENTH)),
        shown('recordsPerS', ALONE),
      ],
    };
  },
};

const loadOf = (share: number): Load => ({
  records: sized(300_000 * share),
  recordBytes: KIB,
  replicas: REPLICAS,
});

async function fill(stage: Stage, gib: number): Promise<Filled> {
  console.log(`writing and reading ${gib} GiB …`);
  const system = await stage.startRelevo();
  const records = Math.ceil((gib * KIB * KIB) / REPLICAS);
  await system.createTopic(TOPIC, { replicas: REPLICAS });
  await system.produceTo(TOPIC, { records, recordBytes: KIB });
  await output('sync', []);
  const segments = filesIn(system.cluster.directory).filter(
    (file) => file.includes(`/${TOPIC}-`) && file.endsWith('.log'),
  );
  if (segments.length === 0) throw new Error(`no segments in ${system.cluster.directory}`);
  const filled = { system, records, segments };
  // A round reads only a part. Memory that grows with what was read must show too.
  await readFromDisk(filled, () => false);
  return filled;
}

const produceWhileReading = (filled: Filled, share: number): Promise<Figures> =>
  filled.system.withTopic(REPLICAS, async (topic) => {
    const { system } = filled;
    const startMb = diskReadMb(system.pids);
    const memory: number[] = [];
    const sampling = setInterval(() => memory.push(rssMib(system.pids)), SAMPLE_MS);
    let isProduced = false;
    const producing = system.produceTo(topic, loadOf(share)).finally(() => {
      isProduced = true;
      clearInterval(sampling);
    });
    const readOn = async (): Promise<number> =>
      isProduced ? 0 : (await readFromDisk(filled, () => isProduced)) + (await readOn());
    const [figures, records] = await Promise.all([producing, readOn()]);
    return {
      ...figures,
      rssMib: Math.max(...memory),
      consumedMb: (records * KIB) / 1e6,
      diskReadMb: diskReadMb(system.pids) - startMb,
    };
  });

/** Reads from the start until the end, or until `isEnough`. Returns the number of records. */
async function readFromDisk(
  { system, records, segments }: Filled,
  isEnough: () => boolean,
): Promise<number> {
  evict(segments);
  const relevo = await Relevo.connect({ brokers: system.cluster.bootstrap });
  const partitions = Array.from({ length: PARTITIONS }, (_, partition) => ({
    topic: TOPIC,
    partition,
  }));
  let read = 0;
  for await (const batch of relevo.consumer({ partitions, from: 'earliest' }).batches()) {
    read += batch.length;
    if (read >= records || isEnough()) break;
  }
  await relevo.close();
  return read;
}
