/** Judges what Kafka's Java consumer has read from the source of a mirror and from its copy. */
import { checkCopy, type CopyAnomalies } from './copy-checker.ts';

export interface Read {
  readonly offset: number;
  readonly key: string;
  readonly value: string | null;
  /** The record's timestamp, its type, and the headers. */
  readonly details: string;
}

export interface Log {
  readonly start: number;
  readonly end: number;
  readonly records: readonly Read[];
}

/** The keys are `topic/partition`. */
export type Logs = Readonly<Record<string, Log>>;

const isCompacted = (name: string): boolean => /-(prices|stock|changelog)\//.test(name);

export const recordsOf = (logs: Logs, topic: string): Read[] =>
  Object.entries(logs).flatMap(([name, log]) => (name.startsWith(`${topic}/`) ? log.records : []));

/**
 * Each side compacts by itself, so compacted logs must agree in shared offsets and in each key's last value. Compaction also
 * removes aborted records, so only those in `committed` (the reads of both sides with read_committed) count as last values.
 */
export function compareLogs(source: Logs, copy: Logs, committed = [source, copy]): string[] {
  return Object.keys({ ...source, ...copy }).flatMap((name) => {
    if (!(name in source && name in copy)) return [`${name} is only on one side`];
    const differences = <Key>(what: string, entriesOf: (log: Log) => [Key, unknown][]) => {
      const [there, here] = [source, copy].map((logs) => new Map(entriesOf(logs[name])));
      const keys = [...new Set([...there.keys(), ...here.keys()])];
      const mayLack = what === 'offset' && isCompacted(name);
      return keys.flatMap((key) => {
        const [expected, seen] = [there, here].map((side) => JSON.stringify(side.get(key)));
        if (expected === seen || (mayLack && !(there.has(key) && here.has(key)))) return [];
        return [`${name}, ${what} ${String(key)}: ${seen} instead of ${expected}`];
      });
    };
    const valid = new Set(committed.flatMap((logs) => logs[name].records.map((at) => at.offset)));
    const lastValues = ({ records }: Log): [string, unknown][] =>
      records
        .filter(({ offset }) => valid.has(offset))
        .map((at) => [at.key, at.value ?? undefined]);
    return [
      ...differences('log', ({ start, end }) => Object.entries({ start, end })),
      ...differences('offset', ({ records }) => records.map((record) => [record.offset, record])),
      ...(isCompacted(name) ? differences('key', lastValues) : []),
    ];
  });
}

/** The Streams application writes `count:order`. Each order must come once, and each key must count from 1 without a gap. */
export function checkCounts(orders: readonly Read[], output: readonly Read[]): CopyAnomalies {
  const counts = new Map<string, number>();
  const reordered: string[] = [];
  const counted = output.map(({ key, value }) => {
    const [count, order] = String(value).split(':');
    const previous = counts.get(key) ?? 0;
    if (Number(count) !== previous + 1) reordered.push(`${value} follows ${previous}`);
    counts.set(key, Number(count));
    return { key, value: order };
  });
  const grouped = orders.map(({ value }) => ({ key: String(value).slice(0, 2), value }));
  return { ...checkCopy(grouped, counted), reordered };
}
