/**
 * Looks up offsets and producers, and deletes old records, in the partitions that this broker
 * leads. Each partition gets its own result, in request order. A request with too many partitions
 * rejects with INVALID_REQUEST.
 */
import { defined } from '@relevo/base/assert';
import type {
  RequestedTopicPartition,
  DeleteRecordsTarget,
  TopicRef,
} from '@relevo/node/peers/calls/records';
import type {
  RecordDeletionOutcome,
  LeaderEpochEndOutcome,
  LeaderEpochEndQuery,
  FoundOffset,
  KnownProducer,
  OffsetLookupOutcome,
  OffsetQuery,
  PartitionAddress,
  PartitionIo,
  PartitionReadRefusal,
} from '@relevo/replicas/partition-io';
import type { AccessControl } from './access.ts';
import type { Caller } from './caller.ts';
import type { AclGuardedOperation } from './operations.ts';
import { checkRequestEntryCount } from './request-limits.ts';
import type { TopicMetadataService } from './topic-metadata-service.ts';

export type {
  RecordDeletionOutcome,
  FoundOffset,
  OffsetLookupOutcome,
  OffsetQuery,
  PartitionReadRefusal,
};

export interface PartitionOffsetServiceDeps {
  readonly topics: Pick<TopicMetadataService, 'refusal' | 'nameOf'>;
  readonly access: AccessControl;
  readonly partitions: PartitionIo;
}

export class PartitionOffsetService {
  readonly #deps: PartitionOffsetServiceDeps;

  constructor(deps: PartitionOffsetServiceDeps) {
    this.#deps = deps;
  }

  /**
   * Looks up the first offset, the end offset or the offset for a time, as Kafka's ListOffsets
   * does.
   */
  list(
    caller: Caller,
    queries: readonly (OffsetQuery & TopicRef)[],
  ): Promise<readonly OffsetLookupOutcome[]> {
    const { partitions } = this.#deps;
    return this.#runForAllowedTargets(caller, 'listOffsets', queries, (allowed) =>
      partitions.offsetsFor(allowed),
    );
  }

  /**
   * Returns the last stable offset of a partition that this broker leads, even if clients cannot
   * see its topic, as after a deletion that can still be undone. It does no authorization.
   */
  hiddenEnd(at: PartitionAddress): number | undefined {
    const { partitions } = this.#deps;
    return partitions.knowsCommitted(at)
      ? partitions.ledForMarkers(at)?.lastStableOffset
      : undefined;
  }

  /** Looks up the end offsets of leader epochs, as Kafka's OffsetForLeaderEpoch does (KIP-101). */
  epochEnds(
    caller: Caller,
    queries: readonly (LeaderEpochEndQuery & TopicRef)[],
  ): Promise<readonly LeaderEpochEndOutcome[]> {
    const { partitions } = this.#deps;
    return this.#runForAllowedTargets(caller, 'listOffsets', queries, (allowed) =>
      partitions.epochEnds(allowed),
    );
  }

  /** Lists the producers in a partition's producer state, least recently active first. */
  producers(
    caller: Caller,
    at: RequestedTopicPartition,
  ): readonly KnownProducer[] | PartitionReadRefusal {
    const { topics, partitions } = this.#deps;
    return topics.refusal(caller, 'describeProducers', at) ?? partitions.producers(at);
  }

  /**
   * Deletes the records before the given offsets. Resolves when neither a crash nor a failover can
   * bring the records back.
   */
  deleteRecords(
    caller: Caller,
    deletions: readonly DeleteRecordsTarget[],
    timeoutMs: number,
  ): Promise<readonly RecordDeletionOutcome[]> {
    const deleteIn = (at: DeleteRecordsTarget): Promise<RecordDeletionOutcome> =>
      new Promise((done) => this.#deps.partitions.deleteBefore(at, at.before, timeoutMs, done));
    return this.#runForAllowedTargets(caller, 'deleteRecords', deletions, (all) => {
      const { access, topics } = this.#deps;
      const named = all.map(({ topicId, partition, before }) => ({
        topic: topics.nameOf(topicId),
        partition,
        before,
      }));
      const outcomes = Promise.all(all.map(deleteIn));
      return all.length === 0 ? outcomes : access.audited(caller, 'deleteRecords', named, outcomes);
    });
  }

  async #runForAllowedTargets<Target extends TopicRef, Outcome>(
    caller: Caller,
    operation: AclGuardedOperation,
    targets: readonly Target[],
    carryOut: (allowed: readonly Target[]) => Promise<readonly Outcome[]>,
  ): Promise<readonly (Outcome | PartitionReadRefusal)[]> {
    checkRequestEntryCount('partitions', targets.length);
    const refusals = targets.map((target) => this.#deps.topics.refusal(caller, operation, target));
    const outcomes = await carryOut(targets.filter((_, at) => refusals[at] === undefined));
    let next = 0;
    return refusals.map((refusal) => refusal ?? defined(outcomes[next++], 'an outcome'));
  }
}
