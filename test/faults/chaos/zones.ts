/**
 * The zone of the active controller is cut off under load, and returns with empty disks. Each kind of client reads twice:
 * in a zone that stays, and in the one that is cut off. All must get every record once and in order.
 * Neither the distance nor the cut may degrade a broker.
 */
import { appendFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import type { Command } from '../../interop/install.ts';
import { nowMs } from '../../lib/cluster.ts';
import type { Bars, Figures } from '../../lib/figures.ts';
import { LineProcess } from '../../lib/line-process.ts';
import { until } from '../../lib/wait.ts';
import { Workload, untilHandedBack, type Ack } from '../../lib/workload.ts';
import { anomalyFigures, bars, verdictFigures, type Context } from './figures.ts';
import { withJava, withLibrdkafka, withSdk } from './programs.ts';
import { runAs, zoneOf, type Caller, type ZoneNetwork } from './zone-network.ts';

const CLIENTS = ['java', 'librdkafka', 'sdk'] as const;
/** Each phase lasts until every partition has acknowledged the records of this many seconds. */
const PHASE_SECONDS = 15;
const RECOVERY_MS = 90_000;

type Commands = Readonly<Record<(typeof CLIENTS)[number], Command>>;

export const ZONE_BARS: Bars = {
  ...bars,
  readerAnomalies: 0,
  degradations: 0,
  cutProducerStallMsMax: 10_000,
  // librdkafka would wait for a minute if it were sent to a silent leader.
  cutReaderLagMsMax: 25_000,
  returnProducerStallMsMax: 3000,
  ...Object.fromEntries(CLIENTS.map((client) => [`${client}OwnZonePercent`, { least: 95 }])),
};

/** An installation blocks this process and its proxies, so it must come before the brokers start. */
export const readerCommands = (): Commands => ({
  java: withJava('ZoneReader'),
  librdkafka: withLibrdkafka('reader.py'),
  sdk: withSdk('reader.ts'),
});

interface Reader {
  readonly client: string;
  readonly caller: Caller;
  readonly lines: readonly string[];
  readonly process: LineProcess;
}

export async function zones(
  context: Context,
  network: ZoneNetwork,
  commands: Commands,
): Promise<Figures> {
  const { cluster, topic, partitions, say } = context;
  await context.relevo.admin.createTopic({ topic, partitions, replicationFactor: 3 });
  await untilHandedBack(context.relevo, RECOVERY_MS);
  const controller = (await context.relevo.admin.describeCluster()).controllerId;
  if (controller < 0) throw new Error('no controller has answered, although all brokers run');
  const [lost, kept] = [zoneOf(controller), zoneOf(controller + 1)];
  const victims = cluster.brokers.filter(({ id }) => zoneOf(id) === lost);
  // That client has addresses that bypass the proxies.
  await context.relevo.close();
  network.thisProcess.zone = kept;
  const relevo = await Relevo.connect({ bootstrap: network.bootstrap('grpc'), logLevel: 'error' });
  const staying = startReaders(context, network, commands, kept);
  const readers = [...staying, ...startReaders(context, network, commands, lost)];
  const workload = new Workload(relevo, { ...context, valueBytes: 1000 });
  try {
    workload.start();
    await phase(context, workload, readers);

    say(`cutting off zone ${lost}`);
    const cutMs = nowMs();
    network.cut(lost);
    const cutReaderLagMsMax = await phase(context, workload, staying);
    await until(`zone ${lost} to be fenced`, async () => {
      const { brokers } = await relevo.admin.describeCluster();
      return brokers.every(({ id, fenced }) => fenced === (zoneOf(id) === lost));
    });

    say(`zone ${lost} loses its disks, and returns`);
    await Promise.all(victims.map((broker) => broker.kill()));
    for (const { directory } of victims) rmSync(directory, { recursive: true });
    const returnMs = nowMs();
    network.reconnect();
    for (const broker of victims) broker.start();
    await untilHandedBack(relevo, RECOVERY_MS);
    const wholeAfterMs = nowMs() - returnMs;
    await phase(context, workload, readers);
    const endMs = nowMs();

    const verdict = await verdictFigures('', workload, { ...context, relevo });
    await untilRead(readers, workload.acks);
    const readerAnomalies = readers.flatMap((reader) => differences(reader, workload.acks));
    const degradations = cluster.brokers
      .flatMap((broker) => broker.logLines())
      .filter(({ event }) => event.endsWith(' degraded'))
      .map((line) => JSON.stringify(line));
    return {
      ...verdict,
      ...anomalyFigures('', { readerAnomalies, degradations }, say),
      cutProducerStallMsMax: workload.longestProducerStall(cutMs, returnMs),
      cutReaderLagMsMax,
      returnProducerStallMsMax: workload.longestProducerStall(returnMs, endMs),
      wholeAfterMs,
      // Readers in the lost zone have no bar, because they must read elsewhere while it is rebuilt.
      ...Object.fromEntries(
        readers.map(({ client, caller: { zone, nearBytes, farBytes } }) => [
          `${client}${zone === lost ? 'CutOff' : ''}OwnZonePercent`,
          (100 * nearBytes) / (nearBytes + farBytes),
        ]),
      ),
    };
  } finally {
    for (const reader of readers) reader.process.signal('SIGKILL');
  }
}

function startReaders(
  { cluster, topic }: Context,
  network: ZoneNetwork,
  commands: Commands,
  zone: string,
): Reader[] {
  return CLIENTS.map((client) => {
    const caller = network.addCaller(zone);
    const [program, ...start] = commands[client];
    const args =
      client === 'sdk'
        ? [runAs(caller), ...start, network.bootstrap('grpc'), topic, zone]
        : [...start, network.bootstrap('kafka'), topic, zone, caller.address];
    const lines: string[] = [];
    const process = new LineProcess(program, args, {
      onLine: (line) => lines.push(line),
      onErrors: (text) => appendFileSync(join(cluster.directory, `${client}-${zone}.log`), text),
    });
    return { client, caller, lines, process };
  });
}

/** Returns how many ms the slowest reader needed to catch up at the end. */
async function phase(
  { partitions, ratePerSecond }: Context,
  { acks }: Workload,
  readers: readonly Reader[],
): Promise<number> {
  const before = acks.length;
  const counts = (): number[] =>
    Array.from(
      { length: partitions },
      (_, at) => acks.slice(before).filter(({ partition }) => partition === at).length,
    );
  await until(
    'writes to go on in every partition',
    () => Math.min(...counts()) >= (PHASE_SECONDS * ratePerSecond) / partitions,
    { everyMs: 250, state: counts },
  );
  const writtenMs = nowMs();
  await untilRead(readers, acks);
  return nowMs() - writtenMs;
}

const lineOf = ({ offset, partition, sequence }: Ack): string =>
  `${offset}:${partition}:${sequence}:`;

/** Each partition is checked, because new records of the others would hide a stalled one in a total. */
async function untilRead(readers: readonly Reader[], acks: readonly Ack[]): Promise<void> {
  const ends = [...new Map(acks.map((ack) => [ack.partition, ack])).values()];
  const missing = (): string[] =>
    readers.flatMap(({ client, caller, lines }) =>
      ends
        .filter((ack) => lines.lastIndexOf(lineOf(ack)) < 0)
        .map(
          ({ partition, offset }) =>
            `${client} in zone ${caller.zone} lacks offset ${offset} of partition ${partition}`,
        ),
    );
  await until('the readers to catch up', () => missing().length === 0, {
    deadlineMs: RECOVERY_MS,
    everyMs: 250,
    state: missing,
  });
}

/** Finds the first record that differs from the receipts. Both sorts are stable, so the order in a partition counts. */
function differences({ client, caller, lines }: Reader, acks: readonly Ack[]): string[] {
  const partitionOf = (line: string): number => Number(line.split(':')[1]);
  const read = lines.toSorted((a, b) => partitionOf(a) - partitionOf(b));
  const written = acks
    .toSorted((a, b) => a.partition - b.partition || a.offset - b.offset)
    .map(lineOf);
  const at = read.findIndex((line, index) => line !== written[index]);
  return at < 0 ? [] : [`${client} in zone ${caller.zone} read ${read[at]}, not ${written[at]}`];
}
