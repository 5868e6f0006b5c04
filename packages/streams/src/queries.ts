/** Reads of committed state, for `app.store` and the test driver. */
import { RelevoError } from '@relevo/client/errors';
import { unknownName } from '@relevo/client/options';
import { keyedPartition } from '@relevo/client/producer/partitioner';
import type { KeyLocation, KeyValueStore, Queryable } from './api.ts';
import type { StoreLayout } from './operators/operator.ts';
import type { LocalStore } from './state/local-store.ts';
import { mistake } from './topology/graph.ts';
import type { Graph, Step } from './topology/graph.ts';
import type { Plan, Stage } from './topology/plan.ts';
import { checkedTime, decode, keyText } from './values.ts';

export interface StoreHost {
  readonly plan: Plan;
  wallMs(): number;
  /** The partitions of the stage that this instance has, also those that it is restoring. */
  partitionsOf(stage: Stage): readonly number[];
  /** Undefined: the partition is elsewhere, or not restored yet. */
  currentStore(stage: Stage, changelog: string, partition: number): LocalStore | undefined;
  locate(stage: Stage, partition: number): Promise<KeyLocation>;
}

/** Gives read access to a store, by the step that has it or by its name. */
export interface OpenStore {
  <Store>(step: Queryable<Store>): Store;
  <Value = unknown>(name: string): KeyValueStore<Value>;
}

/** `host` rejects if the application does not run. */
export const storesOf =
  (graph: Graph, host: () => Promise<StoreHost>): OpenStore =>
  (wanted: Queryable<unknown> | string) => {
    const name = typeof wanted === 'string' ? wanted : wanted?.storeName;
    if (name === undefined)
      throw mistake(
        'this step has no store; query the table or aggregation that it is computed from',
      );
    const step = graph.steps.find(({ store }) => store === name);
    if (step?.layout === undefined) {
      throw unknownName(
        'there is no store that can be queried as',
        name,
        graph.steps.flatMap(({ store, layout }) => (layout && store) ?? []),
      );
    }
    return new StoreQueries(step, step.layout, graph.internalTopic(name, 'changelog'), host);
  };

class StoreQueries implements KeyValueStore<unknown> {
  readonly #step: Step;
  readonly #layout: StoreLayout;
  readonly #changelog: string;
  readonly #host: () => Promise<StoreHost>;

  constructor(step: Step, layout: StoreLayout, changelog: string, host: () => Promise<StoreHost>) {
    this.#step = step;
    this.#layout = layout;
    this.#changelog = changelog;
    this.#host = host;
  }

  async get(key: string, time?: number): Promise<unknown> {
    const host = await this.#host();
    const store = this.#current(host, this.#partitionOf(host, key));
    return this.#layout.get(
      (entry) => read(store, entry),
      checkedKey(key),
      checkedTime('the time', time ?? host.wallMs()),
    );
  }

  async *entries(): AsyncGenerator<readonly [string, unknown]> {
    const host = await this.#host();
    for (const partition of host.partitionsOf(host.plan.stageOf(this.#step))) {
      let after: string | undefined;
      do {
        const store = this.#current(host, partition);
        const keys = await store.keys(after === undefined ? {} : { after }, store.keysInMemoryMax);
        for (const key of keys) {
          const value = read(store, key);
          if (value !== undefined) yield* this.#layout.entries(key, value);
        }
        after = keys.at(-1);
      } while (after !== undefined);
    }
  }

  async locate(key: string): Promise<KeyLocation> {
    const host = await this.#host();
    return host.locate(host.plan.stageOf(this.#step), this.#partitionOf(host, key));
  }

  #partitionOf({ plan }: StoreHost, key: string): number {
    return keyedPartition(checkedKey(key), plan.stageOf(this.#step).partitions);
  }

  #current(host: StoreHost, partition: number): LocalStore {
    const store = host.currentStore(host.plan.stageOf(this.#step), this.#changelog, partition);
    if (store !== undefined) return store;
    const message = `partition ${partition} of the store "${this.#step.store}" is at another instance, or is being restored; use locate, or try again`;
    throw new RelevoError('NOT_LEADER_OR_FOLLOWER', message);
  }
}

function checkedKey(key: unknown): string {
  const text = keyText(key);
  if (text === null) throw mistake('a query needs a key');
  return text;
}

function read(store: LocalStore, key: string): unknown {
  const text = store.get(key);
  return text === undefined ? undefined : decode(text);
}
