import type {
  CallId,
  CoordinatorRecord,
  CoordinatorDecision,
  CoordinatorTime,
} from '#compiled/shard';
import { PRODUCER_EPOCH_MAX } from '#compiled/transactions/transaction';
import type { ProducerIdentity, TransactionResult } from '#compiled/transactions/transaction';
import type {
  AddTransactionPartitions,
  WriteMarkersRequest,
  TransactionRequest,
  TransactionResponse,
} from '#compiled/transactions/transaction-calls';
import { TransactionShard } from '#compiled/transactions/transaction-shard';
import { TransactionTable } from '#compiled/transactions/transaction-table';
import { describe, expect, test } from 'vitest';

const transactionalId = 'payments';
const TIMEOUT_MS = 10_000;
const SETTINGS = { timeoutMaxMs: 60_000, idExpirationMs: 100_000, idsMax: 2 };
/** The first producer id, and the one for when its epochs are used up. */
const FIRST = 7;
const SPARE = 8;
const at = (producerEpoch: number, producerId = FIRST): ProducerIdentity => ({
  producerId,
  producerEpoch,
});

/** Runs a shard. Calls return the response, `ok`, an error code, or `waits`. */
class Coordinator {
  readonly orders: WriteMarkersRequest[] = [];
  /** Compacted. */
  readonly log = new Map<string, CoordinatorRecord>();
  appends = 0;
  readonly #answers = new Map<number, unknown>();
  #shard = this.#newShard();
  #now: CoordinatorTime = { monotonicMs: 0, wallMs: 1_000_000 };
  #lastNumber = 0;

  /** The producer has `epoch`. */
  constructor(epoch = 0) {
    this.init(undefined, FIRST);
    const table = new TransactionTable();
    for (const record of this.log.values()) table.replay(record);
    const known = table.get(transactionalId);
    const records = table.recordsFor(transactionalId, known && { ...known, producerEpoch: epoch });
    this.#apply({ records, replies: [], notices: [] });
  }

  init(current?: ProducerIdentity, spareProducerId = SPARE, id = transactionalId): unknown {
    return this.#call({
      kind: 'initProducer',
      request: { transactionalId: id, timeoutMs: TIMEOUT_MS, current, spareProducerId },
    });
  }

  add(
    producer: ProducerIdentity,
    partition = 0,
    more: Partial<AddTransactionPartitions> = {},
  ): unknown {
    const partitions = [{ topicId: 'orders', partition }];
    return this.#call({
      kind: 'addPartitions',
      request: { transactionalId, ...producer, partitions, verifyOnly: false, version: 2, ...more },
    });
  }

  end(producer: ProducerIdentity, result: TransactionResult, version: 1 | 2 = 2): unknown {
    return this.#call({
      kind: 'endTransaction',
      request: { transactionalId, ...producer, result, version, spareProducerId: SPARE },
    });
  }

  describe(): unknown {
    return this.#call({ kind: 'describeTransaction', request: { transactionalId } });
  }

  /** Returns the answers to calls that have waited. */
  markersWritten(order = this.orders.at(-1)): unknown[] {
    this.#call({
      kind: 'markersWritten',
      request: { transactionalId, orderId: order?.orderId ?? 0 },
    });
    return this.#lateAnswers();
  }

  pass(ms: number): unknown[] {
    this.#now = { monotonicMs: this.#now.monotonicMs + ms, wallMs: this.#now.wallMs + ms };
    while ((this.#shard.nextDeadlineMs() ?? Infinity) <= this.#now.monotonicMs)
      this.#apply(this.#shard.tick(this.#now));
    return this.#lateAnswers();
  }

  /** Moves the wall clock alone. The expiry time stays until the next `pass`. */
  gap(ms: number): void {
    this.#now = { ...this.#now, wallMs: this.#now.wallMs + ms, expiryMs: this.#now.wallMs };
  }

  failOver(): void {
    this.#shard = this.#newShard();
    this.#now = { ...this.#now, monotonicMs: 0 };
    for (const record of this.log.values()) this.#shard.replay(record);
    this.#apply(this.#shard.loaded(this.#now));
  }

  #newShard(): TransactionShard {
    return new TransactionShard(SETTINGS, {
      nameOf: (name) => name,
      topicOf: (id) => (id === 'orders' ? id : undefined),
      newOrderId: () => ++this.#lastNumber,
    });
  }

  #call(asked: TransactionRequest): unknown {
    const call = ++this.#lastNumber as CallId;
    this.#apply(this.#shard.handle(asked, call, this.#now));
    const answer = this.#answers.get(call) ?? 'waits';
    this.#answers.delete(call);
    return answer;
  }

  #lateAnswers(): unknown[] {
    const answers = [...this.#answers.values()];
    this.#answers.clear();
    return answers;
  }

  #apply({
    records,
    replies,
    notices,
  }: CoordinatorDecision<TransactionResponse, WriteMarkersRequest>): void {
    if (records.length > 0) this.appends += 1;
    for (const record of records) {
      this.#shard.replay(record);
      this.log.delete(record.key.join());
      if (record.value !== null) this.log.set(record.key.join(), record);
    }
    for (const { to, outcome } of replies) {
      this.#answers.set(
        to,
        'refusal' in outcome ? outcome.refusal.code : (outcome.response ?? 'ok'),
      );
    }
    this.orders.push(...notices);
  }
}

/** With an Ongoing transaction. */
function started(epoch = 0, version: 1 | 2 = 2): Coordinator {
  const it = new Coordinator(epoch);
  expect(it.add(at(epoch), 0, { version })).toBe('ok');
  return it;
}

describe('transaction.version 2', () => {
  test('a repeated end gets the first answer, and never ends the next transaction', () => {
    const it = started();
    expect(it.end(at(0), 'commit')).toEqual(at(1));
    it.failOver();
    expect(it.end(at(0), 'commit')).toEqual(at(1));
    expect(it.end(at(0), 'abort')).toBe('INVALID_TXN_STATE');
    it.markersWritten();
    expect(it.end(at(0), 'commit')).toEqual(at(1));
    it.add(at(1));
    expect(it.end(at(0), 'commit')).toBe('PRODUCER_FENCED');
    expect(it.describe()).toMatchObject({ state: 'Ongoing' });
  });

  test('a transaction costs two appends, whether the next one starts before its markers are written or after', () => {
    const it = started();
    it.appends = 0;
    it.end(at(0), 'commit');
    expect([it.add(at(1), 1), it.add(at(1), 2)]).toEqual(['waits', 'waits']);
    expect(it.markersWritten()).toEqual(['ok', 'ok']);
    it.end(at(1), 'commit');
    expect(it.orders.at(-1)).toMatchObject({
      ...at(2),
      topics: [{ topic: 'orders', partitions: [1, 2] }],
    });
    it.markersWritten();
    expect(it.add(at(2))).toBe('ok');
    expect(it.appends).toBe(4);
  });

  test('while markers are missing, their order is repeated and calls wait for a limited time', () => {
    const it = started();
    it.end(at(0), 'commit');
    it.add(at(1));
    expect(it.pass(SETTINGS.idExpirationMs)).toEqual(['CONCURRENT_TRANSACTIONS']);
    expect(it.orders).toEqual([it.orders[0], it.orders[0]]);
    expect(it.describe()).toMatchObject({ state: 'PrepareCommit' });
  });

  test('an abort without partitions keeps late batches out', () => {
    const it = new Coordinator();
    expect(it.end(at(0), 'commit')).toBe('INVALID_TXN_STATE');
    expect(it.end(at(0), 'abort')).toEqual(at(1));
    expect(it.add(at(0))).toBe('INVALID_PRODUCER_EPOCH');
    expect(it.orders).toEqual([]);
  });

  test('a timeout runs on through a failover, and the producer can recover from it', () => {
    const it = started();
    it.pass(TIMEOUT_MS - 1);
    it.add(at(0), 1);
    it.failOver();
    expect(it.orders).toEqual([]);
    it.pass(1);
    expect(it.orders).toMatchObject([{ ...at(1), result: 'abort', cause: 'timeout' }]);
    it.failOver();
    expect([it.add(at(0), 2), it.end(at(0), 'commit')]).toEqual([
      'TRANSACTION_ABORTABLE',
      'TRANSACTION_ABORTABLE',
    ]);
    expect(it.end(at(0), 'abort')).toEqual(at(1));
  });

  test('a producer that has a successor cannot recover', () => {
    const it = started();
    const attempts = (): unknown[] => [it.end(at(0), 'abort'), it.init(at(0)), it.add(at(0))];
    expect(it.init()).toBe('waits');
    expect(new Set(attempts())).toEqual(new Set(['PRODUCER_FENCED']));
    expect(it.markersWritten()).toEqual([at(2)]);
    expect(new Set(attempts())).toEqual(new Set(['PRODUCER_FENCED']));
  });
});

describe('transaction.version 1', () => {
  test('the epoch stays, and a late report of markers does not complete the next transaction', () => {
    const it = started(0, 1);
    expect([it.end(at(0), 'commit', 1), it.end(at(0), 'commit', 1)]).toEqual([at(0), at(0)]);
    it.markersWritten();
    it.add(at(0), 0, { version: 1 });
    it.end(at(0), 'commit', 1);
    it.markersWritten(it.orders[0]);
    expect(it.describe()).toMatchObject({ state: 'PrepareCommit' });
  });

  test('only partitions that were added are verified', () => {
    const it = started(0, 1);
    const verify = (partition: number): unknown =>
      it.add(at(0), partition, { version: 1, verifyOnly: true });
    expect([verify(0), verify(1)]).toEqual(['ok', 'TRANSACTION_ABORTABLE']);
    it.end(at(0), 'abort', 1);
    verify(0);
    expect(it.markersWritten()).toEqual(['TRANSACTION_ABORTABLE']);
  });

  test('a producer gets a new epoch after a timeout, and the same one if it asks again (KIP-360)', () => {
    const it = started(0, 1);
    it.pass(TIMEOUT_MS);
    expect(it.end(at(0), 'commit', 1)).toBe('INVALID_PRODUCER_EPOCH');
    it.init(at(0));
    expect(it.markersWritten()).toEqual([at(2)]);
    it.failOver();
    expect(it.init(at(0))).toEqual(at(2));
  });
});

describe('after the last epoch, the producer gets a new id', () => {
  const last = at(PRODUCER_EPOCH_MAX);
  const next = at(0, SPARE);

  test('when it commits', () => {
    const it = started(PRODUCER_EPOCH_MAX);
    expect(it.end(last, 'commit')).toEqual(next);
    it.failOver();
    expect(it.orders.at(-1)).toMatchObject(at(PRODUCER_EPOCH_MAX + 1));
    expect(it.end(last, 'commit')).toEqual(next);
    it.add(next);
    expect(it.markersWritten()).toEqual(['ok']);
    expect(it.add(last)).toBe('PRODUCER_FENCED');
  });

  test('when it recovers from a timeout', () => {
    const it = started(PRODUCER_EPOCH_MAX);
    it.pass(TIMEOUT_MS);
    expect(it.add(at(PRODUCER_EPOCH_MAX + 1))).toBe('PRODUCER_FENCED');
    it.end(last, 'abort');
    expect(it.markersWritten()).toEqual([next]);
    expect(it.end(last, 'abort')).toEqual(next);
  });

  test('when it is initialized', () => {
    const it = started(PRODUCER_EPOCH_MAX);
    it.init(last);
    expect(it.markersWritten()).toEqual([next]);
    expect(it.init(last, 99)).toEqual(next);
  });
});

test('an unused id expires, and leaves nothing in the log', () => {
  const it = new Coordinator();
  it.pass(5);
  it.end(at(0), 'abort');
  it.pass(SETTINGS.idExpirationMs - 1);
  it.failOver();
  expect(it.log.size).toBe(2);
  it.pass(1);
  expect(it.log.size).toBe(0);
  expect(it.add(at(1))).toBe('INVALID_PRODUCER_ID_MAPPING');
  expect(it.init(at(1))).toEqual(at(0, SPARE));
});

test('an id outlasts a start after a gap', () => {
  const it = new Coordinator();
  it.end(at(0), 'abort');
  it.pass(1_000);
  it.gap(10 * SETTINGS.idExpirationMs);
  it.failOver();
  it.pass(1);
  expect(it.log.size).toBe(2);
});

test('calls beyond the limits write nothing', () => {
  const it = new Coordinator();
  it.init(undefined, 20, 'second');
  it.appends = 0;
  expect(it.init(undefined, 21, 'third')).toBe('POLICY_VIOLATION');
  expect(it.init(at(-1))).toBe('INVALID_REQUEST');
  const partitions = Array.from({ length: 10_001 }, (_, partition) => ({
    topicId: 'orders',
    partition,
  }));
  expect(it.add(at(0), 0, { partitions })).toBe('INVALID_REQUEST');
  expect(it.add(at(0), 0, { partitions: [{ topicId: 'new', partition: 0 }] })).toBe(
    'UNKNOWN_TOPIC_OR_PARTITION',
  );
  expect(it.appends).toBe(0);
});
