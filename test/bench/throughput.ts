/**
 * `npm run bench -- [--quick] [--rounds N] [--only a,b] [--json FILE]`
 *
 * Compares Relevo's throughput with that of a plain @grpc/grpc-js stream between two processes on
 * the same machine. Both run in turn, and the result is the median ratio over the rounds. Also
 * measures end-to-end latency at 1,000 records/s.
 */
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { printFigures, median, type Figures, type Bars } from '../lib/figures.ts';
import { chosen, writeJson } from '../lib/command.ts';
import { TestCluster } from '../lib/cluster.ts';
import { sinkMbPerS, sourceMbPerS } from './baseline.ts';
import { at, cliBench, measured, source } from './programs.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    rounds: { type: 'string' },
    only: { type: 'string' },
    json: { type: 'string' },
  },
});

const rounds = Number(values.rounds ?? (values.quick ? 1 : 3));
const seconds = values.quick ? 0.1 : 3;
/** MB written per produce run. Enough for a stable rate. */
const produceMb = values.quick ? 2 : 1000;
const KIB = 1024;
const SMALL_RECORDS = fileURLToPath(new URL('./small-records.ts', import.meta.url));

/** Produces 1 KiB records in 64 KiB batches, then optionally reads them back. */
async function throughput(
  brokers: number,
  read: boolean,
): Promise<{ produce: number; consume: number }> {
  const cluster = await TestCluster.start({ brokers });
  try {
    const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    const topic = 'bench';
    await relevo.admin.createTopic({ topic, partitions: 6, replicationFactor: brokers });
    await relevo.close();
    const count = String(Math.round((produceMb * 1e6) / KIB));
    const load = ['--topic', topic, '--record-bytes', String(KIB)];
    // The first run warms up the brokers' code.
    if (!values.quick) await cliBench(cluster, 'produce', ...load, '--records', '50000');
    const produced = await cliBench(cluster, 'produce', ...load, '--records', count);
    if (!read) return { produce: at(produced, 'mbPerS'), consume: NaN };
    const consumed = await cliBench(cluster, 'consume', '--topic', topic, '--records', count);
    if (at(consumed, 'records') < Number(count))
      throw new Error(`only ${at(consumed, 'records')} of ${count} records were read`);
    return { produce: at(produced, 'mbPerS'), consume: at(consumed, 'mbPerS') };
  } finally {
    await cluster.destroy();
  }
}

/**
 * Measures both directions: grpc-js keeps a server's HTTP/2 windows at 64 KiB, so a plain stream is
 * slower to the server than from it. Relevo is compared with the faster one.
 */
async function baseline64Kib(): Promise<{ up: number; down: number }> {
  const up = await sinkMbPerS(64 * KIB, seconds);
  return { up, down: await sourceMbPerS(64 * KIB, seconds) };
}

const PARTS: Readonly<Record<string, () => Promise<Figures>>> = {
  async rf1() {
    const baseline = await baseline64Kib();
    const sources = [];
    for (const size of [256 * KIB, 1024 * KIB]) sources.push(await sourceMbPerS(size, seconds));
    const best = Math.max(...sources);
    const { produce, consume } = await throughput(1, true);
    return {
      baseline64KibUpMbPerS: baseline.up,
      baseline64KibDownMbPerS: baseline.down,
      produceRf1MbPerS: produce,
      produceRf1Ratio: produce / Math.max(baseline.up, baseline.down),
      baselineBestReadMbPerS: best,
      consumeMbPerS: consume,
      consumeRatio: consume / best,
    };
  },
  async rf3() {
    const baseline = await baseline64Kib();
    const { produce } = await throughput(3, false);
    return {
      produceRf3MbPerS: produce,
      produceRf3Ratio: produce / Math.max(baseline.up, baseline.down),
    };
  },
  async small() {
    const cluster = await TestCluster.start({ brokers: 1 });
    try {
      const address = cluster.bootstrap.join(',');
      return await measured([...source(SMALL_RECORDS), address, String(seconds)]);
    } finally {
      await cluster.destroy();
    }
  },
  async latency() {
    const cluster = await TestCluster.start({ brokers: 3 });
    try {
      const [duration, warmUp] = values.quick ? ['1', '0'] : ['15', '3'];
      const figures = await cliBench(
        cluster,
        ...['end-to-end', '--rate', '1000', '--record-bytes', '100', '--linger', '0'],
        ...['--duration', duration, '--warm-up', warmUp, '--replication-factor', '3'],
      );
      return {
        endToEndP50Ms: at(figures, 'p50Ms'),
        endToEndP99Ms: at(figures, 'p99Ms'),
        endToEndP999Ms: at(figures, 'p999Ms'),
        endToEndMaxMs: at(figures, 'maxMs'),
        ackP50Ms: at(figures, 'ackP50Ms'),
        ackP99Ms: at(figures, 'ackP99Ms'),
      };
    } finally {
      await cluster.destroy();
    }
  },
};

const BARS: Bars = {
  produceRf1Ratio: { least: 0.5 },
  produceRf3Ratio: { least: 0.2 },
  consumeRatio: { least: 0.7 },
  smallRecordsRatio: { least: 0.5 },
  endToEndP50Ms: 2.5,
  endToEndP99Ms: 10,
};

export async function run(): Promise<boolean> {
  const parts = chosen('part', values.only, PARTS);
  const seen: Record<string, number[]> = {};
  for (let round = 1; round <= rounds; round++) {
    for (const [name, part] of parts) {
      console.log(`round ${round} of ${rounds}: ${name} …`);
      for (const [figure, value] of Object.entries(await part())) (seen[figure] ??= []).push(value);
    }
  }
  const figures = Object.fromEntries(
    Object.entries(seen).map(([name, all]) => [name, median(all)]),
  );
  const missed = printFigures('', figures, BARS, seen);
  writeJson(values.json, figures);
  // A quick run is too short for a verdict.
  return missed.length === 0 || values.quick;
}
