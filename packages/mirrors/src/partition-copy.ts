/**
 * Copies one partition from the source cluster while this broker leads it in one leader epoch. It
 * fetches from the local log end, and stores its other progress in the metadata for the next
 * leader. The copy must have only the source's records, at the same offsets (invariants X1 and X2),
 * so copying stops whenever that is in doubt.
 */
import { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import type { LeaderEpoch } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { Semaphore } from '@relevo/base/semaphore';
import type { ClusterImage } from '@relevo/controller/image';
import {
  awaitsMirrorTruncation,
  mirrorCheckpointOf,
  isTopicStillMirrored,
} from '@relevo/controller/parts/mirrors';
import type { MirrorCheckpoint, MirroredTopic } from '@relevo/controller/parts/mirrors';
import { topicSettings } from '@relevo/controller/settings/topic-config';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { appendRetryAdvice, errorMessageWithRetryAdvice } from '@relevo/domain/transient-errors';
import { baseOffsetAt } from '@relevo/record/batch-header';
import type {
  AppendOutcome,
  RecordDeletionOutcome,
  HostedPartition,
  KnownProducer,
  LeaderPartitionState,
  PartitionAddress,
  PartitionIo,
} from '@relevo/replicas/partition-io';
import type { PartitionProgress } from '@relevo/rpc/gen/cluster/mirror-peers';
import type { MirrorMetadataWriter } from './mirror-metadata-writer.ts';
import {
  MirrorCopyStoppedError,
  MirrorAppendBuilder,
  sourceDivergedMessage,
} from './mirror-append-builder.ts';
import { batchesDiffer } from './same-batch.ts';
import type { MirrorSourceFetchPosition, SourceFetchResult } from './source/source.ts';

/**
 * Limit for a partition's uncommitted appends. With two, the next batches are fetched while the
 * followers replicate the last ones.
 */
const APPENDS_IN_FLIGHT = 2;
const TIMEOUT_MS = 10_000;
const RETRY_MS = 500;
/**
 * After this long without a fetch response, the source's log is compared with the copy again,
 * because the source may have been restored from a backup meanwhile.
 */
const UNWATCHED_MS = 3_000;
/**
 * How many of the source cluster's leader epochs a mirror's checkpoint keeps for records below the
 * local high watermark. They are needed if an unclean election shortens the log.
 */
const OLD_EPOCHS_KEPT = 4;
/**
 * The shortest interval for saving the time at which a partition last caught up with its source.
 * The usual interval is a quarter of `delete.retention.ms`.
 */
const SAVE_INTERVAL_MIN_MS = 2_000;

export interface MirrorPartitionCopierDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'crc32c' | 'logger' | 'random'
> {
  readonly image: () => ClusterImage;
  readonly partitions: PartitionIo;
  readonly changes: MirrorMetadataWriter;
}

/** The parts of a mirrored partition's progress that change with each fetch, and so are saved only now and then. */
type Observed = Pick<
  MirrorCheckpoint,
  'sourceEndOffset' | 'sourceSeenMs' | 'caughtUpMs' | 'tombstonesUntilMs'
>;

class SourceGapError extends MirrorCopyStoppedError {}

export class MirrorPartitionCopier {
  readonly held: HostedPartition;
  /** Whether the last fetch has confirmed that the copy's position matches the source's log. */
  isChecked = false;
  /** Why the last attempt to copy has failed, or empty if it has succeeded. */
  problem = '';
  /** Resolves when the latest append to the local log is committed or has failed. */
  appended: Promise<void> = Promise.resolve();
  readonly #at: PartitionAddress;
  readonly #leaderEpoch: LeaderEpoch;
  readonly #deps: MirrorPartitionCopierDeps;
  readonly #commits = new Semaphore(1);
  #observed: Observed;
  /**
   * The source's log ended at offset `end` at the time `wallMs`. Once the local high watermark
   * reaches `end`, the copy is known to have all records written before that time.
   */
  #sourceEnd: { readonly wallMs: number; readonly end: number } | undefined;
  #sourceStart = 0;
  #appends = 0;
  #appendedTo = 0;
  #isMaintaining = false;
  #retryMs = 0;
  /**
   * After contact with the source was lost, the last copied batch is compared with the source's, in
   * case the source was restored from a backup. `short` means that the source's high watermark was
   * below that batch. The next fetch then starts at the local log end, to see if the logs have
   * diverged.
   */
  #comparison: 'due' | 'short' | 'done' = 'due';
  #watchedUntilMs = Infinity;
  #interruptions = 0;

  constructor(held: HostedPartition, leaderEpoch: LeaderEpoch, deps: MirrorPartitionCopierDeps) {
    this.held = held;
    this.#at = { topicId: held.topicId, partition: held.number };
    this.#leaderEpoch = leaderEpoch;
    this.#deps = deps;
    const { sourceEndOffset, sourceSeenMs, caughtUpMs, tombstonesUntilMs } = this.checkpoint;
    this.#observed = { sourceEndOffset, sourceSeenMs, caughtUpMs, tombstonesUntilMs };
    // If this topic was writable before it became a mirror, it already has the source's records up
    // to the time at which the two clusters diverged (`cut.timeMs`).
    if (caughtUpMs === 0) this.#caughtUpAt(Math.max(this.topic?.cut?.timeMs ?? 0, 0));
  }

  get topic(): MirroredTopic | undefined {
    return this.#deps.image().mirroredTopics.get(this.held.topicId);
  }

  get checkpoint(): MirrorCheckpoint {
    return mirrorCheckpointOf(this.#deps.image(), this.held.topicId, this.held.number);
  }

  get progress(): PartitionProgress {
    const led = this.#deps.partitions.led(this.#at);
    const { sourceEndOffset, sourceSeenMs } = this.#observed;
    const shortage =
      led?.hasEnoughInSync === false
        ? appendRetryAdvice('too few of its replicas here are in sync')
        : '';
    return {
      ...this.#at,
      sourceEndOffset,
      sourceSeenMs,
      isChecked: this.isChecked,
      startOffset: led?.logStartOffset ?? -1,
      endOffset: led?.highWatermark ?? -1,
      stableOffset: led?.lastStableOffset ?? -1,
      compactedTo: this.checkpoint.compactedTo,
      skippedTo: this.checkpoint.startOffset,
      isStill: this.topic !== undefined && awaitsMirrorTruncation(this.topic) && this.#isSettled,
      problem: led?.shortage?.message ?? (shortage || this.problem),
    };
  }

  get #isSettled(): boolean {
    const log = this.#log();
    return log !== undefined && this.#appends === 0 && log.highWatermark === log.logEndOffset;
  }

  /** Whether the next fetch response is only compared with the local log, instead of being appended. */
  get isComparing(): boolean {
    return this.#comparison !== 'done';
  }

  /** Call this when contact with the source was lost. Its log is compared with the copy before more appends. */
  interrupted(): void {
    this.isChecked = false;
    this.#comparison = 'due';
    this.#interruptions++;
    this.#watchedUntilMs = Infinity;
  }

  /** Call it right before a fetch. Returns the offset and epoch to fetch from, or undefined to skip the fetch. */
  nextFetch(): ReturnType<MirrorPartitionCopier['position']> {
    const log = this.#log();
    if (log === undefined) return undefined;
    if (this.#deps.clock.monotonicMs() > this.#watchedUntilMs) this.interrupted();
    if (log.logEndOffset <= Math.max(this.checkpoint.startOffset, log.logStartOffset))
      this.#comparison = 'done';
    return this.position();
  }

  /** Returns where to fetch, or undefined if the copy must wait. */
  position(): Pick<MirrorSourceFetchPosition, 'offset' | 'lastEpoch'> | undefined {
    const end = this.#log()?.logEndOffset;
    const waits =
      this.#appends >= APPENDS_IN_FLIGHT || this.#deps.clock.monotonicMs() < this.#retryMs;
    // Do not fetch while an append in flight has not yet advanced the log end offset, or its
    // records would be fetched again. That happens while a new log's first append waits for the
    // log's files to be created.
    if (end === undefined || waits || (this.#appends > 0 && end < this.#appendedTo))
      return undefined;
    const { startOffset, epochs } = this.checkpoint;
    if (end <= startOffset) return { offset: startOffset, lastEpoch: -1 };
    const offset = this.#comparison === 'due' ? end - 1 : end;
    return { offset, lastEpoch: epochs.findLast((one) => one.startOffset < end)?.epoch ?? -1 };
  }

  /**
   * Stops the mirroring if the fetched batch at `offset` differs from the local one. `isFull` says
   * that the response had batches of some partition, which may have left no room for this one's.
   */
  async compare(
    read: Extract<SourceFetchResult, { kind: 'records' }>,
    offset: number,
    isFull: boolean,
  ): Promise<void> {
    if (this.position()?.offset !== offset) return;
    if (this.#comparison === 'short' || read.highWatermark <= offset) {
      this.#comparison = this.#comparison === 'short' ? 'due' : 'short';
      return;
    }
    if (read.batches.length === 0 && isFull) return;
    const options = {
      offset,
      leaderEpoch: this.#leaderEpoch,
      maxBytes: 1,
      atLeastOne: true,
      upTo: 'logEnd',
    } as const;
    const interruptions = this.#interruptions;
    const own = await this.#deps.partitions.read(this.#at, options);
    if (own.kind === 'refused') throw new ApiError(own.code, own.message);
    if (own.kind === 'records' && batchesDiffer(own.batches, read.batches))
      throw new MirrorCopyStoppedError(sourceDivergedMessage(offset));
    if (interruptions === this.#interruptions) this.#comparison = 'done';
  }

  /**
   * Runs `work`, and never rejects. A CopyStop stops the partition's copy, and any other error
   * delays its next fetch.
   */
  async attempt(work: () => Promise<void>): Promise<void> {
    try {
      await work().catch(async (error: unknown) => {
        if (!(error instanceof MirrorCopyStoppedError)) throw error;
        await this.#commit({ stopReason: error.message, isAtGap: error instanceof SourceGapError });
        this.#deps.logger.error('a mirrored partition has stopped', this.#facts(error));
      });
    } catch (error) {
      this.failed(error);
    }
  }

  failed(error: unknown): void {
    const { clock, logger } = this.#deps;
    if (this.problem !== errorMessageWithRetryAdvice(error) && this.#log() !== undefined)
      logger.warn('a mirrored partition cannot go on; will retry', this.#facts(error));
    this.problem = errorMessageWithRetryAdvice(error);
    this.interrupted();
    this.#retryMs = clock.monotonicMs() + RETRY_MS;
  }

  sawSourceEnd(sourceEndOffset: number, sourceSeenMs: number): void {
    this.#observed = { ...this.#observed, sourceEndOffset, sourceSeenMs };
  }

  /**
   * Appends the batches of a fetch response from the source, up to the offset `limit`. `askedMs` is
   * the wall time at which the fetch was sent.
   */
  async appendFetched(
    read: Extract<SourceFetchResult, { kind: 'records' }>,
    asked: { readonly offset: number; readonly askedMs: number; readonly limit: number },
  ): Promise<void> {
    const log = this.#log();
    if (log === undefined || this.position()?.offset !== asked.offset) return;
    const { startOffset, epochs: known } = this.checkpoint;
    const isEmpty = log.logEndOffset <= Math.max(startOffset, log.logStartOffset);
    this.#observe(log, read.highWatermark, asked.askedMs, isEmpty);
    this.#sourceStart = read.logStartOffset;

    const run = new MirrorAppendBuilder(log, this.#deps);
    if (log.logEndOffset < startOffset) {
      // Fill the offsets between this copy's log end and the source's log start with empty batches.
      // The source's log start may lie inside a batch, so fill only up to the first fetched batch.
      // If none was fetched, fill only if the source's log is empty.
      if (read.batches.length > 0)
        this.#fillDeletedGap(run, Math.min(baseOffsetAt(read.batches), startOffset));
      else if (read.highWatermark === startOffset) this.#fillDeletedGap(run, startOffset);
    }
    run.add(read.batches, Math.min(asked.limit, this.topic?.ends[this.held.number] ?? Infinity));
    if (run.isCompacted && !isEmpty) this.#checkTombstones();
    const epochs = epochsAfter(known, log, run);
    const isNewlyCompacted = run.isCompacted && read.highWatermark > this.checkpoint.compactedTo;
    const compaction = isNewlyCompacted &&
      this.topic?.moment && { compactedTo: read.highWatermark };
    if (startOffset < 0 || epochs !== known || compaction)
      await this.#commit({ epochs, startOffset: Math.max(startOffset, 0), ...compaction });

    this.isChecked = !this.isComparing;
    this.#watchedUntilMs = this.#deps.clock.monotonicMs() + UNWATCHED_MS;
    if (run.endOffset === log.logEndOffset) this.problem = '';
    else if (this.topic !== undefined && isTopicStillMirrored(this.topic)) this.#append(run);
  }

  /**
   * Handles OFFSET_OUT_OF_RANGE for a fetch at `offset`, given the present bounds of the source's
   * log. Moves on to the source's log start if that is allowed, and throws otherwise.
   */
  async outOfRange(
    offset: number,
    source: { readonly start: number; readonly end: number; readonly maySkip: boolean },
    skipAdvice: string,
  ): Promise<void> {
    if (this.position()?.offset !== offset) return;
    this.sawSourceEnd(source.end, this.#deps.clock.wallMs());
    if (source.end < offset) throw new MirrorCopyStoppedError(sourceDivergedMessage(source.end));
    if (source.start <= offset)
      throw new ApiError('OFFSET_OUT_OF_RANGE', `the source does not serve offset ${offset}`);
    if (this.isComparing) {
      this.#comparison = 'done';
      return;
    }
    const { startOffset, skipped } = this.checkpoint;
    if (startOffset < 0) return this.#commit({ startOffset: source.start });
    const gap = new SourceGapError(
      `the source has deleted offsets ${offset} to ${source.start - 1} before they were copied (${skipAdvice})`,
    );
    if (!source.maySkip) throw gap;
    await this.#commit({
      startOffset: source.start,
      skipped: skipped + source.start - offset,
      epochs: [],
      stopReason: '',
      isAtGap: false,
    });
    this.#deps.logger.warn('a mirrored partition has skipped records', this.#facts(gap));
  }

  /**
   * Starts any due housekeeping: advancing the log start, saving the progress, or ending the
   * mirroring so that the topic can become writable. Call it regularly.
   */
  maintain(): void {
    const log = this.#log();
    if (log === undefined || this.#isMaintaining) return;
    const work = this.#dueWork(log);
    if (work === undefined) return;
    this.#isMaintaining = true;
    void this.attempt(work).then(() => (this.#isMaintaining = false));
  }

  #dueWork(log: LeaderPartitionState): (() => Promise<void>) | undefined {
    const stored = this.checkpoint;
    const start = Math.min(
      Math.max(this.#sourceStart, stored.startOffset),
      log.highWatermark,
      this.#retainFromOffset,
    );
    if (start > log.logStartOffset)
      return () =>
        this.#deps.partitions.mirrored.deleteBefore(this.#at, start, TIMEOUT_MS).then(checkDone);
    if (this.topic?.phase === 'sealing')
      return this.#isSettled && !stored.isSealed ? () => this.#seal(log) : undefined;
    const { caughtUpMs, tombstonesUntilMs, sourceEndOffset } = this.#observed;
    const intervalMs = Math.max((tombstonesUntilMs - caughtUpMs) / 4, SAVE_INTERVAL_MIN_MS);
    // While mirroring fails, store the source partition's last known end offset at once. The source
    // cluster may be gone for good, and a failover needs this offset to report the lag.
    const isLastSight = this.problem !== '' && sourceEndOffset !== stored.sourceEndOffset;
    return isLastSight || caughtUpMs > stored.caughtUpMs + intervalMs
      ? () => this.#commit({})
      : undefined;
  }

  /** The log start must not pass this offset, because a failover may move group offsets back to it. */
  get #retainFromOffset(): number {
    const { phase, moment, cut } = this.topic ?? {};
    if (phase !== 'mirroring' && phase !== 'promoting') return cut?.ends.length ? 0 : Infinity;
    return moment ? (moment.starts[this.held.number] ?? 0) : Infinity;
  }

  /**
   * Ends the mirroring of this partition: stores its final offset, and ends open transactions,
   * which must end before the topic becomes writable (invariant X3). The transactions are first
   * listed in the mirror's checkpoint, so that it is still known after a crash which ones were
   * aborted.
   */
  async #seal(log: LeaderPartitionState): Promise<void> {
    const producers = this.#producers();
    const open = producers.filter(({ transaction }) => transaction);
    const committed = new Set(this.topic?.cut?.committed);
    const aborted = open.flatMap(({ producerId, transaction }) =>
      transaction && !committed.has(producerId)
        ? [{ producerId, firstOffset: transaction.firstOffset }]
        : [],
    );
    const result = this.checkpoint.finalOffset < 0 && { finalOffset: log.logEndOffset, aborted };
    const lastProducerId = producers.reduce((last, one) => Math.max(last, one.producerId), 0);
    await this.#commit({ ...result, isSealed: open.length === 0 }, lastProducerId);
    if (open.length === 0) return;
    const run = new MirrorAppendBuilder(log, this.#deps);
    for (const one of open)
      run.endTransaction(one, committed.has(one.producerId) ? 'commit' : 'abort');
    this.#append(run);
  }

  /**
   * Fills the offsets up to `gapEnd`, which the source cluster has deleted, with empty batches.
   * First aborts open transactions, because their markers may have been at those offsets. The
   * aborted records are later deleted along with everything else before the gap.
   */
  #fillDeletedGap(run: MirrorAppendBuilder, gapEnd: number): void {
    for (const producer of this.#producers())
      if (producer.transaction && run.endOffset < gapEnd) run.endTransaction(producer, 'abort');
    run.fillTo(gapEnd);
  }

  #observe(log: LeaderPartitionState, sourceEnd: number, askedMs: number, isEmpty: boolean): void {
    this.sawSourceEnd(sourceEnd, askedMs);
    const goal = this.#sourceEnd ?? { wallMs: askedMs, end: sourceEnd };
    const isReached = isEmpty || log.highWatermark >= goal.end;
    this.#sourceEnd = isReached ? { wallMs: askedMs, end: sourceEnd } : goal;
    if (isReached) this.#caughtUpAt(isEmpty ? askedMs : goal.wallMs);
  }

  #caughtUpAt(caughtUpMs: number): void {
    const tombstonesUntilMs = Math.min(
      caughtUpMs + this.settings.deleteRetentionMs,
      Number.MAX_SAFE_INTEGER,
    );
    this.#observed = { ...this.#observed, caughtUpMs, tombstonesUntilMs };
  }

  /**
   * Stops mirroring the partition if the source may have compacted away a tombstone before it was
   * copied. That is possible once `delete.retention.ms` has passed since the copy was last caught
   * up.
   */
  #checkTombstones(): void {
    const { caughtUpMs, tombstonesUntilMs } = this.#observed;
    const untilMs = Math.min(tombstonesUntilMs, caughtUpMs + this.settings.deleteRetentionMs);
    if (this.#deps.clock.wallMs() <= untilMs) return;
    throw new MirrorCopyStoppedError(
      `the copy was behind for longer than delete.retention.ms (${untilMs - caughtUpMs}), and the source has compacted ` +
        'what follows, so deleted keys could stay here: raise that setting at the source if a whole copy takes longer',
    );
  }

  get settings(): TopicSettings {
    const config = this.#deps.image().topicsById.get(this.held.topicId)?.config;
    return topicSettings(config ?? new Map<string, string>());
  }

  #append({ bytes, endOffset }: MirrorAppendBuilder): void {
    this.#appendedTo = endOffset;
    this.#appends++;
    const options = { leaderEpoch: this.#leaderEpoch, timeoutMs: TIMEOUT_MS };
    this.appended = this.attempt(async () => {
      checkDone(await this.#deps.partitions.mirrored.append(this.#at, bytes, options));
      if (this.isChecked) this.problem = '';
    }).then(() => {
      this.#appends--;
    });
  }

  #commit(change: Partial<MirrorCheckpoint>, lastProducerId = 0): Promise<void> {
    return this.#commits.run(async () => {
      const version = this.checkpoint.version + 1;
      const checkpoint = { ...this.checkpoint, ...this.#observed, ...change, version };
      const leaderEpoch = this.#leaderEpoch;
      const timelineId = checkpoint.isSealed ? uuidFromBytes(this.#deps.random.bytes(16)) : '';
      await this.#deps.changes.propose({
        ...this.#at,
        leaderEpoch,
        checkpoint,
        lastProducerId,
        timelineId,
      });
      // Compare the content to see if the controller has accepted the new checkpoint. Its version
      // number does not tell, because an earlier, unanswered request may have used the same number.
      if (JSON.stringify({ ...this.checkpoint, ...change }) === JSON.stringify(this.checkpoint))
        return;
      throw new ApiError('FENCED_LEADER_EPOCH', 'the controller has not accepted its checkpoint');
    });
  }

  #producers(): readonly KnownProducer[] {
    const producers = this.#deps.partitions.producers(this.#at);
    if ('code' in producers) throw new ApiError(producers.code, producers.message);
    return producers;
  }

  /**
   * Returns the partition's state if this broker leads it and may append to it now. That needs
   * enough in-sync replicas, and certainty that no possible future leader has a longer log.
   * Otherwise the progress that the mirror saves could be wrong for that leader.
   */
  #log(): LeaderPartitionState | undefined {
    const led = this.#deps.partitions.led(this.#at);
    const isReady =
      led?.leaderEpoch === this.#leaderEpoch && led.hasEnoughInSync && !led.mayLackRecords;
    return isReady ? led : undefined;
  }

  #facts(error: unknown): Record<string, unknown> {
    return {
      mirror: this.topic?.mirror,
      partition: this.held.name,
      why: errorMessageWithRetryAdvice(error),
    };
  }
}

function checkDone(outcome: AppendOutcome | RecordDeletionOutcome): void {
  if (outcome.kind !== 'refused') return;
  const damage =
    'the source has sent a batch with a wrong CRC: check the disk of its leader, or let another replica lead there';
  throw new ApiError(outcome.code, outcome.code === 'CORRUPT_MESSAGE' ? damage : outcome.message);
}

type Epochs = MirrorCheckpoint['epochs'];

/**
 * Extends `known`, the list of the source's leader epochs and their start offsets, by the epochs of
 * the batches in `run`. Returns the same array if nothing changes.
 */
function epochsAfter(known: Epochs, log: LeaderPartitionState, run: MirrorAppendBuilder): Epochs {
  const kept = known.filter(({ startOffset }) => startOffset < log.logEndOffset);
  const added = run.epochs.slice(run.epochs[0]?.epoch === kept.at(-1)?.epoch ? 1 : 0);
  if (added.length === 0 && kept.length === known.length) return known;
  const committed = kept.filter(({ startOffset }) => startOffset < log.highWatermark).length;
  return [...kept.slice(Math.max(committed - OLD_EPOCHS_KEPT, 0)), ...added];
}
