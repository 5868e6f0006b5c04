/**
 * Scans the committed records of a partition in short time slices. Scans are throttled, so that
 * together they use only a limited share of the broker's time.
 */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import { sleepOrYield } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { partitionImage } from '@relevo/controller/metadata/partition-image';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import type { SearchSkippedOffsetRange } from '@relevo/node/peers/calls/search';
import type { FetchedBatches, PartitionLeaderCalls } from '@relevo/node/peers/leaders';
import type { ReadIsolation } from '@relevo/services/core/fetch-request-handler';
import type { ProduceRequestHandler } from '@relevo/services/core/produce-request-handler';
import type { PartitionAddress } from '@relevo/services/core/topic-metadata-service';
import { BatchDecoder } from '@relevo/services/relay/decoded-batches';
import type { BatchDecoderDeps, RecordTest } from '@relevo/services/relay/decoded-batches';
import { mergeSkippedRanges, skippedRange } from '../stateless/skipped.ts';

const READ_BYTES = 512 * 1024;
const SLICE_MS = 10;
/**
 * A scan is throttled by pausing in proportion to the duration of each read or decode. At most this
 * much of that duration counts, because a longer one was mostly spent waiting, not using the CPU.
 */
const COUNTED_MS_MAX = 10 * SLICE_MS;
/**
 * How long scans pause after each time slice, as a multiple of the slice's duration. `busy` applies
 * while producers write to this broker.
 */
const PAUSE_FACTOR = { busy: 11, idle: 0.5 };
const BUSY_MS = 1_000;
const SCANS_MAX = 32;

export interface PartitionScanRange extends PartitionAddress {
  readonly end: number;
  /** The next offset to read. It advances during the scan, so after an error it shows how far the scan got. */
  to: number;
  bytes: number;
  /** Default: `stable`, which leaves out open and aborted transactions. */
  readonly upTo?: ReadIsolation | undefined;
}

export interface RecordScanVisitor {
  /**
   * The deadline of the scan, on the monotonic clock. The first time slice runs anyway, so that
   * every call makes progress.
   */
  readonly untilMs: number;
  /** Called for each record. Returns false to stop the scan after this record. */
  readonly visit: (record: ConsumedRecord) => boolean;
  /** Only the records that pass are visited. `onPassedOver` is told how many others the scan has passed. */
  readonly isCandidate?: RecordTest | undefined;
  readonly onPassedOver?: (count: number) => void;
  readonly onSkipped?: (parts: readonly SearchSkippedOffsetRange[]) => void;
  /**
   * An optional hook that converts records, for example by schema decoding, before the scan visits
   * them. It may stop after `budgetMs` and return only the first records, but at least one.
   */
  readonly prepare?:
    | ((records: readonly ConsumedRecord[], budgetMs: number) => Promise<readonly ConsumedRecord[]>)
    | undefined;
  /** Runs `slice`, a synchronous series of `visit` calls, and may abort it by throwing if it takes too long. */
  readonly guard?: ((slice: () => void) => void) | undefined;
}

interface Decoded {
  readonly records: readonly ConsumedRecord[];
  /** The offset at which the next read continues. */
  readonly next: number;
  readonly skipped: readonly SearchSkippedOffsetRange[];
}

/** Thrown when a scan's record filter was aborted for running too long. Its partial results are invalid. */
export class FilterTimeoutError extends ApiError {}

export interface ThrottledPartitionScannerDeps extends BatchDecoderDeps {
  readonly clock: Clock;
  readonly image: () => ClusterImage;
  readonly leaders: PartitionLeaderCalls;
  readonly produces: Pick<ProduceRequestHandler, 'lastArrivalMs'>;
}

export class ThrottledPartitionScanner {
  readonly #deps: ThrottledPartitionScannerDeps;
  readonly #decoder: BatchDecoder;
  #readyMs = 0;
  #scans = 0;

  constructor(deps: ThrottledPartitionScannerDeps) {
    this.#deps = deps;
    this.#decoder = new BatchDecoder(deps);
  }

  /**
   * Passes records to the visitor, from the offset that the scan has reached (`scan.to`) up to
   * `scan.end`. Returns false if the visitor has stopped the scan, or the scan has run out of time.
   */
  async scan(scan: PartitionScanRange, visitor: RecordScanVisitor): Promise<boolean> {
    if (this.#scans >= SCANS_MAX)
      throw new ApiError(
        'THROTTLED',
        `this broker runs ${SCANS_MAX} searches already: try again later`,
      );
    this.#scans++;
    try {
      while (scan.to < scan.end) if (!(await this.#step(scan, visitor))) return false;
      return true;
    } finally {
      this.#scans--;
    }
  }

  /** Fetches from the partition's leader: at least the batch with this offset, if there is one. */
  async read(
    { topicId, partition }: PartitionAddress,
    offset: number,
    upTo: ReadIsolation,
    maxBytes = 1,
  ): Promise<FetchedBatches> {
    const at = { topicId, partition, offset, maxBytes, lastEpoch: undefined, damaged: false };
    const [fetched] = await this.#deps.leaders.fetch(this.leaderOf(at), {
      partitions: [at],
      upTo,
      maxBytes,
      maxWaitMs: 0,
    });
    if (fetched?.kind === 'refused') throw new ApiError(fetched.code, fetched.message);
    return fetched?.kind === 'records'
      ? fetched
      : { topicId, partition, kind: 'records', batches: new Uint8Array(), aborted: [] };
  }

  /** Reads and decodes a scan's next batches, without throttling. They may extend past the scan's end offset. */
  async next(scan: PartitionScanRange): Promise<Decoded> {
    return this.#decodeNext(scan, await this.#readNext(scan));
  }

  async #readNext(scan: PartitionScanRange): Promise<FetchedBatches> {
    const fetched = await this.read(scan, scan.to, scan.upTo ?? 'stable', READ_BYTES);
    scan.bytes += fetched.batches.length;
    return fetched;
  }

  async #decodeNext(
    scan: PartitionScanRange,
    fetched: FetchedBatches,
    isWanted?: RecordTest,
  ): Promise<Decoded> {
    const decoded = await this.decode(fetched, scan.to, scan.end, isWanted);
    if (decoded.next !== scan.to) return decoded;
    throw new ApiError(
      'LEADER_NOT_AVAILABLE',
      `partition ${scan.partition} has nothing at offset ${scan.to} now: try again later`,
    );
  }

  /**
   * Decodes the records from the offset `from` on. Offset ranges of aborted transactions below
   * `end` are returned as `skipped`. Rejects if the first batch is corrupt.
   */
  async decode(
    fetched: FetchedBatches,
    from: number,
    end: number = Infinity,
    isWanted?: RecordTest,
  ): Promise<Decoded> {
    const { batches, damage } = await (isWanted
      ? this.#decoder.decodeOnly(fetched, from, isWanted)
      : this.#decoder.decode(fetched, from));
    if (batches.length === 0 && damage !== undefined)
      throw new ApiError(
        damage.wireCode,
        `the batch at offset ${from} cannot be read: ${damage.message}`,
      );
    const aborted = batches.flatMap(({ isAborted, nextOffset }, at) =>
      isAborted
        ? skippedRange(
            'aborted',
            fetched.partition,
            batches[at - 1]?.nextOffset ?? from,
            Math.min(end, nextOffset),
          )
        : [],
    );
    return {
      skipped: mergeSkippedRanges(aborted),
      records: batches.flatMap(({ records }) => records),
      next: batches.at(-1)?.nextOffset ?? from,
    };
  }

  leaderOf({ topicId, partition }: PartitionAddress): BrokerId {
    const leader = partitionImage(this.#deps.image(), topicId, partition)?.leader ?? NO_BROKER;
    if (leader !== NO_BROKER) return leader;
    throw new ApiError(
      'LEADER_NOT_AVAILABLE',
      `partition ${partition} has no leader: try again later`,
    );
  }

  async #step(scan: PartitionScanRange, visitor: RecordScanVisitor): Promise<boolean> {
    const { untilMs, visit, isCandidate, onSkipped, prepare, guard = (slice) => slice() } = visitor;
    const { clock } = this.#deps;
    // Scans pause after each read to limit their CPU use. Cap that pause by the size of the read: a
    // small read that took long was only waiting for the leader.
    const fetched = await this.throttled(
      () => this.#readNext(scan),
      ({ batches }) => Math.min(1, batches.length / READ_BYTES),
    );
    const passedOver: number[] = [];
    const isWanted: RecordTest | undefined =
      isCandidate && ((cursor) => isCandidate(cursor) || !passedOver.push(cursor.offset));
    const { records, next, skipped } = await this.throttled(() =>
      this.#decodeNext(scan, fetched, isWanted),
    );
    onSkipped?.(skipped);
    let at = 0;
    let shouldContinue = true;
    // The optional `prepare` hook converts the records, a few at a time. `ready` holds its latest
    // output, and `ready[0]` corresponds to `records[first]`.
    let [ready, first] = [prepare ? [] : records, 0];
    const slice = (): void => {
      const endMs = clock.monotonicMs() + SLICE_MS;
      for (
        let record = ready[at - first];
        record !== undefined && shouldContinue;
        record = ready[at - first]
      ) {
        if (record.offset < scan.end) shouldContinue = visit(record);
        at++;
        if (clock.monotonicMs() >= endMs) break;
      }
    };
    do {
      if (prepare && at === first + ready.length)
        [ready, first] = [await this.throttled(() => prepare(records.slice(at), SLICE_MS)), at];
      await this.throttled(async () => guard(slice));
      scan.to = Math.min(scan.end, records[at]?.offset ?? next);
      shouldContinue &&= clock.monotonicMs() < untilMs;
    } while (shouldContinue && at < records.length);
    visitor.onPassedOver?.(passedOver.findLastIndex((offset) => offset < scan.to) + 1);
    return shouldContinue;
  }

  /**
   * Runs `work`, and then pauses all scans in proportion to its duration, to limit their CPU use.
   * `sizeOf` lowers the maximum pause for a small result: 0.5 halves it, for example.
   */
  async throttled<Result>(
    work: () => Promise<Result>,
    sizeOf: (result: Result) => number = () => 1,
  ): Promise<Result> {
    const { clock, timers, produces } = this.#deps;
    await sleepOrYield(timers, this.#readyMs - clock.monotonicMs());
    const startMs = clock.monotonicMs();
    let countedMsMax = COUNTED_MS_MAX;
    try {
      const result = await work();
      countedMsMax *= sizeOf(result);
      return result;
    } finally {
      const nowMs = clock.monotonicMs();
      const factor = PAUSE_FACTOR[nowMs - produces.lastArrivalMs < BUSY_MS ? 'busy' : 'idle'];
      this.#readyMs =
        Math.max(this.#readyMs, nowMs) + factor * Math.min(nowMs - startMs, countedMsMax);
    }
  }
}
