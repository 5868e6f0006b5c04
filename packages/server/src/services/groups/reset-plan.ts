/** Where a reset moves the committed offset of a partition. The plan is a preview as well as what is committed. */

export type ResetTarget =
  | { readonly kind: 'earliest' | 'latest' }
  | { readonly kind: 'offset'; readonly offset: number }
  /** The first record at or after it, ms since 1970. */
  | { readonly kind: 'time'; readonly timestampMs: number }
  /** Relative to the committed offset; negative: back. */
  | { readonly kind: 'shift'; readonly by: number }
  | { readonly kind: 'exact'; readonly offsets: readonly ExactOffset[] };

export interface ExactOffset {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly leaderEpoch: number;
  readonly metadata: string;
}

/** The log of the partition, as its leader sees it. */
export interface LogBounds {
  readonly earliest: number;
  readonly latest: number;
  /** For the target `time`; -1: no record is that recent. */
  readonly atTime: number;
}

export interface Planned {
  readonly after: number;
  /** What the operator should know; empty: nothing. */
  readonly note: string;
}

/** `committed`: undefined if the group has no offset there. `exact`: for the target `exact`. */
export function planReset(
  target: ResetTarget,
  committed: number | undefined,
  bounds: LogBounds,
  exact?: number,
): Planned | { readonly refused: string } {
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

function within(wanted: number, earliest: number, latest: number): Planned {
  if (wanted < earliest) {
    return { after: earliest, note: `the log starts at ${earliest}, not ${wanted}` };
  }
  if (wanted > latest) return { after: latest, note: `the log ends at ${latest}, not ${wanted}` };
  return { after: wanted, note: '' };
}
