/**
 * Warns of records that the application does not finish. Brokers see only commits, so they cannot tell such a record from
 * those that wait for it in other partitions. The check runs after each heartbeat, so records need no timer or timestamp.
 */
import type { Ports } from '@relevo/base/ports';
import type { Ownership } from './ownership.ts';

/** A record or a batch that a handler or a loop works on. */
export interface BusyRecords {
  /** An object that stays the same while the work lasts. For a handler, it is the first record. */
  readonly id: object;
  readonly ownership: Ownership;
  readonly offset: number;
  readonly lastOffset: number;
}

/** Half of the default `group.stall.ms`, so that the log has the warning when brokers report the stall. */
const SLOW_MS = 30_000;

export class SlowRecords {
  readonly #group: string;
  readonly #ports: Pick<Ports, 'clock' | 'logger'>;
  /** When each piece of work was first seen, or Infinity once it was logged. */
  readonly #sinceMs = new WeakMap<object, number>();

  constructor(group: string, ports: Pick<Ports, 'clock' | 'logger'>) {
    this.#group = group;
    this.#ports = ports;
  }

  check(busy: readonly BusyRecords[]): void {
    for (const { id, ownership, offset, lastOffset } of busy) {
      const nowMs = this.#ports.clock.monotonicMs();
      const sinceMs = this.#sinceMs.get(id) ?? nowMs;
      const isSlow = nowMs - sinceMs >= SLOW_MS;
      this.#sinceMs.set(id, isSlow ? Infinity : sinceMs);
      if (!isSlow) continue;
      this.#ports.logger.warn('processing a record takes long: check whether your code hangs', {
        group: this.#group,
        topic: ownership.topic,
        partition: ownership.partition,
        offset,
        ...(lastOffset === offset ? {} : { lastOffset }),
        busyMs: Math.round(nowMs - sinceMs),
      });
    }
  }
}

export const busyText = ({ ownership: { name }, offset, lastOffset }: BusyRecords): string =>
  `${name} at ${lastOffset === offset ? `offset ${offset}` : `offsets ${offset} to ${lastOffset}`}`;
