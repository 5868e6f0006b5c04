/** Implements `producer.transaction`: validates its arguments, and builds the `tx` object for its callback. */
import { uuidFromBytes } from '@relevo/base/ids';
import { RelevoError, toRelevoError } from '@relevo/client-connection/errors';
import { GroupConsumer } from '../group/group-consumer.ts';
import type { AccumulatorDeps, ProducerTopicWaitCause } from '../producer/accumulator.ts';
import type {
  AnyProducerRecord,
  PreparedRecord,
  RecordPreparer,
} from '../producer/prepared-record.ts';
import { producerSettings } from '../producer/producer-options.ts';
import type { ProducerOptions, ProducerSettings, Receipt } from '../producer/producer-options.ts';
import type { AwakeAccumulatorTracker } from '../producer/awake-accumulator-tracker.ts';
import { isReadonlyArray, prepareAllRecords } from '../producer/send-all.ts';
import type { OpenTransaction } from './open-transaction.ts';
import {
  checkTransactionArguments,
  checkedTransactionTimeout,
  checkedTransactionalId,
} from './transaction-options.ts';
import type { Transaction, TransactionOptions } from './transaction-options.ts';
import { InsideTransactionCallbackDetector } from './inside-transaction-callback-detector.ts';
import { TransactionRunner } from './transaction-runner.ts';

type Deps = AccumulatorDeps & {
  readonly clientId: string;
  readonly producers: AwakeAccumulatorTracker;
};

const TIMEOUT_MS = 30_000;

export class ProducerTransactions<Key, Value> {
  readonly #id: string | undefined;
  readonly #timeoutMs: number;
  readonly #producer: ProducerSettings;
  readonly #preparer: RecordPreparer<Key, Value>;
  readonly #deps: Deps;
  readonly #scope = new InsideTransactionCallbackDetector();
  /** Runs the transactions. Without a `transactionalId`, it is created only when the first one begins. */
  #transactor: TransactionRunner | undefined;

  /** Throws INVALID_ARGUMENT if the producer's transaction options are invalid. */
  constructor(
    options: ProducerOptions<Key, Value>,
    preparer: RecordPreparer<Key, Value>,
    deps: Deps,
  ) {
    const { transactionalId, transactionTimeoutMs = TIMEOUT_MS, lingerMs = 0 } = options;
    this.#id = transactionalId === undefined ? undefined : checkedTransactionalId(transactionalId);
    this.#timeoutMs = checkedTransactionTimeout(transactionTimeoutMs);
    this.#producer = producerSettings({ ...options, lingerMs });
    this.#preparer = preparer;
    this.#deps = deps;
    if (this.#id === undefined) return;
    this.#checkIdempotent();
    // Fence the previous producer with this transactional id now, which aborts its open
    // transaction. That transaction could block the input that the application is waiting for, so
    // that our own first transaction would not begin.
    this.#transactor = this.#newTransactor();
    deps.producers.idHolders.add(this);
    this.#transactor.fenceAndKeepIdAlive(() => deps.producers.idHolders.delete(this));
  }

  get bufferedBytes(): number {
    return this.#transactor?.bufferedBytes ?? 0;
  }

  waits(): readonly ProducerTopicWaitCause[] {
    return this.#transactor?.waits() ?? [];
  }

  /**
   * Throws inside this producer's transaction callback. There, `producer.send` would write outside
   * of the transaction, and `producer.transaction` would deadlock.
   */
  checkOutsideTransaction(): void {
    if (!this.#scope.isInside) return;
    const message =
      'producer.send and producer.transaction cannot be called inside a transaction of the same producer; use tx.send, or a second producer';
    throw new RelevoError('INVALID_ARGUMENT', message);
  }

  async run<Result>(
    work: (tx: Transaction<Key, Value>) => Result | PromiseLike<Result>,
    options: TransactionOptions,
  ): Promise<Result> {
    checkTransactionArguments(work, options);
    this.#checkIdempotent();
    this.checkOutsideTransaction();
    const { consumer, attempts, signal } = options;
    this.#transactor ??= this.#newTransactor();
    const done = this.#transactor.run({
      work: (open) => this.#scope.run(() => work(createTransactionHandle(open, this.#preparer))),
      offsets: consumer === undefined ? undefined : GroupConsumer.offsetsOfLoops(consumer),
      attempts,
      signal,
    });
    this.#deps.producers.hold(this, done);
    return done;
  }

  async close(timeoutMs: number = this.#producer.deliveryTimeoutMs): Promise<void> {
    await this.#transactor?.close(timeoutMs);
    this.#deps.producers.idHolders.delete(this);
  }

  #checkIdempotent(): void {
    if (this.#producer.idempotent) return;
    throw new RelevoError(
      'INVALID_ARGUMENT',
      'transactions need an idempotent producer with acks "all"',
    );
  }

  #newTransactor(): TransactionRunner {
    const settings = {
      transactionalId:
        this.#id ?? `${this.#deps.clientId}-${uuidFromBytes(this.#deps.ports.random.bytes(16))}`,
      isRandomId: this.#id === undefined,
      timeoutMs: this.#timeoutMs,
      producer: this.#producer,
    };
    return new TransactionRunner(settings, this.#deps);
  }
}

export function createTransactionHandle<Key, Value>(
  open: OpenTransaction,
  preparer: RecordPreparer<Key, Value>,
): Transaction<Key, Value> {
  type Input = AnyProducerRecord<Key, Value>;
  const prepare = (input: Input): PreparedRecord => preparer.prepare(input);
  const add = (record: PreparedRecord): Promise<Receipt> =>
    new Promise((resolve, reject) => open.add(record, { resolve, reject }));
  const start = (input: Input | readonly Input[]): Promise<Receipt | Receipt[]> => {
    try {
      return isReadonlyArray(input)
        ? Promise.all(prepareAllRecords(input, prepare).map(add))
        : add(prepare(input));
    } catch (thrown) {
      const error = toRelevoError('sending a record', thrown);
      open.fail(error);
      return Promise.reject(error);
    }
  };
  function send(input: Input): Promise<Receipt>;
  function send(input: readonly Input[]): Promise<Receipt[]>;
  function send(input: Input | readonly Input[]): Promise<Receipt | Receipt[]> {
    const sent = start(input);
    // Avoid an unhandled rejection if the caller does not await `send`: the transaction reports the
    // error. A transaction that has already completed cannot, so leave the rejection alone then.
    if (!open.isComplete) sent.catch(() => undefined);
    return sent;
  }
  return { send, signal: open.signal, attempt: open.attempt };
}
