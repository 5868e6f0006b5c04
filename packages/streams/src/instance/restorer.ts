/**
 * Restores local state stores from their changelog topics. Start only after fetching the task's
 * committed offsets: from then on, the partition's previous owner can commit no more changes.
 */
import { assert } from '@relevo/base/assert';
import { Semaphore } from '@relevo/base/semaphore';
import { RelevoError, serializers } from '@relevo/client';
import type { Relevo } from '@relevo/client';
import { ioPortsOfClient } from '@relevo/client/internal';
import type { StreamsWorkCounters } from '../metrics.ts';
import type {
  StateStoreWrite,
  ChangelogPosition,
  LocalStateStore,
  StateStoreBackend,
} from '../state/local-store.ts';
import { topologyError } from '../topology/graph.ts';
import type { TopologyDeployment } from './deployment.ts';
import type { ExistingTopologyTopic } from './topic-settings.ts';

const AT_ONCE_MAX = 4;
const BUFFER_BYTES = 4 * 1024 * 1024;
/** The size of one write to the local store. Each change counts with an overhead of `CHANGE_BYTES`. */
const WRITE_BYTES = 2 * 1024 * 1024;
const CHANGE_BYTES = 100;

interface Restore {
  readonly topic: string;
  readonly partition: number;
  readonly until: number;
  position: ChangelogPosition;
}

export class StoreRestorer {
  /** When any store last got records, in monotonic ms. */
  lastProgressMs: number = -Infinity;
  readonly #relevo: Relevo;
  readonly #topics: TopologyDeployment['topics'];
  readonly #storage: StateStoreBackend;
  readonly #counters: StreamsWorkCounters;
  readonly #turns = new Semaphore(AT_ONCE_MAX);
  readonly #running = new Set<Restore>();

  constructor(
    relevo: Relevo,
    { topics }: TopologyDeployment,
    storage: StateStoreBackend,
    counters: StreamsWorkCounters,
  ) {
    this.#relevo = relevo;
    this.#topics = topics;
    this.#storage = storage;
    this.#counters = counters;
  }

  get remaining(): number {
    return [...this.#running].reduce(
      (sum, { until, position }) => sum + until - position.offset,
      0,
    );
  }

  localStore(changelog: string, partition: number): LocalStateStore {
    return this.#storage.open(this.#topic(changelog).id, partition);
  }

  release(changelog: string, partition: number): void {
    this.#storage.release(this.#topic(changelog).id, partition);
  }

  async restore(topic: string, partition: number, signal: AbortSignal): Promise<void> {
    const store = this.localStore(topic, partition);
    const startedMs = Date.now();
    const [end] = await this.#relevo.admin.listOffsets({ topic, partitions: [partition], signal });
    assert(end !== undefined, 'the partition that was asked for has an end');
    const until = end.offset;
    let position = store.position();
    // If the local store is long out of date, compaction may have removed tombstones that it has
    // not applied. A store that lacks only the changelog's last offset is not out of date, because
    // that offset holds a transaction marker.
    const mayMissDeletions = ({ offset, currentMs }: ChangelogPosition): boolean =>
      offset + 1 < until && startedMs - currentMs > this.#topic(topic).tombstoneRetentionMs / 2;
    if (position === undefined || position.offset > until || mayMissDeletions(position)) {
      await store.clear();
      position = { offset: 0, currentMs: startedMs };
    }
    const restore = { topic, partition, until, position };
    this.#running.add(restore);
    try {
      const rest =
        position.offset < until
          ? await this.#turns.runEagerly(() => this.#read(restore, store, signal))
          : [];
      await store.write(rest, { offset: until, currentMs: startedMs });
    } catch (error) {
      if (!(error instanceof RelevoError) || error.code !== 'OFFSET_OUT_OF_RANGE') throw error;
      throw topologyError(
        `records of ${topic}-${partition} were deleted, so the store cannot be restored; give it a new name, or compute everything anew with relevo streams reset`,
      );
    } finally {
      this.#running.delete(restore);
    }
  }

  /** Reads the changelog into the store. Returns the last changes, which the caller must still write. */
  async #read(
    restore: Restore,
    store: LocalStateStore,
    signal: AbortSignal,
  ): Promise<StateStoreWrite[]> {
    const {
      topic,
      partition,
      until,
      position: { offset, currentMs },
    } = restore;
    const partitions = [{ topic, partition, from: { offset }, until }];
    const consumer = this.#relevo.consumer({
      partitions,
      key: serializers.string,
      value: serializers.string,
      bufferBytes: BUFFER_BYTES,
      signal,
    });
    let changes: StateStoreWrite[] = [];
    let bytes = 0;
    for await (const records of consumer.batches()) {
      this.#counters.recordsRestored += records.length;
      this.lastProgressMs = ioPortsOfClient(this.#relevo).clock.monotonicMs();
      for (const { key, value, offset: at } of records) {
        changes.push({ key: key ?? '', value });
        bytes += CHANGE_BYTES + (key?.length ?? 0) + (value?.length ?? 0);
        if (bytes < WRITE_BYTES) continue;
        restore.position = { offset: at + 1, currentMs };
        await store.write(changes, restore.position);
        changes = [];
        bytes = 0;
      }
    }
    // If the loop ended before the changelog's end offset, the client must have been closed.
    if (consumer.position(restore) !== until)
      throw new RelevoError('CLOSED', 'the client is closed');
    return changes;
  }

  #topic(changelog: string): ExistingTopologyTopic {
    const topic = this.#topics.get(changelog);
    assert(topic !== undefined, 'each changelog is deployed');
    return topic;
  }
}
