/**
 * Checks which acknowledged records a partition has lost. Only these losses are allowed:
 *
 *   acks=all   a record that the replica elected in a later, unclean election did not have
 *   acks=1     the same, or a record that was not committed when its leader was replaced
 *
 * `partition-checker.ts` checks that no other committed record disappears.
 */
import type { SendOutcome } from './history.ts';
import type { UncleanElection } from './partition-checker.ts';

export interface SendCheckedForLoss {
  readonly value: string;
  /** The producer's `acks` setting, where `leader` means acks=1. Only the producer with `all` is idempotent. */
  readonly acks: 'all' | 'leader';
  outcome: SendOutcome;
  receipt?: { readonly offset: number; readonly leaderEpoch: number };
}

export interface RecordLossEvidence {
  /** All sends of the workload, in the order in which they were made. */
  readonly sends: readonly SendCheckedForLoss[];
  /** The partition's records at the end of the run, indexed by offset. */
  readonly log: readonly { readonly value: string; readonly leaderEpoch: number }[];
  readonly leaderEpoch: number;
  readonly uncleanElections: readonly UncleanElection[];
  /** How often a consumer was told that records that it had read are gone. */
  readonly truncations: number;
}

export function* checkRecordLosses(evidence: RecordLossEvidence): Generator<string> {
  const { sends, log, uncleanElections, truncations } = evidence;
  if (truncations > 0 && uncleanElections.length === 0)
    yield 'dirty-read: a consumer has read records that were lost without an unclean election';
  yield* checkReceipts(evidence);
  const numbers = new Map(sends.map(({ value }, number) => [value, number]));
  const seen = new Set<string>();
  let latest = -1;
  for (const [offset, { value }] of log.entries()) {
    const number = numbers.get(value) ?? -1;
    const send = sends[number];
    if (send === undefined) yield `phantom: "${value}" at offset ${offset}`;
    else if (send.outcome === 'failed') yield `failed-yet-read: "${value}" at offset ${offset}`;
    if (send?.acks !== 'all') continue;
    // Allow duplicates after two unclean elections: the first loses a record, the producer resends
    // it, and the second can bring back the original.
    if (seen.has(value) && uncleanElections.length > 1) continue;
    if (seen.has(value)) yield `duplicate: "${value}" at offset ${offset}`;
    else if (number < latest) yield `nonmonotonic-send: "${value}" at offset ${offset}`;
    seen.add(value);
    latest = Math.max(latest, number);
  }
}

function* checkReceipts({
  sends,
  log,
  leaderEpoch: lastEpoch,
  uncleanElections,
}: RecordLossEvidence): Generator<string> {
  const latest = { all: -1, leader: -1 };
  for (const { value, acks, receipt } of sends) {
    if (receipt === undefined || receipt.offset < 0) continue;
    const { offset, leaderEpoch } = receipt;
    const what = `"${value}" was acknowledged at offset ${offset} in epoch ${leaderEpoch}`;
    const stored = log[offset];
    if (stored?.leaderEpoch === leaderEpoch) {
      if (stored.value !== value) yield `inconsistent-offsets: ${what}, where "${stored.value}" is`;
      if (offset <= latest[acks]) yield `nonmonotonic-send: ${what}, before an earlier record`;
      latest[acks] = offset;
      continue;
    }
    const mayBeLost =
      isLostInUncleanElection(uncleanElections, receipt) ||
      (acks === 'leader' && leaderEpoch < lastEpoch);
    if (!mayBeLost) yield `lost-write: ${what}, with acks=${acks}`;
  }
}

export const isLostInUncleanElection = (
  elections: readonly UncleanElection[],
  { offset, leaderEpoch }: NonNullable<SendCheckedForLoss['receipt']>,
): boolean => elections.some((each) => leaderEpoch < each.leaderEpoch && offset >= each.keptEnd);
