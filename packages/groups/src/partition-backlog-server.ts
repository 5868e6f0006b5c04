/** Tells how much a group has not read yet in the partitions that this broker leads. */
import type { Clock, Timers } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type {
  PartitionBoundsAndFirstUnread,
  PartitionBacklogQuery,
  BacklogTransaction,
} from '@relevo/node/peers/backlog-calls';
import { BatchError } from '@relevo/record/batch-error';
import { ReadBatchFilter } from '@relevo/record/batch-filter';
import { readBatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { openRecordCursor } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';
import type { HostedPartition, PartitionIo } from '@relevo/replicas/partition-io';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';

export const BACKLOG_POSITIONS_MAX = 1_000;
/**
 * The most bytes that one lag query reads from logs to find the timestamps of a group's oldest
 * unread records. For the remaining partitions, it returns offsets without timestamps.
 */
const READ_BYTES_MAX = 32 * 1024 * 1024;
/**
 * How long a lag query waits for tiered storage when it reads the timestamps of unread records.
 * Timestamps that are not available in time are left out, and a later query asks for them again.
 */
const STORE_WAIT_MS = 1_000;
const POSITIONS_PER_TURN = 50;
/**
 * The read sizes to try, in order, when searching for a group's first unread record. Transaction
 * markers and aborted batches may have to be skipped first.
 */
const SEARCH_BYTES = [1, 2 ** 14, 2 ** 20, 2 ** 22];

type Unread = Pick<
  PartitionBoundsAndFirstUnread,
  'timestampMs' | 'key' | 'emptyTo' | 'recordOffset'
>;

export interface PartitionBacklogServerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly partitions: Pick<PartitionIo, 'led' | 'read' | 'openTransactions'>;
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
}

export class PartitionBacklogServer {
  readonly #deps: PartitionBacklogServerDeps;

  constructor(deps: PartitionBacklogServerDeps) {
    this.#deps = deps;
  }

  async find(
    positions: readonly PartitionBacklogQuery[],
  ): Promise<PartitionBoundsAndFirstUnread[]> {
    checkRequestEntryCount('positions', positions.length, BACKLOG_POSITIONS_MAX);
    const found: PartitionBoundsAndFirstUnread[] = [];
    const room = { bytes: READ_BYTES_MAX };
    const untilMs = this.#deps.clock.monotonicMs() + STORE_WAIT_MS;
    let open: ReadonlyMap<HostedPartition, BacklogTransaction> | undefined;
    for (const [at, position] of positions.entries()) {
      const led = this.#deps.partitions.led(position);
      if (led === undefined) continue;
      const { held, logStartOffset, highWatermark, lastStableOffset, contiguousFrom } = led;
      const transaction =
        lastStableOffset < highWatermark
          ? (open ??= this.#oldestOpenTransactions()).get(held)
          : undefined;
      const bounds = { ...position, logStartOffset, highWatermark, contiguousFrom, transaction };
      const { tombstonesRemovedBelow } = led;
      const compaction = tombstonesRemovedBelow > 0 && { tombstonesRemovedBelow };
      const from = Math.max(position.offset, logStartOffset);
      const isRead = position.offset < 0 || from >= highWatermark;
      const read = (): Promise<Unread> => this.#firstUnread(position, from, room);
      const isLocal = from >= led.localLogStartOffset;
      const unread = isRead ? {} : await (isLocal ? read() : this.#withDeadline(untilMs, read));
      found.push({ ...bounds, ...compaction, ...unread });
      if (at % POSITIONS_PER_TURN === POSITIONS_PER_TURN - 1) {
        await nextTurn(this.#deps.timers);
      }
    }
    return found;
  }

  /**
   * Runs `read`, but gives an empty result if it has not finished by `untilMs`. The read then goes
   * on, and fills the cache for the next call.
   */
  async #withDeadline(untilMs: number, read: () => Promise<Unread>): Promise<Unread> {
    const { clock, timers } = this.#deps;
    const leftMs = untilMs - clock.monotonicMs();
    if (leftMs < 1) return {};
    return new Promise((resolve, reject) => {
      const timer = timers.after(leftMs, () => resolve({}));
      read()
        .finally(() => timer.cancel())
        .then(resolve, reject);
    });
  }

  #oldestOpenTransactions(): ReadonlyMap<HostedPartition, BacklogTransaction> {
    const newestFirst = this.#deps.partitions.openTransactions().toReversed();
    return new Map(
      newestFirst.map(({ held, producerId, transaction: { firstOffset, startedMs } }) => [
        held,
        { producerId, firstOffset, sinceMs: Math.floor(startedMs) },
      ]),
    );
  }

  /**
   * Finds the first record at or after the offset `from` that a read_committed consumer would get.
   * The result is empty if the search fails, or uses up its read budget, `room.bytes`.
   */
  async #firstUnread(
    position: PartitionBacklogQuery,
    from: number,
    room: { bytes: number },
  ): Promise<Unread> {
    let offset = from;
    for (const maxBytes of SEARCH_BYTES) {
      if (room.bytes <= 0) break;
      const wanted = { offset, leaderEpoch: -1, maxBytes, atLeastOne: true };
      const outcome = await this.#deps.partitions.read(position, { ...wanted, upTo: 'stable' });
      if (outcome.kind !== 'records') break;
      const { batches, aborted, lastStableOffset } = outcome;
      room.bytes -= batches.length;
      const filter = new ReadBatchFilter(aborted);
      for (const { at } of batchesOf(batches)) {
        const header = readBatchHeader(batches, at);
        if (header.recordCount > 0 && filter.isVisible(header)) {
          const batch = batches.subarray(at, at + header.sizeInBytes);
          return this.#recordAt(batch, offset, position.withKey);
        }
        offset = header.nextOffset;
      }
      if (offset >= outcome.highWatermark) return { emptyTo: offset };
      if (offset < lastStableOffset) continue;
      // Read beyond the last stable offset. The group cannot see records behind an open transaction
      // yet, but they still count for the age of its oldest unread record.
      const hidden = await this.#deps.partitions.read(position, { ...wanted, offset, maxBytes: 1 });
      if (hidden.kind !== 'records' || hidden.batches.length === 0) return { emptyTo: offset };
      room.bytes -= hidden.batches.length;
      return { emptyTo: offset, ...(await this.#recordAt(hidden.batches, offset, false)) };
    }
    return {};
  }

  /**
   * Returns the timestamp of the record at `offset`, and its key if `withKey` is set. Only the key
   * needs decoding; otherwise the batch's timestamp is precise enough.
   */
  async #recordAt(batch: Uint8Array, offset: number, withKey: boolean): Promise<Unread> {
    try {
      const { baseTimestamp } = readBatchHeader(batch);
      if (!withKey) return { timestampMs: baseTimestamp };
      const cursor = await openRecordCursor(batch, 0, this.#deps.codecs, DECOMPRESSED_BYTES_MAX);
      while (cursor.next()) {
        if (cursor.offset < offset) continue;
        return {
          timestampMs: cursor.timestamp,
          recordOffset: cursor.offset,
          ...(cursor.key !== null && { key: Uint8Array.from(cursor.key) }),
        };
      }
      return { timestampMs: baseTimestamp };
    } catch (error) {
      // A damaged batch must not fail the lag query. Consumers get an error when they read it.
      if (error instanceof BatchError) return {};
      throw error;
    }
  }
}
