/** All rows of a global table, in memory. Its topic is its changelog, and it takes no part in transactions. */
import { errorMessageOf } from '@relevo/base/errors';
import { RelevoError } from '@relevo/client';
import type { Topic } from '@relevo/client';
import { isSchemaPending } from '@relevo/client/internal';
import type { SchemaRegistryClient } from '@relevo/client/internal';
import type { GlobalTableOptions, RecordInfo } from '../api.ts';
import { StateStoreCodecError, applyStoreSerializer, applyStoreDeserializer } from '../codec.ts';
import type { StateStoreCodec } from '../codec.ts';
import { deserialize } from '../deserialization.ts';
import type { RecordBytes } from '../deserialization.ts';
import { StreamRecordFailure } from '../error-policy.ts';
import { checkKeyOrder } from '../key-orders.ts';
import type { StreamsWorkCounters } from '../metrics.ts';
import type { ResolvedStreamsSettings } from '../options.ts';
import { decodeRecordKeyAndValue } from '../typed-topics.ts';
import { decodeStoredValue, encodeStoredValue } from '../values.ts';
import type { KeyRange, ReadableStore } from './local-store.ts';
import { keysInRange } from './in-memory-state-store-backend.ts';

export interface GlobalTableSource {
  readonly name: string;
  readonly topic: string;
  readonly options: GlobalTableOptions<unknown>;
  readonly codec: StateStoreCodec;
  readonly definition?: Topic;
}

export interface GlobalStoreDeps {
  readonly settings: ResolvedStreamsSettings;
  readonly counters: StreamsWorkCounters;
  readonly registry?: SchemaRegistryClient;
  readonly signal?: AbortSignal;
  warn(event: string, fields: { readonly step: string; readonly why?: string }): void;
}

type RowRecord = RecordBytes & Omit<RecordInfo, 'key'> & { readonly partition: number };

interface Row {
  /**
   * The encoded row. Undefined marks a row deleted during the initial load, so that an older record
   * from another partition cannot bring it back.
   */
  readonly text: string | undefined;
  readonly partition: number;
  readonly timestamp: number;
}

export class GlobalTableStore implements ReadableStore {
  readonly keysInMemoryMax: number = Infinity;
  readonly source: GlobalTableSource;
  /** Whether the store has all records that were in its topic when the instance started. */
  isLoaded = false;
  readonly #deps: GlobalStoreDeps;
  readonly #rows = new Map<string, Row>();

  constructor(source: GlobalTableSource, deps: GlobalStoreDeps) {
    this.source = source;
    this.#deps = deps;
  }

  lookUp(key: string): unknown {
    const text = this.get(key);
    if (text === undefined) checkKeyOrder(this, key);
    return text === undefined
      ? undefined
      : applyStoreDeserializer(this.source.codec, decodeStoredValue(text));
  }

  get(key: string): string | undefined {
    return this.#rows.get(key)?.text;
  }

  async keys(range: KeyRange, countMax: number): Promise<readonly string[]> {
    return keysInRange(this.#rows.keys(), range, countMax);
  }

  /** Applies records to the table. Rejects if a record fails and `onError` says to stop. */
  async apply(records: readonly RowRecord[]): Promise<void> {
    const { definition } = this.source;
    for (let at = 0, record = records[0]; record !== undefined; record = records[++at]) {
      try {
        const fields = definition
          ? decodeRecordKeyAndValue(definition, record, this.#deps.registry)
          : deserialize(record, this.source.options);
        const { key, value } = fields instanceof Promise ? await fields : fields;
        if (key === null) this.#skipKeylessRecord();
        else this.#set(key, value, record);
      } catch (cause) {
        if (isSchemaPending(cause)) {
          await cause.loading;
          this.#deps.signal?.throwIfAborted();
          at--;
        } else this.#applyErrorPolicy(record, cause);
      }
    }
  }

  #set(key: string, value: unknown, { partition, timestamp }: RowRecord): void {
    const old = this.#rows.get(key);
    if (old === undefined) checkKeyOrder(this, key);
    // After partitions were added, a key can have records in two of them. The higher timestamp
    // wins, so that all instances get the same row, whichever partition they read first.
    const isOutdated =
      old !== undefined &&
      old.partition !== partition &&
      (old.timestamp - timestamp || old.partition - partition) > 0;
    if (isOutdated) return;
    const text =
      value === null
        ? undefined
        : encodeStoredValue(applyStoreSerializer(this.source.codec, value));
    if (text === undefined && this.isLoaded) this.#rows.delete(key);
    else this.#rows.set(key, { text, partition, timestamp });
  }

  #skipKeylessRecord(): void {
    this.#deps.counters.recordsWithoutKey++;
    this.#deps.warn('leaving out records without a key', { step: this.source.name });
  }

  /**
   * Applies `onError` to a bad record. It writes no dead letter: every instance rereads the topic
   * at every start, and would write a duplicate.
   */
  #applyErrorPolicy(
    { partition, offset, timestamp, headers, key, value }: RowRecord,
    cause: unknown,
  ): void {
    if (cause instanceof StateStoreCodecError) throw cause;
    const { name: step, topic } = this.source;
    const failure = new StreamRecordFailure(
      { step, topic, partition, offset, timestamp, headers, key: key && String(key), value },
      new RelevoError('SERIALIZATION_FAILED', errorMessageOf(cause), { cause }),
    );
    const policy = failure.applyPolicy(this.#deps.settings);
    if (policy instanceof RelevoError) throw policy;
    this.#deps.counters.recordsFailed++;
    this.#deps.warn('skipping records that fail', { step, why: failure.description });
  }
}
