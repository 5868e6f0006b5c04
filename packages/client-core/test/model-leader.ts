/**
 * A producer, the leader of its partition, and the connection between them. Requests arrive in the
 * order in which they were sent, or not at all. The leader checks sequence numbers as real ones do.
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { offset, producerEpoch, producerId } from '@relevo/base/ids';
import { LogError } from '@relevo/log/files/log-error';
import { ProducerState } from '@relevo/log/producers/producer-state';
import { PartitionProducer } from '@relevo/client-core/partition-producer';
import type {
  ProduceAttempt,
  BatchProducerFields,
  ProducerBatchOutcome,
  ProduceResponseRetryFields,
  UnsettledBatch,
} from '@relevo/client-core/partition-producer';
import { sequenceAfter } from '@relevo/record/batch-header';

/** Records are numbered in the order in which the user sends them. */
export interface ModelBatch {
  readonly records: readonly number[];
  readonly recordCount: number;
}

export type Kind = ProducerBatchOutcome<ModelBatch, ProduceResponseRetryFields>['kind'];
type ModelAttempt = ProduceAttempt<ModelBatch, ProduceResponseRetryFields>;
type PendingBatch = UnsettledBatch<ModelBatch, ProduceResponseRetryFields>;

/**
 * What happens to a request: `write` it and answer, write it and answer that the outcome is unknown,
 * write it and lose the answer, or refuse it.
 */
export type Treatment = 'write' | 'doubt' | 'lose' | ErrorCode;

interface StoredBatch {
  readonly records: readonly number[];
  readonly header: Parameters<ProducerState['note']>[0];
}

const RECORDS_MAX = 3;
const EXPIRATION_MS = 10;

export const batchOf = (records: readonly number[]): ModelBatch => ({
  records,
  recordCount: records.length,
});

export const answerOf = (
  code: ErrorCode,
  notWritten = code !== 'NONE',
): ProduceResponseRetryFields => ({
  error: ERROR_CODE_TABLE[code].number,
  notWritten,
});

export class ModelLeader {
  readonly producer: PartitionProducer<ModelBatch, ProduceResponseRetryFields>;
  readonly outcomes = new Map<number, 'written' | 'not written' | 'unknown'>();
  /** How often each decision was made. */
  readonly counts = new Map<Kind, number>();
  #state: ProducerState;
  #nowMs = 0;
  #log: StoredBatch[] = [];
  /** How many batches of the log no failover can remove. */
  #committed = 0;
  #requests: ModelAttempt[] = [];
  #answers: { readonly attempt: ModelAttempt; readonly answer: ProduceResponseRetryFields }[] = [];
  /** Attempts whose answers are lost. */
  #unanswered: ModelAttempt[] = [];
  #recordCount = 0;
  #lastId = 0;

  constructor(maxInFlight: number) {
    this.producer = new PartitionProducer({ maxInFlight, split });
    this.#state = this.#newState();
  }

  get records(): number[] {
    return this.#log.flatMap(({ records }) => records);
  }

  add(recordCount: number): void {
    this.producer.add(batchOf(Array.from({ length: recordCount }, () => this.#recordCount++)));
  }

  /** Sends up to `count` batches. */
  send(count: number): void {
    const { producer } = this;
    for (let sent = 0; sent < count && producer.hasRoom && producer.next !== undefined; sent++) {
      if (producer.needsIdentity) {
        const id = producerId(++this.#lastId);
        producer.setProducerId({ producerId: id, producerEpoch: producerEpoch(0) });
      }
      this.#requests.push(producer.send());
    }
  }

  /** The next request reaches the leader. */
  receive(treatment: Treatment): void {
    const attempt = this.#requests.shift();
    if (attempt === undefined) return;
    const answer = this.#treat(attempt, treatment);
    if (treatment === 'lose') this.#unanswered.push(attempt);
    else this.#answers.push({ attempt, answer });
  }

  /** One of the answers reaches the producer. */
  answer(at: number): void {
    const [next] = this.#answers.splice(at % Math.max(1, this.#answers.length), 1);
    if (next === undefined) return;
    this.#follow(this.producer.answered(next.attempt, next.answer));
  }

  #follow(
    decisions: readonly ProducerBatchOutcome<ModelBatch, ProduceResponseRetryFields>[],
  ): void {
    for (const { kind, pending } of decisions) {
      this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1);
      if (kind === 'retry' || kind === 'restart') continue;
      this.#settle(pending, kind !== 'failed');
    }
  }

  /** The connection breaks. The leader has received the first `received` requests. */
  break(received: number): void {
    const answered = this.#answers.map(({ attempt }) => attempt);
    const broken = [...this.#unanswered, ...answered, ...this.#requests];
    for (let at = 0; at < received; at++) this.receive('write');
    this.#requests = [];
    this.#answers = [];
    this.#unanswered = [];
    for (const attempt of broken) this.producer.requeueAfterDisconnect(attempt);
  }

  /** Another broker leads, which lacks what was not committed. Late answers can still arrive. */
  move(): void {
    this.#requests = [];
    this.#log = this.#log.slice(0, this.#committed);
    this.#state = this.#newState();
    for (const { header } of this.#log) this.#state.note(header);
    this.producer.requeueForNewLeader();
  }

  /** The deadline of the oldest batch passes. */
  expire(): void {
    const [oldest] = this.producer.queue;
    if (oldest === undefined) return;
    this.producer.giveUp(oldest);
    this.#settle(oldest, false);
    this.#follow(this.producer.processResponses());
  }

  /** The leader forgets the producer, which has been silent for a long time. */
  forget(): void {
    const isBusy = this.producer.queue.some(({ isInDoubt }) => isInDoubt);
    if (!isBusy && this.#requests.length === 0) this.#nowMs += 2 * EXPIRATION_MS;
  }

  /** Somebody else writes with the id of this producer. */
  intrude(): void {
    const epoch = producerEpoch(20_000);
    this.#append(
      { producerId: producerId(this.#lastId), producerEpoch: epoch, baseSequence: 0 },
      [],
    );
  }

  /** Everything works until all batches are settled. */
  finish(): void {
    this.break(0);
    for (let round = 0; this.producer.queue.length > 0; round++) {
      if (round > 1_000) throw new Error('the batches are never settled');
      this.send(1);
      this.receive('write');
      this.answer(0);
    }
  }

  /** Throws if a record is written twice, out of order, or not as the user was told. */
  check(): void {
    const { records } = this;
    const isOrdered = records.every((record, at) => at === 0 || record > (records[at - 1] ?? 0));
    if (!isOrdered) throw new Error(`not once and in order: ${records.join()} (C2)`);
    const written = new Set(records);
    for (const [record, outcome] of this.outcomes) {
      if (outcome === 'unknown' || written.has(record) === (outcome === 'written')) continue;
      throw new Error(
        `record ${record} is reported as ${outcome}, the log has ${records.join()} (C1)`,
      );
    }
  }

  #settle({ batch, isInDoubt }: PendingBatch, isWritten: boolean): void {
    for (const record of batch.records) {
      if (this.outcomes.has(record)) throw new Error(`record ${record} is settled twice (C1)`);
      const failed = isInDoubt ? 'unknown' : 'not written';
      this.outcomes.set(record, isWritten ? 'written' : failed);
    }
  }

  #treat({ numbers, pending }: ModelAttempt, treatment: Treatment): ProduceResponseRetryFields {
    const { records } = pending.batch;
    if (treatment !== 'write' && treatment !== 'doubt' && treatment !== 'lose') {
      return answerOf(treatment);
    }
    if (records.length > RECORDS_MAX) return answerOf('MESSAGE_TOO_LARGE');
    if (numbers === undefined) throw new Error('an idempotent producer numbers its batches');
    try {
      const repeated = this.#state.check(this.#header(numbers, records.length));
      if (repeated === undefined) this.#append(numbers, records);
      if (treatment !== 'write') return answerOf('REQUEST_TIMED_OUT', false);
      const last = repeated?.lastOffset ?? this.#log.at(-1)?.header.lastOffset;
      this.#commit(this.#log.findIndex(({ header }) => header.lastOffset === last) + 1);
      return answerOf('NONE');
    } catch (error) {
      if (error instanceof LogError) return answerOf(error.code);
      throw error;
    }
  }

  #append(numbers: BatchProducerFields, records: readonly number[]): void {
    const header = this.#header(numbers, Math.max(1, records.length));
    this.#log.push({ header, records });
    this.#state.note(header);
  }

  #commit(count: number): void {
    this.#committed = Math.max(this.#committed, count);
  }

  #header(numbers: BatchProducerFields, count: number): StoredBatch['header'] {
    const first = (this.#log.at(-1)?.header.lastOffset ?? -1) + 1;
    return {
      ...numbers,
      lastSequence: sequenceAfter(numbers.baseSequence, count - 1),
      baseOffset: offset(first),
      lastOffset: offset(first + count - 1),
      maxTimestamp: 0,
      isControl: false,
      isTransactional: false,
    };
  }

  #newState(): ProducerState {
    return new ProducerState(EXPIRATION_MS, { monotonicMs: () => this.#nowMs });
  }
}

function split({ records }: ModelBatch): readonly ModelBatch[] | undefined {
  if (records.length < 2) return undefined;
  const middle = Math.ceil(records.length / 2);
  return [batchOf(records.slice(0, middle)), batchOf(records.slice(middle))];
}
