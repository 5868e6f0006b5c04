/** Compares the outputs and the stores of two runs of a topology. */
import type { StoreLayout } from '../operators/operator.ts';
import type { MemoryTopicRecord } from './memory-topics.ts';
import type { TopologySimulation } from './simulation.ts';

const SHOWN_LENGTH_MAX = 500;
/** The placeholder for a deleted entry. No encoded value equals this text. */
const DELETED = 'no value';

export class TopologyRunComparison {
  readonly #clean: TopologySimulation;
  readonly #other: TopologySimulation;
  readonly #hasSameClock: boolean;
  /** How many records of each topic have already been compared between the two test runs. */
  readonly #compared = new Map<readonly MemoryTopicRecord[], number>();
  /** The contents of each state store at the last comparison, when both test runs still matched. */
  readonly #lastEqualStores = new Map<string, Map<string, string>>();

  /** Timestamps are compared only with `hasSameClock`, because some outputs are stamped with the current time. */
  constructor(
    clean: TopologySimulation,
    other: TopologySimulation,
    options: { readonly hasSameClock: boolean },
  ) {
    this.#clean = clean;
    this.#other = other;
    this.#hasSameClock = options.hasSameClock;
  }

  /** Throws at the first difference in what was written since the last call. */
  check(): void {
    const { topics, graph } = this.#clean.plan;
    for (const [topic, { role }] of topics) if (role === 'output') this.#compareOutput(topic);
    for (const { store, layout } of graph.steps)
      if (store !== undefined && layout !== undefined) this.#compareStore(store, layout);
  }

  #compareOutput(topic: string): void {
    const expected = this.#newRecords(this.#clean, topic);
    const actual = this.#newRecords(this.#other, topic);
    const missing = firstNotIn(expected, actual, this.#hasSameClock);
    const extra = firstNotIn(actual, expected, this.#hasSameClock);
    if (missing ?? extra)
      throw new Error(`topic "${topic}" got ${shown(extra)} in place of ${shown(missing)}`);
  }

  /** Compares a state store between two test runs. Only final values count, as the runs commit at different times. */
  #compareStore(store: string, layout: StoreLayout): void {
    const changelog = this.#clean.plan.graph.internalTopic(store, 'changelog');
    const expected = lastValues(this.#newRecords(this.#clean, changelog));
    const actual = lastValues(this.#newRecords(this.#other, changelog));
    const agreed = this.#lastEqualStores.getOrInsertComputed(store, () => new Map());
    for (const key of new Set([...expected.keys(), ...actual.keys()])) {
      if (layout.kind === 'windows' && layout.isIncidental?.(key)) continue;
      const before = agreed.get(key) ?? DELETED;
      const wanted = expected.get(key) ?? before;
      const found = actual.get(key) ?? before;
      if (found !== wanted)
        throw new Error(
          `the entry "${cut(key)}" of store "${store}" has ${cut(found)} in place of ${cut(wanted)}`,
        );
      agreed.set(key, wanted);
    }
  }

  #newRecords(simulation: TopologySimulation, topic: string): MemoryTopicRecord[] {
    const { records } = simulation.topic(topic);
    const added = records.slice(this.#compared.get(records));
    this.#compared.set(records, records.length);
    return added;
  }
}

const lastValues = (changes: readonly MemoryTopicRecord[]): Map<string, string> =>
  new Map(changes.map(({ key, value }) => [String(key), String(value ?? DELETED)]));

const cut = (text: string): string => text.slice(0, SHOWN_LENGTH_MAX);

const shown = (record: MemoryTopicRecord | undefined): string =>
  record
    ? `${cut(String(record.value))} (key ${cut(String(record.key))}, timestamp ${record.timestamp})`
    : 'no record';

/** Returns the first of `records` that has no equal record in `others`, regardless of their order. */
function firstNotIn(
  records: readonly MemoryTopicRecord[],
  others: readonly MemoryTopicRecord[],
  withTimestamps: boolean,
): MemoryTopicRecord | undefined {
  const textOf = ({ key, value, timestamp }: MemoryTopicRecord): string =>
    `${withTimestamps ? timestamp : ''} ${key?.toString('base64')} ${value?.toString('base64')}`;
  const counts = new Map<string, number>();
  for (const text of others.map(textOf)) counts.set(text, (counts.get(text) ?? 0) + 1);
  return records.find((record) => {
    const left = counts.get(textOf(record)) ?? 0;
    counts.set(textOf(record), left - 1);
    return left === 0;
  });
}
