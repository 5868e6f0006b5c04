/**
 * Writes batches of records to the leader of one partition, one at a time, and retries with
 * backoff. `PartitionProducer` decides whether a response means success, failure or a retry.
 *
 * A batch can combine several clients' requests. A request that times out fails at once. Its
 * records are removed from the batch, unless an earlier attempt may already have written them.
 */
import { defined } from '@relevo/base/assert';
import { ApiError, ERROR_CODE_TABLE, errorMessageOf } from '@relevo/base/errors';
import { NO_BROKER, partitionName } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { Clock, Crc32c, Random, Timers } from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import { sleep } from '@relevo/base/sleep';
import { PartitionProducer } from '@relevo/client-core/partition-producer';
import type {
  BatchProducerFields,
  ProduceResponseRetryFields,
  UnsettledBatch,
} from '@relevo/client-core/partition-producer';
import type { ClusterImage } from '@relevo/controller/image';
import type {
  LeaderAppendResponse,
  LeaderAppendResult,
  PartitionLeaderCalls,
} from '@relevo/node/peers/leaders';
import { writeReceiptTokensOf } from '@relevo/record/receipt-token';
import { buildBatch } from './partition-writes.ts';
import type { PartitionWrite } from './partition-writes.ts';

/** The timeout of one attempt to append a batch. After it, the batch is resent to whichever broker leads then. */
export const APPEND_ATTEMPT_TIMEOUT_MS = 3_000;

export interface ProxyPartitionBatchSenderDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly crc32c: Crc32c;
  readonly image: () => ClusterImage;
  readonly leaders: Pick<PartitionLeaderCalls, 'append'>;
  /** Whether this broker is cut off from the cluster, and has probably been fenced. Default: always false. */
  readonly isIsolated?: () => boolean;
}

export interface ProxyPartitionBatchSenderOptions {
  readonly topicId: Uuid;
  readonly topic: string;
  readonly partition: number;
  /** Whether the client has chosen the producer id and sequence number itself, so that it can retry safely. */
  readonly isNumbered: boolean;
  /**
   * Returns the producer id, epoch and sequence for the first batch. Returns undefined if the
   * producer id is so new that this broker's metadata does not show it as allocated yet.
   */
  readonly firstNumbers: () => Promise<BatchProducerFields> | BatchProducerFields | undefined;
}

/** The records that one send request adds to a batch, with the callbacks for their outcome. */
export type SendRequestBatchPart = Pick<PartitionWrite, 'call' | 'records' | 'resolve' | 'reject'>;

interface PlainBatch {
  readonly parts: readonly SendRequestBatchPart[];
  readonly recordCount: number;
}

type PendingBatch = UnsettledBatch<PlainBatch, ProduceResponseRetryFields>;

/** Why an attempt to write a batch has failed and must be retried. */
type Reason = Pick<ApiError, 'code' | 'message'>;

const NO_LEADER: Reason = {
  code: 'LEADER_NOT_AVAILABLE',
  message: 'the partition has no leader',
};
const UNCONFIRMED: Reason = {
  code: 'REQUEST_TIMED_OUT',
  message: 'the leader or its in-sync replicas did not respond in time',
};
const NOT_ISSUED: Reason = {
  code: 'LEADER_NOT_AVAILABLE',
  message: 'this broker does not know yet that the producer_id was issued',
};
const ISOLATED: Reason = {
  code: 'LEADER_NOT_AVAILABLE',
  message: 'this broker is cut off from the others: use another broker',
};

export class ProxyPartitionBatchSender {
  readonly #options: ProxyPartitionBatchSenderOptions;
  readonly #deps: ProxyPartitionBatchSenderDeps;
  readonly #producer: PartitionProducer<PlainBatch, ProduceResponseRetryFields>;

  constructor(options: ProxyPartitionBatchSenderOptions, deps: ProxyPartitionBatchSenderDeps) {
    this.#options = options;
    this.#deps = deps;
    this.#producer = new PartitionProducer({ maxInFlight: 1, canRestart: !options.isNumbered });
  }

  /**
   * Writes the records of one or more send requests as one batch. When this resolves, each part's
   * `resolve` or `reject` has been called.
   */
  async write(parts: readonly SendRequestBatchPart[]): Promise<void> {
    const { clock, random, timers } = this.#deps;
    const isInDoubt = parts[0]?.call.isInDoubt === true;
    let pending = this.#producer.add(batchOf(parts), isInDoubt);
    let last = isInDoubt ? UNCONFIRMED : NO_LEADER;
    const beganMs = clock.monotonicMs();
    try {
      for (let attempt = 0; ; attempt++) {
        const nowMs = clock.monotonicMs();
        if (nowMs - beganMs >= APPEND_ATTEMPT_TIMEOUT_MS && this.#deps.isIsolated?.() === true)
          throw this.#timeoutError(pending, ISOLATED);
        pending = this.#rejectTimedOut(pending, nowMs, last);
        const endsMs = pending.batch.parts.map(({ call }) => call.endMs);
        const leftMs = Math.min(...endsMs.filter((endMs) => endMs > nowMs)) - nowMs;
        const failure = await this.#sendOnce(pending, leftMs);
        if (failure === undefined) return;
        last = failure;
        const waitMs = Math.min(leftMs, backoffMs(FAILOVER_RETRY, attempt, random));
        await sleep(timers, waitMs);
      }
    } catch (error) {
      if (this.#producer.queue.length > 0) this.#producer.giveUp(pending);
      const failure =
        error instanceof ApiError ? this.#withMaybeWrittenWarning(pending, error) : error;
      for (const { reject } of pending.batch.parts) reject(failure);
    }
  }

  /** Builds the error for a produce request that has timed out before any of its records was written. */
  timedOut({ code, message }: Reason): ApiError {
    const written = this.#options.isNumbered
      ? 'This call wrote nothing, but an earlier call with the same sequence may have'
      : 'Nothing was written';
    return new ApiError(
      code,
      `${this.#name} did not accept the records in time (${message}). ${written}`,
    );
  }

  #timeoutError({ isInDoubt }: PendingBatch, reason: Reason): ApiError {
    return isInDoubt ? new ApiError('REQUEST_TIMED_OUT', reason.message) : this.timedOut(reason);
  }

  get #name(): string {
    return partitionName(this.#options.topic, this.#options.partition);
  }

  /**
   * Rejects the write calls in `pending` that have timed out, and returns the batch to send for the
   * remaining calls. Throws if all have timed out.
   */
  #rejectTimedOut(pending: PendingBatch, nowMs: number, last: Reason): PendingBatch {
    const { parts } = pending.batch;
    const inTime = parts.filter(({ call }) => call.endMs > nowMs);
    if (inTime.length === parts.length) return pending;
    const error = this.#timeoutError(pending, last);
    if (inTime.length === 0) throw error;
    for (const { call, reject } of parts) {
      if (call.endMs <= nowMs) reject(this.#withMaybeWrittenWarning(pending, error));
    }
    // If an earlier attempt may have been written, retry the batch unchanged, so that the leader
    // can deduplicate it.
    if (pending.isInDoubt) return pending;
    this.#producer.giveUp(pending);
    return this.#producer.add(batchOf(inTime));
  }

  /** Sends the batch once. Returns undefined on success, or the reason to retry. Throws on a permanent failure. */
  async #sendOnce(pending: PendingBatch, leftMs: number): Promise<Reason | undefined> {
    const producer = this.#producer;
    const leader = this.#leader();
    if (leader === NO_BROKER) return NO_LEADER;
    if (producer.needsIdentity) {
      const first = await this.#options.firstNumbers();
      if (first === undefined) return NOT_ISSUED;
      producer.setProducerId(first, first.baseSequence);
    }
    const attempt = producer.send();
    let answer: LeaderAppendResponse;
    try {
      answer = await this.#appendToLeader(leader, pending.batch, attempt.numbers, leftMs);
    } catch (error) {
      producer.requeueAfterDisconnect(attempt);
      return { code: 'REQUEST_TIMED_OUT', message: errorMessageOf(error) };
    }
    const [decision] = producer.answered(attempt, {
      error: answer.kind === 'refused' ? ERROR_CODE_TABLE[answer.code].number : 0,
      notWritten: answer.kind === 'refused' && answer.written === 'no',
    });
    const { kind, code } = defined(decision, 'the decision about the only batch');
    if (answer.kind === 'appended') {
      const { parts } = pending.batch;
      settle(parts, answer, this.#tokens(parts, attempt.numbers, answer));
      return undefined;
    }
    const { message } = answer;
    if (kind === 'retry' || kind === 'restart') return { code, message };
    throw new ApiError(code, message);
  }

  /**
   * If a client asked for them, returns a token per record, with which it can verify later that the
   * record is stored.
   */
  #tokens(
    parts: readonly SendRequestBatchPart[],
    numbers: BatchProducerFields | undefined,
    answer: LeaderAppendResult,
  ): string[] {
    if (!parts.some(({ call }) => call.receiptTokens === true)) return [];
    const { crc32c } = this.#deps;
    let records = parts.flatMap((part) => part.records);
    // A receipt token must match the record in the log. If this batch was a duplicate, the log has
    // the timestamps that the broker assigned on the first attempt, so use those.
    const timestampMs = answer.logAppendTimeMs < 0 ? (answer.repeatedTimestampMs ?? -1) : -1;
    if (timestampMs >= 0 && new Set(records.map((each) => each.timestampMs)).size === 1) {
      records = records.map((record) => ({ ...record, timestampMs }));
    }
    const bytes = buildBatch([{ records }], numbers, crc32c);
    return writeReceiptTokensOf({ ...this.#options, bytes }, answer, crc32c);
  }

  #appendToLeader(
    leader: BrokerId,
    { parts }: PlainBatch,
    numbers: BatchProducerFields | undefined,
    leftMs: number,
  ): Promise<LeaderAppendResponse> {
    const { timers, leaders, crc32c } = this.#deps;
    const { topicId, partition } = this.#options;
    const timeoutMs = Math.max(1, Math.floor(Math.min(leftMs, APPEND_ATTEMPT_TIMEOUT_MS)));
    const { acks = -1, fence, invalid } = parts[0]?.call ?? {};
    // Build a new buffer for each attempt. If this broker is the leader, its log keeps the buffer
    // that it is given, so the buffer cannot be reused.
    const batch = buildBatch(parts, numbers, crc32c);
    return new Promise((resolve, reject) => {
      const timer = timers.after(timeoutMs, () =>
        reject(new Error(`the leader did not respond within ${timeoutMs} ms`)),
      );
      leaders
        .append(leader, { topicId, partition, acks, timeoutMs, batch, fence, invalid })
        .then(resolve, reject)
        .finally(() => timer.cancel());
    });
  }

  #leader(): BrokerId {
    const { topicId, topic, partition } = this.#options;
    const partitions = this.#deps.image().topicsById.get(topicId)?.partitions;
    if (partitions === undefined) {
      const message = `topic "${topic}" was deleted during the call`;
      throw new ApiError('UNKNOWN_TOPIC_OR_PARTITION', message);
    }
    return partitions[partition]?.leader ?? NO_BROKER;
  }

  /** Returns `error`, with a warning added to its message if the batch may have been written anyway. */
  #withMaybeWrittenWarning({ isInDoubt }: PendingBatch, error: ApiError): ApiError {
    if (!isInDoubt) return error;
    const advice = this.#options.isNumbered ? ' (to find out, repeat the same call)' : '';
    return new ApiError(
      error.code,
      `${this.#name} did not confirm the records, so it is unknown whether they were written${advice}: ` +
        error.message,
    );
  }
}

const batchOf = (parts: readonly SendRequestBatchPart[]): PlainBatch => ({
  parts,
  recordCount: parts.reduce((sum, { records }) => sum + records.length, 0),
});

function settle(
  parts: readonly SendRequestBatchPart[],
  answer: LeaderAppendResult,
  all: readonly string[],
): void {
  let at = 0;
  for (const { call, records, resolve } of parts) {
    const tokens = call.receiptTokens === true ? all.slice(at, at + records.length) : undefined;
    resolve({ ...answer, baseOffset: answer.baseOffset + at, tokens });
    at += records.length;
  }
}
