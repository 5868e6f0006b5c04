/** Where an offset reset moves a partition's committed offset, in a preview or a real reset. */

export type OffsetResetTarget =
  | { readonly kind: 'earliest' | 'latest' }
  | { readonly kind: 'offset'; readonly offset: number }
  /** Moves to the first record at or after this time, in ms since 1970. */
  | { readonly kind: 'time'; readonly timestampMs: number }
  /** Moves relative to the committed offset; a negative `by` moves back. */
  | { readonly kind: 'shift'; readonly by: number }
  | { readonly kind: 'exact'; readonly offsets: readonly ExplicitResetOffset[] };

export interface ExplicitResetOffset {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly leaderEpoch: number;
  readonly metadata: string;
}

export interface OffsetResetLogBounds {
  readonly earliest: number;
  readonly latest: number;
  /** For a reset to a time: the first offset at or after it, or -1 if no record is that recent. */
  readonly atTime: number;
}

export interface PlannedResetOffset {
  readonly after: number;
  /** A remark for the operator, such as that the wanted offset is outside the log. May be empty. */
  readonly note: string;
}

/**
 * Computes one partition's new offset in an offset reset. `committed` is its current offset, if
 * any. `exact` is the requested offset, if the reset lists one for each partition.
 */
export function planOffsetReset(
  target: OffsetResetTarget,
  committed: number | undefined,
  bounds: OffsetResetLogBounds,
  exact?: number,
): PlannedResetOffset | { readonly refused: string } {
  const { earliest, latest, atTime } = bounds;
  switch (target.kind) {
    case 'earliest':
      return { after: earliest, note: '' };
    case 'latest':
      return { after: latest, note: '' };
    case 'time':
      return atTime < 0
        ? { after: latest, note: 'no record is that recent, so it is the end of the log' }
        : { after: atTime, note: '' };
    case 'offset':
      return within(target.offset, earliest, latest);
    case 'shift':
      if (committed === undefined) return { refused: 'there is no committed offset to shift' };
      return within(committed + target.by, earliest, latest);
    case 'exact':
      if (exact === undefined) return { refused: 'no offset was given' };
      return within(exact, earliest, latest);
  }
}

function within(wanted: number, earliest: number, latest: number): PlannedResetOffset {
  if (wanted < earliest) {
    return { after: earliest, note: `the log starts at ${earliest}, not ${wanted}` };
  }
  if (wanted > latest) return { after: latest, note: `the log ends at ${latest}, not ${wanted}` };
  return { after: wanted, note: '' };
}
