/**
 * Serves produce requests for clients of any protocol, with limits, metrics and back-pressure.
 *
 * The total size of unacknowledged batches is limited per broker. Above the limit, `ProducerBackpressure`
 * stops reading from connections, so that flow control slows their producers down.
 */
import { scaledMemoryBudget } from '@relevo/base/memory-share';
import type { Clock, Counter, Histogram, Metrics, Timers } from '@relevo/base/ports';
import type { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import type { RequestedTopicPartition } from '@relevo/node/peers/calls/records';
import { SDK_PRODUCER_RULES } from '@relevo/replicas/partition-io';
import type {
  Acks,
  AppendOptions,
  AppendOutcome,
  AppendRefusal,
  PartitionIo,
  ProducerProtocolRules,
  RecordCheck,
} from '@relevo/replicas/partition-io';
import type { AccessControl } from './access.ts';
import type { Caller } from './caller.ts';
import { ProducerBackpressure } from './producer-backpressure.ts';
import type { PausableProducer, BackpressureWriteGroup } from './producer-backpressure.ts';
import type { TopicMetadataService } from './topic-metadata-service.ts';

export type { AppendOutcome, AppendRefusal, ProducerProtocolRules };

/** Default limit for the bytes of unanswered batches on a broker (`inFlightBytesMax`). */
export const PRODUCE_IN_FLIGHT_BYTES_MAX: number = 64 * 1024 * 1024;
export const PRODUCE_TIMEOUT_DEFAULT_MS = 30_000;
export const PRODUCE_TIMEOUT_MAX_MS = 300_000;
/** Histogram buckets for produce latency, in seconds: 0.1 ms to 10 s, in factors of about three. */
const LATENCY_BUCKETS: readonly number[] = [
  0.0001, 0.0003, 0.001, 0.002, 0.003, 0.005, 0.01, 0.03, 0.1, 0.3, 1, 3, 10,
];

export interface ProduceRequest
  extends RequestedTopicPartition, Pick<AppendOptions, 'isWithdrawn'> {
  /** The leader epoch that the client knows; -1: do not check. */
  readonly leaderEpoch: number;
  /** -1 (all in-sync replicas), 1 (the leader) or 0 (no answer). Any other value is refused. */
  readonly acks: number;
  /** How long to wait for the batch to be replicated, in ms. 0 selects the default. */
  readonly timeoutMs: number;
  readonly producerRules?: ProducerProtocolRules | undefined;
  /** The producer's transactional id. Missing or empty if the batch is not in a transaction. */
  readonly transactionalId?: string;
  /**
   * Set if the producer sends AddPartitionsToTxn itself (transaction.version 1). The broker then
   * only verifies that the partition is in the transaction, instead of adding it. Default: false.
   */
  readonly verifyOnly?: boolean;
  /** Validates the records before the append. Default: the topic's schema check, if it has one. */
  readonly check?: RecordCheck | undefined;
  /** One encoded record batch. The caller must not reuse or modify this buffer afterwards. */
  readonly batch: Uint8Array;
}

/** Appends a transactional batch, once the coordinator confirms that the partition is in the transaction. */
interface TransactionalPath {
  append(
    request: ProduceRequest,
    options: AppendOptions,
    done: (outcome: AppendOutcome) => void,
  ): void;
}

export interface ProduceRequestHandlerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly metrics: Metrics;
  /** Records how long producers are paused, for overload reports. */
  readonly threadBudget?: Pick<EventLoopTimeBudget, 'usage'>;
  readonly access: AccessControl;
  readonly topics: Pick<TopicMetadataService, 'refusal'>;
  readonly partitions: Pick<PartitionIo, 'append'>;
  readonly checkFor?: (caller: Caller, topicId: string) => RecordCheck | undefined;
  /**
   * Limit for the bytes of unanswered batches, above which producers are paused. Default: 64 MiB.
   */
  readonly inFlightBytesMax?: number | undefined;
  /** The memory that the process may use. Below 1 GiB, the default of `inFlightBytesMax` shrinks. */
  readonly memoryBytes?: number | undefined;
}

export class ProduceRequestHandler {
  readonly #deps: ProduceRequestHandlerDeps;
  readonly #requests: Counter;
  readonly #errors: Counter;
  readonly #seconds: Histogram;
  /**
   * Pauses client connections when too many produced bytes are unacknowledged. It counts both
   * batches appended on this broker and batches forwarded to other brokers.
   */
  readonly #inFlight: ProducerBackpressure;
  /**
   * Pauses other brokers that forward too many batches to this one. It counts only batches appended
   * locally. If it also counted outgoing batches, two brokers that forward to each other could
   * deadlock.
   */
  readonly #appended: ProducerBackpressure;
  #lastArrivalMs = -Infinity;
  #transactional: TransactionalPath | undefined;

  constructor(deps: ProduceRequestHandlerDeps) {
    this.#deps = deps;
    const bytesMax =
      deps.inFlightBytesMax ??
      scaledMemoryBudget(deps.memoryBytes ?? Infinity, PRODUCE_IN_FLIGHT_BYTES_MAX);
    this.#inFlight = new ProducerBackpressure(bytesMax, deps, deps.threadBudget?.usage);
    this.#appended = new ProducerBackpressure(bytesMax, deps);
    const { metrics } = deps;
    this.#requests = metrics.counter(
      'relevo_produce_requests_total',
      'Batches received from producers.',
    );
    this.#errors = metrics.counter(
      'relevo_produce_errors_total',
      'Batches answered with an error.',
    );
    this.#seconds = metrics.histogram(
      'relevo_produce_seconds',
      'Time from the arrival of a batch to its acknowledgement.',
      LATENCY_BUCKETS,
    );
    metrics.measure(
      'relevo_produce_in_hand_bytes',
      'Bytes of batches received and not answered yet.',
      () => [{ value: this.#inFlight.bytes }],
    );
  }

  /**
   * Sets the handler for transactional batches. Called once, before the node starts. Without a
   * handler, partitions refuse all such batches.
   */
  useTransactions(path: TransactionalPath): void {
    this.#transactional = path;
  }

  /** When the last batch came, on the monotonic clock. */
  get lastArrivalMs(): number {
    return this.#lastArrivalMs;
  }

  get inFlightBytes(): number {
    return this.#inFlight.bytes;
  }

  /** Registers a producer's connection, so that back-pressure can pause it. Returns a function that unregisters it. */
  attach(outlet: PausableProducer): () => void {
    return this.#inFlight.attach(outlet);
  }

  /**
   * Groups writes such as HTTP uploads into one producer for back-pressure. `onRelease` is called
   * when a pause ends.
   */
  pool(onRelease: () => void): BackpressureWriteGroup {
    return this.#inFlight.pool(onRelease);
  }

  /**
   * Registers a stream on which another broker forwards batches, so that it is paused while too
   * many bytes appended on this broker are unacknowledged. Returns a function that unregisters it.
   */
  attachBroker(outlet: PausableProducer): () => void {
    return this.#appended.attach(outlet);
  }

  /**
   * Counts a produce request that is forwarded to another broker towards this broker's in-flight
   * bytes. Call the returned function to release the bytes when the request is answered.
   */
  countForwarded(bytes: number, from?: PausableProducer): () => void {
    const release = this.#inFlight.take(bytes, from);
    let isOpen = true;
    return () => {
      if (isOpen) release();
      isOpen = false;
    };
  }

  /** Returns the authorization error for a write, if any. There is no need to call this before `produce()`. */
  refusal(
    caller: Caller,
    request: Pick<ProduceRequest, 'topicId' | 'topic' | 'transactionalId'>,
  ): AppendRefusal | undefined {
    const { access, topics } = this.#deps;
    const { transactionalId: id = '' } = request;
    const refusal =
      (id === '' ? undefined : access.refusal(caller, 'produce', 'transactionalId', id)) ??
      topics.refusal(caller, 'produce', request);
    return (
      refusal && { kind: 'refused', code: refusal.code, message: refusal.message, written: 'no' }
    );
  }

  /** Appends one batch, and calls `done` once, possibly synchronously. `from` is the producer's connection. */
  produce(
    caller: Caller,
    request: ProduceRequest,
    done: (outcome: AppendOutcome) => void,
    from?: PausableProducer,
  ): void {
    const arrivedMs = this.#deps.clock.monotonicMs();
    const bytes = request.batch.length;
    this.#lastArrivalMs = arrivedMs;
    this.#requests.add(1);
    const releaseInFlight = this.#inFlight.take(bytes, from);
    const releaseAppended = this.#appended.take(bytes);
    const settled = (outcome: AppendOutcome): void => {
      releaseAppended();
      releaseInFlight(request.acks === -1 && outcome.kind === 'appended');
      if (outcome.kind === 'refused') this.#errors.add(1);
      else this.#seconds.observe((this.#deps.clock.monotonicMs() - arrivedMs) / 1000);
      done(outcome);
    };
    const refusal = this.refusal(caller, request);
    if (refusal !== undefined) {
      settled(refusal);
      return;
    }
    const { acks } = request;
    if (!isAcks(acks)) {
      const message = `acks is ${acks}: use -1 (all in-sync replicas), 1 (the leader) or 0 (none)`;
      settled({ kind: 'refused', code: 'INVALID_REQUIRED_ACKS', message, written: 'no' });
      return;
    }
    const options: AppendOptions = {
      origin: 'client',
      acks,
      leaderEpoch: request.leaderEpoch,
      timeoutMs:
        request.timeoutMs === 0
          ? PRODUCE_TIMEOUT_DEFAULT_MS
          : Math.min(request.timeoutMs, PRODUCE_TIMEOUT_MAX_MS),
      producerRules: request.producerRules ?? SDK_PRODUCER_RULES,
      check: request.check ?? this.#deps.checkFor?.(caller, request.topicId),
      isWithdrawn: request.isWithdrawn,
    };
    const { transactionalId = '' } = request;
    if (transactionalId === '' || this.#transactional === undefined) {
      this.#deps.partitions.append(request, request.batch, options, settled);
    } else {
      this.#transactional.append(request, options, settled);
    }
  }
}

const isAcks = (acks: number): acks is Acks => acks === -1 || acks === 0 || acks === 1;
