/**
 * Logs which record the application is stuck on; brokers see only that commits have stopped. It
 * samples the records in progress every few seconds, which is cheaper than a timer per record.
 */
import type { Ports } from '@relevo/base/ports';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import type { HandlerTrouble } from '../handlers/handler-state.ts';
import { SLOW_MS } from '../health/pending-calls.ts';
import type { Ownership } from './ownership.ts';

/** A record or batch that the application is processing, in a handler or a for-await loop. */
export interface BusyRecords<Partition = Ownership> {
  /** Identifies this record or batch from one periodic check to the next. For a handler, it is the first record. */
  readonly id: object;
  readonly ownership: Partition;
  readonly offset: number;
  readonly lastOffset: number;
}

export class SlowRecords {
  /** Whether handlers have a `timeoutMs`. If so, none is reported as hanging. */
  hasTimeout = false;
  readonly #group: string;
  readonly #ports: Pick<Ports, 'clock' | 'logger'>;
  /** When a periodic check first found each record or batch being processed, in monotonic ms. */
  readonly #sinceMs = new WeakMap<object, number>();
  readonly #logged = new WeakSet<object>();

  constructor(group: string, ports: Pick<Ports, 'clock' | 'logger'>) {
    this.#group = group;
    this.#ports = ports;
  }

  /** Warns of records that have been in progress for at least `SLOW_MS`, and returns their ids. */
  check(busy: readonly BusyRecords<TopicPartition>[]): ReadonlySet<object> {
    const slow = busy.filter(({ id }) => this.#busyMs(id) >= SLOW_MS);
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

  troubles(busy: readonly BusyRecords<TopicPartition>[]): HandlerTrouble[] {
    if (this.hasTimeout) return [];
    return busy.flatMap(({ id, ownership: { topic, partition }, offset }) => {
      const forMs = this.#busyMs(id);
      return forMs < SLOW_MS ? [] : { kind: 'hanging', topic, partition, offset, forMs };
    });
  }

  #busyMs(id: object): number {
    const nowMs = this.#ports.clock.monotonicMs();
    const sinceMs = this.#sinceMs.get(id) ?? nowMs;
    this.#sinceMs.set(id, sinceMs);
    return Math.round(nowMs - sinceMs);
  }
}

export const busyText = ({ ownership: { name }, offset, lastOffset }: BusyRecords): string =>
  `${name} at ${lastOffset === offset ? `offset ${offset}` : `offsets ${offset} to ${lastOffset}`}`;
