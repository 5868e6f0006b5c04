/** Queries state stores by key or by range. A range scan is not atomic: it may see commits made while it runs. */
import { checkOptionNames, invalidArgument } from '@relevo/client/internal';
import type {
  KeyBounds,
  KeyLocation,
  KeyValueStore,
  TimeBounds,
  WindowStore,
  Windowed,
} from './api.ts';
import { applyStoreDeserializer } from './codec.ts';
import type {
  EventTimeRange,
  KeyValueStoreLayout,
  WindowStoreLayout,
} from './operators/operator.ts';
import type { KeyRange, ReadableStore } from './state/local-store.ts';
import { topologyError } from './topology/graph.ts';
import { JS_DATE_MAX_MS, checkedTimestamp, decodeStoredValue, recordKeyToText } from './values.ts';

export interface QueryableStorePartitions {
  readonly wallMs: number;
  local(): readonly number[];
  partitionOf(key: string): number;
  /** Throws if this instance does not have the partition's current state. */
  store(partition: number): ReadableStore;
  locate(partition: number): Promise<KeyLocation>;
}

type Entry<Value = unknown> = readonly [key: string, value: Value];

class StoreQueries<Layout> {
  protected readonly layout: Layout;
  protected readonly open: () => Promise<QueryableStorePartitions>;

  constructor(layout: Layout, open: () => Promise<QueryableStorePartitions>) {
    this.layout = layout;
    this.open = open;
  }

  async locate(key: string): Promise<KeyLocation> {
    const partitions = await this.open();
    return partitions.locate(partitions.partitionOf(checkedKey(key)));
  }
}

export class KeyValueStoreQueries
  extends StoreQueries<KeyValueStoreLayout>
  implements KeyValueStore<unknown>
{
  async get(given: string): Promise<unknown> {
    const partitions = await this.open();
    const key = checkedKey(given);
    const store = partitions.store(partitions.partitionOf(key));
    return applyStoreDeserializer(this.layout.codec, read(store, this.layout.prefix + key));
  }

  async *entries(): AsyncGenerator<Entry> {
    const partitions = await this.open();
    for (const partition of partitions.local()) yield* this.#rows(partitions, partition, {});
  }

  async *range(bounds: KeyBounds = {}): AsyncGenerator<Entry> {
    checkOptionNames('range of keys', bounds, { from: true, to: true, prefix: true });
    for (const [name, key = ''] of Object.entries(bounds))
      if (typeof key !== 'string')
        throw invalidArgument(name, 'a string, as keys compare as text', key);
    const partitions = await this.open();
    yield* merged(partitions.local().map((partition) => this.#rows(partitions, partition, bounds)));
  }

  async *#rows(
    partitions: QueryableStorePartitions,
    partition: number,
    { from = '', to, prefix = '' }: KeyBounds,
  ): AsyncGenerator<Entry> {
    const { prefix: base, codec } = this.layout;
    const after = base + (from > prefix ? from : prefix);
    let before = afterPrefix(base + prefix);
    if (to !== undefined && (before === undefined || base + to < before)) before = base + to;
    if (before !== undefined && before <= after) return;
    // Read the lower bound separately, because a scan excludes it.
    const first = read(partitions.store(partition), after);
    if (first !== undefined) yield [after.slice(base.length), applyStoreDeserializer(codec, first)];
    const range = before === undefined ? { after } : { after, before };
    for await (const [entry, value] of scan(partitions, partition, range))
      yield [entry.slice(base.length), applyStoreDeserializer(codec, value)];
  }
}

export class WindowStoreQueries
  extends StoreQueries<WindowStoreLayout>
  implements WindowStore<unknown>
{
  async get(key: string, time?: number | Date): Promise<Windowed<unknown>[]> {
    const partitions = await this.open();
    const timeMs = checkedTimestamp('the time', time ?? partitions.wallMs);
    const { gapMs } = this.layout;
    const period = { fromMs: Math.max(0, timeMs - gapMs), toMs: timeMs + gapMs + 1 };
    return this.#find(partitions, checkedKey(key), period);
  }

  async range(key: string, times: TimeBounds = {}): Promise<Windowed<unknown>[]> {
    return this.#find(await this.open(), checkedKey(key), periodOf(times));
  }

  async *entries(times: TimeBounds = {}): AsyncGenerator<Entry<Windowed<unknown>>> {
    const period = periodOf(times);
    const partitions = await this.open();
    for (const partition of partitions.local()) {
      for await (const window of this.#scan(partitions, partition, period))
        if (this.#overlaps(window, period)) yield [window.key, this.#unpacked(window)];
    }
  }

  async #find(
    partitions: QueryableStorePartitions,
    key: string,
    period: EventTimeRange,
  ): Promise<Windowed<unknown>[]> {
    const partition = partitions.partitionOf(key);
    const store = partitions.store(partition);
    let found = this.layout.find((entry) => read(store, entry), key, period);
    if (found === undefined) {
      found = [];
      for await (const window of this.#scan(partitions, partition, period, key))
        if (window.key === key) found.push(window);
    }
    // Remove duplicates: a window that closes during the scan is found both as open and as closed.
    return [...new Map(found.map((window) => [window.start, window])).values()]
      .filter((window) => this.#overlaps(window, period))
      .sort((a, b) => a.start - b.start)
      .map((window) => this.#unpacked(window));
  }

  async *#scan(
    partitions: QueryableStorePartitions,
    partition: number,
    period: EventTimeRange,
    suffix = '',
  ): AsyncGenerator<Windowed<unknown>> {
    for (const range of this.layout.ranges(period)) {
      for await (const [entry, value] of scan(partitions, partition, range, suffix))
        yield* this.layout.windowsIn(entry, value);
    }
  }

  #overlaps(window: Windowed<unknown>, period: EventTimeRange): boolean {
    return period.fromMs < period.toMs && this.layout.overlaps(window, period);
  }

  #unpacked(window: Windowed<unknown>): Windowed<unknown> {
    return { ...window, value: applyStoreDeserializer(this.layout.codec, window.value) };
  }
}

/** Reads the entries in the range whose keys end with `suffix`. */
async function* scan(
  partitions: QueryableStorePartitions,
  partition: number,
  range: KeyRange,
  suffix = '',
): AsyncGenerator<Entry> {
  for (let rest = range; ;) {
    const store = partitions.store(partition);
    const keys = await store.keys(rest, store.keysInMemoryMax);
    for (const key of keys) {
      const value = key.endsWith(suffix) ? read(store, key) : undefined;
      if (value !== undefined) yield [key, value];
    }
    const after = keys.at(-1);
    if (after === undefined) return;
    rest = { ...range, after };
  }
}

async function* merged(sources: readonly AsyncGenerator<Entry>[]): AsyncGenerator<Entry> {
  const heads: { readonly entry: Entry; readonly source: AsyncGenerator<Entry> }[] = [];
  const pull = async (source: AsyncGenerator<Entry>): Promise<void> => {
    const next = await source.next();
    if (next.done) return;
    const at = heads.findLastIndex(({ entry }) => entry[0] < next.value[0]) + 1;
    heads.splice(at, 0, { entry: next.value, source });
  };
  for (const source of sources) await pull(source);
  for (let head = heads.shift(); head !== undefined; head = heads.shift()) {
    yield head.entry;
    await pull(head.source);
  }
}

/** Returns the exclusive upper bound of all keys that start with `prefix`, such as "ac" for "ab". */
function afterPrefix(prefix: string): string | undefined {
  let at = prefix.length - 1;
  while (prefix[at] === '\uffff') at--;
  return at < 0 ? undefined : prefix.slice(0, at) + String.fromCharCode(prefix.charCodeAt(at) + 1);
}

function periodOf(times: TimeBounds): EventTimeRange {
  checkOptionNames('range of times', times, { from: true, to: true });
  const { from = 0, to = Infinity } = times;
  return {
    fromMs: checkedTimestamp('from', from),
    toMs: to === Infinity ? JS_DATE_MAX_MS + 1 : checkedTimestamp('to', to),
  };
}

function checkedKey(key: unknown): string {
  const text = recordKeyToText(key);
  if (text === null) throw topologyError('a query needs a key');
  return text;
}

function read(store: ReadableStore, key: string): unknown {
  const text = store.get(key);
  return text === undefined ? undefined : decodeStoredValue(text);
}
