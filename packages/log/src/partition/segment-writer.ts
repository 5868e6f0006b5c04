/**
 * Writes batches to the active segment of a log and starts a new one when it is full or old. If the
 * disk is full, the log stays unchanged. Any other failure takes it offline (L3).
 */
import { messageOf } from '@relevo/base/errors';
import type { Offset } from '@relevo/base/ids';
import { NO_TIMESTAMP } from '@relevo/record/batch-header';
import type { Durability } from '../segment/durability.ts';
import type { FreeSpace } from '../files/free-space.ts';
import type { LogCheckpoints } from './log-checkpoints.ts';
import type { LogConfig } from '../files/log-config.ts';
import { LogError, isDiskError } from '../files/log-error.ts';
import type { LogFiles } from '../segment/log-files.ts';
import type { LogHealth } from '../segment/log-health.ts';
import type { SegmentList } from '../segment/segment-list.ts';
import type { Segment } from '../segment/segment.ts';

export interface SegmentWriterHost {
  readonly directory: string;
  readonly segments: SegmentList;
  readonly files: LogFiles;
  readonly health: LogHealth;
  readonly durability: Durability;
  readonly checkpoints: LogCheckpoints;
  readonly space: FreeSpace | undefined;
  readonly config: () => LogConfig;
  readonly logEnd: () => Offset;
  /**
   * Called when the log gets a second segment. From then on the log start must be known, to notice
   * if the first one is lost.
   */
  readonly hasSecond: () => void;
}

export class SegmentWriter {
  readonly #host: SegmentWriterHost;

  constructor(host: SegmentWriterHost) {
    this.#host = host;
  }

  /**
   * Writes complete batches that fit into one segment, and returns that segment. `timestamp`: the
   * latest one of the first batch. Throws a LogError: `diskFull` if nothing was written, or
   * `offline`.
   */
  write(bytes: Uint8Array, lastOffset: Offset, timestamp: number, nowMs: number): Segment {
    const { space, files, segments } = this.#host;
    if (space?.take(bytes.length) === false) throw this.#full(space.shortage);
    files.prepare(bytes.length);
    this.#rollIfNeeded(bytes.length, lastOffset, timestamp, nowMs);
    const segment = segments.active;
    try {
      segment.write(bytes, nowMs);
    } catch (error) {
      throw this.#writeFailed(segment, bytes.length, error);
    }
    return segment;
  }

  /** Starts a new segment. Throws like `write`. */
  roll(): void {
    const { segments, files, space, health, checkpoints } = this.#host;
    files.makeNow();
    try {
      segments.add();
    } catch (error) {
      if (isDiskError(error, 'FULL')) {
        space?.exhausted(0);
        throw this.#full(messageOf(error));
      }
      throw health.fail('could not create a segment', error);
    }
    try {
      segments.sealPrevious();
      checkpoints.writeSnapshot();
    } catch (error) {
      throw health.fail('could not write the indexes', error);
    }
    if (segments.all.length === 2) this.#host.hasSecond();
  }

  #rollIfNeeded(bytes: number, lastOffset: Offset, timestamp: number, nowMs: number): void {
    const { segments, files, durability } = this.#host;
    const segment = segments.active;
    if (segment.sizeBytes === 0 && lastOffset - segment.baseOffset < 2 ** 31) return;
    const { segmentBytes, segmentMs } = this.#host.config();
    const fits = segment.hasRoomFor(bytes, lastOffset, segmentBytes);
    const first = segment.firstTimestamp ?? timestamp;
    const ageMs =
      first > NO_TIMESTAMP
        ? timestamp - first
        : nowMs - this.#host.health.reading(() => segment.beginsMs(nowMs));
    // Not a problem in the journal: its entries are checked in order, so old data cannot be
    // mistaken for new.
    const mayGrow = files.isYoung || !durability.isTruncationPending(segment);
    if (!fits || ageMs > segmentMs || !mayGrow) this.roll();
  }

  #writeFailed(segment: Segment, bytes: number, error: unknown): LogError {
    const { health, durability, space } = this.#host;
    if (!isDiskError(error, 'FULL')) return health.fail('a write failed', error);
    try {
      segment.discardTornWrite();
      // The next append uses this file too, so the truncation must be durable first.
      if (segment.sizeBytes === 0) segment.file().datasyncNow();
    } catch (cause) {
      return health.fail('could not remove a partial write', cause);
    }
    durability.truncated(segment, this.#host.logEnd());
    space?.exhausted(bytes);
    return this.#full(messageOf(error));
  }

  #full(why: string): LogError {
    return new LogError('diskFull', `no room to append to ${this.#host.directory}: ${why}`);
  }
}
