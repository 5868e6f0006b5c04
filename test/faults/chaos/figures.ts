import type { Relevo } from '@relevo/client';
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

/**
 * Names include the scenario and the unit, so the figures of all scenarios fit into one flat
 * object.
 */
export type Figures = Record<string, number>;

interface Bar {
  readonly text: string;
  readonly met: (value: number) => boolean;
}

const EXAMPLES_SHOWN = 3;

const atMost = (limit: number): Bar => ({
  text: `≤ ${limit}`,
  met: (value) => value <= limit,
});

const never = (prefixes: readonly string[], names: readonly string[]): Record<string, Bar> =>
  Object.fromEntries(
    prefixes.flatMap((prefix) => names.map((name) => [named(prefix, name), atMost(0)])),
  );

/** The limit for each figure. */
export const bars: Readonly<Record<string, Bar>> = {
  failoverMsP50: atMost(150),
  failoverMsMax: atMost(1000),
  controllerFailoverMsP50: atMost(500),
  controllerFailoverMsMax: atMost(2000),
  freezeFailoverMsMax: atMost(3000),
  freezeStaleAcks: atMost(0),
  handBackMsMax: atMost(10_000),
  controllerHandBackMsMax: atMost(10_000),
  handBackProducerStallMsMax: atMost(500),
  handBackConsumerStallMsMax: atMost(500),
  controllerHandBackProducerStallMsMax: atMost(500),
  controllerHandBackConsumerStallMsMax: atMost(500),
  leaderSpreadMax: atMost(1),
  controllerLeaderSpreadMax: atMost(1),
  rollingProducerStallMsMax: atMost(500),
  rollingConsumerStallMsMax: atMost(500),
  groupFailedSends: atMost(0),
  groupSkipped: atMost(0),
  groupAnomalies: atMost(0),
  groupRepeatedInVain: atMost(0),
  groupKilledTakeoverMsMax: atMost(5000),
  groupFrozenTakeoverMsMax: atMost(11_000),
  groupOthersPauseMsMax: atMost(200),
  groupCoordinatorFailoverMsMax: atMost(1000),
  ...never(
    ['', 'controller', 'freeze', 'rolling', 'whole'],
    [
      'failed',
      'lost',
      'duplicated',
      'reordered',
      'misplaced',
      'consumerAnomalies',
      'historyAnomalies',
    ],
  ),
  ...never(['transaction', 'queue', 'ordered'], ['crashes', 'stuck']),
  ...never(['transaction', 'liveReader'], ['lost', 'duplicated', 'reordered', 'foreign']),
  ...never(
    ['queue', 'ordered'],
    ['lost', 'endedTwice', 'deliveredAfterEnd', 'heldTwice', 'wrongAttempts', 'reordered'],
  ),
  workersSpeedup: { text: '≥ 7', met: (value) => value >= 7 },
};

export const isAboutSpeed = (figure: string): boolean => /Ms|Speedup/.test(figure);

export const judge = (figure: string, value: number): 'met' | 'missed' | '' => {
  const bar = bars[figure];
  if (bar === undefined) return '';
  return bar.met(value) ? 'met' : 'missed';
};

export function named(prefix: string, name: string): string {
  return prefix === '' ? name : `${prefix}${name.charAt(0).toUpperCase()}${name.slice(1)}`;
}

export const prefixed = (prefix: string, figures: Figures): Figures =>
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

export function percentile(values: readonly number[], share: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.ceil(sorted.length * share) - 1)] ?? NaN;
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
