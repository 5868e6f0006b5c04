/** Fills a global table from all partitions of its topic, outside of the group, and keeps it current. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Consumer, Relevo } from '@relevo/client';
import { retryUntilAvailable } from '@relevo/client/internal';
import type { HangingCallTracker } from '@relevo/client/internal';
import type { StreamsMetrics } from '../metrics.ts';
import { GlobalTableStore } from '../state/global-store.ts';
import type { GlobalTableSource, GlobalStoreDeps } from '../state/global-store.ts';

interface ReaderDeps extends GlobalStoreDeps {
  readonly relevo: Relevo;
  readonly signal: AbortSignal;
  readonly calls: HangingCallTracker;
  fail(error: unknown): void;
}

const BUFFER_BYTES = 4 * 1024 * 1024;
const POLL_MS = 10;
const SLOW_LOAD_MS = 10_000;

export class GlobalTableReader {
  readonly store: GlobalTableStore;
  readonly #deps: ReaderDeps;
  readonly #consumer: Consumer;
  /** Resolves when the batch that was consumed last has been applied to the global table. */
  #applying: Promise<void> | undefined;

  constructor(source: GlobalTableSource, deps: ReaderDeps) {
    this.store = new GlobalTableStore(source, deps);
    this.#deps = deps;
    this.#consumer = deps.relevo.consumer({
      topics: [source.topic],
      from: 'earliest',
      bufferBytes: BUFFER_BYTES,
      signal: deps.signal,
    });
  }

  get lag(): StreamsMetrics['lag'] {
    return this.#consumer.assignment().flatMap((partition) => {
      const records = this.#consumer.lag(partition);
      return records === undefined ? [] : { ...partition, records };
    });
  }

  /** Resolves when the table is loaded, or the instance closes. Reading goes on. */
  start(): Promise<void> {
    return this.#load().catch(this.#fail);
  }

  async #load(): Promise<void> {
    const { relevo, signal } = this.#deps;
    const { topic, name: step } = this.store.source;
    const startedMs = Date.now();
    const ends = await retryUntilAvailable(relevo, { signal }, async () => {
      await this.#consumer.start();
      return relevo.admin.listOffsets({ topic, signal });
    });
    if (ends === undefined) return;
    this.#follow().catch(this.#fail);
    for (const { partition, offset } of ends) {
      while ((this.#consumer.position({ topic, partition }) ?? 0) < offset) {
        if (Date.now() - startedMs > SLOW_LOAD_MS) {
          const why = `${topic}-${partition} is long, unavailable, or has an open transaction`;
          this.#deps.warn('still loading a global table', { step, why });
        }
        await sleep(POLL_MS, undefined, { signal });
      }
    }
    await this.#applying;
    this.store.isLoaded = true;
  }

  async #follow(): Promise<void> {
    for await (const records of this.#consumer.batches()) {
      const { topic = '', partition = 0, offset = 0 } = records[0] ?? {};
      const at = { call: 'deserialize', topic, partition, offset };
      await (this.#applying = this.#deps.calls.track(at, this.store.apply(records)));
    }
  }

  readonly #fail = (error: unknown): void => {
    if (!this.#deps.signal.aborted) this.#deps.fail(error);
  };
}
