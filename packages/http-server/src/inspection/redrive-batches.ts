/**
 * A redrive sends dead letters back to their original topics, one batch ("step") at a time. This
 * file chooses one partition's dead letters for each batch, and marks them as handled in the
 * redrive's stored progress.
 */
import { ApiError } from '@relevo/base/errors';
import { parseDeadLetterHeaders } from '@relevo/client-core/work/dead-letter';
import type { FailedRecord } from '@relevo/client-core/work/job-copy';
import { matchesDeadLetterError } from '@relevo/client-core/work/redrive-position';
import type { DeadLetterErrorFilter } from '@relevo/client-core/work/redrive-position';
import type { RedriveTargetTopicGuard } from '@relevo/client-core/work/redrive-target-topic-guard';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import { maxEncodedRecordBytes } from '@relevo/services/relay/consumed-messages';
import { copyRecord } from '@relevo/services/relay/decoded-batches';
import { RECORD_PAGE_BYTES } from '../stateless/record-pager.ts';
import type { RedriveBacklog } from './redrive-positions.ts';
import type { ThrottledPartitionScanner } from './throttled-partition-scanner.ts';

/**
 * To reach the next selected dead letter, a redrive seeks past gaps of more than this many offsets
 * instead of reading them.
 */
const GAP_MAX = 1_000;
/**
 * When dead-letter records are selected by an error filter and resent, the broker stores which ones
 * are done. Up to this many are stored as a list of offsets. For more, the filter itself is stored.
 */
const OFFSET_MARKS_MAX = 4;

/**
 * Which dead letters a redrive chooses. If no optional field is set, all letters of the group are
 * chosen.
 */
export interface RedriveSelection {
  readonly group: string;
  readonly errorId?: string | undefined;
  readonly errorContains?: string | undefined;
  readonly letters?: readonly { readonly partition: number; readonly offset: number }[] | undefined;
}

/** One batch of dead-letter records to resend, keyed by the topic that they originally came from. */
export type RedriveBatch = ReadonlyMap<string, readonly FailedRecord[]>;

export function deadLetterErrorFilterOf({
  errorId,
  errorContains,
  letters,
}: Omit<RedriveSelection, 'group'>): DeadLetterErrorFilter | undefined {
  if ([errorId, errorContains, letters].filter((given) => given !== undefined).length > 1)
    throw new ApiError('INVALID_REQUEST', 'give only one of errorId, errorContains and letters');
  if (errorId !== undefined) return `=${errorId}`;
  return errorContains === undefined ? undefined : `~${errorContains}`;
}

export class RedriveBatches {
  readonly #backlog: RedriveBacklog;
  readonly #group: string;
  readonly #filter: DeadLetterErrorFilter | undefined;
  readonly #offsets: readonly number[] | undefined;
  /**
   * The offset of the first dead-letter record that was skipped instead of resent. The committed
   * offset must not advance past it, so that the record can still be resent later.
   */
  #firstSkipped: number | undefined;
  readonly #targets: RedriveTargetTopicGuard;
  /** Whether a dead-letter record was selected for resending, but could not be sent to its original topic. */
  #hasWithheld = false;

  constructor(
    backlog: RedriveBacklog,
    selection: RedriveSelection,
    targets: RedriveTargetTopicGuard,
  ) {
    const { scan, position } = backlog;
    this.#targets = targets;
    this.#backlog = backlog;
    this.#group = selection.group;
    this.#filter = deadLetterErrorFilterOf(selection);
    this.#offsets = selection.letters
      ?.filter((at) => at.partition === scan.partition && !position.coversOffset(at.offset))
      .map(({ offset }) => offset)
      .sort((a, b) => a - b);
  }

  get isDone(): boolean {
    const { to, end } = this.#backlog.scan;
    return this.#nextCandidate(to) >= end;
  }

  async next(
    scanner: ThrottledPartitionScanner,
    { limit, untilMs }: Record<'limit' | 'untilMs', number>,
  ): Promise<RedriveBatch> {
    const { scan, position } = this.#backlog;
    const filter = this.#filter;
    const step = new Map<string, FailedRecord[]>();
    const taken: number[] = [];
    let bytes = 0;
    const visit = (record: ConsumedRecord): boolean => {
      const { offset } = record;
      if (this.#firstSkipped !== undefined && this.#nextCandidate(offset) - offset > GAP_MAX)
        return false;
      const letter = parseDeadLetterHeaders(record);
      if (letter?.group !== this.#group || position.isSettled(offset, letter)) return true;
      const isChosen =
        this.#offsets?.includes(offset) ??
        (filter === undefined || matchesDeadLetterError(filter, letter));
      if (!isChosen || !this.#targets.admit(letter)) {
        this.#hasWithheld ||= isChosen;
        this.#firstSkipped ??= offset;
        return true;
      }
      const { key, value, headers } = copyRecord({ ...record, headers: letter.headers });
      step.getOrInsert(letter.topic, []).push({ ...letter, key, value, headers });
      bytes += maxEncodedRecordBytes(record);
      return taken.push(offset) < limit && bytes < RECORD_PAGE_BYTES;
    };
    if (this.#firstSkipped !== undefined) scan.to = this.#nextCandidate(scan.to);
    await scanner.scan(scan, { untilMs, visit });
    // Store which dead-letter records were resent. A few are stored as a list of offsets. If there
    // are many, or the scan is unfinished, store "all records that match this filter, up to offset
    // N" instead.
    if (
      filter !== undefined &&
      !this.#hasWithheld &&
      (taken.length > OFFSET_MARKS_MAX || !this.isDone)
    )
      position.settleMatching(filter, scan.to);
    else position.settleOffsets(taken);
    position.settleBefore(this.#firstSkipped ?? scan.to);
    return step;
  }

  /**
   * Returns the lowest offset at or after `from` that may hold a dead letter selected for this
   * redrive.
   */
  #nextCandidate(from: number): number {
    if (this.#filter !== undefined)
      return Math.max(from, this.#backlog.position.endOf(this.#filter));
    if (this.#offsets === undefined) return from;
    return this.#offsets.find((offset) => offset >= from) ?? Infinity;
  }
}
