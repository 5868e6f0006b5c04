/**
 * A producer's calls to its transaction coordinator. Each transaction has its own epoch (KIP-890),
 * so brokers refuse a late batch of an earlier one. Depending on a call's answer, another call
 * (`#dueCall`) must succeed before the next transaction can begin:
 *
 *   call             answer                   due next
 *   any              a new epoch              nothing
 *   any              a timeout                the same call
 *   any              PRODUCER_FENCED          none, it is fatal; with a random id: init, as a new producer
 *   commit           TRANSACTION_ABORTABLE    abort
 *   commit, abort    any other error          init, with the current epoch (KIP-360)
 *
 * After `renewalMs` of inactivity, init is also due, because the transactional id may have expired.
 */
import { assert } from '@relevo/base/assert';
import { producerEpoch, producerId } from '@relevo/base/ids';
import type { ProducerIdentity } from '@relevo/client-core/partition-producer';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import { TransactionsService } from '@relevo/rpc/gen/client/transactions';
import type { TransactionalProducer } from '@relevo/rpc/gen/client/transactions';
import { RelevoError, toRelevoError } from '@relevo/client-connection/errors';
import type { CoordinatorLinkDeps } from '../group/coordinator-link.ts';
import type { ProducerTopicWaitCause } from '../producer/accumulator.ts';
import type { ProducerSettings } from '../producer/producer-options.ts';
import { callCoordinator } from './coordinator-call.ts';

export interface TransactionSettings {
  readonly transactionalId: string;
  /** Whether the SDK generated the transactional id at random, so that no other producer can be using it. */
  readonly isRandomId: boolean;
  readonly timeoutMs: number;
  readonly producer: ProducerSettings;
}

type Call = 'init' | 'commit' | 'abort';

const VERBS = { init: 'beginning', commit: 'committing', abort: 'aborting' } as const;

/** An idle transactional id is re-initialised after this multiple of the transaction timeout, to keep it alive. */
const RENEWAL_TIMEOUTS = 100;
/** An idle transactional id is re-initialised at least daily, so that the coordinator does not expire it. */
const RENEWAL_MS_MAX = 86_400_000;

export class TransactionSession {
  readonly transactionalId: string;
  readonly renewalMs: number;
  readonly #settings: TransactionSettings;
  readonly #deps: CoordinatorLinkDeps;
  readonly #closed = new AbortController();
  #identity: ProducerIdentity | undefined;
  #dueCall: Call | undefined = 'init';
  #answeredMs = 0;
  #beginning: Promise<ProducerIdentity> | undefined;
  #fenced: RelevoError | undefined;
  /** The call to the coordinator that is running. */
  #pendingCall: { readonly what: string; readonly sinceMs: number } | undefined;

  constructor(settings: TransactionSettings, deps: CoordinatorLinkDeps) {
    this.transactionalId = settings.transactionalId;
    this.renewalMs = Math.min(RENEWAL_TIMEOUTS * settings.timeoutMs, RENEWAL_MS_MAX);
    this.#settings = settings;
    this.#deps = deps;
  }

  /** Returns the producer id and epoch, or undefined while an init, commit or abort has yet to succeed. */
  get(): ProducerIdentity | undefined {
    return this.#dueCall === undefined ? this.#identity : undefined;
  }

  /** Set once this producer has been fenced. All later transactions fail with this error. */
  get fenced(): RelevoError | undefined {
    return this.#fenced;
  }

  /** Whether the last transaction still needs its commit or abort. */
  get isUnsettled(): boolean {
    return this.#dueCall === 'commit' || this.#dueCall === 'abort';
  }

  waits(): readonly ProducerTopicWaitCause[] {
    if (this.#pendingCall === undefined) return [];
    const message = `${this.#pendingCall.what}: its coordinator has not confirmed it; check the brokers that lead ${TRANSACTIONS_TOPIC}`;
    const forMs = this.#deps.ports.clock.monotonicMs() - this.#pendingCall.sinceMs;
    return [{ cause: 'unavailable', topic: TRANSACTIONS_TOPIC, forMs, message }];
  }

  /** Returns the producer id and epoch for a new transaction, after completing any outstanding commit or abort. */
  begin(): Promise<ProducerIdentity> {
    this.#beginning ??= this.#makeDueCalls().finally(() => {
      this.#beginning = undefined;
    });
    return this.#beginning;
  }

  async #makeDueCalls(): Promise<ProducerIdentity> {
    const idleMs = this.#deps.ports.clock.monotonicMs() - this.#answeredMs;
    if (this.#dueCall === undefined && idleMs >= this.renewalMs) {
      this.#dueCall = 'init';
      // Register as a new producer. That fences nobody else, because our transactional id is
      // random.
      if (this.#settings.isRandomId) this.#identity = undefined;
    }
    while (this.#dueCall !== undefined) {
      if (this.#fenced !== undefined) throw this.#fenced;
      const call = this.#dueCall;
      const cause = await this.#makeCall(call, this.#settings.producer.deliveryTimeoutMs);
      if (cause !== undefined && this.#dueCall === call) {
        throw (
          this.#fenced ??
          new RelevoError(cause.code, `${cause.message}; the new transaction has not begun`, {
            cause,
          })
        );
      }
      if (call !== 'commit') continue;
      const outcome = cause?.message ?? 'committed';
      const { transactionalId } = this;
      this.#deps.ports.logger.info('the unanswered commit is settled', {
        transactionalId,
        outcome,
      });
    }
    assert(this.#identity !== undefined, 'every successful call returns an epoch');
    return this.#identity;
  }

  /** Commits the transaction. If it rejects but may have committed, the error has `outcomeUnknown` (invariant C1). */
  async commit(): Promise<void> {
    const cause = await this.#makeCall('commit', this.#settings.producer.deliveryTimeoutMs);
    if (cause === undefined) return;
    if (cause.outcomeUnknown && cause.code !== 'TRANSACTION_ABORTABLE') {
      const message = `${cause.message}; the transaction may be committed, so run an empty transaction to settle it, and check before you repeat it`;
      throw new RelevoError(cause.code, message, { cause, outcomeUnknown: true });
    }
    throw this.#fenced ?? transactionAbortedError(cause);
  }

  /** Aborts the transaction, and never rejects. A failed abort is completed before the next transaction begins. */
  async abort(): Promise<void> {
    const error = await this.#makeCall('abort', this.#settings.producer.requestTimeoutMs);
    if (error !== undefined) this.#deps.ports.logger.debug('abort failed', { why: error.message });
  }

  close(): void {
    this.#closed.abort();
  }

  /** Returns the error, if the call fails. */
  async #makeCall(call: Call, timeoutMs: number): Promise<RelevoError | undefined> {
    const what = `${VERBS[call]} a transaction of "${this.transactionalId}"`;
    this.#dueCall = call;
    this.#pendingCall = { what, sinceMs: this.#deps.ports.clock.monotonicMs() };
    try {
      const next = await this.#send(call, { what, timeoutMs });
      this.#identity = {
        producerId: producerId(next.producerId),
        producerEpoch: producerEpoch(next.producerEpoch),
      };
      this.#dueCall = undefined;
      this.#answeredMs = this.#deps.ports.clock.monotonicMs();
      return undefined;
    } catch (thrown) {
      const error = toRelevoError(what, thrown);
      if (error.code !== 'TIMED_OUT') this.#onRefused(call, error);
      return error;
    } finally {
      this.#pendingCall = undefined;
    }
  }

  #onRefused(call: Call, cause: RelevoError): void {
    this.#dueCall = call === 'commit' && cause.code === 'TRANSACTION_ABORTABLE' ? 'abort' : 'init';
    if (this.#settings.isRandomId) {
      if (this.#dueCall === 'init') this.#identity = undefined;
    } else if (cause.code === 'PRODUCER_FENCED') {
      const message = `a newer producer has the transactional id "${this.transactionalId}", or the cluster was restored or rewound; close this one, or give each running instance its own id`;
      this.#fenced = new RelevoError('PRODUCER_FENCED', message, { cause });
    }
  }

  #send(
    call: Call,
    options: { readonly what: string; readonly timeoutMs: number },
  ): Promise<TransactionalProducer> {
    const { transactionalId, timeoutMs: transactionTimeoutMs } = this.#settings;
    const current = this.#identity;
    const to = {
      ...options,
      topic: TRANSACTIONS_TOPIC,
      key: transactionalId,
      signal: this.#closed.signal,
    };
    if (call === 'init') {
      const request = { transactionalId, transactionTimeoutMs, current, coordinatorOnly: true };
      return callCoordinator(this.#deps, {
        ...to,
        method: TransactionsService.initTransactions,
        request,
        requestForAnyBroker: { ...request, coordinatorOnly: false },
      });
    }
    assert(current !== undefined, 'only a transaction that has begun can end');
    const request = { transactionalId, ...current, commit: call === 'commit' };
    return callCoordinator(this.#deps, {
      ...to,
      method: TransactionsService.endTransaction,
      request,
    });
  }
}

export const transactionAbortedError = (cause: RelevoError): RelevoError =>
  new RelevoError(
    'TRANSACTION_ABORTED',
    `the transaction was aborted, and you can run it again: ${cause.message}`,
    { cause },
  );
