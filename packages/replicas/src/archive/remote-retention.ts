/**
 * Retention for uploaded records: advances the start of a partition's archive pointer, by whole
 * ranges. In a tiered log, `retention.ms` and `retention.bytes` decide; the backup of an untiered
 * log follows the local log start. Garbage collection deletes the objects.
 */
import { hasRemotePart } from '@relevo/controller/parts/archive';
import type { RetentionHold } from '@relevo/log/partition/retention';
import type { ManifestEntry } from '@relevo/rpc/gen/cluster/archive-objects';
import type { ArchiveParts } from './archive-parts.ts';
import { startingAt } from './uploader.ts';
import type { Uploader } from './uploader.ts';

/** The most uploaded ranges that one run of retention looks at. */
const RANGES_MAX = 100_000;

type Range = Pick<ManifestEntry, 'endOffset' | 'bytes' | 'endsMs'>;

/**
 * The callbacks for one run of remote retention. They come from the broker's `Retention`, which
 * knows what groups still need.
 */
export interface Expiry {
  /**
   * Returns which records must be kept for groups. It is called just before the log start is moved.
   */
  readonly holdNow: () => RetentionHold | undefined;
  readonly deleted: (despite: RetentionHold | undefined) => void;
}

export class RemoteRetention {
  /** The size of the expired ranges that the last run kept only because groups need them. */
  keptBytes = 0;
  readonly #uploader: Uploader;
  readonly #parts: Pick<ArchiveParts, 'clock' | 'remote'>;
  /**
   * The oldest uploaded range, valid while the archive pointer starts at `from`. Caching it saves a
   * request to the object store in each run.
   */
  #oldest: { readonly from: number; readonly range: Range } | undefined;

  constructor(uploader: Uploader, parts: Pick<ArchiveParts, 'clock' | 'remote'>) {
    this.#uploader = uploader;
    this.#parts = parts;
  }

  get isDue(): boolean {
    const { pointer, localLogStartOffset } = this.#uploader.partition;
    if (pointer.manifest === undefined) return false;
    if (!pointer.isTiered && localLogStartOffset <= pointer.startOffset) return false;
    if (this.#oldest?.from !== pointer.startOffset || this.keptBytes > 0) return true;
    return this.#isExpired(this.#oldest.range, this.#spareBytes(pointer.bytes));
  }

  /**
   * Moves the start of the archive pointer past the expired ranges. Call it within
   * `Uploader.exclusively`.
   */
  async run({ holdNow, deleted }: Expiry, isPaused: () => boolean): Promise<void> {
    const uploader = this.#uploader;
    const { remote } = this.#parts;
    const { pointer } = uploader.partition;
    let bytes = await remote.sizeOf(pointer);
    const ranges: Range[] = [];
    let leftBytes = bytes;
    for await (const range of remote.ranges(pointer)) {
      uploader.checkLeads();
      const isLast = ranges.push(range) === RANGES_MAX;
      if (isLast || !this.#isExpired(range, this.#spareBytes(leftBytes))) break;
      leftBytes -= range.bytes;
    }
    let oldest = this.#oldest;
    let hold: RetentionHold | undefined;
    await uploader.commit(({ version }) => {
      if (version !== pointer.version || isPaused()) return undefined;
      hold = holdNow();
      let from = pointer.startOffset;
      for (const range of ranges) {
        oldest = { from, range };
        const spareBytes = this.#spareBytes(bytes);
        if (!this.#isExpired(range, spareBytes)) break;
        if (hold && pointer.isTiered && this.#isHeld(range, hold, bytes - leftBytes, spareBytes))
          break;
        from = range.endOffset;
        bytes -= range.bytes;
      }
      this.keptBytes = Math.max(0, bytes - leftBytes);
      if (from === pointer.startOffset && bytes === pointer.bytes) return undefined;
      return { ...startingAt(pointer, from), bytes };
    });
    this.#oldest = oldest;
    if (
      uploader.leads &&
      pointer.isTiered &&
      uploader.partition.logStartOffset > pointer.startOffset
    )
      deleted(hold);
  }

  #isExpired(range: Range, spareBytes: number): boolean {
    const { pointer, log } = this.#uploader.partition;
    if (!hasRemotePart(pointer)) return range.endOffset <= log.localLogStartOffset;
    const { retentionMs } = log.config;
    return spareBytes >= range.bytes || (retentionMs >= 0 && this.#ageMs(range) > retentionMs);
  }

  /**
   * Whether an expired range must be kept for groups. `dueBytes` is the size of this range and of
   * the expired ones after it.
   */
  #isHeld(range: Range, hold: RetentionHold, dueBytes: number, spareBytes: number): boolean {
    if (hold.yieldsToSize === true && spareBytes >= range.bytes) return false;
    return (
      range.endOffset > hold.from &&
      dueBytes <= hold.bytesMax &&
      this.#ageMs(range) <= hold.ageMaxMs
    );
  }

  /**
   * By how many bytes the remote and local records together exceed `retention.bytes`; negative if
   * they are below it. Of a partly uploaded segment, only the uploaded part counts.
   */
  #spareBytes(remoteBytes: number): number {
    const { log, pointer } = this.#uploader.partition;
    if (log.config.retentionBytes < 0) return -1;
    const local = log.segments.filter(({ baseOffset }) => baseOffset >= pointer.endOffset);
    return (
      local.reduce((sum, { sizeBytes }) => sum + sizeBytes, remoteBytes) - log.config.retentionBytes
    );
  }

  #ageMs({ endsMs }: Range): number {
    return this.#parts.clock.wallMs() - endsMs;
  }
}
