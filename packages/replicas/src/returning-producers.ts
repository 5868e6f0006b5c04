/**
 * Producers that a log has forgotten, because they were silent for long, and that go on with their next sequence number,
 * as Kafka's clients do. The log cannot know whether an earlier batch is still on its way. If one came after the batch had
 * been appended, it would be taken for a repeat, and lost (I1). So the first attempt is refused:
 *
 *     unknown producer, sequence 7 ──> refused: try again        all later ones are refused too
 *       an earlier batch comes     ──> refused or appended       that one is the next
 *       7 comes again, a bit later ──> appended
 *
 * Clients repeat their oldest open batch first, and send later ones only when it is done.
 */
import type { LeaderEpoch } from '@relevo/base/ids';
import { isSequenceBefore } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';

/** How long earlier batches have to show up. Some clients give up after three retries, 100 ms apart. */
const SETTLE_MS = 250;
/** After this time without an attempt, a producer begins anew. */
const FORGET_MS = 60_000;
/** Above this number, the one that was seen first is forgotten. */
const RETURNING_PRODUCERS_MAX = 10_000;

/** The oldest open batch of a producer, as far as this broker knows. */
interface Seen {
  readonly leaderEpoch: LeaderEpoch;
  readonly producerEpoch: number;
  readonly sequence: number;
  readonly sinceMs: number;
  lastMs: number;
}

export class ReturningProducers {
  /** By partition and producer id. */
  readonly #seen = new Map<string, Seen>();

  /** Whether a batch that `decideBatch` calls `resumed` may be appended now. If not, it is noted as refused. */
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

  /** The batch was refused, and will come again. */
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
