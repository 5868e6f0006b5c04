/**
 * Limits how far `consumer.run` reads past a partition's oldest unfinished record. Later records
 * cannot be committed yet, and would be processed again after a rebalance, so the limit is small.
 *
 * It is raised to fill a batch handler's batches, or to process other keys while one record hangs
 * or fails. The `aheadBytes` option then caps the memory. Finished records count towards that cap,
 * because unfinished ones keep their shared fetch buffers alive.
 */
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { RecordView } from '@relevo/record/records';
import type { StuckHandlerRecord } from '../handlers/handler-state.ts';
import type { ConsumerOwnedPartition } from './ownership.ts';
import type { InProgressRecords } from './progress.ts';
import type { ConsumerRunSettings } from './run-options.ts';

interface ConsumerReadAheadLimiterDeps extends Pick<InjectableIoPorts, 'clock' | 'logger'> {
  readonly group: string;
  readonly ownerships: () => readonly ConsumerOwnedPartition[];
}

/** The minimum read-ahead of a partition, in records. A high concurrency raises it. */
const AHEAD_MIN = 256;
const AHEAD_PER_HANDLER = 4;
/** The estimated memory of a record's JavaScript objects, without its payload. */
const RECORD_OVERHEAD_BYTES = 512;

export class ConsumerReadAheadLimiter {
  readonly #deps: ConsumerReadAheadLimiterDeps;
  readonly #recordsMin: number;
  readonly #window: number;
  readonly #bytesMax: number;
  readonly #mayOvertake: boolean;
  /** For each hanging or failing record that has brought its partition to a halt: since when, in monotonic ms. */
  readonly #holdingMs = new WeakMap<InProgressRecords, number>();
  /** Caches the bytes of records read ahead in all partitions; undefined if the sum must be recomputed. */
  #bytes: number | undefined;

  constructor(
    settings: Omit<ConsumerRunSettings<never, never>, 'handle'>,
    deps: ConsumerReadAheadLimiterDeps,
  ) {
    const { concurrency, batchRecords } = settings;
    this.#deps = deps;
    this.#mayOvertake = settings.by !== 'partition';
    this.#recordsMin = Math.max(AHEAD_MIN, AHEAD_PER_HANDLER * concurrency);
    const handlers = this.#mayOvertake ? concurrency : 1;
    this.#window = Math.max(this.#recordsMin, 2 * batchRecords * handlers);
    this.#bytesMax = settings.aheadBytes;
  }

  get hasMemory(): boolean {
    this.#bytes ??= this.#deps.ownerships().reduce((sum, { progress }) => sum + progress.bytes, 0);
    return this.#bytes < this.#bytesMax;
  }

  /** How many more records to read ahead from this partition in one go. */
  roomIn({ openCount }: ConsumerOwnedPartition): number {
    return openCount < this.#window ? this.#window - openCount : this.#recordsMin;
  }

  /** Counts records that were read ahead, and pauses their partition if it has reached its read-ahead limit. */
  taken(ownership: ConsumerOwnedPartition, bytes: number): void {
    ownership.progress.addBytes(bytes);
    if (this.#bytes !== undefined) this.#bytes += bytes;
    if (ownership.openCount >= this.#limitOf(ownership)) ownership.reader.isHeld = true;
  }

  /** Resumes a partition that hit its read-ahead limit, once it is down to half of that. Returns true if resumed. */
  resumeIfBelowLimit(ownership: ConsumerOwnedPartition): boolean {
    this.#bytes = undefined;
    const { reader } = ownership;
    if (!reader.isHeld) return false;
    reader.isHeld = ownership.openCount > this.#limitOf(ownership) / 2;
    this.#warnOfBlockingRecord(ownership);
    return !reader.isHeld;
  }

  blockingRecords(): StuckHandlerRecord[] {
    return this.#deps.ownerships().flatMap(({ topic, partition, reader, progress: { first } }) => {
      const sinceMs = first && this.#holdingMs.get(first);
      if (first === undefined || sinceMs === undefined) return [];
      if (!reader.isHeld || reader.isPaused) return [];
      const forMs = Math.round(this.#deps.clock.monotonicMs() - sinceMs);
      return { kind: 'holding', topic, partition, offset: first.offset, forMs };
    });
  }

  #limitOf({ progress: { stuckCount } }: ConsumerOwnedPartition): number {
    // If a few records hang or fail, keep reading, so that records with other keys get processed.
    // If hundreds do, there is probably an outage, and further records would only waste their
    // retries.
    const isOvertaking = this.#mayOvertake && stuckCount > 0 && stuckCount < this.#window;
    const wanted = isOvertaking ? Infinity : this.#window;
    return wanted === this.#recordsMin || this.hasMemory ? wanted : this.#recordsMin;
  }

  #warnOfBlockingRecord({ topic, partition, reader, progress }: ConsumerOwnedPartition): void {
    const { first } = progress;
    if (!this.#mayOvertake || !reader.isHeld || first?.isStuck !== true) return;
    if (this.#holdingMs.has(first)) return;
    const { group, clock, logger } = this.#deps;
    this.#holdingMs.set(first, clock.monotonicMs());
    const why = this.hasMemory
      ? `${progress.stuckCount} records fail or hang`
      : `the records behind it fill aheadBytes (${this.#bytesMax})`;
    logger.warn(
      'a record that fails or hangs holds its partition: mend the cause, or limit it with timeoutMs, retry and deadLetterTopic',
      { group, topic, partition, offset: first.offset, why },
    );
  }
}

export function recordMemoryBytes({
  key,
  value,
  headers,
}: Omit<RecordView, 'offset' | 'timestamp'>): number {
  let bytes = RECORD_OVERHEAD_BYTES + (key?.length ?? 0) + (value?.length ?? 0);
  for (const [name, content] of headers) bytes += name.length + (content?.length ?? 0);
  return bytes;
}
