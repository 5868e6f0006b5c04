/**
 * One to four instances run programs/shop.ts, while brokers and instances are killed and frozen, and state directories are
 * wiped. The committed outputs must equal what DuckDB computes from the input topics.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { serializers } from '@relevo/client';
import type { Isolation, Relevo } from '@relevo/client';
import { DuckDb } from '../../lib/duckdb.ts';
import type { Figures } from '../../lib/figures.ts';
import { DEADLINE_MS, pause, until } from '../../lib/wait.ts';
import { TIMEOUT_MS, anyOf, drain, leaderOf, sendUnderFaults } from './fault-rounds.ts';
import type { Fault } from './fault-rounds.ts';
import { anomalyFigures, prefixed } from './figures.ts';
import type { Context } from './figures.ts';
import { Fleet } from './fleet.ts';
import { withSdk } from './programs.ts';
import { INPUTS, INPUT_COLUMNS, OUTPUTS, closingValue, shopInput } from './shop-oracle.ts';
import { coordinatorRoles } from './transactions.ts';

const ID = 'shop';
/** The number of instances after each of their faults. */
const SIZES = [3, 4, 2, 1, 2];
const VERBS = ['freeze', 'wipe', 'kill'] as const;
/** Long enough for others to restore its state, and to go on from there. */
const FROZEN_MS = 2 * TIMEOUT_MS;
const AT_WORK_WAIT_MS = 10_000;

interface Options {
  readonly records: number;
  readonly faults: number;
  /** Of the input. */
  readonly seed: number;
}

export async function streams(context: Context, options: Options): Promise<Figures> {
  const { cluster, relevo, partitions, say } = context;
  const { records, faults, seed } = options;
  say(`seed ${seed}`);
  const duckDb = await DuckDb.open();
  for (const topic of INPUTS) await relevo.admin.createTopic({ topic, partitions });
  const program = [...withSdk('shop.ts'), cluster.bootstrap.join(','), ID] as const;
  const fleet = new Fleet({
    name: ID,
    size: 1,
    directory: cluster.directory,
    command: (slot) => [...program, stateDirOf(context, slot), String(TIMEOUT_MS)],
  });
  const finished = async (): Promise<number> =>
    (await relevo.admin.describeGroup(ID)).partitions
      .filter(({ topic }) => INPUTS.some((input) => input === topic))
      .reduce((sum, { offset = 0 }) => sum + offset, 0);
  const hits = { faultsAtWork: 0, faultsAtRest: 0 };
  try {
    await sendUnderFaults(context, {
      faults,
      fleet,
      finished,
      input: shopInput(records, seed),
      instanceFault: (turn) => instanceFault(context, fleet, turn, hits),
      roles: {
        'leader of an input': () => leaderOf(relevo, 'orders'),
        'leader of a repartition topic': () => leaderOf(relevo, `${ID}.totals.repartition`),
        'leader of a changelog': () => leaderOf(relevo, `${ID}.paid.changelog`),
        ...coordinatorRoles(relevo, ID),
      },
    });
    const recordsUnderFaults = await until('the progress of the group', finished);
    const stuck = await drain(context, records + (await closeWindows(context, records)), finished);
    if (stuck === 0) await untilAtRest(relevo);
    await fleet.stop();
    const crashes = fleet.exits;
    return {
      ...prefixed('stream', { records, recordsUnderFaults, faults, ...hits, crashes, stuck }),
      ...(await compare(context, duckDb)),
    };
  } finally {
    await fleet.stop();
    duckDb.close();
  }
}

const stateDirOf = ({ cluster }: Context, slot: number): string =>
  join(cluster.directory, `state-${slot}`);

/** Hits an instance as soon as it says that it works on a record. */
async function instanceFault(
  context: Context,
  fleet: Fleet,
  turn: number,
  hits: Record<'faultsAtWork' | 'faultsAtRest', number>,
): Promise<Fault> {
  const [verb, size = 1] = [VERBS[turn % VERBS.length], SIZES[turn % SIZES.length]];
  const victim = await until('an instance that works', () => anyOf(fleet.working));
  // No other fault may choose it meanwhile.
  victim.isReady = false;
  const run = async (): Promise<void> => {
    const answer = victim.process.ask('at work?').catch(() => undefined);
    const isAtWork = (await Promise.race([answer, pause(AT_WORK_WAIT_MS)])) === 'at work';
    hits[isAtWork ? 'faultsAtWork' : 'faultsAtRest']++;
    victim.isReady = true;
    if (verb !== 'freeze') fleet.kill(victim);
    const over = verb === 'freeze' ? fleet.freeze(victim, FROZEN_MS) : victim.process.ended();
    fleet.resize(size);
    await over;
    if (verb === 'wipe') rmSync(stateDirOf(context, victim.slot), { recursive: true });
  };
  return { what: `${verb} ${victim.name}, go on with ${size}`, run };
}

/** Returns the number of records that it took. */
async function closeWindows({ relevo, partitions }: Context, records: number): Promise<number> {
  const value = closingValue(records);
  const closing = INPUTS.flatMap((topic) =>
    Array.from({ length: partitions }, (_, partition) => ({ topic, partition, value })),
  );
  const producer = relevo.producer();
  await producer.send(closing);
  await producer.close();
  return closing.length;
}

/**
 * Until all partitions have owners, and neither their times nor the outputs have changed for longer than a transaction can take.
 * The offsets of repartition topics never rest, because their writers renew their announcements.
 */
async function untilAtRest({ admin }: Relevo): Promise<void> {
  let last = '';
  const isAtRest = async (): Promise<boolean> => {
    const { state, partitions } = await admin.describeGroup(ID);
    const before = last;
    const times = partitions.map(({ metadata }) => JSON.parse(metadata).time);
    const ends = await Promise.all(
      Object.keys(OUTPUTS).map((topic) => admin.listOffsets({ topic })),
    );
    last = JSON.stringify([state, times, ends]);
    return (
      last === before && state === 'Stable' && partitions.every(({ lagMs }) => lagMs < TIMEOUT_MS)
    );
  };
  await until('the last results', isAtRest, { everyMs: TIMEOUT_MS, state: () => last });
}

async function compare({ relevo, say }: Context, duckDb: DuckDb): Promise<Figures> {
  for (const topic of [...INPUTS, 'late']) {
    await duckDb.query(`CREATE TABLE ${topic} (${INPUT_COLUMNS})`);
    await duckDb.insert(topic, await rowsOf(relevo, topic, 'read_committed'));
  }
  const figures: Figures = {};
  const anomalies: Record<'missing' | 'extra', string[]> = { missing: [], extra: [] };
  let aborted = 0;
  for (const [topic, sql] of Object.entries(OUTPUTS)) {
    const rows = await rowsOf(relevo, topic, 'read_committed');
    const differences = await duckDb.compare(sql, rows);
    for (const kind of ['missing', 'extra'] as const)
      for (const row of differences[kind]) anomalies[kind].push(`${topic} ${JSON.stringify(row)}`);
    figures[`${topic}Results`] = rows.length;
    aborted += (await rowsOf(relevo, topic, 'read_uncommitted')).length - rows.length;
  }
  return {
    ...prefixed('stream', { ...figures, abortedResults: aborted }),
    ...anomalyFigures('stream', anomalies, say),
  };
}

async function rowsOf(relevo: Relevo, topic: string, isolation: Isolation): Promise<object[]> {
  const ends = await relevo.admin.listOffsets({ topic });
  const consumer = relevo.consumer({
    partitions: ends.map(({ partition, offset }) => ({ topic, partition, until: offset })),
    from: 'earliest',
    isolation,
    value: serializers.json<object>(),
    // Rows are then missing, if a transaction hangs.
    signal: AbortSignal.timeout(DEADLINE_MS),
  });
  const rows = [];
  for await (const { partition, offset, value } of consumer)
    rows.push({ partition, offset, ...value });
  return rows;
}
