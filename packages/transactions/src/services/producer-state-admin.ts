/**
 * Admin queries about the producers of partitions (KIP-664). Any broker serves them.
 *
 * A transaction hangs if it is open in a partition, but no coordinator will send it a marker. That
 * happens only after data loss, as in an unclean election. It is reported if it is open both before
 * and after all coordinators have answered that they do not know it. A healthy transaction cannot
 * be reported, as its coordinator knows it from before its first record until after its marker.
 */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER, partitionName } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { Clock, Logger } from '@relevo/base/ports';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { whyNoLeader } from '@relevo/controller/leaders/no-leader';
import type { TransactionDescription } from '@relevo/coordination/transactions/transaction-calls';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { InterBrokerCall, InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import type {
  HangingTransactionFilter,
  HangingTransaction,
  NamedPartition,
  PartitionProducerState,
} from '@relevo/node/peers/calls/transactions';
import {
  ABORT_HANGING_TRANSACTION_CALL,
  DESCRIBE_PRODUCERS_CALL,
  FIND_HANGING_TRANSACTIONS_CALL,
} from '@relevo/node/peers/calls/transactions';
import type { KnownProducer, PartitionAddress, PartitionIo } from '@relevo/replicas/partition-io';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import { distinctRequestEntries } from '@relevo/services/core/request-limits';
import type { TransactionMarkerWriter } from '../coordinator/marker-writer.ts';
import type { TransactionCoordinatorRouter } from '../coordinator/transaction-coordinators.ts';
import { openTransactionKey } from '../coordinator/transaction-monitor.ts';

const PRODUCERS_MAX = 30_000;

export interface ProducerStateAdminDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly image: () => ClusterImage;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
  readonly partitions: Pick<PartitionIo, 'producers' | 'openTransactions'>;
  readonly brokerCalls: InterBrokerCalls;
  readonly access: AccessControl;
  readonly coordinators: TransactionCoordinatorRouter;
  readonly markerWriter: Pick<TransactionMarkerWriter, 'write'>;
}

export class ProducerStateAdmin {
  readonly #deps: ProducerStateAdminDeps;
  readonly #describe: InterBrokerCall<readonly NamedPartition[], readonly PartitionProducerState[]>;
  readonly #findHanging: InterBrokerCall<
    HangingTransactionFilter,
    readonly PartitionProducerState[]
  >;
  readonly #abortHanging: InterBrokerCall<HangingTransaction, PartitionProducerState>;

  constructor(deps: ProducerStateAdminDeps) {
    this.#deps = deps;
    const { brokerCalls } = deps;
    this.#describe = brokerCalls.define(DESCRIBE_PRODUCERS_CALL, async (all) =>
      this.#describeHere(all),
    );
    this.#findHanging = brokerCalls.define(FIND_HANGING_TRANSACTIONS_CALL, (filter) =>
      this.#findHere(filter),
    );
    this.#abortHanging = brokerCalls.define(ABORT_HANGING_TRANSACTION_CALL, (named) =>
      this.#abortHere(named),
    );
  }

  /**
   * Lists the producers that a topic's partitions know. An empty `partitions` means all partitions.
   */
  async describe(
    caller: Caller,
    topic: string,
    partitions: readonly number[],
  ): Promise<readonly PartitionProducerState[]> {
    this.#deps.access.check(caller, 'describeProducers', 'topic', topic);
    await this.#deps.freshness.untilCurrent();
    const numbers =
      partitions.length > 0
        ? distinctRequestEntries('partitions', partitions)
        : this.#topic(topic).partitions.keys();
    const byLeader = new Map<BrokerId, NamedPartition[]>();
    for (const partition of numbers) {
      const leader = this.#leaderOf({ topic, partition });
      byLeader.getOrInsert(leader, []).push({ topic, partition });
    }
    return merged(
      await Promise.all([...byLeader].map(([leader, led]) => this.#describe(leader, led))),
    );
  }

  /**
   * Looks for hanging transactions in all partitions that have a leader. Topics that the caller may
   * not read are left out.
   */
  async findHanging(
    caller: Caller,
    filter: HangingTransactionFilter,
  ): Promise<readonly PartitionProducerState[]> {
    const { access, image } = this.#deps;
    if (filter.topic !== undefined)
      access.check(caller, 'describeProducers', 'topic', filter.topic);
    await this.#deps.freshness.untilCurrent();
    const topics =
      filter.topic === undefined ? [...image().topicsById.values()] : [this.#topic(filter.topic)];
    const leaders = new Set(
      topics.flatMap(({ partitions }) => partitions.map(({ leader }) => leader)),
    );
    leaders.delete(NO_BROKER);
    const lists = await Promise.all(
      [...leaders].map((leader) => this.#findHanging(leader, filter)),
    );
    const isVisible = (topic: string): boolean =>
      access.allows(caller, 'describeProducers', 'topic', topic);
    const hanging = merged(lists).filter(({ topic }) => isVisible(topic));
    const unchecked = topics.find(
      ({ name, partitions }) =>
        partitions.some(({ leader }) => leader === NO_BROKER) && isVisible(name),
    );
    // An empty list would say that nothing hangs, which only the leaders can know.
    if (hanging.length > 0 || unchecked === undefined) return hanging;
    throw new ApiError(
      'LEADER_NOT_AVAILABLE',
      `a partition of topic "${unchecked.name}" has no leader, so it cannot be checked; no transaction hangs in those that have one`,
    );
  }

  /**
   * Aborts a hanging transaction in one partition. Rejects with INVALID_TXN_STATE if the
   * transaction is not open, or does not hang.
   */
  async abortHanging(caller: Caller, named: HangingTransaction): Promise<PartitionProducerState> {
    this.#deps.access.check(caller, 'alterCluster', 'cluster');
    await this.#deps.freshness.untilCurrent();
    return this.#deps.access.audited(
      caller,
      'abortTransaction',
      named,
      this.#abortHanging(this.#leaderOf(named), named),
    );
  }

  // --------------------------------------------------------------------------------- on the leader

  #describeHere(all: readonly NamedPartition[]): readonly PartitionProducerState[] {
    let count = 0;
    return all.flatMap((named) => {
      const producers = this.#producersOf(named);
      count += producers.length;
      checkProducerCount(count);
      return producers.map((producer) => ({ ...producer, ...named }));
    });
  }

  async #findHere({
    topic,
    minOpenMs,
  }: HangingTransactionFilter): Promise<readonly PartitionProducerState[]> {
    const { clock, partitions } = this.#deps;
    const wallMs = clock.wallMs();
    const suspects = partitions
      .openTransactions()
      .filter(({ held }) => topic === undefined || held.topic === topic)
      .filter(({ transaction }) => Math.max(0, wallMs - transaction.startedMs) >= minOpenMs);
    if (suspects.length === 0) return [];
    const live = await this.#openTransactionsOf(suspects.map(({ producerId }) => producerId));
    const stillOpen = new Set(partitions.openTransactions().map(openTransactionKey));
    return suspects
      .filter((open) => stillOpen.has(openTransactionKey(open)))
      .map(({ held, ...producer }) => ({ ...producer, topic: held.topic, partition: held.number }))
      .filter((producer) => !hasPartition(live.get(producer.producerId), producer));
  }

  async #abortHere(named: HangingTransaction): Promise<PartitionProducerState> {
    const { markerWriter, logger } = this.#deps;
    const { topic, partition } = named;
    const name = partitionName(topic, partition);
    const producer = this.#producerWithOpenTransaction(named);
    const { producerId, producerEpoch } = producer;
    const firstOffset = producer.transaction?.firstOffset;
    const live = (await this.#openTransactionsOf([producerId])).get(producerId);
    if (live !== undefined && hasPartition(live, named)) {
      const message = `the transaction at offset ${firstOffset} of ${name} is not hanging: it belongs to "${live.transactionalId}" and is ${live.state}. Abort it by its transactional id, so that all its partitions agree`;
      throw new ApiError('INVALID_TXN_STATE', message);
    }
    // Check that the same transaction is still open. While the coordinators were being queried, the
    // producer may have ended it and started another.
    const again = this.#producerWithOpenTransaction({
      topic,
      partition,
      producerId,
      producerEpoch,
    });
    if (again.transaction?.firstOffset !== firstOffset) throw notOpen(named);
    await markerWriter.write(this.#addressOf(named), {
      producerId,
      producerEpoch,
      result: 'abort',
      coordinatorEpoch: -1,
      transactionVersion: 0,
    });
    logger.info('an operator has aborted a hanging transaction', {
      partition: name,
      producerId,
      firstOffset,
    });
    return { ...producer, topic, partition };
  }

  /** The open transactions of these producers, by producer id. Rejects unless all coordinators answer. */
  async #openTransactionsOf(
    producerIds: readonly number[],
  ): Promise<Map<number, TransactionDescription>> {
    const filter = { producerIds: [...new Set(producerIds)], minOpenMs: 0, withTopics: true };
    const lists = await Promise.all(this.#deps.coordinators.callEach('listTransactions', filter));
    return new Map(lists.flat().map((found) => [found.producerId, found]));
  }

  #producerWithOpenTransaction(named: HangingTransaction): KnownProducer {
    const found = this.#producersOf(named).find(({ producerId, producerEpoch, transaction }) => {
      if (transaction === undefined) return false;
      if ('firstOffset' in named) return transaction.firstOffset === named.firstOffset;
      return producerId === named.producerId && producerEpoch === named.producerEpoch;
    });
    if (found === undefined) throw notOpen(named);
    return found;
  }

  #producersOf(named: NamedPartition): readonly KnownProducer[] {
    const found = this.#deps.partitions.producers(this.#addressOf(named));
    if ('kind' in found) throw new ApiError(found.code, found.message);
    return found;
  }

  // -------------------------------------------------------------------------------------- metadata

  #topic(name: string): LiveTopic {
    const topic = this.#deps.image().topicsByName.get(name);
    if (topic !== undefined) return topic;
    throw new ApiError(
      'UNKNOWN_TOPIC_OR_PARTITION',
      `there is no topic "${name.slice(0, 255)}": check the name`,
    );
  }

  #addressOf({ topic, partition }: NamedPartition): PartitionAddress {
    return { topicId: this.#topic(topic).id, partition };
  }

  #leaderOf({ topic, partition }: NamedPartition): BrokerId {
    const { partitions } = this.#topic(topic);
    const known = partitions[partition];
    if (known === undefined) {
      const message = `topic "${topic}" has no partition ${partition}: use 0 to ${partitions.length - 1}`;
      throw new ApiError('UNKNOWN_TOPIC_OR_PARTITION', message);
    }
    if (known.leader !== NO_BROKER) return known.leader;
    const message = `${partitionName(topic, partition)} has no leader: ${whyNoLeader(known)}`;
    throw new ApiError('LEADER_NOT_AVAILABLE', message);
  }
}

const hasPartition = (live: TransactionDescription | undefined, named: NamedPartition): boolean =>
  live?.topics.find(({ topic }) => topic === named.topic)?.partitions.includes(named.partition) ===
  true;

function merged(
  lists: readonly (readonly PartitionProducerState[])[],
): readonly PartitionProducerState[] {
  const all = lists.flat();
  checkProducerCount(all.length);
  return all.sort((a, b) => {
    if (a.topic !== b.topic) return a.topic < b.topic ? -1 : 1;
    return a.partition - b.partition || a.producerId - b.producerId;
  });
}

function checkProducerCount(count: number): void {
  if (count <= PRODUCERS_MAX) return;
  throw new ApiError(
    'INVALID_REQUEST',
    `the answer would have more than ${PRODUCERS_MAX} producers: ask for fewer partitions`,
  );
}

function notOpen(named: HangingTransaction): ApiError {
  const which =
    'firstOffset' in named
      ? `that starts at offset ${named.firstOffset}`
      : `of producer ${named.producerId} with epoch ${named.producerEpoch}`;
  const message = `${partitionName(named.topic, named.partition)} has no open transaction ${which}: see \`relevo transaction find-hanging\``;
  return new ApiError('INVALID_TXN_STATE', message);
}
