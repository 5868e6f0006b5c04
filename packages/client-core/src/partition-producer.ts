/**
 * Writes the batches of one producer to one partition, in order and exactly once, although answers
 * get lost and leaders change (invariants C1, C2).
 *
 *     queued ──send──> in flight ──answered──> settled: written, duplicate or failed
 *       ↑                  │
 *       └── retry, restart, broken attempt, new leader: all batches in flight are sent again
 *
 * Batches are settled in order, from the front. Each has sequence numbers, so the leader recognises
 * those that it already has (I2) and accepts no gaps (I1). What an answer means:
 *
 *   no error                       The batch is in the log.
 *   DUPLICATE_SEQUENCE_NUMBER      An earlier attempt wrote it. The leader has forgotten where.
 *   OUT_OF_ORDER_SEQUENCE_NUMBER   An earlier batch was given up and is not in the log. So neither is
 *                                  this one, nor any later one: all are sent again in a new epoch.
 *   UNKNOWN_PRODUCER_ID,           The leader does not know what this producer has written. If an
 *   INVALID_PRODUCER_EPOCH         earlier attempt may be in the log, the batch fails; else as above.
 *   MESSAGE_TOO_LARGE              The batch is split in two, if that is possible.
 *   INVALID_RECORD                 If the answer names records, the others are sent again, alone and
 *                                  from the same sequence number, so the log can take only one form of
 *                                  the batch. That leaves a gap: later batches follow in a new epoch.
 *   another error                  `notWritten` says whether this attempt wrote anything. The error
 *                                  code says whether another one can help.
 *
 * Attempts must reach a leader in the order in which they were sent, or not at all. Requests on one
 * stream do, and requests to a former leader are refused.
 */
import { assert } from '@relevo/base/assert';
import { ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { producerEpoch } from '@relevo/base/ids';
import type { ProducerEpoch, ProducerId } from '@relevo/base/ids';
import { sequenceAfter } from '@relevo/record/batch-header';

export const PRODUCER_EPOCH_MAX = 32_767;
/** How many times in a row the producer may bump its epoch and resend a batch with sequence number 0. */
const RESTARTS_MAX = 10;

export interface ProducerIdentity {
  readonly producerId: ProducerId;
  readonly producerEpoch: ProducerEpoch;
}

/** The producer fields of a batch. */
export interface BatchProducerFields extends ProducerIdentity {
  readonly baseSequence: number;
  readonly isTransactional?: true;
}

/** The fields of a `ProduceResponse` that decide whether a batch is retried. */
export interface ProduceResponseRetryFields {
  readonly error: number;
  readonly notWritten: boolean;
  readonly recordErrors?: readonly RecordError[];
}

export interface RecordError {
  /** The position of the record in its batch. */
  readonly index: number;
  readonly message: string;
}

export interface PartitionProducerOptions<Batch> {
  /** How many batches may be in flight. Leaders recognise the last five. */
  readonly maxInFlight: number;
  /** If false, batches have no sequence numbers, so retries may write them twice. Default: true. */
  readonly isIdempotent?: boolean;
  /** If false, a batch whose epoch or sequence is refused fails, and is not sent in a new epoch. Default: true. */
  readonly canRestart?: boolean;
  /**
   * True: the epoch never changes, because the next one belongs to the next transaction (KIP-890). A batch with an invalid
   * record is split too, so that the failure names the record that aborts the transaction. Default: false.
   */
  readonly isTransactional?: boolean;
  /** Returns smaller batches with the records of one that was refused with `code`; undefined if there are none. */
  readonly split?: (batch: Batch, code: ErrorCode) => readonly Batch[] | undefined;
  /**
   * Whether a batch mixes records of several senders. If the leader rejects such a batch without
   * saying which record is invalid, it is split, so that the other senders' records still succeed.
   */
  readonly isShared?: (batch: Batch) => boolean;
  /**
   * Removes the records that the leader found invalid from a batch, so that the valid ones can be
   * resent. If this callback is missing, or the batch is transactional, the whole batch fails.
   */
  readonly reduce?: (batch: Batch, errors: readonly RecordError[], isInDoubt: boolean) => void;
}

/** A batch that is not settled yet. Its state is changed by `PartitionProducer` only. */
export interface UnsettledBatch<Batch, Answer> {
  readonly batch: Batch;
  attempts: number;
  /** The batch may be in the log: it was sent, and no answer has told whether it was written. */
  isInDoubt: boolean;
  /** The producer id, epoch and base sequence of the batch; undefined until it is sent. */
  numbers: BatchProducerFields | undefined;
  /** The attempt in flight. */
  attempt: ProduceAttempt<Batch, Answer> | undefined;
}

export interface ProduceAttempt<Batch, Answer> {
  readonly pending: UnsettledBatch<Batch, Answer>;
  /** Encode the batch with these numbers. Undefined if the producer is not idempotent. */
  readonly numbers: BatchProducerFields | undefined;
  /** An earlier attempt may be in the log. */
  readonly wasInDoubt: boolean;
  /** The leader's response. It is stored here until the responses to all earlier batches have arrived. */
  answer: Answer | undefined;
}

/**
 * - `written`: `answer` says where.
 * - `duplicate`: it was written, but the leader no longer knows where.
 * - `failed`: it will not be sent again. `pending.isInDoubt` says whether it may be in the log.
 * - `retry`: send the batches again after a pause.
 * - `restart`: send the batches again, with new numbers.
 */
export interface ProducerBatchOutcome<Batch, Answer> {
  readonly kind: 'written' | 'duplicate' | 'failed' | 'retry' | 'restart';
  readonly pending: UnsettledBatch<Batch, Answer>;
  readonly code: ErrorCode;
  readonly answer: Answer;
}

export class PartitionProducer<
  Batch extends { readonly recordCount: number },
  Answer extends ProduceResponseRetryFields,
> {
  readonly #options: PartitionProducerOptions<Batch>;
  /** The unsettled batches, oldest first. The first `#inFlight` are in flight; only a prefix has sequence numbers. */
  readonly #queue: UnsettledBatch<Batch, Answer>[] = [];
  #inFlight = 0;
  #identity: ProducerIdentity | undefined;
  #spentId: ProducerId | undefined;
  #nextSequence = 0;
  #restartsInARow = 0;
  /** The oldest batch, if invalid records were removed from it after it got its sequence numbers. */
  #reduced: UnsettledBatch<Batch, Answer> | undefined;

  constructor(options: PartitionProducerOptions<Batch>) {
    this.#options = options;
  }

  /** The unsettled batches, oldest first. */
  get queue(): readonly UnsettledBatch<Batch, Answer>[] {
    return this.#queue;
  }

  get hasRoom(): boolean {
    return this.#inFlight < (this.#reduced === undefined ? this.#options.maxInFlight : 1);
  }

  /** The batch that `send` takes. */
  get next(): Batch | undefined {
    return this.#queue[this.#inFlight]?.batch;
  }

  /** Call `setProducerId` before `send`. */
  get needsIdentity(): boolean {
    return this.#identity === undefined && this.#options.isIdempotent !== false;
  }

  /** A producer id that cannot be used for this partition any more. */
  get exhaustedProducerId(): ProducerId | undefined {
    return this.#spentId;
  }

  /** Sets the producer id and its first epoch. This class bumps the epoch without asking a broker (KIP-360). */
  setProducerId(identity: ProducerIdentity, nextSequence = 0): void {
    // A leader that has shed producers refuses all up to their highest id and epoch. A new id can be
    // below that too, so the epoch grows with each further refusal.
    const refusals = this.#restartsInARow - 1;
    const least = refusals < 1 ? 0 : Math.min(4 ** (refusals - 1), PRODUCER_EPOCH_MAX);
    const epoch = producerEpoch(Math.max(identity.producerEpoch, least));
    this.#identity = { producerId: identity.producerId, producerEpoch: epoch };
    this.#nextSequence = nextSequence;
  }

  /** Queues a batch. `isInDoubt` says that the caller has sent it before, with the numbers that it will get here. */
  add(batch: Batch, isInDoubt = false): UnsettledBatch<Batch, Answer> {
    const pending = newPending<Batch, Answer>(batch);
    pending.isInDoubt = isInDoubt;
    this.#queue.push(pending);
    return pending;
  }

  /** Takes the next batch. The caller sends it, and reports the answer or the broken attempt. */
  send(): ProduceAttempt<Batch, Answer> {
    const pending = this.#queue[this.#inFlight];
    assert(pending !== undefined && this.hasRoom, 'there must be a batch to send, and room for it');
    pending.numbers ??= this.#assignSequence(pending.batch);
    const { numbers, isInDoubt: wasInDoubt } = pending;
    const attempt = { pending, numbers, wasInDoubt, answer: undefined };
    pending.attempt = attempt;
    pending.attempts++;
    pending.isInDoubt = true;
    this.#inFlight++;
    return attempt;
  }

  /** Applies an answer and returns the decisions, in order: none if it is stale, or earlier batches are unanswered. */
  answered(
    attempt: ProduceAttempt<Batch, Answer>,
    answer: Answer,
  ): ProducerBatchOutcome<Batch, Answer>[] {
    if (attempt.pending.attempt !== attempt) return [];
    attempt.answer = answer;
    return this.processResponses();
  }

  /** Processes the responses to the oldest batches, up to the first unanswered one. Call it after `giveUp` too. */
  processResponses(): ProducerBatchOutcome<Batch, Answer>[] {
    const decisions: ProducerBatchOutcome<Batch, Answer>[] = [];
    for (;;) {
      const head = this.#queue[0]?.attempt;
      if (head?.answer === undefined) return decisions;
      const { pending } = head;
      const code = errorCodeFromWireNumber(head.answer.error);
      const kind = this.#decide(head, code, head.answer);
      if (kind !== 'split') decisions.push({ kind, pending, code, answer: head.answer });
    }
  }

  /** Requeues all in-flight batches after a request got no response. Returns false if that request was obsolete. */
  requeueAfterDisconnect(attempt: ProduceAttempt<Batch, Answer>): boolean {
    if (attempt.pending.attempt !== attempt) return false;
    this.requeueForNewLeader();
    return true;
  }

  /** Takes back the batches in flight, because there is a new leader. Late answers are ignored. */
  requeueForNewLeader(): void {
    for (let at = 0; at < this.#inFlight; at++) this.#at(at).attempt = undefined;
    this.#inFlight = 0;
  }

  /** Removes a batch that must not be sent again. `isInDoubt` says whether it may be in the log. */
  giveUp(pending: UnsettledBatch<Batch, Answer>): void {
    this.#remove(pending);
    if (this.#options.isTransactional === true) return;
    // If the dropped batch was not written, it leaves a gap in the sequence numbers, and we need a
    // new producer epoch. If a later batch was sent, the leader's response to it will reveal such a
    // gap. Otherwise nothing will, so start the new epoch now.
    const isLast = this.#queue[0]?.numbers === undefined;
    if (pending.numbers !== undefined && isLast) this.#bumpEpoch(false);
  }

  #decide(
    attempt: ProduceAttempt<Batch, Answer>,
    code: ErrorCode,
    answer: Answer,
  ): ProducerBatchOutcome<Batch, Answer>['kind'] | 'split' {
    const { pending } = attempt;
    if (code === 'NONE' || code === 'DUPLICATE_SEQUENCE_NUMBER') {
      pending.isInDoubt = false;
      this.#restartsInARow = 0;
      if (pending === this.#reduced && code === 'NONE') this.#bumpEpochAfterGap();
      this.#remove(pending);
      return code === 'NONE' ? 'written' : 'duplicate';
    }
    if (attempt.numbers !== undefined && NUMBERS_REFUSED.has(code)) {
      return this.#onSequenceRejected(attempt, attempt.numbers, code);
    }
    if (answer.notWritten) this.#onBatchRejected(attempt.wasInDoubt);
    if (ERROR_CODE_TABLE[code].retriable) {
      this.requeueForNewLeader();
      return 'retry';
    }
    const isNamed = code === 'INVALID_RECORD' && (answer.recordErrors?.length ?? 0) > 0;
    const { isTransactional, isShared } = this.#options;
    const seeksRecord =
      isTransactional === true || (!isNamed && isShared?.(pending.batch) === true);
    const splits = seeksRecord ? isRecordRefused(code) : code === 'MESSAGE_TOO_LARGE';
    if (splits && this.#split(pending, code)) return 'split';
    if (!splits && code === 'INVALID_RECORD' && this.#removeInvalidRecords(pending, answer))
      return 'split';
    this.giveUp(pending);
    return 'failed';
  }

  #onSequenceRejected(
    { pending, wasInDoubt }: ProduceAttempt<Batch, Answer>,
    { baseSequence }: BatchProducerFields,
    code: ErrorCode,
  ): 'restart' | 'failed' {
    this.#onBatchRejected(wasInDoubt && code !== 'OUT_OF_ORDER_SEQUENCE_NUMBER');
    const canRestart = this.#options.canRestart !== false && this.#restartsInARow < RESTARTS_MAX;
    if (pending.isInDoubt || !canRestart || this.#options.isTransactional === true) {
      this.giveUp(pending);
      return 'failed';
    }
    this.#restartsInARow++;
    this.requeueForNewLeader();
    // Sequence 0 is always valid for a new producer, so here the id itself was refused.
    const isIdRefused = code === 'UNKNOWN_PRODUCER_ID' && baseSequence === 0;
    this.#bumpEpoch(isIdRefused || code === 'INVALID_PRODUCER_EPOCH');
    return 'restart';
  }

  /** Handles the leader's rejection of the oldest batch. `isInDoubt` is true if an earlier send may have written it. */
  #onBatchRejected(isInDoubt: boolean): void {
    this.#at(0).isInDoubt = isInDoubt;
    if (isInDoubt || this.#at(0).numbers === undefined) return;
    // The leader accepts no gaps, so the later batches were not written either.
    for (let at = 1; at < this.#inFlight; at++) this.#at(at).isInDoubt = false;
  }

  /** Starts a new epoch at sequence 0. Leaders then refuse late attempts of the old one. */
  #bumpEpoch(needsNewId: boolean): void {
    const identity = this.#identity;
    assert(identity !== undefined, 'a batch with numbers has a producer id');
    for (const pending of this.#queue) {
      if (pending.numbers === undefined) break;
      pending.numbers = undefined;
    }
    this.#nextSequence = 0;
    this.#reduced = undefined;
    if (needsNewId || identity.producerEpoch >= PRODUCER_EPOCH_MAX) {
      this.#spentId = identity.producerId;
      this.#identity = undefined;
    } else {
      this.#identity = { ...identity, producerEpoch: producerEpoch(identity.producerEpoch + 1) };
    }
  }

  #assignSequence({ recordCount }: Batch): BatchProducerFields | undefined {
    if (this.#options.isIdempotent === false) return undefined;
    assert(this.#identity !== undefined, 'a producer id is needed before a batch is sent');
    const { producerId, producerEpoch: epoch } = this.#identity;
    const numbers = { producerId, producerEpoch: epoch, baseSequence: this.#nextSequence };
    this.#nextSequence = sequenceAfter(this.#nextSequence, recordCount);
    return this.#options.isTransactional === true ? { ...numbers, isTransactional: true } : numbers;
  }

  /**
   * Splits a rejected batch, keeping its sequence numbers. Returns false if an earlier attempt may
   * have written it, because the leader would not recognise the parts as duplicates.
   */
  #split(pending: UnsettledBatch<Batch, Answer>, code: ErrorCode): boolean {
    const parts = this.#options.split?.(pending.batch, code);
    const { isInDoubt } = pending;
    if (parts === undefined || (isInDoubt && parts.length > 1)) return false;
    this.requeueForNewLeader();
    let { numbers } = pending;
    const added = parts.map((batch): UnsettledBatch<Batch, Answer> => {
      const part = { ...newPending<Batch, Answer>(batch), numbers, isInDoubt };
      numbers = numbers && {
        ...numbers,
        baseSequence: sequenceAfter(numbers.baseSequence, batch.recordCount),
      };
      return part;
    });
    this.#reduced = undefined;
    this.#queue.splice(0, 1, ...added);
    return true;
  }

  /** Removes the invalid records from a batch, to send the rest again. Returns false if the whole batch fails. */
  #removeInvalidRecords(
    pending: UnsettledBatch<Batch, Answer>,
    { recordErrors = [], notWritten }: Answer,
  ): boolean {
    const { reduce } = this.#options;
    if (reduce === undefined || recordErrors.length === 0 || !notWritten) return false;
    if (recordErrors.length >= pending.batch.recordCount) {
      // Every record is invalid, so the batch fails and leaves a gap in the sequence numbers.
      if (pending.numbers !== undefined) this.#bumpEpochAfterGap();
      return false;
    }
    if (pending.numbers === undefined) {
      // The batches have no sequence numbers (no idempotence), so the leader accepts the later ones
      // although it has rejected this one. Resend only this batch.
      this.#remove(pending);
      this.#queue.splice(this.#inFlight, 0, pending);
    } else {
      this.requeueForNewLeader();
      this.#reduced = pending;
    }
    reduce(pending.batch, recordErrors, pending.isInDoubt);
    return true;
  }

  /**
   * Resends all batches in a new producer epoch, because dropping records of the oldest batch has
   * left a gap in the sequence numbers. That cannot duplicate them: the leader rejects batches
   * after a gap.
   */
  #bumpEpochAfterGap(): void {
    this.requeueForNewLeader();
    for (const later of this.#queue.slice(1)) later.isInDoubt = false;
    this.#bumpEpoch(false);
  }

  #remove(pending: UnsettledBatch<Batch, Answer>): void {
    const at = this.#queue.indexOf(pending);
    assert(at >= 0, 'a batch is settled once');
    this.#queue.splice(at, 1);
    if (at < this.#inFlight) this.#inFlight--;
    if (pending === this.#reduced) this.#reduced = undefined;
    pending.attempt = undefined;
  }

  #at(index: number): UnsettledBatch<Batch, Answer> {
    const pending = this.#queue[index];
    assert(pending !== undefined, 'batches in flight are in the queue');
    return pending;
  }
}

/** Whether the leader refused a batch because of a record in it, and will always do so. */
export const isRecordRefused = (code: string): boolean =>
  code === 'MESSAGE_TOO_LARGE' || code === 'INVALID_RECORD' || code === 'INVALID_TIMESTAMP';

const NUMBERS_REFUSED: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'OUT_OF_ORDER_SEQUENCE_NUMBER',
  'UNKNOWN_PRODUCER_ID',
  'INVALID_PRODUCER_EPOCH',
]);

const newPending = <Batch, Answer>(batch: Batch): UnsettledBatch<Batch, Answer> => ({
  batch,
  attempts: 0,
  isInDoubt: false,
  numbers: undefined,
  attempt: undefined,
});
