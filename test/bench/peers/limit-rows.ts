/** Relevo against bare Node.js programs that only move the same bytes and sync them. */
import { randomBytes } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import type { Figures } from '../../lib/figures.ts';
import { ROOT } from '../../lib/paths.ts';
import { fileMbPerS } from '../baseline-file.ts';
import { atLeast, shown } from '../comparison.ts';
import { at } from '../programs.ts';
import { KIB } from '../systems.ts';
import { replicate } from './bare-stream.ts';
import { withCpu } from './cost.ts';
import { JavaSystem } from './java-system.ts';
import { sized, sizedSeconds } from './options.ts';
import { ownVersion, type Plan } from './stage.ts';

const SERVER = fileURLToPath(new URL('./bare-server.ts', import.meta.url));
const FILE = 'TCP to a file';
const BARE = 'bare replication';
const RECORDS = 600_000;
const BATCH_BYTES = 512 * KIB;
/** For each leader. Together about as much as the SDK's producer buffers. */
const BATCHES_IN_FLIGHT = 20;

export const ONE_BROKER_ROWS: Plan = {
  'one-broker': async (stage) => {
    const relevo = new JavaSystem(stage, await stage.startRelevo(ROOT, 1));
    return {
      runs: {
        Relevo: async (share) => {
          const load = { records: sized(RECORDS * share), recordBytes: KIB, replicas: 1 };
          const figures = await relevo.produce(load);
          return { ...figures, mbPerS: (at(figures, 'recordsPerS') * KIB) / 1e6 };
        },
        [FILE]: async () => ({ mbPerS: await fileMbPerS(sizedSeconds(4)) }),
      },
      bars: [atLeast(0.5, 'mbPerS', FILE), shown('cpuS', FILE)],
    };
  },
};

export const LIMIT_ROWS: Plan = {
  limit: async (stage) => {
    const relevo = await ownVersion(stage);
    const answers = await Promise.all([1, 2, 3].map(() => stage.startNode(SERVER).ask('')));
    const servers = answers.map((line) => JSON.parse(line) as { pid: number; port: number });
    const [pids, ports] = [servers.map(({ pid }) => pid), servers.map(({ port }) => port)];
    return {
      runs: {
        Relevo: (share) => {
          const load = { records: sized(RECORDS * share), recordBytes: KIB, replicas: 3 };
          return relevo.produce(load, '--batch-bytes', String(BATCH_BYTES));
        },
        [BARE]: (share) => withCpu(pids, () => sendBare(ports, sized(RECORDS * share) * KIB)),
      },
      bars: [atLeast(0.6, 'mbPerS', BARE), shown('cpuS', BARE)],
    };
  },
};

/** Each server leads an equal part of the bytes and follows the others, as brokers do. */
async function sendBare(ports: readonly number[], bytes: number): Promise<Figures> {
  const batch = randomBytes(BATCH_BYTES);
  const batches = Math.ceil(bytes / BATCH_BYTES / ports.length);
  const startMs = performance.now();
  const streams = ports.map((leader) =>
    replicate(
      leader,
      ports.filter((port) => port !== leader),
    ),
  );
  const send = (stream: (typeof streams)[number]): Promise<void> =>
    new Promise((resolve, reject) => {
      let sent = 0;
      const push = (synced: number): void => {
        for (; sent < Math.min(batches, synced + BATCHES_IN_FLIGHT); sent++) stream.write(batch);
        if (synced === batches) resolve();
      };
      stream.on('data', (answer: Buffer) => push(answer.readUInt32BE())).on('error', reject);
      push(0);
    });
  await Promise.all(streams.map(send));
  const seconds = (performance.now() - startMs) / 1000;
  for (const stream of streams) stream.end();
  return { mbPerS: (batches * BATCH_BYTES * ports.length) / 1e6 / seconds };
}
