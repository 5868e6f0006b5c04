/**
 * Appends transactional batches. A batch may start a transaction in a partition only if the
 * coordinator will send a marker there, or read_committed consumers would be blocked forever.
 *
 * So a transaction's first batch waits until the coordinator has added or verified the partition. A
 * verification guard (KIP-890) detects if the transaction ends meanwhile. The producer's later
 * batches wait behind the first, to keep their order. `ProduceRequestHandler` limits their memory.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import { sleep } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { BatchError } from '@relevo/record/batch-error';
import { readProducedBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import type {
  AppendOptions,
  AppendOutcome,
  PartitionIo,
  Refusal,
  TransactionVerificationNeed,
  VerificationGuard,
} from '@relevo/replicas/partition-io';
import type { ProduceRequest } from '@relevo/services/core/produce-request-handler';
import type { TransactionalWriteCheckRequest, TransactionService } from './transaction-service.ts';

/** How long calls to the transaction coordinator are retried before the producer gets a retriable error. */
const RETRY_MS = 2_000;

export interface TransactionalBatchAppenderDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'random' | 'logger'
> {
  readonly image: () => ClusterImage;
  readonly partitions: Pick<PartitionIo, 'append' | 'verify'>;
  readonly transactions: Pick<TransactionService, 'addOrVerify'>;
}

interface Batch {
  readonly request: ProduceRequest;
  readonly options: AppendOptions;
  readonly sequence: number;
  readonly done: (outcome: AppendOutcome) => void;
}

export class TransactionalBatchAppender {
  readonly #deps: TransactionalBatchAppenderDeps;
  /** Batches that wait for the coordinator, by partition and producer. */
  readonly #waiting = new Map<string, Batch[]>();
  /**
   * The lowest sequence number that was refused because the transaction coordinator could not be
   * reached, per producer and partition. Later batches are refused until that batch is retried.
   * Otherwise they could overtake it, because a log accepts any first sequence from a new producer.
   */
  readonly #missing = new WeakMap<VerificationGuard, number>();

  constructor(deps: TransactionalBatchAppenderDeps) {
    this.#deps = deps;
  }

  /** Like `PartitionIo.append`, for a request with a transactional id. */
  append(request: ProduceRequest, options: AppendOptions, done: Batch['done']): void {
    const { partitions, image } = this.#deps;
    const { topicId, partition, transactionalId = '', verifyOnly = false } = request;
    const header = headerOf(request.batch);
    // The topic id need not be validated before the cast: an invalid id matches no topic.
    const isInternal = image().topicsById.get(topicId as Uuid)?.internal === true;
    if (header === undefined || !header.isTransactional || header.isControl || isInternal) {
      // Malformed, non-transactional and control batches, and those for internal topics, need no
      // transaction coordinator. The partition refuses those that are invalid.
      partitions.append(request, request.batch, options, done);
      return;
    }
    const { producerId, producerEpoch, baseSequence: sequence } = header;
    const batch = { request, options, sequence, done };
    if (options.acks !== -1) {
      const message = `acks is ${options.acks}: transactions need -1 (all in-sync replicas)`;
      refuse(batch, { code: 'INVALID_REQUIRED_ACKS', message });
      return;
    }
    const key = `${topicId} ${partition} ${producerId} ${producerEpoch} ${transactionalId}`;
    const earlier = this.#waiting.get(key);
    if (earlier !== undefined) {
      earlier.push(batch);
      return;
    }
    const verification = partitions.verify(request, producerId, producerEpoch);
    if (!isGuard(verification)) {
      this.#settle(batch, verification);
      return;
    }
    const write = { transactionalId, producerId, producerEpoch, at: request, adds: !verifyOnly };
    void this.#verifyThenAppend(key, batch, write, verification);
  }

  async #verifyThenAppend(
    key: string,
    first: Batch,
    write: TransactionalWriteCheckRequest,
    guard: VerificationGuard,
  ): Promise<void> {
    const batches = [first];
    this.#waiting.set(key, batches);
    const verification = await this.#verifyWithCoordinator(write, guard, first);
    // `batches` can grow during this loop: answering one batch may resume a paused connection,
    // which then delivers more batches synchronously.
    for (const batch of batches) {
      try {
        this.#settle(batch, verification);
      } catch (error) {
        refuse(batch, this.#logAndBuildRefusal(error));
      }
    }
    this.#waiting.delete(key);
  }

  /**
   * Asks the transaction coordinator to add the partition to the transaction, or to verify that it
   * is in it. Asks again after a retriable error, or if a marker shows that the transaction may
   * have ended.
   */
  async #verifyWithCoordinator(
    write: TransactionalWriteCheckRequest,
    firstGuard: VerificationGuard,
    { options, sequence }: Batch,
  ): Promise<TransactionVerificationNeed> {
    const { clock, timers, random, partitions, transactions } = this.#deps;
    const untilMs = clock.monotonicMs() + Math.min(options.timeoutMs, RETRY_MS);
    let guard = firstGuard;
    for (let attempt = 0; ; attempt++) {
      let failure: string | undefined;
      try {
        await transactions.addOrVerify(write);
      } catch (error) {
        if (!(error instanceof ApiError))
          return { kind: 'refused', ...this.#logAndBuildRefusal(error) };
        if (!error.retriable) return { kind: 'refused', code: error.code, message: error.message };
        failure = error.message;
        await sleep(timers, backoffMs(FAILOVER_RETRY, attempt, random));
      }
      const latest = partitions.verify(write.at, write.producerId, write.producerEpoch);
      if (!isGuard(latest) || (latest === guard && failure === undefined)) return latest;
      guard = latest;
      if (clock.monotonicMs() < untilMs) continue;
      this.#missing.set(guard, Math.min(sequence, this.#missing.get(guard) ?? sequence));
      return {
        kind: 'refused',
        ...unconfirmed(failure ?? 'a marker has arrived meanwhile: try again'),
      };
    }
  }

  #settle(batch: Batch, verification: TransactionVerificationNeed): void {
    const { partitions } = this.#deps;
    const { request, options, sequence, done } = batch;
    if (verification === 'ongoing') {
      partitions.append(request, request.batch, options, done);
    } else if (verification.kind === 'refused') {
      refuse(batch, verification);
    } else if (sequence > (this.#missing.get(verification) ?? sequence)) {
      refuse(batch, unconfirmed('an earlier batch was refused: send that one first'));
    } else {
      this.#missing.delete(verification);
      partitions.append(request, request.batch, { ...options, guard: verification }, (outcome) => {
        // The log answers INVALID_TXN_STATE if a marker for this producer arrived while the batch
        // was being decompressed. Producers treat that error as fatal, so return a retriable one
        // instead.
        const isVoid = outcome.kind === 'refused' && outcome.code === 'INVALID_TXN_STATE';
        done(isVoid ? { ...outcome, ...unconfirmed(outcome.message) } : outcome);
      });
    }
  }

  #logAndBuildRefusal(error: unknown): Refusal {
    this.#deps.logger.error('a transactional append failed', { error: errorMessageOf(error) });
    const message = `the broker failed to append the batch (${errorMessageOf(error)}); see its log`;
    return { code: 'UNKNOWN_SERVER_ERROR', message };
  }
}

const isGuard = (verification: TransactionVerificationNeed): verification is VerificationGuard =>
  verification !== 'ongoing' && verification.kind === 'guard';

const refuse = ({ done }: Batch, { code, message }: Refusal): void =>
  done({ kind: 'refused', code, message, written: 'no' });

/**
 * Builds the error for a batch whose transaction the coordinator has not confirmed. As in Kafka, it
 * is NOT_ENOUGH_REPLICAS: producers retry that, but do not expect coordinator errors from Produce.
 */
const unconfirmed = (reason: string): Refusal => ({
  code: 'NOT_ENOUGH_REPLICAS',
  message: `nothing was written, because the coordinator has not confirmed the transaction: ${reason}`,
});

/** Reads the header of a producer's batch, or returns undefined if the batch is malformed. */
function headerOf(batch: Uint8Array): BatchHeader | undefined {
  try {
    return readProducedBatchHeader(batch);
  } catch (error) {
    if (error instanceof BatchError) return undefined;
    throw error;
  }
}
