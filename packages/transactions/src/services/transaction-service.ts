/** The calls of transactional producers, for any client protocol. */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { ClusterImage } from '@relevo/controller/image';
import type {
  TransactionalOffsetCommit,
  OffsetCommitRefusal,
  TopicPartitions,
} from '@relevo/coordination/groups/group-calls';
import { PRODUCER_EPOCH_MAX } from '@relevo/coordination/transactions/transaction';
import type { ProducerIdentity } from '@relevo/coordination/transactions/transaction';
import { checkTransactionalId } from '@relevo/coordination/transactions/transaction-calls';
import type {
  EndTransaction,
  InitProducer,
  TransactionCoordinatorCalls,
} from '@relevo/coordination/transactions/transaction-calls';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { CallerTopicRights, commitAuthorizedOffsets } from '@relevo/groups/group-rules';
import type { LocatedCoordinator } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { GroupCoordinators } from '@relevo/node/coordinators/group-coordinators';
import type { PartitionAddress } from '@relevo/replicas/partition-io';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import type { ProducerIdAllocator } from '@relevo/services/core/producer-id-allocator';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import type { TransactionCoordinatorRouter } from '../coordinator/transaction-coordinators.ts';

const TIMEOUT_DEFAULT_MS = 60_000;

export interface TransactionServiceDeps {
  readonly access: AccessControl;
  readonly image: () => ClusterImage;
  readonly coordinators: TransactionCoordinatorRouter;
  readonly groups: Pick<GroupCoordinators, 'locate' | 'callHere' | 'guard'>;
  readonly producerIds: Pick<ProducerIdAllocator, 'take'>;
}

interface ProducerClaim extends ProducerIdentity {
  readonly transactionalId: string;
}

export interface TransactionalWriteCheckRequest extends ProducerClaim {
  readonly at: PartitionAddress;
  /**
   * Whether the broker adds the partition to the transaction (transaction.version 2). If false, the
   * producer must have added it.
   */
  readonly adds: boolean;
}

/**
 * What happens to a call if another broker is the coordinator: `any` forwards it, and `here`
 * refuses it with NOT_COORDINATOR.
 */
export type CoordinatorForwardingMode = 'any' | 'here';

/** Partitions that are added to a transaction, or verified, in one call to its coordinator. */
interface Gathered {
  readonly partitions: PartitionAddress[];
  readonly added: Promise<void>;
}

/**
 * Serves transactional producers. All calls reject with an ApiError, and may be repeated if it is
 * retriable.
 */
export class TransactionService {
  /** The transaction timeout for producers that choose none. */
  readonly defaultTimeoutMs: number;
  readonly #deps: TransactionServiceDeps;
  /**
   * The partitions that each producer's next call to its transaction coordinator will add or
   * verify. An entry collects partitions only until the current synchronous code returns; then the
   * call is sent.
   */
  readonly #pendingPartitions = new Map<string, Gathered>();

  /** `timeoutMaxMs` is the longest allowed transaction timeout (`transaction.max.timeout.ms`). */
  constructor(deps: TransactionServiceDeps, timeoutMaxMs: number) {
    this.defaultTimeoutMs = Math.min(TIMEOUT_DEFAULT_MS, timeoutMaxMs);
    this.#deps = deps;
  }

  /** Finds the coordinator of a transactional id. Creates `__transaction_state` on first use. */
  async locate(caller: Caller, transactionalId: string): Promise<LocatedCoordinator> {
    this.#deps.access.check(caller, 'findCoordinator', 'transactionalId', transactionalId);
    checkTransactionalId(transactionalId);
    return this.#deps.coordinators.locate(transactionalId);
  }

  async initProducer(
    caller: Caller,
    request: Omit<InitProducer, 'spareProducerId'>,
    reach: CoordinatorForwardingMode,
  ): Promise<ProducerIdentity> {
    this.#deps.access.check(caller, 'transact', 'transactionalId', request.transactionalId);
    const spareProducerId = await this.#newProducerId();
    return this.#call('initProducer', { ...request, spareProducerId }, reach);
  }

  /**
   * Adds partitions to a transaction (transaction.version 1): all of them, or none. Returns an
   * error code for each, in order.
   */
  async addPartitions(
    caller: Caller,
    claim: ProducerClaim,
    topics: readonly Pick<TopicPartitions, 'topic' | 'partitions'>[],
    reach: CoordinatorForwardingMode,
  ): Promise<readonly ErrorCode[]> {
    const { access, image } = this.#deps;
    access.check(caller, 'transact', 'transactionalId', claim.transactionalId);
    checkRequestEntryCount(
      'partitions',
      topics.reduce((sum, { partitions }) => sum + partitions.length, 0),
    );
    const named = topics.flatMap(({ topic, partitions }) => {
      const isAllowed = access.refusal(caller, 'transact', 'topic', topic) === undefined;
      const known = image().topicsByName.get(topic);
      const codeOf = (partition: number): ErrorCode => {
        if (!isAllowed) return 'TOPIC_AUTHORIZATION_FAILED';
        if (known?.partitions[partition] === undefined) return 'UNKNOWN_TOPIC_OR_PARTITION';
        if (!known.internal) return 'NONE';
        return access.isOpen(caller) ? 'INVALID_TOPIC_EXCEPTION' : 'TOPIC_AUTHORIZATION_FAILED';
      };
      return partitions.map((partition) => ({
        at: { topicId: known?.id ?? '', partition },
        code: codeOf(partition),
      }));
    });
    const codes = named.map(({ code }) => code);
    if (codes.some((code) => code !== 'NONE')) {
      return codes.map((code) => (code === 'NONE' ? 'OPERATION_NOT_ATTEMPTED' : code));
    }
    const partitions = named.map(({ at }) => at);
    await this.#call(
      'addPartitions',
      { ...claim, partitions, verifyOnly: false, version: 1 },
      reach,
    );
    return codes;
  }

  /**
   * Adds the group's partition of `__consumer_offsets` to a transaction (transaction.version 1).
   */
  async addOffsets(
    caller: Caller,
    claim: ProducerClaim,
    group: string,
    reach: CoordinatorForwardingMode,
  ): Promise<void> {
    const { access, groups, image } = this.#deps;
    access.check(caller, 'transact', 'transactionalId', claim.transactionalId);
    access.check(caller, 'transact', 'group', group);
    const { partition } = await groups.locate(group);
    const partitions = [{ topicId: image().topicsByName.get(GROUPS_TOPIC)?.id ?? '', partition }];
    await this.#call(
      'addPartitions',
      { ...claim, partitions, verifyOnly: false, version: 1 },
      reach,
    );
  }

  /**
   * Commits offsets in a transaction (KIP-447), on the coordinator of the group. Returns the
   * offsets that were refused. The group's partition of `__consumer_offsets` is first added to the
   * transaction, or verified to be in it. If the transaction may have ended during that call, the
   * commit is refused (KIP-890), because no marker would ever commit or abort the offsets.
   */
  async commitOffsets(
    caller: Caller,
    request: TransactionalOffsetCommit,
    transaction: Pick<TransactionalWriteCheckRequest, 'transactionalId' | 'adds'>,
  ): Promise<readonly OffsetCommitRefusal[]> {
    const { access, groups } = this.#deps;
    access.check(caller, 'commitOffsets', 'transactionalId', transaction.transactionalId);
    access.check(caller, 'commitOffsets', 'group', request.group);
    const rights = new CallerTopicRights(access, caller, 'commitOffsets');
    return commitAuthorizedOffsets(request, rights, async (commit) => {
      const guard = groups.guard(request.group, request.producer);
      try {
        await this.addOrVerify({ ...transaction, ...request.producer, at: guard.at });
      } catch (error) {
        // Replace retriable errors from the transaction coordinator, such as NOT_COORDINATOR. The
        // client would take them to be about its group coordinator.
        const isRetriable = error instanceof ApiError && error.retriable;
        throw isRetriable ? new ApiError('COORDINATOR_NOT_AVAILABLE', error.message) : error;
      } finally {
        guard.release();
      }
      if (guard.isValid()) return groups.callHere('commitInTransaction', commit);
      const message = `the transaction of "${transaction.transactionalId}" may have ended meanwhile: nothing was committed, try again`;
      throw new ApiError('COORDINATOR_NOT_AVAILABLE', message);
    });
  }

  /**
   * Adds a partition to the producer's open transaction, or verifies that it is in it (KIP-890).
   * The caller must have checked ACLs. Calls for the partitions of one produce request are combined
   * into one request to the coordinator. Resolves once the partition is durably in the transaction.
   * Rejects with a retriable error, PRODUCER_FENCED, INVALID_PRODUCER_EPOCH,
   * INVALID_PRODUCER_ID_MAPPING, TRANSACTION_ABORTABLE or INVALID_REQUEST.
   */
  addOrVerify({
    transactionalId,
    producerId,
    producerEpoch,
    at,
    adds,
  }: TransactionalWriteCheckRequest): Promise<void> {
    const key = `${producerId} ${producerEpoch} ${adds} ${transactionalId}`;
    let gathered = this.#pendingPartitions.get(key);
    if (gathered === undefined) {
      const partitions: PartitionAddress[] = [];
      const added = Promise.resolve().then(async () => {
        this.#pendingPartitions.delete(key);
        const claim = { transactionalId, producerId, producerEpoch };
        const version = adds ? 2 : 1;
        await this.#call(
          'addPartitions',
          { ...claim, partitions, verifyOnly: !adds, version },
          'any',
        );
      });
      gathered = { partitions, added };
      this.#pendingPartitions.set(key, gathered);
    }
    gathered.partitions.push({ topicId: at.topicId, partition: at.partition });
    return gathered.added;
  }

  /**
   * Commits or aborts a transaction. Resolves when the decision is replicated, with the producer id
   * and epoch for the next transaction.
   */
  async end(
    caller: Caller,
    request: Omit<EndTransaction, 'spareProducerId'>,
    reach: CoordinatorForwardingMode,
  ): Promise<ProducerIdentity> {
    this.#deps.access.check(caller, 'transact', 'transactionalId', request.transactionalId);
    const needsNewId = request.version === 2 && request.producerEpoch === PRODUCER_EPOCH_MAX;
    const spareProducerId = needsNewId ? await this.#newProducerId() : -1;
    return this.#call('endTransaction', { ...request, spareProducerId }, reach);
  }

  /** Allocates an unused producer id. Any failure is turned into an error that the producer retries. */
  async #newProducerId(): Promise<number> {
    try {
      return (await this.#deps.producerIds.take()).id;
    } catch (error) {
      const message = `this broker has no producer ids at the moment (${errorMessageOf(error)}): try again shortly`;
      throw new ApiError('COORDINATOR_LOAD_IN_PROGRESS', message, { cause: error });
    }
  }

  #call<Kind extends 'initProducer' | 'addPartitions' | 'endTransaction'>(
    kind: Kind,
    request: TransactionCoordinatorCalls[Kind][0],
    reach: CoordinatorForwardingMode,
  ): Promise<TransactionCoordinatorCalls[Kind][1]> {
    checkTransactionalId(request.transactionalId);
    const { coordinators } = this.#deps;
    return reach === 'here'
      ? coordinators.callHere(request.transactionalId, kind, request)
      : coordinators.call(request.transactionalId, kind, request);
  }
}
