/**
 * Handles a producer that continues with its next sequence number after its state has expired from
 * the partition, as Kafka's clients do. If sequence 7 arrives first, sequence 6 may still be in
 * flight. Were 7 appended at once, 6 would later be dropped as a duplicate and lost (invariant I1).
 * So the first attempt is refused:
 *
 *     unknown producer, sequence 7 ──> refused: try again        all later ones are refused too
 *       an earlier batch comes     ──> refused or appended       that one is the next
 *       7 comes again, a bit later ──> appended
 *
 * This works because clients retry their oldest unacknowledged batch before any later one.
 */
import type { LeaderEpoch } from '@relevo/base/ids';
import { isSequenceBefore } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';

/**
 * When a producer returns after its state has expired, its batches are refused for this long, so
 * that any earlier batch still in flight arrives first. Some clients retry for only 300 ms.
 */
const SETTLE_MS = 250;
/** A producer's refused batch is forgotten after this time without another attempt. */
const FORGET_MS = 60_000;
/**
 * The most producers that are tracked. Above this number, the one that was seen first is forgotten.
 */
const RETURNING_PRODUCERS_MAX = 10_000;

/** Of a producer's refused batches, the one with the lowest sequence number. The producer must resend it first. */
interface Seen {
  readonly leaderEpoch: LeaderEpoch;
  readonly producerEpoch: number;
  readonly sequence: number;
  readonly sinceMs: number;
  lastMs: number;
}

export class ExpiredProducerSequenceGuard {
  /** The oldest refused batch of each producer, by partition and producer id. */
  readonly #seen = new Map<string, Seen>();

  /**
   * Whether a producer whose state has expired from the log may now continue with this batch
   * (`resumed` in `classifyProducerBatch`). If not, the batch is noted as refused.
   */
  mayResume(
    partition: string,
    leaderEpoch: LeaderEpoch,
    header: BatchHeader,
    nowMs: number,
  ): boolean {
    const { baseSequence: sequence } = header;
    const seen = this.refused(partition, leaderEpoch, header, nowMs);
    if (seen.sequence !== sequence || nowMs - seen.sinceMs < SETTLE_MS) return false;
    this.#seen.delete(keyOf(partition, header));
    return true;
  }

  /** Call it when a batch is accepted. Removes any note that the producer must resend this batch first. */
  accepted(partition: string, header: BatchHeader): void {
    if (this.#seen.size === 0) return;
    const key = keyOf(partition, header);
    if (this.#seen.get(key)?.sequence === header.baseSequence) this.#seen.delete(key);
  }

  /**
   * Notes that the batch was refused, and will be retried. Returns the producer's oldest refused
   * batch.
   */
  refused(partition: string, leaderEpoch: LeaderEpoch, header: BatchHeader, nowMs: number): Seen {
    const { producerEpoch, baseSequence: sequence } = header;
    const key = keyOf(partition, header);
    const seen = this.#seen.get(key);
    if (
      seen?.producerEpoch === producerEpoch &&
      seen.leaderEpoch === leaderEpoch &&
      nowMs - seen.lastMs < FORGET_MS &&
      !isSequenceBefore(sequence, seen.sequence)
    ) {
      seen.lastMs = nowMs;
      return seen;
    }
    const first = { leaderEpoch, producerEpoch, sequence, sinceMs: nowMs, lastMs: nowMs };
    this.#seen.delete(key);
    this.#seen.set(key, first);
    if (this.#seen.size > RETURNING_PRODUCERS_MAX) {
      for (const oldest of this.#seen.keys()) {
        this.#seen.delete(oldest);
        break;
      }
    }
    return first;
  }
}

const keyOf = (partition: string, { producerId }: BatchHeader): string =>
  `${partition} ${producerId}`;
