/**
 * Handles send requests in which the client sets the producer id, epoch, partition and sequence
 * number. Each request becomes one batch with these values, so the leader can detect a duplicate
 * even if the retry comes through another broker.
 *
 * A producer's requests to one partition are forwarded one at a time, in order. Otherwise a later
 * request could overtake one that is being retried, and be refused as out of sequence.
 */
import { ApiError } from '@relevo/base/errors';
import { partitionName, producerEpoch, producerId } from '@relevo/base/ids';
import type { LiveTopic } from '@relevo/controller/image';
import { isProducerIdIssued } from '@relevo/controller/cluster/producer-id-commands';
import { PRODUCER_EPOCH_MAX } from '@relevo/client-core/partition-producer';
import type { BatchProducerFields } from '@relevo/client-core/partition-producer';
import { SEQUENCE_MAX } from '@relevo/record/batch-header';
import { ProxyPartitionBatchSender } from './proxy-partition-batch-sender.ts';
import type {
  ProxyPartitionBatchSenderDeps,
  SendRequestBatchPart,
} from './proxy-partition-batch-sender.ts';
import type { PartitionWriteResult } from './partition-writes.ts';
import type { SendRequest } from './records.ts';

/**
 * How long a send waits for an unknown producer id to appear in this broker's metadata. Another
 * broker may just have issued the id.
 */
const ISSUED_LAG_MS = 2_000;

/** The producer id, epoch, sequence and partition that a client has set for a send. */
export interface ClientProducerSequence extends BatchProducerFields {
  readonly partition: number;
}

/**
 * Returns the producer id, epoch, sequence and partition of a send, or undefined if the client has
 * set none. Throws an ApiError if some are missing or invalid.
 */
export function clientProducerSequenceOf(
  request: SendRequest,
  acks: number,
): ClientProducerSequence | undefined {
  // Clients that set every field send -1 for "none".
  const { producerId: id = -1, producerEpoch: epoch = -1, partition = -1, sequence = -1 } = request;
  const numbers = { producer_id: id, producer_epoch: epoch, partition, sequence };
  const missing = Object.entries(numbers).flatMap(([name, value]) => (value === -1 ? [name] : []));
  if (missing.length === 4) return undefined;
  if (missing.length > 0) {
    throw invalid(
      `a numbered call needs all of producer_id, producer_epoch, partition and sequence, ` +
        `${missing.join(' and ')} ${missing.length === 1 ? 'is' : 'are'} missing`,
    );
  }
  const isInRange =
    id >= 0 &&
    epoch >= 0 &&
    epoch <= PRODUCER_EPOCH_MAX &&
    sequence >= 0 &&
    sequence <= SEQUENCE_MAX;
  if (!isInRange) {
    throw invalid(
      `producer_id ${id}, producer_epoch ${epoch}, sequence ${sequence}: use an id from ` +
        `InitProducerId, an epoch from 0 to ${PRODUCER_EPOCH_MAX}, a sequence from 0 to ${SEQUENCE_MAX}`,
    );
  }
  if (acks !== -1) {
    const message = `acks is ${acks} in a numbered call: use -1 (all in-sync replicas)`;
    throw new ApiError('INVALID_REQUIRED_ACKS', message);
  }
  checkRecords(request, partition);
  return {
    producerId: producerId(id),
    producerEpoch: producerEpoch(epoch),
    baseSequence: sequence,
    partition,
  };
}

function checkRecords({ records }: SendRequest, partition: number): void {
  const other = records.find((record) => (record.partition ?? partition) !== partition);
  if (other !== undefined) {
    throw invalid(
      `a record has partition ${other.partition}, but the numbered call has partition ${partition}: ` +
        'use one call per partition',
    );
  }
  const stamped = records.filter(({ timestampMs }) => timestampMs !== undefined).length;
  if (stamped === 0 || stamped === records.length) return;
  // All records must have a timestamp, or none. The response to a retry must repeat the timestamps
  // that the broker assigned the first time, but the leader reports only one timestamp per
  // duplicate batch.
  throw invalid(
    `${stamped} of ${records.length} records have a timestamp_ms: in a numbered call set it for all ` +
      'records or for none',
  );
}

export class ClientSequencedSendForwarder {
  readonly #deps: ProxyPartitionBatchSenderDeps;
  /**
   * For each partition and producer, a promise that resolves when its last queued send is done. The
   * next send waits for it.
   */
  readonly #turns = new Map<string, Promise<void>>();

  constructor(deps: ProxyPartitionBatchSenderDeps) {
    this.#deps = deps;
  }

  /** Writes one batch with the client's sequence number. An error's message says if the batch may have been written. */
  async write(
    topic: LiveTopic,
    numbers: ClientProducerSequence,
    part: Pick<SendRequestBatchPart, 'call' | 'records'>,
  ): Promise<PartitionWriteResult> {
    const key = `${topic.id}/${numbers.partition}/${numbers.producerId}`;
    const before = this.#turns.get(key);
    const { promise: mine, resolve: done } = Promise.withResolvers<void>();
    const turn = before === undefined ? mine : before.then(() => mine);
    this.#turns.set(key, turn);
    const writer = this.#writer(topic, numbers);
    try {
      if (before !== undefined && !(await this.#waitWithDeadline(before, part.call.endMs))) {
        const message = 'earlier calls of the same producer were not finished';
        throw writer.timedOut({ code: 'REQUEST_TIMED_OUT', message });
      }
      return await new Promise<PartitionWriteResult>((resolve, reject) => {
        void writer.write([{ ...part, resolve, reject }]);
      });
    } finally {
      done();
      // Forget this producer's queue of sends only once all sends in it are done. This send may
      // have timed out while earlier ones are still running.
      void turn.then(() => {
        if (this.#turns.get(key) === turn) this.#turns.delete(key);
      });
    }
  }

  #writer(
    { id: topicId, name: topic }: LiveTopic,
    numbers: ClientProducerSequence,
  ): ProxyPartitionBatchSender {
    const { clock, image } = this.#deps;
    const { partition, producerId: id } = numbers;
    const startMs = clock.monotonicMs();
    const firstNumbers = (): BatchProducerFields | undefined => {
      if (isProducerIdIssued(image(), id)) return numbers;
      if (id > 0 && clock.monotonicMs() - startMs < ISSUED_LAG_MS) return undefined;
      throw new ApiError(
        'UNKNOWN_PRODUCER_ID',
        `${partitionName(topic, partition)}: nothing was written, because this broker does not know ` +
          `producer_id ${id}. Get one from InitProducerId`,
      );
    };
    const options = { topicId, topic, partition, isNumbered: true, firstNumbers };
    return new ProxyPartitionBatchSender(options, this.#deps);
  }

  /** Waits for `event`. Resolves to false if the deadline `endMs` passes first. */
  #waitWithDeadline(event: Promise<void>, endMs: number): Promise<boolean> {
    const { clock, timers } = this.#deps;
    return new Promise((resolve) => {
      const leftMs = Math.max(0, endMs - clock.monotonicMs());
      const timer = timers.after(leftMs, () => resolve(false));
      void event.then(() => {
        timer.cancel();
        resolve(true);
      });
    });
  }
}

const invalid = (message: string): ApiError => new ApiError('INVALID_REQUEST', message);
