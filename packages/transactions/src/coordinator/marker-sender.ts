/**
 * Writes the commit and abort markers that this broker's transaction coordinators ask for. All
 * partitions of a transaction get their marker at the same time. Each write is retried until the
 * marker is committed, its topic is permanently deleted, or this broker is no longer the
 * transaction's coordinator. A new coordinator sends the markers again. At most one request for
 * markers (`WriteMarkersRequest`) is active for each transactional id.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { NO_BROKER, partitionName } from '@relevo/base/ids';
import type { Counter, InjectableIoPorts } from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import { sleep } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { whyNoLeader } from '@relevo/controller/leaders/no-leader';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import type { ProducerEpochBumpCause } from '@relevo/coordination/transactions/transaction';
import type { WriteMarkersRequest } from '@relevo/coordination/transactions/transaction-calls';
import type { InterBrokerCall } from '@relevo/node/peers/inter-broker-calls';
import type { WriteMarkerRequest } from '@relevo/node/peers/calls/transactions';
import { TRANSACTION_MARKER_TIMEOUT_MS } from './marker-writer.ts';

/**
 * Timeout of a call that writes a marker. It is longer than the leader's own timeout, so that the
 * leader still answers if its replicas are slow.
 */
const CALL_TIMEOUT_MS = TRANSACTION_MARKER_TIMEOUT_MS + 1_000;
/** Log a warning after this many failed attempts to write a transaction marker: more than a failover causes. */
const WARN_AFTER_ATTEMPTS = 30;

export interface MarkerSenderDeps extends Pick<
  InjectableIoPorts,
  'timers' | 'random' | 'logger' | 'metrics'
> {
  readonly image: () => ClusterImage;
  readonly writeMarker: InterBrokerCall<WriteMarkerRequest, void>;
  /** The leader epoch of a partition of `__transaction_state`; undefined: this broker does not lead it. */
  readonly coordinatorEpoch: (shard: number) => number | undefined;
  /** Tells the transaction coordinator that all markers of a transaction are written. */
  readonly report: (shard: number, order: WriteMarkersRequest) => Promise<void>;
}

interface Job {
  readonly order: WriteMarkersRequest;
  readonly shard: number;
  readonly coordinatorEpoch: number;
}

export class TransactionMarkerSender {
  readonly #deps: MarkerSenderDeps;
  readonly #jobs = new Map<string, Job>();
  readonly #commits: Counter;
  readonly #aborts: Readonly<Record<ProducerEpochBumpCause, Counter>>;

  constructor(deps: MarkerSenderDeps) {
    this.#deps = deps;
    const { metrics } = deps;
    this.#commits = metrics.counter(
      'relevo_transaction_commits_total',
      'Transactions that the coordinators here have committed.',
    );
    const aborts = (cause: ProducerEpochBumpCause): Counter =>
      metrics.counter(
        'relevo_transaction_aborts_total',
        'Transactions that the coordinators here have aborted: for the producer or its successor, after the timeout, or for an operator.',
        { cause },
      );
    this.#aborts = {
      producer: aborts('producer'),
      timeout: aborts('timeout'),
      operator: aborts('operator'),
    };
  }

  /**
   * Starts sending the markers of a transaction, unless they are being sent already. `shard` is the
   * partition of `__transaction_state` in which its outcome is committed.
   */
  send(order: WriteMarkersRequest, shard: number): void {
    const coordinatorEpoch = this.#deps.coordinatorEpoch(shard);
    if (coordinatorEpoch === undefined) return;
    if (this.#jobs.get(order.transactionalId)?.order.orderId === order.orderId) return;
    const job = { order, shard, coordinatorEpoch };
    this.#jobs.set(order.transactionalId, job);
    void this.#run(job);
  }

  stop(): void {
    this.#jobs.clear();
  }

  async #run(job: Job): Promise<void> {
    const { order, shard } = job;
    const written = await Promise.all(
      order.topics.flatMap(({ topic, partitions }) =>
        partitions.map((partition) => this.#repeat(job, () => this.#write(job, topic, partition))),
      ),
    );
    if (written.every(Boolean)) {
      this.#count(order);
      // Tell the coordinator that all markers are written. Keep the entry in `#jobs` until the
      // coordinator answers, so that a repeated request does not write the same markers again.
      await this.#repeat(job, () => this.#deps.report(shard, order));
    }
    if (this.#jobs.get(order.transactionalId) === job) this.#jobs.delete(order.transactionalId);
  }

  async #write({ order, coordinatorEpoch }: Job, name: string, partition: number): Promise<void> {
    const topic = this.#deps.image().topicsByStorageName.get(name);
    const known = topic?.partitions[partition];
    // A permanently deleted topic needs no transaction marker. If a new topic is now stored under
    // the same name, that topic gets the marker, because the producer may have written to it.
    if (topic === undefined || known === undefined) return;
    const { leader, leaderEpoch } = known;
    if (leader === NO_BROKER) {
      const message = `${partitionName(topicLabelOf(topic), partition)} has no leader: ${whyNoLeader(known)}`;
      throw new ApiError('LEADER_NOT_AVAILABLE', message);
    }
    const { orderId, producerId, producerEpoch, result, version: transactionVersion } = order;
    const marker = { producerId, producerEpoch, result, coordinatorEpoch, transactionVersion };
    const ordered = { topicId: topic.id, partition, leaderEpoch, orderId, marker };
    try {
      await this.#deps.writeMarker(leader, ordered, CALL_TIMEOUT_MS);
    } catch (error) {
      // Ignore INVALID_PRODUCER_EPOCH. The partition has seen a later epoch of this producer, so
      // this transaction is not open there, and needs no marker.
      if (!(error instanceof ApiError && error.code === 'INVALID_PRODUCER_EPOCH')) throw error;
    }
  }

  /**
   * Repeats `attempt` with backoff until it succeeds. Returns false if this broker gives up sending
   * the transaction's markers before that.
   */
  async #repeat(job: Job, attempt: () => Promise<void>): Promise<boolean> {
    const { timers, random, logger } = this.#deps;
    const { transactionalId, result } = job.order;
    for (let failures = 0; this.#isWanted(job); failures++) {
      try {
        await attempt();
        return true;
      } catch (error) {
        if (!this.#isWanted(job)) break;
        if (failures === WARN_AFTER_ATTEMPTS) {
          logger.warn('a transaction cannot be completed yet', {
            transactionalId,
            result,
            reason: errorMessageOf(error),
          });
        }
      }
      await sleep(timers, backoffMs(FAILOVER_RETRY, failures, random));
    }
    return false;
  }

  #isWanted(job: Job): boolean {
    return (
      this.#jobs.get(job.order.transactionalId) === job &&
      this.#deps.coordinatorEpoch(job.shard) === job.coordinatorEpoch
    );
  }

  #count({ transactionalId, producerId, result, cause }: WriteMarkersRequest): void {
    (result === 'commit' ? this.#commits : this.#aborts[cause]).add(1);
    if (cause === 'producer') return;
    this.#deps.logger.info('the coordinator has aborted a transaction', {
      transactionalId,
      producerId,
      cause,
    });
  }
}
