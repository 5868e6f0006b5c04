/** The topologies that are compared. They read `a`, `b` and `c`. programs/StreamsOracle.java has their twins. */
import { hopping, session, tumbling, within } from '@relevo/streams';
import type { Grouped, KeyedProcessor, Stream, StreamsApp, Table } from '@relevo/streams';

export const JOINS = ['join', 'leftJoin', 'outerJoin'] as const;
export const SUMS = ['count', 'reduce', 'aggregate'] as const;
export const SIMPLE_STEPS = [
  'copy',
  'map',
  'mapAsync',
  'filter',
  'flatMap',
  'keyBy',
  'branch',
  'toTable',
] as const;

type Join = (typeof JOINS)[number];
type TableForm = Join | 'copy' | 'map' | 'filter' | 'chain';

export interface Window {
  readonly kind: 'tumbling' | 'hopping' | 'session';
  readonly size: number;
  readonly every?: number;
  readonly grace: number;
  readonly emit: 'final' | 'running';
}

interface Aggregation {
  readonly step: 'groupBy' | 'groupByKey';
  readonly form: (typeof SUMS)[number];
  readonly window?: Window;
}

export type Topology = { readonly tombstones?: boolean } & (
  | Aggregation
  | { readonly step: (typeof SIMPLE_STEPS)[number] | 'merge' | 'process' }
  | { readonly step: 'table'; readonly form: TableForm }
  | { readonly step: 'lookup'; readonly form: 'join' | 'leftJoin' }
  | {
      readonly step: 'within';
      readonly form: Join;
      readonly before: number;
      readonly after: number;
      readonly grace: number;
    }
);

export function build(app: StreamsApp, topology: Topology): Stream<string | number | null> {
  if (topology.step === 'table') return table(app, topology.form).toStream();
  const options = { tombstones: topology.tombstones ?? false };
  const a = app.stream<string>('a', options);
  switch (topology.step) {
    case 'copy':
      return a;
    case 'map':
      return a.map((value, { key }) => `${key}:${value}`);
    case 'mapAsync':
      return a.mapAsync(async (value, { key }) => `${key}:${value}`);
    case 'filter':
      return a.filter(isEven);
    case 'flatMap':
      return a.flatMap((value) => [`${value}x`, `${value}y`].slice(0, Number(value) % 3));
    case 'keyBy':
      return a.keyBy(newKey);
    case 'merge':
      return a.merge(app.stream<string>('b', options));
    case 'branch':
      return Object.entries(a.branch({ even: isEven, third: (value) => Number(value) % 3 === 0 }))
        .map(([name, branch]) => branch.map((value) => `${value} is-${name}`))
        .reduce((all, branch) => all.merge(branch));
    case 'toTable':
      return a.keyBy(newKey).toTable('rows').toStream();
    case 'process':
      return a.process('reminders', REMINDERS);
    case 'groupByKey':
      return aggregate(a.groupByKey(), topology);
    case 'groupBy':
      return aggregate(a.groupBy(newKey), topology);
    case 'lookup': {
      const b = app.table<string>('b');
      return topology.form === 'join' ? a.join(b, pair) : a.leftJoin(b, pair);
    }
    case 'within': {
      const { form, before, after, grace } = topology;
      const join: typeof a.outerJoin = a[form].bind(a);
      return join('pairs', app.stream<string>('b'), within({ before, after }, { grace }), pair);
    }
  }
}

function table(app: StreamsApp, form: TableForm): Table<string> {
  const a = app.table<string>('a');
  if (form === 'copy') return a;
  if (form === 'map') return a.map((value, { key }) => `${key}:${value}`);
  if (form === 'filter') return a.filter(isEven);
  const b = app.table<string>('b');
  if (form === 'chain')
    return a.filter(isEven).outerJoin(b, pair).join(app.table<string>('c'), pair);
  return a[form](b, pair);
}

function aggregate(
  grouped: Grouped<string, string>,
  { form, window }: Aggregation,
): Stream<string | number | null> {
  if (window === undefined) {
    if (form === 'count') return grouped.count('sums').toStream();
    return (
      form === 'reduce' ? grouped.reduce('sums', reduce) : grouped.aggregate('sums', CONCAT)
    ).toStream();
  }
  const { kind, size, every = size, ...options } = window;
  const windows =
    kind === 'session'
      ? grouped.window(session(size, options))
      : grouped.window(
          kind === 'tumbling' ? tumbling(size, options) : hopping(size, { every, ...options }),
        );
  const sums =
    form === 'count'
      ? windows.count('sums')
      : form === 'reduce'
        ? windows.reduce('sums', reduce)
        : windows.aggregate('sums', CONCAT);
  return sums.map(({ start, end, value }) => `${start} ${end} ${value}`);
}

const isEven = (value: string): boolean => Number(value) % 2 === 0;
const newKey = (value: string): string => `k${Number(value) % 3}`;
const pair = (left = 'null', right = 'null'): string => `${left}&${right}`;

// Sums are texts, which show each record and the order of adding.
const reduce = (sum: string, value: string): string => `${sum}+${value}`;
const CONCAT = {
  initial: () => '',
  add: (sum: string, value: string, { key }: { key: string }) => sum + key + value,
  merge: (earlier: string, later: string) => earlier + later,
};

/** Each record sets a timer, and an even one clears the one before. */
const REMINDERS: KeyedProcessor<string, string, number, string> = {
  onRecord(value, step) {
    if (step.key.startsWith('tick')) return;
    if (step.state !== undefined && isEven(value)) step.clearTimer(step.state);
    step.emit(`record ${step.state ?? null}`);
    step.state = step.timestamp + 60;
    step.setTimer(step.state);
  },
  onTimer(step) {
    step.emit(`timer ${step.state ?? null}`);
    step.state = undefined;
  },
};
