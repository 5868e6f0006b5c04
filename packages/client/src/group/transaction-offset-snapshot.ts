/**
 * The consumer offsets that one transaction commits. Revoking their partitions waits for the
 * transaction to end. The snapshot becomes invalid if the consumer loses or rewinds one of them.
 */
import { committedOffset } from '@relevo/rpc/gen/client/groups';
import type { CommitOffsetsRequest } from '@relevo/rpc/gen/client/groups';
import { RelevoError } from '@relevo/client-connection/errors';
import type { AssignedPartitionManager } from './assigned-partition-manager.ts';
import type { ConsumerOwnedPartition } from './ownership.ts';
import { OFFSETS_PER_REQUEST_MAX } from './offsets.ts';
import type { GroupOffsetWithTopicId } from './offsets.ts';
import type { ReachedReadPosition } from './progress.ts';

interface Entry {
  readonly ownership: ConsumerOwnedPartition;
  readonly reached: ReachedReadPosition;
  readonly rewinds: number;
}

type Source = Pick<
  AssignedPartitionManager<never, never>,
  'ownerships' | 'membership' | 'rewind' | 'transactionsEnded'
>;

export class TransactionOffsetSnapshot {
  readonly group: string;
  /** The offsets to commit, one entry per partition. */
  readonly entries: readonly Entry[];
  /**
   * Resolves when the consumer's earlier transactions have ended. Await it and call `check` before
   * committing: if one of them has failed, these offsets would skip its records.
   */
  readonly earlierEnded: Promise<void>;
  readonly #ended = Promise.withResolvers<void>();
  readonly #source: Source;
  readonly #dropped: string | undefined;

  /**
   * Collects the offsets to commit. `dropped` names a partition that was lost or rewound after the
   * application got uncommitted records from it. If it is given, the transaction will be aborted.
   */
  constructor(
    group: string,
    source: Source,
    dropped?: string,
    reachedIn: (ownership: ConsumerOwnedPartition) => ReachedReadPosition | undefined = (
      ownership,
    ) => ownership.reached(),
  ) {
    this.group = group;
    this.#source = source;
    this.#dropped = dropped;
    this.earlierEnded = source.transactionsEnded;
    this.entries = source.ownerships.flatMap((ownership) => {
      const reached = ownership.isLost ? undefined : reachedIn(ownership);
      if (reached === undefined) return [];
      const isNews =
        reached.offset !== ownership.committed?.offset ||
        (ownership.hasNewRecords && ownership.openCount === 0);
      return isNews ? [{ ownership, reached, rewinds: ownership.rewinds }] : [];
    });
    for (const { ownership } of this.entries) {
      ownership.hasNewRecords = ownership.openCount > 0;
      ownership.enter();
    }
    if (!this.isEmpty) source.transactionsEnded = this.earlierEnded.then(() => this.#ended.promise);
  }

  get isEmpty(): boolean {
    return this.entries.length === 0;
  }

  /** Throws FENCED_MEMBER_EPOCH if the snapshot is invalid. */
  check(): void {
    // Called for its side effect: it marks the partitions as lost if the session has expired.
    this.#source.membership.mayRead();
    const name = this.#dropped ?? this.entries.find((entry) => !isValid(entry))?.ownership.name;
    if (name === undefined) return;
    throw new RelevoError(
      'FENCED_MEMBER_EPOCH',
      `the consumer has lost or rewound ${name} since it returned the records, so the transaction was aborted; ` +
        `read on: group "${this.group}" gets the records again`,
    );
  }

  /** Builds the offset commit requests. Throws FENCED_MEMBER_EPOCH if a partition has been lost or rewound. */
  requests(): CommitOffsetsRequest[] {
    this.check();
    const offsets = this.entries.map(({ ownership: { topicId, topic, partition }, reached }) => ({
      topicId,
      topic,
      partition,
      ...reached,
    }));
    return buildOffsetCommitRequests(this.group, this.#source.membership, offsets);
  }

  committed(): void {
    for (const { ownership, reached } of this.entries) {
      ownership.committed = reached;
      ownership.leave();
    }
    this.#ended.resolve();
  }

  /** Rewinds to the committed offsets, after the transaction was aborted or ended with an unknown outcome. */
  failed(): void {
    this.#source.rewind(this.entries.filter(isValid).map(({ ownership }) => ownership));
    for (const { ownership } of this.entries) ownership.leave();
    this.#ended.resolve();
  }
}

export function buildOffsetCommitRequests(
  group: string,
  { memberId, epoch: memberEpoch, temporary }: Source['membership'],
  offsets: readonly GroupOffsetWithTopicId[],
): CommitOffsetsRequest[] {
  const all = offsets.map((offset) => committedOffset(offset));
  const requests: CommitOffsetsRequest[] = [];
  while (all.length > 0)
    requests.push({
      group,
      memberId,
      memberEpoch,
      temporary,
      offsets: all.splice(0, OFFSETS_PER_REQUEST_MAX),
    });
  return requests;
}

const isValid = ({ ownership, rewinds }: Entry): boolean =>
  !ownership.isLost && ownership.rewinds === rewinds;
