/**
 * Stores how long each queue with a rate limit must wait for its next permit, for the next share
 * coordinator. Brokers' clocks may differ, so a record holds the remaining time instead of a date.
 * It is rewritten as that time runs down, and deleted at zero.
 */
import {
  decodeCoordinatorRecordKey,
  coordinatorRecordType,
} from '@relevo/kafka-protocol/coordinator-record';
import { sharePermitWaitRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import { encodeCoordinatorRecord } from '../record-of.ts';
import type { CoordinatorRecord } from '../shard.ts';
import { decodeShareRecordValue } from './share-states.ts';

/** How often a remaining wait is stored again. A new coordinator repeats at most this much of it. */
const REWRITE_MS = 10_000;
const REWRITES_AT_ONCE_MAX = 1_000;

export class QueueRateLimitWaits {
  /** Each queue's stored wait, and the monotonic time from which it counts. The oldest comes first. */
  readonly #waits = new Map<string, { readonly waitMs: number; sinceMs: number }>();
  /** When the last record was made. `replay` follows at once, and has no clock of its own. */
  #writtenMs = 0;

  get count(): number {
    return this.#waits.size;
  }

  get nextRewriteMs(): number {
    const [oldest] = this.#waits.values();
    return (oldest?.sinceMs ?? Infinity) + REWRITE_MS;
  }

  remainingMs(group: string, nowMs: number): number {
    const wait = this.#waits.get(group);
    return wait === undefined ? 0 : Math.max(0, wait.sinceMs + wait.waitMs - nowMs);
  }

  /** Returns the records that store a queue's wait, or that delete it if `waitMs` is not positive. */
  write(groupId: string, waitMs: number, nowMs: number): CoordinatorRecord[] {
    this.#writtenMs = nowMs;
    if (waitMs <= 0 && !this.#waits.has(groupId)) return [];
    const value = waitMs > 0 ? { waitMs: Math.ceil(waitMs) } : undefined;
    return [encodeCoordinatorRecord(sharePermitWaitRecord, { groupId }, value)];
  }

  rewrite(nowMs: number): CoordinatorRecord[] {
    const records: CoordinatorRecord[] = [];
    for (const [group, { sinceMs }] of this.#waits) {
      if (nowMs < sinceMs + REWRITE_MS || records.length === REWRITES_AT_ONCE_MAX) break;
      records.push(...this.write(group, this.remainingMs(group, nowMs), nowMs));
    }
    return records;
  }

  replay(record: CoordinatorRecord): void {
    if (coordinatorRecordType(record.key) !== sharePermitWaitRecord.type) return;
    const { groupId } = decodeCoordinatorRecordKey(sharePermitWaitRecord, record.key);
    const value = decodeShareRecordValue(sharePermitWaitRecord, record);
    this.#waits.delete(groupId);
    if (value) this.#waits.set(groupId, { waitMs: value.waitMs, sinceMs: this.#writtenMs });
  }

  /** Resumes the waits that were read from the log. */
  loaded(nowMs: number): void {
    for (const wait of this.#waits.values()) wait.sinceMs = nowMs;
  }
}
