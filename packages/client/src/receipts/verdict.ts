/** The verdict on a receipt, from the findings of its replicas. */
import { CopyState } from '@relevo/rpc/gen/client/admin';
import type { ReceiptFinding } from '@relevo/rpc/gen/client/admin';

/**
 * - `verified`: every replica has the record, and it is committed.
 * - `degraded`: it is committed, but only some replicas have confirmed it.
 * - `pending`: it is stored, but not known to be committed; its transaction may be open.
 * - `unknown`: no replica could confirm it or rule it out.
 * - `aborted`: its transaction was aborted.
 * - `removed`: compaction, retention or `deleteRecords` has removed its offset.
 * - `lost`: the leader has no record or another one there.
 * - `no-topic`: the cluster has no such partition in this topic or in a copy of it.
 * - `invalid`: the token is mistyped, or there is none.
 */
export type ReceiptVerdict =
  | 'verified'
  | 'degraded'
  | 'pending'
  | 'unknown'
  | 'aborted'
  | 'removed'
  | 'lost'
  | 'no-topic'
  | 'invalid';

/** What one replica has at the offset of a receipt. */
export interface ReplicaCopy {
  readonly broker: number;
  /**
   * - `identical`: the replica has the record, in the batch that the producer sent.
   * - `equal`: the same key, value and headers, in a changed batch. Compaction rewrites batches.
   * - `compacted`: compaction has removed the offset.
   * - `deleted`, `missing`: the durable log starts after the offset, or ends before it.
   * - `different`: another record is at the offset.
   * - `damaged`: the log is damaged.
   * - `unavailable`: the broker did not answer, is too old, or cannot read the log now.
   */
  readonly state:
    | 'identical'
    | 'equal'
    | 'compacted'
    | 'deleted'
    | 'missing'
    | 'different'
    | 'damaged'
    | 'unavailable';
  /** Details for people; may be empty. */
  readonly message: string;
}

export interface ReceiptCheck {
  readonly token: string;
  /** The record's location according to the receipt token; undefined if the token is invalid. */
  readonly record:
    | { readonly topic: string; readonly partition: number; readonly offset: number }
    | undefined;
  readonly verdict: ReceiptVerdict;
  /** The verdict in words. */
  readonly message: string;
  /** The result from each replica, sorted by broker. New replicas that are still catching up are left out. */
  readonly replicas: readonly ReplicaCopy[];
}

export type ReceiptVerdictWithMessage = Pick<ReceiptCheck, 'verdict' | 'message'>;

const STATES = new Map<number, ReplicaCopy['state']>([
  [CopyState.COPY_IDENTICAL, 'identical'],
  [CopyState.COPY_EQUAL, 'equal'],
  [CopyState.COPY_COMPACTED, 'compacted'],
  [CopyState.COPY_DELETED, 'deleted'],
  [CopyState.COPY_MISSING, 'missing'],
  [CopyState.COPY_DIFFERENT, 'different'],
  [CopyState.COPY_DAMAGED, 'damaged'],
]);

/** What each replica has found for a receipt, by broker id. */
type Findings = ReadonlyMap<number, ReceiptFinding>;

export const receiptReplicaStatesOf = (findings: Findings): ReplicaCopy[] =>
  [...findings]
    .toSorted(([a], [b]) => a - b)
    .map(([broker, { state, message }]) => ({
      broker,
      state: STATES.get(state) ?? 'unavailable',
      message,
    }));

/** Derives the verdict on a receipt from its replicas' findings. `leader` is from the metadata, or -1 if none. */
export function receiptVerdict(findings: Findings, leader: number): ReceiptVerdictWithMessage {
  const all = [...findings.values()];
  const count = (wanted: number): number => all.filter(({ state }) => state === wanted).length;
  if (findings.get(leader)?.lost === true) {
    const message = `the leader, broker ${leader}, does not have the record: it was lost or never written`;
    return { verdict: 'lost', message };
  }
  if (all.some(({ aborted }) => aborted)) {
    return { verdict: 'aborted', message: 'the transaction of the record was aborted' };
  }
  if (count(CopyState.COPY_COMPACTED) > 0) {
    return { verdict: 'removed', message: 'compaction has removed this offset' };
  }
  if (count(CopyState.COPY_DELETED) > 0) {
    return { verdict: 'removed', message: 'retention or an operator has deleted this offset' };
  }
  const copies = count(CopyState.COPY_IDENTICAL) + count(CopyState.COPY_EQUAL);
  if (copies === 0) {
    return { verdict: 'unknown', message: 'no replica could confirm the record: try again later' };
  }
  const stored = `stored on ${copies} of ${all.length} replicas`;
  if (!all.some(({ committed }) => committed)) {
    return { verdict: 'pending', message: `${stored}, but not committed yet: try again later` };
  }
  return { verdict: copies === all.length ? 'verified' : 'degraded', message: stored };
}
