/**
 * The state of idempotent producers (KIP-98): the epoch and the last five batches of each, to
 * recognise repeated batches (invariant I2) and reject sequence gaps (invariant I1). The state
 * depends only on the log, so at the same offset it is equal on all replicas, except for expired
 * producers (invariant I3).
 *
 * A producer expires when this replica has received no batch from it for the expiration time, on
 * the monotonic clock of this process. Record timestamps are not used: producers choose them, and
 * one may copy records that are days old while another sends new ones. A replica that did not see
 * the append (a follower, or a log that was opened again) counts from the moment when it read the
 * batch, unless its `OffsetWriteTimeSamples` knows better. So no producer looks older than it is. When
 * memory is short, the broker's `ProducerStateMemoryBudget` has producers forgotten before they expire.
 * Markers count as batches, and a producer with an open transaction never expires.
 */
import { NO_PRODUCER_ID } from '@relevo/base/ids';
import type { Offset, ProducerId } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import { isEvictionExemptProducerId } from '@relevo/domain/lasting-ids';
import { isSequenceBefore, sequenceAfter } from '@relevo/record/batch-header';
import { LogError } from '../files/log-error.ts';
import type { DuplicateBatchResult } from '../segment/log-types.ts';
import { EPOCH_BUMP_TRANSACTION_VERSION, NO_COORDINATOR_EPOCH } from '../segment/markers.ts';
import type { LastTransactionMarker, NewTransactionMarker } from '../segment/markers.ts';
import { YIELD_STEP, runStepsBlocking } from '../files/steps.ts';
import type { DiskIoSteps } from '../files/steps.ts';
import { classifyProducerBatch, isRepeatedProducerBatch } from './batch-decision.ts';
import type { BatchSequenceDecision, BatchSequenceRefusalReason } from './batch-decision.ts';
import type { EvictableProducers, ProducerStateMemoryBudget } from './producer-budget.ts';
import { producerEntryHeapBytes, hasProducerSequence } from './producer-entry.ts';
import type {
  ProducerBatchMetadata,
  ProducerBatchHeader,
  ProducerStateEntry,
} from './producer-entry.ts';
import { OffsetWriteTimeSamples } from './offset-write-time-samples.ts';
import type { OffsetAge } from './offset-write-time-samples.ts';
import {
  EVICTED_PRODUCERS_SUMMARY_ID,
  mayRepeatEvictedBatch,
  addToEvictedProducersSummary,
} from './evicted-producers.ts';
import { PartitionTransactionState } from './partition-transaction-state.ts';
import type {
  EndedTransaction,
  OpenTransaction,
  StoredTransactionMarker,
} from './partition-transaction-state.ts';

/** How many of each producer's latest batches a log remembers, to recognise retries. */
export const BATCHES_KEPT_PER_PRODUCER = 5;
/**
 * Maximum number of producers per partition. Above it, the one that was silent longest is removed.
 */
export const PRODUCERS_PER_PARTITION_MAX = 50_000;
/** The limit for open transactions per partition. It bounds memory, because their producers are never evicted. */
const OPEN_TRANSACTIONS_MAX = 20_000;

/**
 * How many producers are processed between two yields to the event loop: about a millisecond of
 * work.
 */
const PAUSE_ENTRIES = 5_000;

/** One producer's state in a snapshot file. */
export interface ProducerSnapshotEntry extends Omit<ProducerStateEntry, 'receivedMs'> {
  /** The first offset of the producer's open transaction. */
  readonly openFrom?: Offset | undefined;
}

/** The part of `ProducerState` that a partition log exposes to its callers. */
export type LogProducerStateView = Pick<
  ProducerState,
  | 'skipSequenceCheck'
  | 'checkMarker'
  | 'entries'
  | 'entryOf'
  | 'isInTransaction'
  | 'check'
  | 'isNew'
  | 'knows'
  | 'skipsSequenceCheck'
  | 'whyNoRoom'
  | 'mayRepeatEvicted'
  | 'size'
  | 'history'
  | 'ages'
  | 'learnAges'
>;

/** The broker-wide memory budget for producer state. `discardFile` deletes the file `producer-ages`. */
export interface ProducerStateMemoryLimits {
  readonly budget: ProducerStateMemoryBudget;
  discardFile(): void;
}

/** The offsets from which the log must be replayed to bring a loaded producer snapshot up to date. */
export interface ProducerReplayOffsets {
  readonly producers: Offset;
  /** The offset from which batches must be read to rebuild the transaction state. */
  readonly transactions: Offset;
}

export const FULL_PRODUCER_REPLAY_OFFSETS: ProducerReplayOffsets = {
  producers: 0 as Offset,
  transactions: 0 as Offset,
};

export class ProducerState implements EvictableProducers {
  readonly transactions: PartitionTransactionState = new PartitionTransactionState();
  /** Samples of when batches were written, to compute producers' idle times. Unset if the log has few producers. */
  history: OffsetWriteTimeSamples | undefined;
  readonly #expirationMs: number;
  readonly #clock: Pick<Clock, 'monotonicMs'> | undefined;
  /** The producers. A quiet log keeps them in a list, which is much smaller than a map. */
  #stored: Map<ProducerId, ProducerStateEntry> | readonly ProducerStateEntry[] = [];
  #admitted: ProducerBatchHeader | undefined;
  #limits: ProducerStateMemoryLimits | undefined;
  #bytes = 0;
  /** No producer expires before this time. */
  #expiryDueMs = -Infinity;
  readonly #minAgeMs: number;
  /** A summary of the producers evicted early for lack of memory, used to refuse batches that may be their retries. */
  #evictedSummary: ProducerStateEntry | undefined;
  /** The producers that had an open transaction in the loaded snapshot. They must not be evicted during loading. */
  #openAtSnapshot: Set<ProducerId> | undefined;

  /** Without a clock, producers never expire. */
  constructor(
    expirationMs: number,
    clock?: Pick<Clock, 'monotonicMs'>,
    limits?: ProducerStateMemoryLimits,
  ) {
    this.#limits = limits;
    this.#minAgeMs = limits?.budget.minAgeMs ?? 0;
    this.#expirationMs = expirationMs;
    this.#clock = clock;
  }

  /** The producers, least recently appended first, so in the order of `receivedMs`. */
  get #entries(): Map<ProducerId, ProducerStateEntry> {
    if (this.#stored instanceof Map) return this.#stored;
    return (this.#stored = new Map(this.#stored.map((entry) => [entry.producerId, entry])));
  }

  #monotonicMs(): number {
    return this.#clock?.monotonicMs() ?? 0;
  }

  /** Saves memory in an idle log by moving the producers from a map to an array, until they are next used. */
  quiesce(): void {
    this.#stored = [...this.#entries.values()];
    for (const entry of this.#stored) entry.batches = entry.batches.slice();
  }

  /** Number of entries. Includes expired ones until the next sweep. */
  get size(): number {
    return this.#stored instanceof Map ? this.#stored.size : this.#stored.length;
  }

  /** Producers that have not expired, least recently appended first. */
  entries(): ProducerStateEntry[] {
    const nowMs = this.#monotonicMs();
    return [...this.#entries.values()].filter((entry) => !this.#isExpired(entry, nowMs));
  }

  /** Returns the state of all unexpired producers, leaving out whatever they wrote at or after `offset`. */
  entriesBelow(offset: number): ProducerSnapshotEntry[] {
    const entries = this.entries().concat(this.#recentlyEvicted ?? []);
    return entries.flatMap(({ producerId, epoch, batches: all, marker: last }) => {
      const batches = all.filter(({ lastOffset }) => lastOffset < offset);
      const marker = last !== undefined && last.offset < offset ? last : undefined;
      const first = this.transactions.open.get(producerId)?.firstOffset;
      const openFrom = first !== undefined && first < offset ? first : undefined;
      if (batches.length === 0 && marker === undefined && openFrom === undefined) return [];
      return [{ producerId, epoch, batches, marker, openFrom }];
    });
  }

  /** The state of a producer; undefined if it is unknown or has expired. */
  entryOf(producerId: number): ProducerStateEntry | undefined {
    return this.#live(producerId as ProducerId, this.#monotonicMs());
  }

  /**
   * Whether the producer has an open transaction at this epoch. Throws a LogError if the epoch is
   * old.
   */
  isInTransaction(producerId: number, epoch: number): boolean {
    const entry = this.entryOf(producerId);
    if (entry === undefined) return false;
    if (epoch < entry.epoch) throw oldEpoch(`producer ${producerId} (epoch ${epoch})`, entry);
    return epoch === entry.epoch && this.transactions.open.has(entry.producerId);
  }

  /** Whether the producer has appended something and has not expired. */
  knows(producerId: ProducerId): boolean {
    return this.#live(producerId, this.#monotonicMs()) !== undefined;
  }

  /**
   * Replaces the state with the producers of a snapshot, which must come least recently appended
   * first.
   */
  restore(entries: readonly ProducerSnapshotEntry[]): void {
    runStepsBlocking(this.restoreSteps(entries, []));
  }

  *restoreSteps(
    entries: Iterable<ProducerSnapshotEntry>,
    ended: readonly EndedTransaction[],
  ): DiskIoSteps<void> {
    this.clear();
    const receivedMs = this.#monotonicMs();
    const open: [ProducerId, OpenTransaction][] = [];
    let count = 0;
    for (const { producerId, epoch, batches, marker, openFrom } of entries) {
      if (count++ % PAUSE_ENTRIES === 0) yield YIELD_STEP;
      const entry = { producerId, epoch, batches, marker, receivedMs };
      if (producerId === EVICTED_PRODUCERS_SUMMARY_ID) {
        this.#evictedSummary = addToEvictedProducersSummary(this.#evictedSummary, entry);
        continue;
      }
      this.#entries.set(producerId, entry);
      if (openFrom !== undefined) {
        open.push([producerId, { firstOffset: openFrom, receivedMs }]);
        (this.#openAtSnapshot ??= new Set()).add(producerId);
      }
      this.#count(producerEntryHeapBytes(entry));
    }
    this.transactions.restore(open, ended);
  }

  clear(): void {
    this.#entries.clear();
    this.#openAtSnapshot = this.#evictedSummary = undefined;
    this.transactions.clear();
    this.#count(-this.#bytes);
  }

  /** Stops counting this log against the broker's memory budget for producer state. Call it when the log closes. */
  release(): void {
    this.#limits?.budget.leave(this, this.#bytes);
    this.#limits = undefined;
  }

  /** Call it when the log is truncated to `end`. Forgets when the removed batches were written. Throws a DiskError. */
  endsAt(end: Offset): void {
    if (this.history?.truncateTo(end) === true) this.#limits?.discardFile();
  }

  /** Returns how long ago a few sample offsets were written, so that followers can compute producers' idle times. */
  ages(): readonly OffsetAge[] {
    return this.history?.ages(this.#monotonicMs()) ?? [];
  }

  /** On a follower, records how long ago the leader wrote the batches that are about to be replicated. */
  learnAges(ages: readonly OffsetAge[]): void {
    if (ages.length > 0)
      (this.history ??= new OffsetWriteTimeSamples()).learn(ages, this.#monotonicMs());
  }

  /** Returns an error message if the batch must be refused for lack of memory for producer state. */
  whyNoRoom(batch: ProducerBatchHeader): string | undefined {
    const { producerId } = batch;
    if (
      producerId === NO_PRODUCER_ID ||
      !hasProducerSequence(batch) ||
      this.#entries.has(producerId)
    )
      return undefined;
    if (this.mayRepeatEvicted(batch))
      return `the broker's memory budget for idempotent producers has overflowed, so it cannot tell whether this batch is a repeat; it needs a new producer id or epoch, and the brokers a larger heap`;
    return this.#limits?.budget.whyNoRoom(this);
  }

  /** Whether the batch may repeat one of a producer that was shed. Waiting does not help its producer. */
  mayRepeatEvicted(batch: ProducerBatchHeader): boolean {
    const { producerId } = batch;
    if (this.#entries.has(producerId) || isEvictionExemptProducerId(producerId)) return false;
    const shed = this.#recentlyEvicted;
    return shed !== undefined && mayRepeatEvictedBatch(shed, batch);
  }

  *evictable(): Generator<ProducerStateEntry, undefined> {
    for (const entry of this.#stored.values()) {
      const id = entry.producerId;
      const isOpen = this.transactions.open.has(id) || this.#openAtSnapshot?.has(id) === true;
      if (!isOpen && !isEvictionExemptProducerId(id)) yield entry;
    }
  }

  idleSinceMs({ receivedMs, batches, marker }: ProducerStateEntry): number {
    const offset = Math.max(batches.at(-1)?.lastOffset ?? -1, marker?.offset ?? -1);
    return Math.min(receivedMs, this.history?.writtenMs(offset) ?? Infinity);
  }

  evict(entry: ProducerStateEntry, isShed: boolean): void {
    if (isShed) this.#evictedSummary = addToEvictedProducersSummary(this.#recentlyEvicted, entry);
    this.#remove(entry);
  }

  get #recentlyEvicted(): ProducerStateEntry | undefined {
    const shed = this.#evictedSummary;
    return shed && this.#monotonicMs() < this.idleSinceMs(shed) + this.#minAgeMs ? shed : undefined;
  }

  #remove(entry: ProducerStateEntry): void {
    this.#entries.delete(entry.producerId);
    this.#count(-producerEntryHeapBytes(entry));
  }

  #count(bytes: number): void {
    if (bytes === 0) return;
    this.#bytes += bytes;
    this.#limits?.budget.add(this, bytes);
  }

  /**
   * Checks whether a batch may be appended next. If it repeats one of its producer's last five
   * batches, returns the original. Throws a LogError for a sequence gap, an old epoch, a repeat of
   * an older batch, or an unknown producer that does not start at sequence 0, unless `skipSequenceCheck` has
   * exempted the batch. Also throws if the batch does not fit the producer's open transaction.
   * Markers are checked by `checkMarker`, and batches without sequence numbers by the coordinator
   * that writes them.
   */
  check(batch: ProducerBatchHeader): ProducerBatchMetadata | undefined {
    if (batch.producerId === NO_PRODUCER_ID || batch.isControl || !hasProducerSequence(batch))
      return undefined;
    const entry = this.entryOf(batch.producerId);
    const decision = this.#decide(batch, entry);
    if (decision.kind === 'refused') throw errorFor(decision.reason, batch, entry);
    if (decision.kind === 'repeat') return decision.original;
    this.#checkTransaction(batch, entry);
    return undefined;
  }

  /**
   * Checks whether a transaction marker may be appended next. If it repeats the producer's last
   * marker, returns the original. Throws a LogError: `oldProducerEpoch` or `oldCoordinator`.
   */
  checkMarker(marker: NewTransactionMarker): DuplicateBatchResult | undefined {
    const { producerId, producerEpoch, coordinatorEpoch } = marker;
    const entry = this.entryOf(producerId);
    if (entry === undefined) return undefined;
    const name = (): string => `the marker of producer ${producerId} (epoch ${producerEpoch})`;
    if (producerEpoch < entry.epoch) throw oldEpoch(name(), entry);
    const last = entry.marker;
    const latest = last?.coordinatorEpoch ?? NO_COORDINATOR_EPOCH;
    if (coordinatorEpoch !== NO_COORDINATOR_EPOCH && coordinatorEpoch < latest) {
      const message = `${name()} has coordinator epoch ${coordinatorEpoch}, the latest is ${latest}`;
      throw new LogError('oldCoordinator', message);
    }
    if (producerEpoch > entry.epoch) return undefined;
    const isSame = last?.producerEpoch === producerEpoch && last.result === marker.result;
    if (marker.transactionVersion >= EPOCH_BUMP_TRANSACTION_VERSION) {
      // With `transaction.version` 2, every marker bumps the producer's epoch (KIP-890). This
      // marker has the current epoch, so it is a retry or arrives late. Do not append it, because
      // it could end the producer's next transaction.
      if (isSame) return repeatOf(last);
      throw new LogError('oldProducerEpoch', `${name()} is late: that epoch has begun already`);
    }
    // A marker that equals the previous one is still appended if there is an open transaction to
    // end, or if it comes from a newer coordinator. Storing the new coordinator epoch fences the
    // old coordinator, whose late marker could otherwise end the producer's next transaction.
    const isNeeded = this.transactions.open.has(entry.producerId) || coordinatorEpoch > latest;
    return isSame && !isNeeded ? repeatOf(last) : undefined;
  }

  #checkTransaction(batch: ProducerBatchHeader, entry: ProducerStateEntry | undefined): void {
    const { open } = this.transactions;
    const from = open.get(batch.producerId)?.firstOffset;
    if (from === undefined) {
      if (!batch.isTransactional || open.size < OPEN_TRANSACTIONS_MAX) return;
      const message = `${open.size} transactions are open, which is the limit: try again later`;
      throw new LogError('mustWait', message);
    }
    if (batch.isTransactional && batch.producerEpoch === entry?.epoch) return;
    const what = `${nameOf(batch)} has an open transaction from offset ${from} on`;
    throw batch.isTransactional
      ? new LogError('mustWait', `${what}, at an older epoch: try again when it has ended`)
      : new LogError('inTransaction', `${what}: end it before you write without a transaction`);
  }

  /**
   * Decides whether a batch is new, a duplicate or invalid. Applies the strictest sequence rules to
   * all kinds of clients. To allow an exception, the leader calls `skipSequenceCheck` with the batch
   * beforehand.
   */
  #decide(
    batch: ProducerBatchHeader,
    entry: ProducerStateEntry | undefined,
  ): BatchSequenceDecision {
    return classifyProducerBatch(batch, {
      kind: 'sdk',
      isIdIssued: true,
      entry,
      isAdmitted: this.skipsSequenceCheck(batch),
    });
  }

  /**
   * Exempts this batch from the sequence number check. The caller must be sure that no earlier
   * batch of the producer will still arrive, because that batch would be mistaken for a duplicate.
   */
  skipSequenceCheck(batch: ProducerBatchHeader): void {
    this.#admitted = batch;
  }

  skipsSequenceCheck({ producerId, producerEpoch, baseSequence }: ProducerBatchHeader): boolean {
    const admitted = this.#admitted;
    return (
      admitted?.producerId === producerId &&
      admitted.producerEpoch === producerEpoch &&
      admitted.baseSequence === baseSequence
    );
  }

  /** False if the batch is a duplicate. True does not mean that its sequence number and epoch are valid. */
  isNew(batch: ProducerBatchHeader): boolean {
    return !isRepeatedProducerBatch(this.#decide(batch, this.entryOf(batch.producerId)));
  }

  /** Records a batch that is in the log, without checks. Batches must come in offset order. */
  note(batch: ProducerBatchHeader, marker?: StoredTransactionMarker): void {
    const { producerId, producerEpoch: epoch, maxTimestamp: timestamp } = batch;
    if (producerId === NO_PRODUCER_ID || (batch.isControl && marker === undefined)) return;
    this.#admitted = undefined;
    const receivedMs = this.#monotonicMs();
    const stored = this.#entries.get(producerId);
    const bytesBefore = stored === undefined ? 0 : producerEntryHeapBytes(stored);
    const known = stored && !this.#isExpired(stored, receivedMs) ? stored : undefined;
    const entry: ProducerStateEntry =
      known?.epoch === epoch
        ? known
        : { producerId, epoch, batches: [], marker: known?.marker, receivedMs };
    entry.receivedMs = receivedMs;
    if (marker !== undefined) {
      this.#openAtSnapshot?.delete(producerId);
      const before = entry.marker?.coordinatorEpoch ?? NO_COORDINATOR_EPOCH;
      entry.marker = {
        result: marker.result,
        coordinatorEpoch: Math.max(marker.coordinatorEpoch, before),
        producerEpoch: epoch,
        offset: batch.baseOffset,
        timestamp,
      };
    } else if (hasProducerSequence(batch)) {
      const { baseSequence: firstSequence, lastSequence, baseOffset, lastOffset } = batch;
      // The leader can accept a sequence number that goes backwards, as after a topic restore. Then
      // forget the producer's older batches, or its next batches would look like duplicates.
      const last = entry.batches.at(-1);
      if (last !== undefined && !isSequenceBefore(last.lastSequence, firstSequence))
        entry.batches.length = 0;
      const added = { firstSequence, lastSequence, firstOffset: baseOffset, lastOffset, timestamp };
      // Use `concat` to save memory: `push` would make V8 reserve room for 17 elements.
      if (entry.batches.length < BATCHES_KEPT_PER_PRODUCER)
        entry.batches = entry.batches.concat(added);
      else {
        entry.batches.shift();
        entry.batches.push(added);
      }
    }
    this.transactions.note(batch, marker, receivedMs);
    if (entry !== known || this.#entries.size > 1) {
      this.#entries.delete(producerId);
      this.#entries.set(producerId, entry);
      // Evict only when necessary. Even finding the map's first entry can be slow, because V8 has
      // to skip all deleted entries before it.
      if (receivedMs > this.#expiryDueMs || this.size > PRODUCERS_PER_PARTITION_MAX)
        this.#evict(receivedMs);
    }
    this.#count(producerEntryHeapBytes(entry) - bytesBefore);
  }

  /**
   * Applies a stored batch to the producer and transaction state while the log is being opened.
   * Batches below the offsets in `from` are skipped, because a snapshot already covers them.
   */
  replay(
    batch: ProducerBatchHeader,
    marker: StoredTransactionMarker | undefined,
    from: ProducerReplayOffsets,
  ): void {
    if (batch.baseOffset >= from.producers) this.note(batch, marker);
    else if (batch.baseOffset >= from.transactions) {
      this.transactions.note(batch, marker, this.#monotonicMs());
    }
  }

  /** Removes expired producers. Call it regularly, because otherwise only appends do this. */
  removeExpired(): void {
    const nowMs = this.#monotonicMs();
    this.#evict(nowMs);
    for (const entry of this.#entries.values()) {
      if (this.transactions.open.has(entry.producerId)) continue;
      if (this.idleSinceMs(entry) >= nowMs - this.#expirationMs) return;
      this.#remove(entry);
    }
  }

  /** How long until `removeExpired` has a producer to remove. */
  expiresInMs(): number {
    const [oldest] = this.#entries.values();
    return (
      (oldest ? this.idleSinceMs(oldest) : Infinity) + this.#expirationMs - this.#monotonicMs()
    );
  }

  #live(producerId: ProducerId, nowMs: number): ProducerStateEntry | undefined {
    const entry = this.#entries.get(producerId);
    return entry === undefined || this.#isExpired(entry, nowMs) ? undefined : entry;
  }

  #isExpired(entry: ProducerStateEntry, nowMs: number): boolean {
    return this.#isSilent(entry, nowMs) && !this.transactions.open.has(entry.producerId);
  }

  #isSilent(entry: ProducerStateEntry, nowMs: number): boolean {
    return entry.receivedMs < nowMs - this.#expirationMs;
  }

  /**
   * Removes expired producers and, while there are more than `PRODUCERS_PER_PARTITION_MAX`, the least recently
   * active. Both kinds are at the front of `#entries`. Producers with an open transaction stay.
   */
  #evict(nowMs: number): void {
    for (const [producerId, entry] of this.#entries) {
      const isSilent = this.#isSilent(entry, nowMs);
      this.#expiryDueMs = entry.receivedMs + this.#expirationMs;
      if (this.#entries.size <= PRODUCERS_PER_PARTITION_MAX && !isSilent) return;
      if (this.transactions.open.has(producerId)) continue;
      if (isSilent || !isEvictionExemptProducerId(producerId)) this.#remove(entry);
    }
  }
}

const oldEpoch = (name: string, { epoch }: ProducerStateEntry): LogError =>
  new LogError('oldProducerEpoch', `${name} has an old producer epoch, the latest is ${epoch}`);

const repeatOf = ({ offset, timestamp }: LastTransactionMarker): DuplicateBatchResult => ({
  kind: 'duplicate',
  baseOffset: offset,
  nextOffset: (offset + 1) as Offset,
  timestamp,
});

/**
 * Builds the result for a duplicate append from the offsets and timestamp of the original batch.
 */
export const duplicateAppendResult = ({
  firstOffset,
  lastOffset,
  timestamp,
}: ProducerBatchMetadata): DuplicateBatchResult => ({
  kind: 'duplicate',
  baseOffset: firstOffset,
  nextOffset: (lastOffset + 1) as Offset,
  timestamp,
});

function errorFor(
  reason: BatchSequenceRefusalReason,
  batch: ProducerBatchHeader,
  entry: ProducerStateEntry | undefined,
): LogError {
  const name = nameOf(batch);
  if (entry === undefined)
    return new LogError('unknownProducer', `${name} is unknown and must start at sequence 0`);
  if (reason === 'oldEpoch') return oldEpoch(name, entry);
  const last = entry.batches.at(-1);
  if (reason === 'epochNotAtZero' || last === undefined)
    return new LogError(
      'outOfOrderSequence',
      `${name} must start a new producer epoch at sequence 0`,
    );
  const next = sequenceAfter(last.lastSequence, 1);
  return reason === 'oldRepeat'
    ? new LogError('duplicateSequence', `${name} was appended before, the next sequence is ${next}`)
    : new LogError('outOfOrderSequence', `${name}: expected sequence ${next}`);
}

const nameOf = (batch: ProducerBatchHeader): string =>
  `producer ${batch.producerId} (epoch ${batch.producerEpoch}, sequence ${batch.baseSequence})`;
