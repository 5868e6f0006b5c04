import type { Relevo } from '@relevo/client';
import type { Figures, Bars } from '../../lib/figures.ts';
import type { HistoryFile } from '../history/history-file.ts';
import type { TestCluster } from '../../lib/cluster.ts';
import { Workload, untilHandedBack } from '../../lib/workload.ts';
import { until } from '../../lib/wait.ts';

export interface Context {
  readonly cluster: TestCluster;
  readonly relevo: Relevo;
  readonly topic: string;
  readonly partitions: number;
  readonly ratePerSecond: number;
  /** Of the load that `underLoad` starts. */
  readonly history: HistoryFile;
  readonly say: (line: string) => void;
}

const EXAMPLES_SHOWN = 3;
/** The prefixes of the figures of `verdictFigures`. */
const LOADS = ['', 'controller', 'freeze', 'rolling', 'whole', 'busy'];

const never = (prefixes: readonly string[], names: readonly string[]): Bars =>
  Object.fromEntries(prefixes.flatMap((prefix) => names.map((name) => [named(prefix, name), 0])));

/** The limit for each figure. */
export const bars: Bars = {
  failoverMsP50: 150,
  failoverMsMax: 1000,
  controllerFailoverMsP50: 500,
  controllerFailoverMsMax: 2000,
  freezeFailoverMsMax: 3000,
  freezeStaleAcks: 0,
  handBackMsMax: 10_000,
  controllerHandBackMsMax: 10_000,
  handBackProducerStallMsMax: 500,
  handBackConsumerStallMsMax: 500,
  controllerHandBackProducerStallMsMax: 500,
  controllerHandBackConsumerStallMsMax: 500,
  leaderSpreadMax: 1,
  controllerLeaderSpreadMax: 1,
  rollingProducerStallMsMax: 500,
  rollingConsumerStallMsMax: 500,
  busyProducerStallMsMax: 15_000,
  busyWholeAfterMs: 15_000,
  busyJavaFailed: 0,
  groupFailedSends: 0,
  groupSkipped: 0,
  groupAnomalies: 0,
  groupRepeatedInVain: 0,
  groupKilledTakeoverMsMax: 5000,
  groupFrozenTakeoverMsMax: 11_000,
  groupOthersPauseMsMax: 200,
  groupCoordinatorFailoverMsMax: 1000,
  ...never(LOADS, [
    'failed',
    'lost',
    'duplicated',
    'reordered',
    'misplaced',
    'consumerAnomalies',
    'historyAnomalies',
  ]),
  ...Object.fromEntries(LOADS.map((prefix) => [named(prefix, 'acked'), { least: 1 }])),
  ...never(['transaction', 'queue', 'ordered'], ['crashes', 'stuck']),
  ...never(['transaction', 'liveReader'], ['lost', 'duplicated', 'reordered', 'foreign']),
  ...never(
    ['queue', 'ordered'],
    ['lost', 'endedTwice', 'deliveredAfterEnd', 'heldTwice', 'wrongAttempts', 'reordered'],
  ),
  ...never(['stream'], ['crashes', 'stuck', 'missing', 'extra']),
  streamFaultsAtWork: { least: 1 },
  ...never(['connector'], ['crashes', 'problems']),
  ...never(['mqtt'], ['stuck', 'violations']),
  ...never(
    ['mqttLog', 'mqttSubscriber', 'mqttRetained'],
    ['lost', 'duplicated', 'reordered', 'foreign'],
  ),
  ...never(['archive'], ['crashes', 'stuck', 'damaged', 'lost', 'changed', 'unbalanced']),
  ...never(['archive'], ['unlikeOffsets', 'abortedVisible', 'jobsLost', 'jobsRepeated']),
  archiveCashCommits: { least: 1 },
  archiveOnlyRemoteBytes: { least: 1 },
  workersSpeedup: { least: 7 },
};

export const isAboutSpeed = (figure: string): boolean => /Ms|Speedup/.test(figure);

export function named(prefix: string, name: string): string {
  return prefix === '' ? name : `${prefix}${name.charAt(0).toUpperCase()}${name.slice(1)}`;
}

export const prefixed = <Value>(
  prefix: string,
  figures: Readonly<Record<string, Value>>,
): Record<string, Value> =>
  Object.fromEntries(Object.entries(figures).map(([name, value]) => [named(prefix, name), value]));

/** Stops the load, verifies it, and gives its history to the independent checker. */
export async function verdictFigures(
  prefix: string,
  workload: Workload,
  { relevo, history, say }: Context,
): Promise<Figures> {
  await workload.stop();
  const verdict = await workload.verify(relevo);
  return {
    ...prefixed(prefix, { ...verdict }),
    ...anomalyFigures(prefix, { historyAnomalies: await history.check() }, say),
  };
}

/** Counts the cases of each anomaly, and prints the first ones. */
export function anomalyFigures(
  prefix: string,
  anomalies: Readonly<Record<string, readonly string[]>>,
  say: Context['say'],
): Figures {
  const figures: Figures = {};
  for (const [name, cases] of Object.entries(anomalies)) {
    figures[named(prefix, name)] = cases.length;
    for (const each of cases.slice(0, EXAMPLES_SHOWN)) say(`${named(prefix, name)}: ${each}`);
  }
  return figures;
}

/**
 * Creates the topic, starts the load, and waits until every partition has acknowledged a record.
 */
export async function underLoad(context: Context): Promise<Workload> {
  const { relevo, topic, partitions, ratePerSecond, history } = context;
  await relevo.admin.createTopic({ topic, partitions, replicationFactor: 3 });
  const workload = new Workload(relevo, { topic, partitions, ratePerSecond, history });
  workload.start();
  await until(
    'an acknowledgement from every partition',
    () => new Set(workload.acks.map(({ partition }) => partition)).size === partitions,
  );
  await untilHandedBack(relevo, 20_000);
  return workload;
}
