/**
 * Coordinates the transactions of one partition of `__transaction_state`. `transitions.ts` has the
 * state machine; this file adds timeouts, waiting requests, and the tracking of markers.
 *
 * The broker is asked to write a transaction's markers only after its PrepareCommit or PrepareAbort
 * record is replicated (invariant T1).
 */
import { DeadlineQueue } from '@relevo/base/deadline-queue';
import { ApiError } from '@relevo/base/errors';
import type { StateHeapBytesByKind } from '@relevo/base/state-budgets';
import { expiryReferenceTimeMs, EMPTY_COORDINATOR_DECISION } from '../shard.ts';
import type {
  CallId,
  CoordinatorRecord,
  CoordinatorDecision,
  StateKindsCreatedByRequest,
  CoordinatorTime,
  CoordinatorReply,
  CoordinatorStateShard,
} from '../shard.ts';
import {
  isTransactionOpen,
  isTransactionPrepared,
  isValidProducerIdentity,
} from './transaction.ts';
import type { TopicPartitions, CoordinatorTransactionMetadata } from './transaction.ts';
import { checkTransactionalId } from './transaction-calls.ts';
import type {
  AddTransactionPartitions,
  InitProducer,
  WriteMarkersRequest,
  TransactionDescription,
  TransactionRequest,
  TransactionResponse,
} from './transaction-calls.ts';
import {
  countTransactions,
  describeTransaction,
  listTransactions,
} from './transaction-descriptions.ts';
import { TransactionTable } from './transaction-table.ts';
import {
  abortOngoingTransaction,
  addPartitionsToTransaction,
  completePreparedTransaction,
  fenceProducerPermanently,
  endTransaction,
  decideInitProducerId,
} from './transitions.ts';
import type { TransactionTransition } from './transitions.ts';
import { WaitingTransactionCalls } from './waiting-calls.ts';

/** How often the coordinator repeats its request to write a transaction's markers, in case it was lost. */
const REORDER_MS = 1_000;
/**
 * How long a CompleteCommit or CompleteAbort record may wait to be appended together with the start
 * of the producer's next transaction. Consumers are not delayed, as the markers are already
 * written.
 */
const COMPLETE_LINGER_MS = 50;
/** The most expired timers that the transaction coordinator handles at a time. */
const TICK_DEADLINES_MAX = 1_000;
const TICK_BYTES_MAX = 512 * 1024;

export interface TransactionSettings {
  /** `transaction.max.timeout.ms`: the longest transaction timeout that a producer may ask for. */
  readonly timeoutMaxMs: number;
  /** `transactional.id.expiration.ms`: how long an idle transactional id is kept. */
  readonly idExpirationMs: number;
  /** `transactional.ids.per.partition.max`: the most transactional ids that one coordinator stores. */
  readonly idsMax: number;
}

export interface TransactionShardDeps {
  /** Returns the topic's permanent on-disk name, or undefined if this broker does not know the partition. */
  readonly topicOf: (topicId: string, partition: number) => string | undefined;
  /** Maps a topic's permanent on-disk name to the name that clients see. */
  readonly nameOf: (storageName: string) => string;
  /** Returns an id, unique within this process, for a request to write a transaction's markers. */
  readonly newOrderId: () => number;
  /** Whether an unclean election may have removed records of this open transaction. Default: false. */
  readonly mayHaveLostRecords?: (open: CoordinatorTransactionMetadata) => boolean;
}

type Decided = CoordinatorDecision<TransactionResponse, WriteMarkersRequest>;
type CallOfId = Exclude<
  TransactionRequest,
  { kind: 'listTransactions' | 'countTransactions' | 'markersWritten' }
>;

/** Collects the output of one request or timer event: log records, replies, and requests to write markers. */
class Draft implements Decided {
  readonly records: CoordinatorRecord[] = [];
  readonly replies: CoordinatorReply<TransactionResponse>[] = [];
  readonly notices: WriteMarkersRequest[] = [];
  bytes = 0;

  write(records: readonly CoordinatorRecord[]): void {
    this.records.push(...records);
    for (const { key, value } of records) this.bytes += key.length + (value?.length ?? 0);
  }

  reply(to: CallId, response: TransactionResponse): void {
    this.replies.push({ to, outcome: { response } });
  }

  /** Answers the call with an ApiError. Any other error is a bug, and is rethrown. */
  refuse(to: CallId, error: unknown): void {
    if (!(error instanceof ApiError)) throw error;
    this.replies.push({ to, outcome: { refusal: { code: error.code, message: error.message } } });
  }
}

export class TransactionShard implements CoordinatorStateShard<
  TransactionRequest,
  TransactionResponse,
  WriteMarkersRequest
> {
  readonly #settings: TransactionSettings;
  readonly #deps: TransactionShardDeps;
  readonly #table = new TransactionTable();
  readonly #waiting = new WaitingTransactionCalls<CallOfId>();
  /** The progress of the markers of each prepared transaction, by transactional id. */
  readonly #markers = new Map<string, { readonly orderId: number; isWritten: boolean }>();
  /**
   * The timers of each transactional id. To save time, they are never cancelled. Instead, a timer
   * is ignored if its transaction has changed state by the time that it fires.
   */
  readonly #deadlines = {
    timeout: new DeadlineQueue<string>(),
    reorder: new DeadlineQueue<string>(),
    complete: new DeadlineQueue<string>(),
    expiry: new DeadlineQueue<string>(),
  };

  constructor(settings: TransactionSettings, deps: TransactionShardDeps) {
    this.#settings = settings;
    this.#deps = deps;
  }

  sizes(): StateHeapBytesByKind {
    return { transactional_ids: this.#table.bytes };
  }

  createdState({ kind, request }: TransactionRequest): StateKindsCreatedByRequest | undefined {
    const isNew = kind === 'initProducer' && !this.#table.all.has(request.transactionalId);
    return isNew ? { kinds: ['transactional_ids'] } : undefined;
  }

  replay(record: CoordinatorRecord): void {
    this.#table.replay(record);
  }

  loaded(now: CoordinatorTime): Decided {
    const draft = new Draft();
    for (const id of this.#table.all.keys()) {
      const known = this.#table.get(id);
      if (known === undefined) continue;
      this.#onStateEntered(draft, id, known, now);
    }
    return draft;
  }

  handle(asked: TransactionRequest, call: CallId, now: CoordinatorTime): Decided {
    const draft = new Draft();
    try {
      if (asked.kind === 'listTransactions') {
        draft.reply(
          call,
          listTransactions(this.#table, asked.request, now.wallMs).map((found) =>
            this.#withTopicNames(found),
          ),
        );
      } else if (asked.kind === 'countTransactions') {
        draft.reply(call, countTransactions(this.#table, now.wallMs));
      } else if (asked.kind === 'markersWritten') {
        draft.reply(call, undefined);
        this.#markersWritten(draft, asked.request.transactionalId, asked.request.orderId, now);
      } else {
        checkTransactionalId(asked.request.transactionalId);
        this.#advance(draft, asked.request.transactionalId, [{ call, asked }], now);
      }
    } catch (error) {
      draft.refuse(call, error);
    }
    return draft;
  }

  abandonCall(call: CallId): void {
    this.#waiting.delete(call);
  }

  /** Does nothing: transactions keep listing a deleted topic, and the sender of their markers skips it. */
  topicsChanged(): Decided {
    return EMPTY_COORDINATOR_DECISION;
  }

  nextDeadlineMs(): number | undefined {
    let nextMs = this.#waiting.oldest?.untilMs ?? Infinity;
    for (const queue of Object.values(this.#deadlines)) {
      nextMs = Math.min(nextMs, queue.nextMs() ?? Infinity);
    }
    return nextMs === Infinity ? undefined : nextMs;
  }

  tick(now: CoordinatorTime): Decided {
    const draft = new Draft();
    this.#refuseOverdue(draft, now);
    let left = TICK_DEADLINES_MAX;
    const eachDue = (
      queue: DeadlineQueue<string>,
      act: (id: string, known: CoordinatorTransactionMetadata) => void,
    ): void => {
      for (; left > 0 && draft.bytes < TICK_BYTES_MAX; left--) {
        const id = queue.takeExpired(now.monotonicMs);
        if (id === undefined) return;
        const known = this.#table.get(id);
        if (known !== undefined) act(id, known);
      }
    };
    eachDue(this.#deadlines.timeout, (id, known) => {
      if (known.state === 'Ongoing')
        this.#change(draft, id, abortOngoingTransaction(known, 'timeout', now.wallMs), now);
    });
    eachDue(this.#deadlines.complete, (id) => this.#advance(draft, id, [], now));
    eachDue(this.#deadlines.reorder, (id, known) => {
      if (isTransactionPrepared(known)) this.#requestMarkerWrites(draft, id, known, now);
    });
    eachDue(this.#deadlines.expiry, (id, known) => {
      if (!isTransactionOpen(known)) draft.write(this.#table.recordsFor(id, undefined));
    });
    return draft;
  }

  // ----------------------------------------------------------------------------------------- calls

  /** Handles requests for one transactional id. First completes its transaction if all markers are written. */
  #advance(
    draft: Draft,
    id: string,
    calls: readonly { readonly call: CallId; readonly asked: CallOfId }[],
    now: CoordinatorTime,
  ): void {
    let known = this.#table.get(id);
    if (
      known !== undefined &&
      isTransactionPrepared(known) &&
      this.#markers.get(id)?.isWritten === true
    ) {
      this.#markers.delete(id);
      known = completePreparedTransaction(known, now.wallMs);
      this.#change(draft, id, known, now);
    }
    const before = known;
    const commits = calls.some(
      ({ asked }) => asked.kind === 'endTransaction' && asked.request.result === 'commit',
    );
    if (commits && known?.state === 'Ongoing' && this.#deps.mayHaveLostRecords?.(known) === true)
      known = abortOngoingTransaction(known, 'operator', now.wallMs);
    for (const { call, asked } of calls) {
      try {
        const { next, answer } = this.#step(known, asked, now.wallMs);
        known = next;
        if (answer === 'wait') {
          this.#waiting.add(call, id, asked, now.monotonicMs);
          continue;
        }
        draft.reply(call, answer);
      } catch (error) {
        draft.refuse(call, error);
      }
      this.#waiting.delete(call);
    }
    if (known !== undefined && known !== before) this.#change(draft, id, known, now);
  }

  #step(
    known: CoordinatorTransactionMetadata | undefined,
    { kind, request }: CallOfId,
    wallMs: number,
  ): TransactionTransition<TransactionResponse> {
    const id = request.transactionalId;
    if (kind === 'initProducer') {
      this.#checkInit(request, known === undefined);
      return decideInitProducerId(known, request, wallMs);
    }
    if (known === undefined) {
      const what = `the transactional id "${id}" is unknown or has expired`;
      throw 'producerId' in request
        ? new ApiError('INVALID_PRODUCER_ID_MAPPING', `${what}: initialize the producer first`)
        : new ApiError('TRANSACTIONAL_ID_NOT_FOUND', `${what}: see \`relevo transaction list\``);
    }
    if (kind === 'addPartitions')
      return addPartitionsToTransaction(known, request, this.#resolveTopicNames(request), wallMs);
    if (kind === 'endTransaction') return endTransaction(known, request, wallMs);
    if (kind === 'describeTransaction' || known.state === 'PrepareAbort') {
      return { next: known, answer: this.#withTopicNames(describeTransaction(id, known)) };
    }
    if (known.state !== 'Ongoing') {
      const message = `"${id}" is in state ${known.state}: only a transaction that is Ongoing can be aborted`;
      throw new ApiError('INVALID_TXN_STATE', message);
    }
    const next =
      request.isCut === true
        ? fenceProducerPermanently(known, wallMs)
        : abortOngoingTransaction(known, 'operator', wallMs);
    return { next, answer: this.#withTopicNames(describeTransaction(id, next)) };
  }

  #withTopicNames(found: TransactionDescription): TransactionDescription {
    const topics = found.topics.map((each) => ({ ...each, topic: this.#deps.nameOf(each.topic) }));
    return { ...found, topics };
  }

  #checkInit({ transactionalId, timeoutMs, current }: InitProducer, isNew: boolean): void {
    const { timeoutMaxMs, idsMax } = this.#settings;
    if (timeoutMs < 1 || timeoutMs > timeoutMaxMs) {
      const message = `the transaction timeout of "${transactionalId}" is ${timeoutMs} ms: use 1 to ${timeoutMaxMs} (transaction.max.timeout.ms)`;
      throw new ApiError('INVALID_TRANSACTION_TIMEOUT', message);
    }
    if (current !== undefined && !isValidProducerIdentity(current)) {
      const message = `producer id ${current.producerId} with epoch ${current.producerEpoch} is invalid: send both as the coordinator gave them, or neither`;
      throw new ApiError('INVALID_REQUEST', message);
    }
    if (isNew && this.#table.all.size >= idsMax) {
      const message = `the coordinator of "${transactionalId}" already has ${idsMax} transactional ids (transactional.ids.per.partition.max): reuse ids, or lower transactional.id.expiration.ms`;
      throw new ApiError('POLICY_VIOLATION', message);
    }
  }

  /**
   * Resolves the request's topic ids to names, and throws for an unknown partition. So a topic that
   * is unknown later, when the transaction's markers are written, must have been deleted.
   */
  #resolveTopicNames({
    transactionalId,
    partitions,
  }: AddTransactionPartitions): readonly TopicPartitions[] {
    return partitions.map(({ topicId, partition }) => {
      const topic = this.#deps.topicOf(topicId, partition);
      if (topic !== undefined) return { topic, partitions: [partition] };
      const message = `the coordinator of "${transactionalId}" does not know partition ${partition} of the topic with id ${topicId}: try again if it is new`;
      throw new ApiError('UNKNOWN_TOPIC_OR_PARTITION', message);
    });
  }

  #refuseOverdue(draft: Draft, now: CoordinatorTime): void {
    for (let oldest = this.#waiting.oldest; oldest !== undefined; oldest = this.#waiting.oldest) {
      if (oldest.untilMs > now.monotonicMs) return;
      this.#waiting.delete(oldest.call);
      const message = `the previous transaction of "${oldest.id}" is not complete, because one of its partitions cannot be written: try again`;
      draft.refuse(oldest.call, new ApiError('CONCURRENT_TRANSACTIONS', message));
    }
  }

  // --------------------------------------------------------------------------- states and markers

  #change(
    draft: Draft,
    id: string,
    next: CoordinatorTransactionMetadata,
    now: CoordinatorTime,
  ): void {
    draft.write(this.#table.recordsFor(id, next));
    this.#onStateEntered(draft, id, next, now);
  }

  /** Starts what a transaction's new state needs: its markers, its timeout, or the expiry of its id. */
  #onStateEntered(
    draft: Draft,
    id: string,
    known: CoordinatorTransactionMetadata,
    now: CoordinatorTime,
  ): void {
    if (isTransactionPrepared(known)) {
      this.#markers.set(id, { orderId: this.#deps.newOrderId(), isWritten: false });
      this.#requestMarkerWrites(draft, id, known, now);
    } else if (known.state === 'Ongoing') {
      this.#deadlines.timeout.set(id, deadlineMs(known.startedMs, known.timeoutMs, now));
    } else {
      const aged = { ...now, wallMs: expiryReferenceTimeMs(now) };
      this.#deadlines.expiry.set(
        id,
        deadlineMs(known.updatedMs, this.#settings.idExpirationMs, aged),
      );
    }
  }

  #requestMarkerWrites(
    draft: Draft,
    id: string,
    known: CoordinatorTransactionMetadata,
    now: CoordinatorTime,
  ): void {
    const markers = this.#markers.get(id);
    if (markers === undefined || markers.isWritten) return;
    draft.notices.push({
      orderId: markers.orderId,
      transactionalId: id,
      producerId: known.producerId,
      producerEpoch: known.producerEpoch,
      result: known.state === 'PrepareCommit' ? 'commit' : 'abort',
      cause: known.former?.cause ?? 'producer',
      version: known.version,
      topics: known.topics,
    });
    this.#deadlines.reorder.set(id, now.monotonicMs + REORDER_MS);
  }

  #markersWritten(draft: Draft, id: string, orderId: number, now: CoordinatorTime): void {
    const markers = this.#markers.get(id);
    if (markers?.orderId !== orderId) return;
    markers.isWritten = true;
    const waiting = this.#waiting.of(id);
    if (waiting.length > 0) this.#advance(draft, id, waiting, now);
    else this.#deadlines.complete.set(id, now.monotonicMs + COMPLETE_LINGER_MS);
  }
}

/** Converts the wall-clock deadline `sinceWallMs + durationMs` to the monotonic clock. */
function deadlineMs(sinceWallMs: number, durationMs: number, now: CoordinatorTime): number {
  const passedMs = Math.max(0, now.wallMs - sinceWallMs);
  return now.monotonicMs + Math.max(0, durationMs - passedMs);
}
