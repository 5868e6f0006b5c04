/**
 * Logs which record the application is stuck on; brokers see only that commits have stopped. It
 * samples the records in progress every few seconds, which is cheaper than a timer per record.
 */
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import type { HandlerHealthReport, StuckHandlerRecord } from '../handlers/handler-state.ts';
import { SLOW_CALL_MS } from '../health/hanging-call-tracker.ts';
import type { ConsumerOwnedPartition } from './ownership.ts';

/** A record or batch that the application is processing, in a handler or a for-await loop. */
export interface RecordsBeingHandled<Partition = ConsumerOwnedPartition> {
  /** Identifies this record or batch from one periodic check to the next. For a handler, it is the first record. */
  readonly id: object;
  readonly ownership: Partition;
  readonly offset: number;
  readonly lastOffset: number;
  /** The number of records, if they are not all from `offset` to `lastOffset`. */
  readonly count?: number;
}

export class SlowRecordMonitor {
  /** Whether handlers have a `timeoutMs`. If so, none is reported as hanging. */
  hasTimeout = false;
  /** What processes the records: a for-await loop, or a handler of `run`. */
  call: 'handler' | 'loop' = 'loop';
  readonly #group: string;
  readonly #ports: Pick<InjectableIoPorts, 'clock' | 'logger'>;
  /** When a periodic check first found each record or batch being processed, in monotonic ms. */
  readonly #sinceMs = new WeakMap<object, number>();
  readonly #logged = new WeakSet<object>();

  constructor(group: string, ports: Pick<InjectableIoPorts, 'clock' | 'logger'>) {
    this.#group = group;
    this.#ports = ports;
  }

  /** Warns of records that have been in progress for at least `SLOW_CALL_MS`, and returns their ids. */
  check(busy: readonly RecordsBeingHandled<TopicPartition>[]): ReadonlySet<object> {
    const slow = busy.filter(({ id }) => this.#busyMs(id) >= SLOW_CALL_MS);
    for (const { id, ownership, offset, lastOffset } of slow) {
      if (this.hasTimeout || this.#logged.has(id)) continue;
      this.#logged.add(id);
      this.#ports.logger.warn('processing a record takes long: check whether your code hangs', {
        group: this.#group,
        topic: ownership.topic,
        partition: ownership.partition,
        offset,
        ...(lastOffset === offset ? {} : { lastOffset }),
        busyMs: this.#busyMs(id),
      });
    }
    return new Set(slow.map(({ id }) => id));
  }

  /** Returns the state of the `busy` records, with the application's `other` troubles. */
  stateOf(
    busy: readonly RecordsBeingHandled<TopicPartition>[],
    other: StuckHandlerRecord[],
  ): HandlerHealthReport {
    const { call } = this;
    let oldestMs: number | undefined;
    const hanging = busy.flatMap(({ id, ownership: { topic, partition }, offset }) => {
      const forMs = this.#busyMs(id);
      oldestMs = Math.max(oldestMs ?? 0, forMs);
      if (this.hasTimeout || forMs < SLOW_CALL_MS) return [];
      return { kind: 'hanging', call, topic, partition, offset, forMs } as const;
    });
    return { running: busy.length, troubles: [...hanging, ...other], oldestMs };
  }

  /** Notes that an attempt has failed, so that the next one is timed by itself. Returns how long it took. */
  attemptEnded(id: object): number {
    const busyMs = this.#busyMs(id);
    this.#sinceMs.delete(id);
    return busyMs;
  }

  #busyMs(id: object): number {
    const nowMs = this.#ports.clock.monotonicMs();
    const sinceMs = this.#sinceMs.getOrInsert(id, nowMs);
    return Math.round(nowMs - sinceMs);
  }
}

export const recordsBeingHandledText = ({
  ownership: { name },
  offset,
  lastOffset,
}: RecordsBeingHandled): string =>
  `${name} at ${lastOffset === offset ? `offset ${offset}` : `offsets ${offset} to ${lastOffset}`}`;
