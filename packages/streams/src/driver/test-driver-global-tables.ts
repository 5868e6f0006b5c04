/** The global tables in the test driver. They read their topics to the end each time before a task runs. */
import { assert } from '@relevo/base/assert';
import type { StreamsWorkCounters } from '../metrics.ts';
import { GlobalTableStore } from '../state/global-store.ts';
import type { TopologyPlan } from '../topology/plan.ts';
import { MemoryTopic } from './memory-topics.ts';

export class TestDriverGlobalTables {
  readonly #tables = new Map<
    string,
    { store: GlobalTableStore; topic: MemoryTopic; applied: number }
  >();

  /** Creates a store for each global table, and adds the table's topic to `topics` if it is missing. */
  constructor(
    { graph, globalPartitions }: TopologyPlan,
    topics: Map<string, MemoryTopic>,
    counters: StreamsWorkCounters,
  ) {
    for (const source of graph.globalTables) {
      const topic =
        topics.get(source.topic) ??
        new MemoryTopic(source.topic, globalPartitions.get(source.topic) ?? 1);
      topics.set(source.topic, topic);
      const store = new GlobalTableStore(source, { settings: graph.settings, counters, warn() {} });
      store.isLoaded = true;
      this.#tables.set(source.name, { store, topic, applied: 0 });
    }
  }

  store(name: string): GlobalTableStore {
    const table = this.#tables.get(name);
    assert(table !== undefined, 'each global table has a store');
    return table.store;
  }

  async catchUp(): Promise<void> {
    for (const table of this.#tables.values()) {
      await table.store.apply(table.topic.records.slice(table.applied));
      table.applied = table.topic.records.length;
    }
  }
}
