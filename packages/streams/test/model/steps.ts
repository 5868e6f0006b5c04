/** Random steps. Each is written twice: with the library, and as a plain computation over an array that is sorted by time. */
import type { Prng } from '@relevo/simulation/prng';
import { hopping, session, tumbling, within } from '@relevo/streams';
import { GRACE_MS, KEYS, below } from './history.ts';
import type { Item, Row } from './history.ts';

export interface ModelStep {
  /** It reads the topic of its name. */
  readonly hasTopic?: boolean;
  readonly needsOrder?: boolean;
  /** Its results come when time has passed, so they are not in the order of their timestamps. */
  readonly endsOrder?: boolean;
  build(stream, app): unknown;
  compute(rows: Row[], ofTopic: Row[], run: ModelRun): Row[];
}

export interface ModelRun {
  readonly late: Row[];
  /** The records of one key come from several partitions. */
  isMixed: boolean;
}

/** Moves the rows whose partition had passed their last moment, and the grace, to `late`. */
function onTime(rows: Row[], lastMs: (row: Row) => number, late: Row[] = []): Row[] {
  const isLate = (row: Row): boolean => (row.highestMs ?? 0) > lastMs(row) + GRACE_MS;
  late.push(...rows.filter(isLate));
  return rows.filter((row) => !isLate(row));
}

const asResult = ({ key, value, timestamp }: Row): Row => ({ key, value, timestamp });

/** Within one partition, a record joins the sessions that are open when it comes. */
function sessionsInLogOrder(rows: Row[], gapMs: number, late: Row[]): Row[] {
  let all: Row[][] = [];
  const endOf = (members: Row[]): number => Math.max(...members.map((row) => row.timestamp));
  for (const row of rows.toSorted((a, b) => (a.wallMs ?? 0) - (b.wallMs ?? 0))) {
    const isOpen = (members: Row[]) => endOf(members) + gapMs + GRACE_MS >= (row.highestMs ?? 0);
    const isNear = ({ key, timestamp }: Row) =>
      key === row.key && Math.abs(timestamp - row.timestamp) <= gapMs;
    const met = all.filter((members) => isOpen(members) && members.some(isNear));
    const merged = [...met.flat(), row];
    if (isOpen(merged)) all = [...all.filter((members) => !met.includes(members)), merged];
    else late.push(row);
  }
  return all.flatMap((members) =>
    summed(members.map((row) => ({ ...row, timestamp: endOf(members) }))),
  );
}

const grace = { grace: GRACE_MS, late: 'late' };
const mixed = (a = -1, b = -1): number => (a * 31 + b + 32) % 1_000_003;
const added = (a: Item, b: Item): Item => ({ n: a.n + b.n });
const newKey = ({ n }: Item): string => `k${n % KEYS}`;
const rekeyed = (rows: Row[]): Row[] => rows.map((row) => ({ ...row, key: newKey(row.value) }));
const rightOnes = (rows: Row[]): Row[] => rows.filter(({ value }) => !value.isAhead);

/** Records without a key only move time. */
export const source = (app, topic: string, options = {}) =>
  app.stream(topic, options).filter((_, { key }) => key !== null);

/** A second input: as it is, through a repartition topic, or with new keys. */
function otherInput(random: Prng, name: string) {
  const way = below(random, 3);
  return {
    build: (app) =>
      way === 2 ? source(app, name).keyBy(newKey) : source(app, name, { repartition: way === 1 }),
    compute: (rows: Row[]) => (way === 2 ? rekeyed(rows) : rows),
  };
}

function summed(rows: Row[]): Row[] {
  const sums = new Map<string, Row>();
  for (const row of rows) {
    const id = `${row.key} ${row.timestamp}`;
    sums.set(id, { ...asResult(row), value: added(sums.get(id)?.value ?? { n: 0 }, row.value) });
  }
  return [...sums.values()];
}

const summing = (name: string, windows) => (stream) =>
  stream
    .groupByKey()
    .window(windows)
    .reduce(name, added)
    .map(({ value }) => ({ n: value.n }));

export const STEPS: Record<string, (random: Prng, name: string) => ModelStep> = {
  keyBy: () => ({ build: (stream) => stream.keyBy(newKey), compute: rekeyed }),

  filter: () => ({
    build: (stream) => stream.filter(({ n }) => n % 4 > 0),
    compute: (rows) => rows.filter(({ value }) => value.n % 4 > 0),
  }),

  mapAsync: () => ({
    build: (stream) => stream.mapAsync(async (item) => item),
    compute: (rows) => rows,
  }),

  merge(random, name) {
    const other = otherInput(random, name);
    return {
      hasTopic: true,
      build: (stream, app) => stream.merge(other.build(app)),
      compute: (rows, ofTopic) => [...rows, ...other.compute(ofTopic)],
    };
  },

  table(random, name) {
    const other = otherInput(random, name);
    const join = (item: Item, row?: Item) => (item.isAhead ? item : { n: mixed(item.n, row?.n) });
    const add = (row: Item | null, item: Item) =>
      item.isAhead ? row : item.n % 9 === 0 ? null : item;
    return {
      hasTopic: true,
      needsOrder: true,
      build: (stream, app) =>
        stream.leftJoin(
          other
            .build(app)
            .groupByKey()
            .aggregate(name, { initial: () => null, add }),
          join,
        ),
      compute(rows, ofTopic) {
        const versions = rightOnes(other.compute(ofTopic));
        return rows.map((row) => {
          const last = versions.findLast(
            ({ key, timestamp }) => key === row.key && timestamp <= row.timestamp,
          );
          return {
            ...row,
            value: join(row.value, last && last.value.n % 9 > 0 ? last.value : undefined),
          };
        });
      },
    };
  },

  sequence: (_, name) => ({
    needsOrder: true,
    build: (stream) =>
      stream.process(name, {
        onRecord: (item, step) =>
          step.emit(item.isAhead ? item : { n: (step.state = mixed(step.state, item.n)) }),
      }),
    compute(rows) {
      const states = {};
      return rows.map((row) =>
        row.value.isAhead
          ? row
          : { ...row, value: { n: (states[row.key] = mixed(states[row.key], row.value.n)) } },
      );
    },
  }),

  silence(random, name) {
    const limitMs = random.pick([1_000, 20_000]);
    return {
      needsOrder: true,
      endsOrder: true,
      build: (stream) =>
        stream.process(name, {
          onRecord({ n, isAhead }, step) {
            if (isAhead) return;
            if (step.state) step.clearTimer(step.state.deadline);
            step.state = { n, deadline: step.timestamp + limitMs };
            step.setTimer(step.state.deadline);
          },
          onTimer(step) {
            step.emit({ n: step.state.n });
            step.state = undefined;
          },
        }),
      compute: (rows) =>
        rightOnes(rows).flatMap((row, index, all) => {
          const timestamp = row.timestamp + limitMs;
          const next = all.slice(index + 1).find(({ key }) => key === row.key);
          return next && next.timestamp < timestamp ? [] : { ...row, timestamp };
        }),
    };
  },

  /** Sums of 5 s, made with timers. */
  timers(_, name) {
    const dueMs = (timestamp: number) => timestamp - (timestamp % 5_000) + 5_000 + GRACE_MS;
    return {
      endsOrder: true,
      build: (stream) =>
        stream.process(name, {
          onRecord({ n }, step) {
            const due = dueMs(step.timestamp);
            step.state = { ...step.state, [due]: (step.state?.[due] ?? 0) + n };
            step.setTimer(due);
          },
          onTimer(step) {
            step.emit({ n: step.state[step.timestamp] });
            delete step.state[step.timestamp];
          },
        }),
      compute: (rows) => summed(rows.map((row) => ({ ...row, timestamp: dueMs(row.timestamp) }))),
    };
  },

  window(random, name) {
    const every = random.pick([2_000, 60_000]);
    const hops = random.pick([[1], [1, 2, 3]]);
    return {
      endsOrder: true,
      build: summing(
        name,
        hops.length === 1 ? tumbling(every, grace) : hopping(every * 3, { every, ...grace }),
      ),
      compute(rows, _, { late }) {
        const lastMs = (row: Row, hop = hops.length) =>
          (Math.floor(row.timestamp / every) + hop) * every - 1;
        const parts = onTime(rows, lastMs, late).flatMap((row) =>
          hops.map((hop) => ({ ...row, timestamp: lastMs(row, hop) })),
        );
        return summed(onTime(parts, ({ timestamp }) => timestamp));
      },
    };
  },

  session(random, name) {
    const gapMs = random.pick([1_000, 15_000]);
    const endOf = (first: Row, rows: Row[]): number =>
      rows.reduce(
        (end, { key, timestamp }) =>
          key === first.key && timestamp <= end + gapMs ? Math.max(end, timestamp) : end,
        first.timestamp,
      );
    return {
      endsOrder: true,
      build: summing(name, session(gapMs, grace)),
      compute(all, _, { late, isMixed }) {
        if (!isMixed) return sessionsInLogOrder(all, gapMs, late);
        const rows = onTime(all, ({ timestamp }) => timestamp + gapMs, late);
        return summed(rows.map((row) => ({ ...row, timestamp: endOf(row, rows) })));
      },
    };
  },

  join(random, name) {
    const other = otherInput(random, name);
    const kind = random.pick(['join', 'leftJoin', 'outerJoin']);
    const [before, after] = [below(random, 5_000), below(random, 5_000)];
    const join = (a?: Item, b?: Item): Item => ({ n: mixed(a?.n, b?.n) });
    const meet = (a: Row, b: Row): boolean =>
      a.key === b.key && b.timestamp >= a.timestamp - before && b.timestamp <= a.timestamp + after;
    return {
      hasTopic: true,
      endsOrder: true,
      build: (stream, app) =>
        stream[kind](name, other.build(app), within({ before, after }, grace), join),
      compute(rows, ofTopic, { late }) {
        const left = onTime(rows, ({ timestamp }) => timestamp + after, late);
        const right = onTime(other.compute(ofTopic), ({ timestamp }) => timestamp + before, late);
        return [
          ...left.flatMap((a) =>
            right
              .filter((b) => meet(a, b))
              .map((b) => ({
                key: a.key,
                value: join(a.value, b.value),
                timestamp: Math.max(a.timestamp, b.timestamp),
              })),
          ),
          ...left
            .filter(
              (a) =>
                kind !== 'join' &&
                !onTime(right, () => a.timestamp + after).some((b) => meet(a, b)),
            )
            .map((a) => ({ ...asResult(a), value: join(a.value) })),
          ...right
            .filter(
              (b) =>
                kind === 'outerJoin' &&
                !onTime(left, () => b.timestamp + before).some((a) => meet(a, b)),
            )
            .map((b) => ({ ...asResult(b), value: join(undefined, b.value) })),
        ];
      },
    };
  },
};
