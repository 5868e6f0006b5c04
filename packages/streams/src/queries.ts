/** Implements `app.store`, which lets the user query the committed contents of a state store. */
import { RelevoError } from '@relevo/client';
import { partitionForKey, unknownOptionError } from '@relevo/client/internal';
import type { KeyLocation, KeyValueStore, Queryable } from './api.ts';
import { tableStoreLayout } from './operators/tables.ts';
import type { GlobalTableStore } from './state/global-store.ts';
import type { LocalStateStore } from './state/local-store.ts';
import { KeyValueStoreQueries, WindowStoreQueries } from './store-queries.ts';
import type { QueryableStorePartitions } from './store-queries.ts';
import { topologyError } from './topology/graph.ts';
import type { TopologyGraph, TopologyStep } from './topology/graph.ts';
import type { TopologyPlan, SubTopology } from './topology/plan.ts';

export interface StateStoreQuerySource {
  readonly plan: TopologyPlan;
  wallMs(): number;
  /** Returns the sub-topology's partitions that are assigned to this instance, including those still restoring. */
  partitionsOf(stage: SubTopology): readonly number[];
  /** Returns a partition's local store, or undefined if another instance has it or it is not restored yet. */
  currentStore(
    stage: SubTopology,
    changelog: string,
    partition: number,
  ): LocalStateStore | undefined;
  globalStore(name: string): GlobalTableStore;
  locate(stage: SubTopology, partition: number): Promise<KeyLocation>;
}

/** Opens a state store for reading. Pass the store's name, or the table or aggregation that owns the store. */
export interface StateStoreQueryOpener {
  <Store>(step: Queryable<Store>): Store;
  <Value = unknown>(name: string): KeyValueStore<Value>;
}

/** Creates the `app.store` function, which opens a state store for queries. */
export const stateStoreQueryOpenerOf =
  (graph: TopologyGraph, host: () => Promise<StateStoreQuerySource>): StateStoreQueryOpener =>
  (wanted: Queryable<unknown> | string) => {
    const name = typeof wanted === 'string' ? wanted : wanted?.storeName;
    if (name === undefined)
      throw topologyError(
        'this step has no store; query the table or aggregation that it is computed from, or store it with toStream().toTable(name)',
      );
    const table = graph.globalTables.find((each) => each.name === name);
    if (table !== undefined)
      return new KeyValueStoreQueries(tableStoreLayout(table.codec), async () =>
        globalPartition(await host(), name),
      );
    const step = graph.steps.find(({ store }) => store === name);
    if (step?.layout === undefined) {
      throw unknownOptionError(
        'there is no store that can be queried as',
        name,
        graph.steps
          .flatMap(({ store, layout }) => (layout && store) ?? [])
          .concat(graph.globalTables.map((each) => each.name)),
      );
    }
    const open = async (): Promise<QueryableStorePartitions> =>
      partitionsOf(await host(), step, name);
    // The overloads of `StateStoreQueryOpener` give the caller its store type, hence the cast.
    return step.layout.kind === 'rows'
      ? new KeyValueStoreQueries(step.layout, open)
      : (new WindowStoreQueries(step.layout, open) as never);
  };

function partitionsOf(
  host: StateStoreQuerySource,
  step: TopologyStep,
  name: string,
): QueryableStorePartitions {
  const stage = host.plan.subTopologyOf(step);
  const changelog = host.plan.graph.internalTopic(name, 'changelog');
  return {
    wallMs: host.wallMs(),
    local: () => host.partitionsOf(stage),
    partitionOf: (key) => partitionForKey(key, stage.partitions),
    locate: (partition) => host.locate(stage, partition),
    store(partition) {
      const store = host.currentStore(stage, changelog, partition);
      if (store !== undefined) return store;
      const message = `partition ${partition} of the store "${name}" is at another instance, or is being restored; use locate, or try again`;
      throw new RelevoError('NOT_LEADER_OR_FOLLOWER', message);
    },
  };
}

function globalPartition(host: StateStoreQuerySource, name: string): QueryableStorePartitions {
  const address = host.plan.graph.settings.address || undefined;
  return {
    wallMs: host.wallMs(),
    local: () => [0],
    partitionOf: () => 0,
    locate: async (partition) => ({ partition, isLocal: true, address }),
    store() {
      const store = host.globalStore(name);
      if (store.isLoaded) return store;
      const message = `the global table "${name}" is being loaded; await ready(), or try again`;
      throw new RelevoError('NOT_LEADER_OR_FOLLOWER', message);
    },
  };
}
